//! The one way to a device, for all shards of a node. Nobody waits for a device that has stopped for longer than three seconds.

use crate::backlog::{Backlog, Job, Lane};
use crate::counts::Counts;
use crate::pump::{self, Pump};
use crate::strings::{Serial, Sizes, Strings};
use crate::ticket::{Part, Ticket};
use crate::transfers::{self, Extent};
use bytes::Bytes;
use predis_kernels::{About, Batch, Device, Error, MAX_VALUE_BYTES, Record, RingId, RingSlice};
use predis_shard::{DeviceFailed, Resident, Space, Tier};
use predis_types::{Clock, lock};
use std::{
    io,
    ops::Range,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

/// Shorter strings stay on the host, where they take little more than their address would. Counters are among them.
const MIN_VALUE_BYTES: usize = 16;

/// A device has failed when it finishes nothing in so many looks. They are counted, not timed: a process that stood
/// still says nothing of its device.
const LOOKS: u32 = 30;
const LOOK: Duration = Duration::from_millis(100);

/// A device counts as stalled after this many polls without progress, which is well within a replica's timeout.
const LOOKS_UNTIL_STALLED: u32 = 3;

/// After so many looks an idle device is asked something.
const LOOKS_BETWEEN_PROBES: u32 = 10;

/// The queue of one device.
pub struct DeviceQueue {
    about: About,
    backlog: Arc<Mutex<Backlog>>,
    /// Locked only while `backlog` is.
    strings: Mutex<Strings>,
    pump: Pump,
    min_value_bytes: usize,
    sizes: Sizes,
    spaces: AtomicU32,
}

/// Counts the looks in which a busy device finished nothing.
#[derive(Default)]
struct Patience {
    finished: u64,
    looks: u32,
}

impl Patience {
    fn look(&mut self, backlog: &mut Backlog) {
        let is_stuck = std::mem::replace(&mut self.finished, backlog.finished) == backlog.finished;
        self.looks = if is_stuck && !backlog.is_empty() { self.looks + 1 } else { 0 };
        if self.looks >= LOOKS_UNTIL_STALLED {
            backlog.stalled_at = Some(backlog.finished);
        }
        if self.looks >= LOOKS {
            backlog.fail(Error::new(
                "waiting for a batch",
                format_args!("no batch completed within {:?}", LOOK * LOOKS),
            ));
        }
    }
}

impl DeviceQueue {
    /// With a thread that keeps the device at work.
    ///
    /// # Errors
    /// When no thread can be started.
    pub fn threaded(device: Box<dyn Device>, clock: Arc<dyn Clock>) -> io::Result<DeviceQueue> {
        let about = device.about().clone();
        let backlog = Arc::new(Mutex::new(Backlog::new(&about.layout, clock)));
        Ok(DeviceQueue::new(about, Pump::spawn(device, &backlog)?, backlog))
    }

    /// Without one, for simulations: the device works while somebody waits for it.
    pub fn inline(device: Box<dyn Device>, clock: Arc<dyn Clock>) -> DeviceQueue {
        let backlog = Arc::new(Mutex::new(Backlog::new(&device.about().layout, clock)));
        DeviceQueue::new(device.about().clone(), Pump::Inline(Mutex::new(device)), backlog)
    }

    fn new(about: About, pump: Pump, backlog: Arc<Mutex<Backlog>>) -> DeviceQueue {
        let sizes = Sizes::of(&lock(&backlog).slots);
        DeviceQueue {
            about,
            backlog,
            strings: Mutex::new(Strings::new(sizes)),
            pump,
            min_value_bytes: MIN_VALUE_BYTES,
            sizes,
            spaces: AtomicU32::new(0),
        }
    }

    /// Takes the shortest strings too, so that tests reach the device with whatever they write.
    #[must_use]
    pub fn taking_all(self) -> DeviceQueue {
        DeviceQueue { min_value_bytes: 0, ..self }
    }

    /// Closes the device, and returns once its memory is free. Dropping the queue closes it too, but in the background.
    pub fn close(self) {
        let DeviceQueue { backlog, pump, .. } = self;
        drop(backlog);
        if let Pump::Thread(handle) = pump {
            handle.thread().unpark();
            // A thread that has panicked has dropped the device as well.
            let _ = handle.join();
        }
    }

    /// Which device it is.
    pub fn about(&self) -> &About {
        &self.about
    }

    /// The device in numbers.
    pub fn counts(&self) -> Counts {
        let backlog = lock(&self.backlog);
        let (_, used_bytes) = backlog.slots.used();
        Counts { used_bytes, ..backlog.counts }
    }

    /// Whether [`Tier::relocate`] has work to do.
    pub fn is_fragmented(&self) -> bool {
        lock(&self.backlog).slots.is_fragmented()
    }

    /// Frees the slots of all strings that were removed, now instead of when the device takes its next batch.
    pub fn reclaim(&self) {
        self.with(Backlog::seal);
    }

    /// Queues reads of strings as they are now, whatever is done to them next.
    pub fn fetch(&self, residents: impl Iterator<Item = Resident>, tickets: &mut Vec<Ticket>) {
        self.with_strings(|strings, backlog| {
            tickets.extend(residents.map(|resident| strings.read(backlog, resident, resident.value_bytes)));
        });
    }

    /// Returns the serial number of a string that is stored in pieces, or `None` for any other.
    pub fn serial(&self, resident: Resident) -> Option<Serial> {
        self.with_strings(|strings, _| strings.serial(resident))
    }

    /// Like [`Tier::put`], for a string in a ring on this device. The ring must not change until the ticket is complete.
    pub fn put_from_ring(
        &self,
        space: Space,
        key: &[u8],
        value: RingSlice,
        expire_at_ms: Option<u64>,
    ) -> Option<(u32, Ticket)> {
        if !self.takes(key.len(), value.bytes) {
            return None;
        }
        let record = record(space, key, value, expire_at_ms);
        let (address, ticket) =
            self.with_strings(|strings, backlog| strings.put_from_ring(backlog, &record))?;
        Some((address.0, ticket))
    }

    /// Queues a batch that searches the device's own table as it is now. The ticket stands for the batch's whole output.
    pub fn search(&self, batch: Batch) -> Ticket {
        let output = 0..batch.output_bytes();
        self.push(Lane::Main, Job::Batch(Box::new(batch)), output)
    }

    /// Waits for a ticket's operations, and returns what they have read. A device that stops is noticed by
    /// [`DeviceQueue::failed`].
    ///
    /// # Errors
    /// The device's error.
    pub async fn redeem(&self, ticket: Ticket) -> Result<Bytes, Error> {
        if matches!(self.pump, Pump::Inline(_)) && !ticket.is_complete() {
            // Other tasks go on meanwhile, as they do beside a real device.
            tokio::task::yield_now().await;
            self.catch_up();
        }
        if let [part] = &ticket.parts[..] {
            return part.wait().await;
        }
        let mut joined = Vec::with_capacity(ticket.size_bytes());
        for part in ticket.parts {
            let output = part.wait().await?;
            joined.extend_from_slice(&output);
            // Joining a large string takes long, and its parts may all be complete.
            if !output.is_empty() {
                tokio::task::yield_now().await;
            }
        }
        Ok(joined.into())
    }

    /// Like [`DeviceQueue::redeem`], but the result does not keep the output of a whole batch in memory.
    ///
    /// # Errors
    /// The device's error.
    pub async fn redeem_owned(&self, ticket: Ticket) -> Result<Bytes, Error> {
        let is_shared = ticket.parts.len() == 1;
        let output = self.redeem(ticket).await?;
        Ok(if is_shared { Bytes::copy_from_slice(&output) } else { output })
    }

    /// Returns true if the device has failed, or has stopped making progress and may be about to fail.
    pub fn is_stalled(&self) -> bool {
        let backlog = lock(&self.backlog);
        backlog.failure.is_some() || backlog.stalled_at == Some(backlog.finished)
    }

    /// Watches the device until it fails or stops.
    pub async fn failed(&self) -> Error {
        let mut patience = Patience::default();
        loop {
            let probe = self.with(|backlog| backlog.ask(Batch::count_unlisted));
            for _ in 0..LOOKS_BETWEEN_PROBES {
                tokio::time::sleep(LOOK).await;
                self.catch_up();
                let mut backlog = lock(&self.backlog);
                patience.look(&mut backlog);
                if let Some(failure) = &backlog.failure {
                    return failure.clone();
                }
                if let Some(Ok(count)) = probe.parts[0].peek() {
                    backlog.counts.unlisted_keys = bytes::Buf::get_u32_le(&mut &count[..]).into();
                }
            }
        }
    }

    /// Queues a read of at most the first `max_bytes` of a string.
    pub(crate) fn fetch_start(&self, resident: Resident, max_bytes: usize) -> Ticket {
        self.with_strings(|strings, backlog| {
            strings.read(backlog, resident, resident.value_bytes.min(max_bytes))
        })
    }

    /// Queues a copy of a string to a row of a ring on this device.
    pub(crate) fn copy_to_ring(&self, resident: Resident, row: RingSlice) -> Ticket {
        self.with_strings(|strings, backlog| strings.copy_to_ring(backlog, resident, row))
    }

    /// Queues a read of a part of a ring on this device.
    pub(crate) fn read_ring(&self, slice: RingSlice) -> Ticket {
        let extent = Extent { start: slice.start(), bytes: slice.bytes };
        self.with(|backlog| match extent.bytes {
            ..=MAX_VALUE_BYTES => backlog.ask(|batch| batch.read(extent.start, extent.bytes)),
            _ => transfers::read(backlog, [extent].into_iter()),
        })
    }

    /// Queues a write of `value`, which is no longer than `row`, to a ring on this device. The rest of the row is cleared.
    pub(crate) fn write_ring(&self, row: RingSlice, value: Bytes) -> Ticket {
        let filled = Extent { start: row.start(), bytes: value.len() };
        let rest = Extent { start: row.start().plus(value.len()), bytes: row.bytes - value.len() };
        self.with(|backlog| match row.bytes {
            ..=MAX_VALUE_BYTES => backlog.change_and_track(|batch| batch.fill(row, &value)),
            _ => [transfers::write(backlog, [filled].into_iter(), value), transfers::clear(backlog, rest)]
                .into_iter()
                .collect(),
        })
    }

    /// See [`Backlog::await_event`].
    pub(crate) fn await_event(&self, ring: RingId) -> Ticket {
        self.with(|backlog| backlog.await_event(ring))
    }

    /// See [`Backlog::push`].
    pub(crate) fn push(&self, lane: Lane, job: Job, range: Range<usize>) -> Ticket {
        self.with(|backlog| backlog.push(lane, job, range))
    }

    fn with_strings<T>(&self, work: impl FnOnce(&mut Strings, &mut Backlog) -> T) -> T {
        self.with(|backlog| work(&mut lock(&self.strings), backlog))
    }

    /// Adds to the backlog, and wakes the pump.
    fn with<T>(&self, add: impl FnOnce(&mut Backlog) -> T) -> T {
        let added = add(&mut lock(&self.backlog));
        if let Pump::Thread(handle) = &self.pump {
            handle.thread().unpark();
        }
        added
    }

    /// Has a device without a thread do all that waits.
    fn catch_up(&self) {
        let Pump::Inline(device) = &self.pump else { return };
        let mut device = lock(device);
        while !lock(&self.backlog).is_idle() {
            pump::step(device.as_mut(), &self.backlog);
        }
    }
}

fn record<V>(space: Space, key: &[u8], value: V, expire_at_ms: Option<u64>) -> Record<'_, V> {
    let Space { tenant, partition, number } = space;
    let expire_at_ms = expire_at_ms.unwrap_or(u64::MAX);
    Record { tenant: tenant.0, partition: partition.0, space: number, expire_at_ms, key, value }
}

impl Tier for DeviceQueue {
    fn new_space(&self) -> u32 {
        self.spaces.fetch_add(1, Relaxed) % u32::MAX + 1
    }

    fn takes(&self, key_bytes: usize, value_bytes: usize) -> bool {
        value_bytes >= self.min_value_bytes && self.sizes.fits(key_bytes, value_bytes)
    }

    fn is_listed(&self, resident: Resident) -> bool {
        self.sizes.is_record(resident.key_bytes, resident.value_bytes)
    }

    fn put(
        &self,
        space: Space,
        key: &[u8],
        value: &[u8],
        owned: Option<&Bytes>,
        expire_at_ms: Option<u64>,
    ) -> Option<u32> {
        let address = if self.sizes.is_record(key.len(), value.len()) {
            let record = record(space, key, value, expire_at_ms);
            self.with_strings(|strings, backlog| strings.put_record(backlog, &record))
        } else {
            let value = owned.cloned().unwrap_or_else(|| Bytes::copy_from_slice(value));
            self.with_strings(|strings, backlog| strings.put_large(backlog, key.len(), value))
        };
        address.map(|address| address.0)
    }

    fn expire(&self, resident: Resident, at_ms: Option<u64>) {
        self.with_strings(|strings, backlog| strings.expire(backlog, resident, at_ms.unwrap_or(u64::MAX)));
    }

    fn remove(&self, resident: Resident) {
        self.with_strings(|strings, backlog| strings.remove(backlog, resident));
    }

    fn relocate(&self, resident: Resident) -> Option<u32> {
        self.with_strings(|strings, backlog| strings.relocate(backlog, resident)).map(|address| address.0)
    }

    fn read(&self, residents: &[Resident]) -> Result<Vec<Bytes>, DeviceFailed> {
        let (mut tickets, mut patience) = (Vec::new(), Patience::default());
        self.fetch(residents.iter().copied(), &mut tickets);
        self.catch_up();
        let mut block = |part: Part| loop {
            match part.block_for(LOOK) {
                Some(output) => return output.map_err(|_| DeviceFailed),
                None => patience.look(&mut lock(&self.backlog)),
            }
        };
        // Each string is copied, because a slice would keep the output of its whole batch in memory.
        let join = |ticket: Ticket| {
            let mut string = Vec::with_capacity(ticket.size_bytes());
            for part in ticket.parts {
                string.extend_from_slice(&block(part)?);
            }
            Ok(string.into())
        };
        tickets.into_iter().map(join).collect()
    }
}
