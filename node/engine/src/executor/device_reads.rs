//! Strings that are being fetched: their replies are written, with gaps where the bytes will be.
//!
//! The device is asked while the partition is locked and answers in order, so a gap gets the string that its command saw.

use super::serve::Executor;
use bytes::BytesMut;
use predis_device::{DeviceQueue, Ticket};
use predis_resp::{Protocol, Reply};
use predis_shard::{Gap, Long, Resident};
use predis_types::limits::MAX_BULK_BYTES;

/// What a command gets that would have too much in host memory at once.
const TOO_MUCH: &str = "ERR a command or transaction may read at most 512 MiB from the device";

/// What is missing in some replies.
#[derive(Default)]
pub struct DeviceReads {
    pub(super) left: Vec<(Gap, Resident)>,
    /// One for each gap that the device was asked for.
    tickets: Vec<Ticket>,
    bytes: usize,
}

impl DeviceReads {
    /// Whether nothing is.
    pub fn is_empty(&self) -> bool {
        self.left.is_empty()
    }

    /// Whether there are some that the device was not asked for.
    #[inline]
    pub(super) fn has_new(&self) -> bool {
        self.left.len() > self.tickets.len()
    }

    /// Forgets the gaps of a reply that was taken back. It began at byte `start`, after `long_count` long strings.
    pub(super) fn discard_from(&mut self, start: usize, long_count: usize) {
        self.left.retain(|(gap, _)| match *gap {
            Gap::Bytes(at) => at < start,
            Gap::Long(index) => index < long_count,
        });
        self.tickets.truncate(self.left.len());
    }

    /// Asks for what the last reply lacks, which begins at `start`.
    #[inline(never)]
    pub(super) fn fetch(
        &mut self,
        device: &DeviceQueue,
        start: usize,
        (bytes, long): (&mut BytesMut, &mut Vec<Long>),
    ) {
        let new = self.left[self.tickets.len()..].iter().map(|(_, resident)| *resident);
        let sum = self.bytes + new.clone().map(|resident| resident.value_bytes).sum::<usize>();
        if sum > MAX_BULK_BYTES {
            self.left.truncate(self.tickets.len());
            long.retain(|long| long.at < start);
            bytes.truncate(start);
            return Reply::error(TOO_MUCH).encode(Protocol::Resp2, bytes);
        }
        self.bytes = sum;
        device.fetch(new, &mut self.tickets);
    }
}

impl Executor {
    /// Waits for the strings and puts them in; `false`: the device has failed, and the replies may not be given.
    pub async fn complete_device_reads(
        &self,
        gaps: DeviceReads,
        (bytes, long): (&mut BytesMut, &mut [Long]),
    ) -> bool {
        let Some(device) = self.partitions.device() else { return true };
        for ((gap, _), ticket) in gaps.left.into_iter().zip(gaps.tickets) {
            let Ok(string) = device.redeem(&ticket).await else { return false };
            match gap {
                Gap::Bytes(at) => bytes[at..][..string.len()].copy_from_slice(&string),
                Gap::Long(index) => long[index].bytes = string,
            }
        }
        true
    }
}
