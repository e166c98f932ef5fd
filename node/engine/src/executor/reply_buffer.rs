//! A buffer of encoded replies. Large strings are referenced instead of copied, and strings on the GPU are filled in later.
//!
//! A read from the device is queued while the partition is locked, and the device works in order. So the read returns the string
//! that the command saw, even if the key has been overwritten by the time it completes.

use super::Executor;
use bytes::BytesMut;
use predis_device::{DeviceQueue, Ticket};
use predis_resp::{Protocol, Reply, ReplyDecoder, ReplyLimits};
use predis_shard::{Gap, LargeString, ReplyWriter, Resident};
use predis_types::limits::MAX_BULK_BYTES;
use std::ops::Range;

const TOO_MUCH_FROM_DEVICE: &str = "ERR a command or transaction may read at most 512 MiB from the device";

/// Encoded replies that have not been sent yet.
#[derive(Default)]
pub struct ReplyBuffer {
    /// The encoded replies, without the contents of large strings.
    pub bytes: BytesMut,
    /// The large strings, each with the offset in `bytes` at which it belongs.
    pub long: Vec<LargeString>,
    device_reads: DeviceReads,
}

/// The strings that a buffer's replies still need from the device.
#[derive(Default)]
struct DeviceReads {
    /// Where each string belongs in the buffer, and where it is stored on the device.
    gaps: Vec<(Gap, Resident)>,
    /// One ticket for each gap whose read has been queued, in the order of the gaps.
    tickets: Vec<Ticket>,
    /// The total size of the queued reads.
    size_bytes: usize,
}

impl ReplyBuffer {
    /// Appends a reply.
    pub fn push(&mut self, reply: &Reply, protocol: Protocol) {
        self.writer(protocol).write_reply(reply);
    }

    /// Appends the replies of another buffer, whose device reads must have completed.
    pub fn append(&mut self, other: ReplyBuffer) {
        let start = self.bytes.len();
        self.long.extend(other.long.into_iter().map(|long| LargeString { at: start + long.at, ..long }));
        self.bytes.extend_from_slice(&other.bytes);
    }

    /// Like [`ReplyBuffer::append`], for the replies in a range of the other buffer's bytes.
    #[inline]
    pub fn append_range(&mut self, other: &ReplyBuffer, range: Range<usize>) {
        let start = self.bytes.len();
        for long in other.long.iter().filter(|long| range.contains(&long.at)) {
            self.long.push(LargeString { at: start + long.at - range.start, bytes: long.bytes.clone() });
        }
        self.bytes.extend_from_slice(&other.bytes[range]);
    }

    /// Discards the reply that begins at byte `start`, and all later ones.
    pub fn truncate(&mut self, start: usize) {
        self.bytes.truncate(start);
        self.long.retain(|long| long.at < start);
        let reads = &mut self.device_reads;
        reads.gaps.retain(|(gap, _)| match *gap {
            Gap::Bytes(at) => at < start,
            Gap::Long(index) => index < self.long.len(),
        });
        reads.tickets.truncate(reads.gaps.len());
    }

    /// Returns the size of the reply that begins at byte `start` and of all later ones, including their large strings.
    pub fn size_from(&self, start: usize) -> usize {
        let large = self.long.iter().filter(|long| long.at >= start).map(|long| long.bytes.len());
        let on_device = self.device_reads.gaps.iter().filter_map(|(gap, resident)| match *gap {
            Gap::Long(index) if self.long[index].at >= start => Some(resident.value_bytes),
            _ => None,
        });
        self.bytes.len() - start + large.sum::<usize>() + on_device.sum::<usize>()
    }

    /// Splits the buffer into single replies, given the offset at which each begins. Anything before the first offset stays in
    /// the buffer. Device reads must have completed.
    pub fn split_replies(&mut self, starts: &[usize]) -> Vec<ReplyBuffer> {
        let mut replies = Vec::with_capacity(starts.len());
        for &start in starts.iter().rev() {
            let bytes = self.bytes.split_off(start);
            let first_long = self.long.partition_point(|long| long.at < start);
            let long = self
                .long
                .drain(first_long..)
                .map(|long| LargeString { at: long.at - start, ..long })
                .collect();
            replies.push(ReplyBuffer { bytes, long, device_reads: DeviceReads::default() });
        }
        replies.reverse();
        replies
    }

    /// Returns true if the buffer may not be sent before [`Executor::complete_device_reads`] has run.
    #[inline]
    pub fn has_device_reads(&self) -> bool {
        !self.device_reads.gaps.is_empty()
    }

    /// Returns the writer through which a shard appends its replies.
    #[inline(always)]
    pub(super) fn writer(&mut self, protocol: Protocol) -> ReplyWriter<'_> {
        ReplyWriter {
            protocol,
            bytes: &mut self.bytes,
            long: &mut self.long,
            gaps: &mut self.device_reads.gaps,
        }
    }

    /// Returns true if the last reply needs strings from the device that have not been requested yet.
    #[inline]
    pub(super) fn has_unqueued_reads(&self) -> bool {
        self.device_reads.gaps.len() > self.device_reads.tickets.len()
    }

    /// Queues the device reads of the last reply, which begins at byte `start`. If they would bring too much into host memory
    /// at once, the reply is replaced by an error.
    #[inline(never)]
    pub(super) fn queue_device_reads(&mut self, device: &DeviceQueue, start: usize) {
        let reads = &mut self.device_reads;
        let strings = reads.gaps[reads.tickets.len()..].iter().map(|(_, resident)| *resident);
        let size_bytes =
            reads.size_bytes + strings.clone().map(|resident| resident.value_bytes).sum::<usize>();
        if size_bytes > MAX_BULK_BYTES {
            self.truncate(start);
            return Reply::error(TOO_MUCH_FROM_DEVICE).encode(Protocol::Resp2, &mut self.bytes);
        }
        reads.size_bytes = size_bytes;
        device.fetch(strings, &mut reads.tickets);
    }

    /// Decodes the replies into values. Device reads must have completed. Returns `None` if a reply is nested too deeply.
    pub fn into_replies(self) -> Option<Vec<Reply>> {
        let mut encoded = self.bytes;
        if !self.long.is_empty() {
            let short = std::mem::take(&mut encoded);
            let mut copied = 0;
            for long in &self.long {
                encoded.extend_from_slice(&short[copied..long.at]);
                encoded.extend_from_slice(&long.bytes);
                copied = long.at;
            }
            encoded.extend_from_slice(&short[copied..]);
        }
        let mut decoder =
            ReplyDecoder::new(ReplyLimits { max_elements: usize::MAX, ..ReplyLimits::default() });
        std::iter::from_fn(|| decoder.decode(&mut encoded).transpose()).collect::<Result<_, _>>().ok()
    }
}

impl Executor {
    /// Waits for the buffer's device reads, and fills their strings in. Returns false if the device has failed; the replies are
    /// then incomplete and must not be sent.
    pub async fn complete_device_reads(&self, replies: &mut ReplyBuffer) -> bool {
        let reads = std::mem::take(&mut replies.device_reads);
        let Some(device) = self.partitions.device() else { return true };
        for ((gap, _), ticket) in reads.gaps.into_iter().zip(reads.tickets) {
            let Ok(string) = device.redeem(ticket).await else { return false };
            match gap {
                Gap::Bytes(at) => replies.bytes[at..][..string.len()].copy_from_slice(&string),
                Gap::Long(index) => replies.long[index].bytes = string,
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_resp::LONG_BYTES;

    #[test]
    fn large_strings_stay_with_their_replies_when_a_buffer_is_split_and_joined() {
        let large = |byte| Reply::Bulk(vec![byte; LONG_BYTES].into());
        let mut buffer = ReplyBuffer::default();
        let mut starts = Vec::new();
        for reply in [large(b'a'), Reply::ok(), large(b'b'), large(b'c')] {
            starts.push(buffer.bytes.len());
            buffer.push(&reply, Protocol::Resp2);
        }
        let mut replies = buffer.split_replies(&starts[1..]);
        assert_eq!(replies.iter().map(|reply| reply.long.len()).collect::<Vec<_>>(), [0, 1, 1]);
        buffer.append(replies.pop().unwrap());
        let header = format!("${LONG_BYTES}\r\n");
        assert_eq!(buffer.bytes, format!("{header}\r\n{header}\r\n"));
        let strings: Vec<_> = buffer.long.iter().map(|long| (long.at, long.bytes[0])).collect();
        assert_eq!(strings, [(header.len(), b'a'), (2 * header.len() + 2, b'c')]);
        buffer.truncate(starts[1]);
        assert_eq!((buffer.bytes.len(), buffer.long.len()), (starts[1], 1));
    }
}
