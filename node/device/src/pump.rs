//! What keeps a device at work. The driver is called without the backlog's lock: one that hangs holds up nobody else.

use crate::backlog::{Backlog, Job};
use bytes::Bytes;
use predis_kernels::{Device, Error, Nvml};
use predis_types::lock;
use std::{
    io,
    sync::{Arc, Mutex, Weak},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// For so long the thread asks the device again and again, which is sooner done than waking up. Then it naps.
const EAGER: Duration = Duration::from_micros(500);
const NAP: Duration = Duration::from_micros(50);

/// How often NVML is asked, and an idle thread looks whether its queue is gone.
const SELDOM: Duration = Duration::from_secs(1);

/// Who calls the device.
pub(crate) enum Pump {
    Thread(JoinHandle<()>),
    /// Whoever waits for it.
    Inline(Mutex<Box<dyn Device>>),
}

impl Pump {
    /// Starts threads, which end with the backlog.
    pub(crate) fn spawn(device: Box<dyn Device>, backlog: &Arc<Mutex<Backlog>>) -> io::Result<Pump> {
        let (bus_id, watched, backlog) =
            (device.about().bus_id.clone(), Arc::downgrade(backlog), Arc::downgrade(backlog));
        thread::Builder::new().name("predis-nvml".to_owned()).spawn(move || note_usage(&bus_id, &watched))?;
        let pump =
            thread::Builder::new().name("predis-device".to_owned()).spawn(move || run(device, &backlog))?;
        Ok(Pump::Thread(pump))
    }
}

fn run(mut device: Box<dyn Device>, backlog: &Weak<Mutex<Backlog>>) {
    let mut progress = Instant::now();
    while let Some(backlog) = backlog.upgrade() {
        if step(device.as_mut(), &backlog) {
            progress = Instant::now();
        } else if lock(&backlog).is_idle() {
            thread::park_timeout(SELDOM);
            progress = Instant::now();
        } else if progress.elapsed() < EAGER {
            thread::yield_now();
        } else {
            thread::park_timeout(NAP);
        }
    }
}

fn note_usage(bus_id: &str, backlog: &Weak<Mutex<Backlog>>) -> Option<()> {
    let nvml = Nvml::open(bus_id)?;
    loop {
        let usage = nvml.usage();
        lock(&*backlog.upgrade()?).counts.usage = usage;
        thread::sleep(SELDOM);
    }
}

/// Polls the awaited events, and begins or finishes a job if that is possible without waiting. Returns true if there was any
/// progress.
pub(crate) fn step(device: &mut dyn Device, backlog: &Mutex<Backlog>) -> bool {
    let has_event = poll_events(device, backlog);
    let has_job = try_step(device, backlog).unwrap_or_else(|error| {
        lock(backlog).fail(error);
        false
    });
    has_event || has_job
}

/// Ends the waits whose events are complete, and returns true if there were any. An error concerns only that consumer.
fn poll_events(device: &mut dyn Device, backlog: &Mutex<Backlog>) -> bool {
    let awaited = lock(backlog).awaited_events();
    let mut has_finished = false;
    for ring in awaited {
        let result = device.is_event_complete(ring);
        if result != Ok(false) {
            lock(backlog).finish_event(ring, result.map(drop));
            has_finished = true;
        }
    }
    has_finished
}

fn try_step(device: &mut dyn Device, backlog: &Mutex<Backlog>) -> Result<bool, Error> {
    let job = lock(backlog).begin();
    let output = match job {
        Some(Job::Batch(batch)) => return device.submit(&batch).map(|()| true),
        // No memory for a ring is its consumer's trouble alone.
        Some(Job::OpenRing(ring, bytes)) => {
            device.open_ring(ring, bytes).map(|handle| Bytes::copy_from_slice(&handle))
        }
        Some(Job::RegisterRing(ring, mapping)) => device.register_ring(ring, mapping).map(|()| Bytes::new()),
        Some(Job::OpenEvent(ring)) => device.open_event(ring).map(|handle| Bytes::copy_from_slice(&handle)),
        Some(Job::CloseRing(ring)) => device.close_ring(ring).map(|()| Ok(Bytes::new()))?,
        None => match device.poll()? {
            Some(done) => Ok(done.output),
            None => return Ok(false),
        },
    };
    let tell = lock(backlog).finish(output);
    tell();
    Ok(true)
}
