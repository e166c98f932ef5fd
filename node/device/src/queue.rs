//! The one way to a device, for all shards of a node. Nobody waits for a device that has stopped for longer than three seconds.

use crate::backlog::{Backlog, Job};
use crate::counts::Counts;
use crate::pump::{self, Pump};
use crate::ticket::Ticket;
use bytes::Bytes;
use predis_kernels::{
    About, Address, Batch, Device, Error, MAX_KEY_BYTES, MAX_VALUE_BYTES, Query, Record, Rows, Slots,
};
use predis_shard::{DeviceFailed, Resident, Space, Tier};
use predis_types::{Clock, lock};
use std::{
    io,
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

/// After so many looks an idle device is asked something.
const LOOKS_BETWEEN_PROBES: u32 = 10;

/// The queue of one device.
pub struct DeviceQueue {
    about: About,
    backlog: Arc<Mutex<Backlog>>,
    pump: Pump,
    min_value_bytes: usize,
    page_bytes: u64,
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
        let page_bytes = lock(&backlog).slots.page_bytes();
        DeviceQueue {
            about,
            backlog,
            pump,
            min_value_bytes: MIN_VALUE_BYTES,
            page_bytes,
            spaces: AtomicU32::new(0),
        }
    }

    /// Takes the shortest strings too, so that tests reach the device with whatever they write.
    #[must_use]
    pub fn taking_all(self) -> DeviceQueue {
        DeviceQueue { min_value_bytes: 0, ..self }
    }

    /// Which device it is.
    pub fn about(&self) -> &About {
        &self.about
    }

    /// The device in numbers.
    pub fn counts(&self) -> Counts {
        let backlog = lock(&self.backlog);
        let (keys, used_bytes) = backlog.slots.used();
        Counts { keys, used_bytes, ..backlog.counts }
    }

    /// Whether [`Tier::relocate`] has work to do.
    pub fn is_fragmented(&self) -> bool {
        lock(&self.backlog).slots.is_fragmented()
    }

    /// Frees the slots of all strings that were removed, now instead of when the device takes its next batch.
    pub fn reclaim(&self) {
        self.with(Backlog::seal);
    }

    /// Asks for strings as they are now, whatever is done to them next.
    pub fn fetch(&self, residents: impl Iterator<Item = Resident>, tickets: &mut Vec<Ticket>) {
        self.with(|backlog| {
            tickets.extend(residents.map(|one| {
                backlog.ask(|batch| batch.get(Address(one.address), one.key_bytes, one.value_bytes))
            }));
        });
    }

    /// Asks the device's own table as it is now; see [`Batch::look_up`].
    pub fn look_up(&self, query: Query, rows: Option<Rows>) -> Ticket {
        let mut batch = Box::<Batch>::default();
        let range = batch.look_up(query, rows);
        self.with(|backlog| backlog.push(Job::Batch(batch), range))
    }

    /// Waits for what was asked. A device that stops is noticed by [`DeviceQueue::failed`].
    ///
    /// # Errors
    /// What the device said.
    pub async fn redeem(&self, ticket: &Ticket) -> Result<Bytes, Error> {
        if matches!(self.pump, Pump::Inline(_)) && ticket.peek().is_none() {
            // Others go on meanwhile, as they do beside a real device.
            tokio::task::yield_now().await;
            self.catch_up();
        }
        ticket.wait().await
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
                if let Some(Ok(count)) = probe.peek() {
                    backlog.counts.unlisted_keys = bytes::Buf::get_u32_le(&mut &count[..]).into();
                }
            }
        }
    }

    /// Adds to the backlog, and wakes the pump.
    pub(crate) fn with<T>(&self, add: impl FnOnce(&mut Backlog) -> T) -> T {
        let added = add(&mut lock(&self.backlog));
        if let Pump::Thread(thread) = &self.pump {
            thread.unpark();
        }
        added
    }

    /// Has a device without a thread do all that waits.
    fn catch_up(&self) {
        let Pump::Inline(device) = &self.pump else { return };
        let mut device = lock(device);
        while !lock(&self.backlog).is_empty() {
            pump::step(device.as_mut(), &self.backlog);
        }
    }
}

impl Tier for DeviceQueue {
    fn new_space(&self) -> u32 {
        self.spaces.fetch_add(1, Relaxed) % u32::MAX + 1
    }

    fn takes(&self, key_bytes: usize, value_bytes: usize) -> bool {
        (self.min_value_bytes..=MAX_VALUE_BYTES).contains(&value_bytes)
            && key_bytes <= MAX_KEY_BYTES
            && Slots::slot_bytes(Record::size_bytes(key_bytes, value_bytes)) <= self.page_bytes
    }

    fn put(&self, space: Space, key: &[u8], value: &[u8], expire_at_ms: Option<u64>) -> Option<u32> {
        let (tenant, partition, expire_at_ms) =
            (space.tenant.0, space.partition.0, expire_at_ms.unwrap_or(u64::MAX));
        let record = Record { tenant, partition, space: space.number, expire_at_ms, key, value };
        self.with(|backlog| backlog.put(&record)).map(|address| address.0)
    }

    fn expire(&self, address: u32, at_ms: Option<u64>) {
        self.with(|backlog| {
            backlog.change(|batch| batch.expire(Address(address), at_ms.unwrap_or(u64::MAX)))
        });
    }

    fn remove(&self, resident: Resident) {
        self.with(|backlog| backlog.remove(resident));
    }

    fn relocate(&self, resident: Resident) -> Option<u32> {
        self.with(|backlog| backlog.relocate(resident)).map(|address| address.0)
    }

    fn read(&self, residents: &[Resident]) -> Result<Vec<Bytes>, DeviceFailed> {
        let (mut tickets, mut patience) = (Vec::new(), Patience::default());
        self.fetch(residents.iter().copied(), &mut tickets);
        self.catch_up();
        let block = |ticket: Ticket| loop {
            match ticket.block_for(LOOK) {
                // Copied: whoever keeps a string would keep the output of its whole batch.
                Some(output) => {
                    return output.map(|bytes| Bytes::copy_from_slice(&bytes)).map_err(|_| DeviceFailed);
                }
                None => patience.look(&mut lock(&self.backlog)),
            }
        };
        tickets.into_iter().map(block).collect()
    }
}
