//! A GPU as a [`Device`]. The driver is loaded when one is opened: building needs nothing of CUDA.
#![expect(unsafe_code, reason = "calls the driver")]

mod consumer;
mod driver;
mod flight;
mod launch;
mod nvml;
mod probe;
mod ring;
mod symbols;

pub use consumer::Consumer;
pub use nvml::{Nvml, Usage};
pub use probe::Unusable;

use crate::batch::Batch;
use crate::device::{About, Device, Done, Error, Handle, IN_FLIGHT, Layout, RingId};
use crate::record::UNIT_BYTES;
use driver::{Called, Context, Event, Memory, Registered};
use flight::Flight;
use launch::{Kernels, Table};
use memmap2::MmapRaw;
use ring::RingMemory;
use std::{
    collections::BTreeMap,
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

/// The driver shares whole blocks of this size: a smaller ring would show its neighbours to whoever opens it.
const SHARED_BYTES: u64 = 2 << 20;

/// A GPU with an arena and a table.
pub struct Cuda {
    about: About,
    kernels: Kernels,
    arena: Memory,
    buckets: Memory,
    rings: BTreeMap<RingId, RingMemory>,
    events: BTreeMap<RingId, Event>,
    flights: Vec<Flight>,
    /// How many batches were submitted, and how many have landed.
    submitted: usize,
    landed: usize,
    /// Of a batch that is half launched: its staging must not be touched again.
    broken: Option<Error>,
    /// Last, so that it outlives all that was made in it.
    context: Context,
}

// SAFETY: the driver's objects belong to the context, not to a thread, and every method enters the context.
unsafe impl Send for Cuda {}

impl Cuda {
    /// Opens the GPU with this number; `layout` is told how many bytes are free on it.
    pub fn open(number: u32, layout: impl FnOnce(u64) -> Layout) -> Result<Cuda, Unusable> {
        let context = probe::open(number)?;
        let (kernels, free_bytes) = (Kernels::load()?, context.free_bytes()?);
        let layout = layout(free_bytes);
        let bytes = layout.arena_bytes + layout.table_bytes() + (2 * IN_FLIGHT * layout.staging_bytes) as u64;
        if bytes > free_bytes {
            return Err(Unusable::NoMemory(bytes, free_bytes));
        }
        let allocate = || -> Called<_> {
            let flights =
                (0..IN_FLIGHT).map(|_| Flight::new(layout.staging_bytes)).collect::<Called<Vec<_>>>()?;
            let (arena, buckets) = (Memory::new(layout.arena_bytes)?, Memory::new(layout.table_bytes())?);
            flights[0].stream.clear(&arena, UNIT_BYTES)?;
            flights[0].stream.clear(&buckets, buckets.bytes)?;
            Ok((flights, arena, buckets))
        };
        let (flights, arena, buckets) =
            allocate().map_err(|failed| failed.during(format!("allocating {bytes} bytes")))?;
        let (about, rings) =
            (About { name: context.name()?, bus_id: context.bus_id()?, layout }, BTreeMap::new());
        Ok(Cuda {
            about,
            kernels,
            arena,
            buckets,
            rings,
            events: BTreeMap::new(),
            flights,
            submitted: 0,
            landed: 0,
            broken: None,
            context,
        })
    }

    /// Like [`Cuda::open`], but gives up after `timeout`. A driver that hangs cannot be interrupted, so its thread stays
    /// behind, and may also block the exit handlers of the process.
    pub fn open_within(
        timeout: Duration,
        number: u32,
        layout: impl FnOnce(u64) -> Layout + Send + 'static,
    ) -> Result<Cuda, Unusable> {
        let (sender, receiver) = mpsc::channel();
        let open = move || drop(sender.send(Cuda::open(number, layout)));
        let spawned = thread::Builder::new().name("predis-gpu-open".to_owned()).spawn(open);
        spawned.map_err(|error| Error::new("starting a thread", error))?;
        receiver.recv_timeout(timeout).unwrap_or(Err(Unusable::Timeout(timeout)))
    }

    /// Measures how long the kernels of each batch run.
    pub fn timed(mut self) -> Result<Cuda, Error> {
        self.idle("timing kernels", |cuda| cuda.flights.iter_mut().try_for_each(Flight::time))?;
        Ok(self)
    }

    /// How long the driver takes to copy so many bytes within the device.
    pub fn time_copy(&mut self, bytes: u64) -> Result<Duration, Error> {
        self.idle(format!("copying {bytes} bytes"), |cuda| {
            cuda.flights[0].stream.time_copy(&Memory::new(2 * bytes)?)
        })
    }

    /// Returns the contents of a ring in device memory.
    pub fn read_ring(&mut self, ring: RingId) -> Result<Option<Vec<u8>>, Error> {
        self.idle("reading a ring", |cuda| match cuda.rings.get(&ring) {
            Some(RingMemory::Device(memory)) => memory.read().map(Some),
            _ => Ok(None),
        })
    }

    /// Does something once the device has nothing else to do.
    fn idle<T>(
        &mut self,
        operation: impl ToString,
        work: impl FnOnce(&mut Cuda) -> Called<T>,
    ) -> Result<T, Error> {
        self.context.finish().and_then(|()| work(self)).map_err(|failed| failed.during(operation))
    }
}

impl Device for Cuda {
    fn about(&self) -> &About {
        &self.about
    }

    fn submit(&mut self, batch: &Batch) -> Result<(), Error> {
        assert!(self.submitted - self.landed < IN_FLIGHT, "a flight is free");
        self.broken.clone().map_or(Ok(()), Err)?;
        let (layout, arena) = (&self.about.layout, self.arena.start);
        batch.check(layout, |ring| Some(self.rings.get(&ring)?.bytes()))?;
        let table = Table {
            arena,
            buckets: self.buckets.start,
            unlisted: arena,
            bucket_count: layout.buckets,
            seed: layout.seed,
        };
        let numbers = [self.submitted, self.submitted + IN_FLIGHT - 1].map(|number| number % IN_FLIGHT);
        let [flight, last] = self.flights.get_disjoint_mut(numbers).expect("there are several flights");
        let behind = (self.submitted > self.landed).then_some(&*last);
        // SAFETY: the batch is checked, the flight is free, and memory is freed only while the device is idle.
        let started = self
            .context
            .enter()
            .and_then(|()| unsafe { flight.start(batch, (&self.kernels, table, &self.rings), behind) });
        started.map_err(|failed| self.broken.insert(failed.during(batch.size())).clone())?;
        self.submitted += 1;
        Ok(())
    }

    fn poll(&mut self) -> Result<Option<Done>, Error> {
        if self.landed == self.submitted {
            return Ok(None);
        }
        let flight = &mut self.flights[self.landed % IN_FLIGHT];
        let done =
            self.context.enter().and_then(|()| flight.poll()).map_err(|failed| failed.during(flight.size))?;
        self.landed += usize::from(done.is_some());
        Ok(done)
    }

    fn open_ring(&mut self, ring: RingId, bytes: u64) -> Result<Handle, Error> {
        self.idle(format!("allocating a ring of {bytes} bytes"), |cuda| {
            let memory = Memory::new(bytes.next_multiple_of(SHARED_BYTES))?;
            cuda.flights[0].stream.clear(&memory, memory.bytes)?;
            memory.handle().inspect(|_| drop(cuda.rings.insert(ring, RingMemory::Device(memory))))
        })
    }

    fn register_ring(&mut self, ring: RingId, mapping: Arc<MmapRaw>) -> Result<(), Error> {
        self.idle(format!("pinning a ring of {} bytes", mapping.len()), |cuda| {
            cuda.rings.insert(ring, RingMemory::Host(Registered::new(mapping)?));
            Ok(())
        })
    }

    fn open_event(&mut self, ring: RingId) -> Result<Handle, Error> {
        let created = self.context.enter().and_then(|()| Event::interprocess());
        let (event, handle) = created.map_err(|failed| failed.during("creating an event"))?;
        self.events.insert(ring, event);
        Ok(handle)
    }

    fn is_event_complete(&mut self, ring: RingId) -> Result<bool, Error> {
        let operation = "waiting for the consumer's stream";
        let event = self.events.get(&ring).ok_or_else(|| Error::new(operation, "the ring has no event"))?;
        self.context.enter().and_then(|()| event.is_reached()).map_err(|failed| failed.during(operation))
    }

    fn close_ring(&mut self, ring: RingId) -> Result<(), Error> {
        self.idle("freeing a ring", |cuda| Ok((cuda.events.remove(&ring), cuda.rings.remove(&ring))))
            .map(drop)
    }
}

impl Drop for Cuda {
    fn drop(&mut self) {
        // A context that has failed runs nothing any more.
        let _ = self.context.finish();
    }
}
