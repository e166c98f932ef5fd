//! A watchdog timer that fires while any worker is awake and is stopped while all of them sleep.
//!
//! Waking a thread costs far more than setting a timer. On a quiet node the workers therefore start and stop the timer
//! themselves, and it never fires. On a busy node it keeps running, and the watchdog thread stops it when it finds all
//! workers asleep.

use predis_types::lock;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use std::{
    io,
    os::fd::OwnedFd,
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicIsize, Ordering::SeqCst},
    },
    time::{Duration, Instant},
};

/// How long sockets and timers go without anybody at most.
const UNATTENDED: Timespec = Timespec { tv_sec: 0, tv_nsec: 20_000_000 };

/// A timer that is set to this stands.
const NEVER: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };

/// Workers that slept for so long count as quiet.
const QUIET: Duration = Duration::from_micros(500);

/// Of one runtime.
pub(super) struct Watch {
    timer: OwnedFd,
    /// How many workers are awake. They may fall asleep before it is known how many there are.
    awake: AtomicIsize,
    runs: AtomicBool,
    is_quiet: AtomicBool,
    /// When the timer was last stopped; locked while it is set. `None`: the watch is over.
    stopped: Mutex<Option<Instant>>,
}

impl Watch {
    pub(super) fn new() -> io::Result<Watch> {
        Ok(Watch {
            timer: timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?,
            awake: AtomicIsize::new(0),
            runs: AtomicBool::new(false),
            is_quiet: AtomicBool::new(false),
            stopped: Mutex::new(Some(Instant::now())),
        })
    }

    /// So many workers were started.
    pub(super) fn begin(&self, workers: usize) {
        self.awake.fetch_add(workers as isize, SeqCst);
        self.run();
    }

    /// A worker has woken.
    pub(super) fn woke(&self) {
        self.awake.fetch_add(1, SeqCst);
        if !self.runs.load(SeqCst) {
            self.run();
        }
    }

    /// A worker is about to sleep.
    pub(super) fn sleeps(&self) {
        if self.awake.fetch_sub(1, SeqCst) == 1 && self.is_quiet.load(SeqCst) {
            self.stop();
        }
    }

    /// Waits until a worker may have been at work for long; false when the watch is over.
    pub(super) fn wait_for_long_work(&self) -> bool {
        loop {
            let rung = rustix::io::retry_on_intr(|| rustix::io::read(&self.timer, &mut [0; 8]));
            if rung.is_err() || lock(&self.stopped).is_none() {
                return false;
            }
            // Of workers that all sleep, one waits for sockets and timers.
            if self.awake.load(SeqCst) > 0 {
                return true;
            }
            self.stop();
        }
    }

    /// Has whoever waits come back for good.
    pub(super) fn end(&self) {
        let mut stopped = lock(&self.stopped);
        *stopped = None;
        self.set(UNATTENDED);
    }

    fn run(&self) {
        let stopped = lock(&self.stopped);
        if !self.runs.swap(true, SeqCst) {
            self.is_quiet.store(stopped.is_some_and(|since| since.elapsed() >= QUIET), SeqCst);
            self.set(UNATTENDED);
        }
    }

    fn stop(&self) {
        let mut stopped = lock(&self.stopped);
        // Said before the workers are counted: one that wakes meanwhile is counted here, or sees that it has to set the timer.
        let ran = self.runs.swap(false, SeqCst);
        match stopped.as_mut().filter(|_| self.awake.load(SeqCst) <= 0) {
            Some(since) => {
                *since = Instant::now();
                self.set(NEVER);
            }
            None => self.runs.store(ran, SeqCst),
        }
    }

    fn set(&self, period: Timespec) {
        let every = Itimerspec { it_interval: period, it_value: period };
        // It fails only for a period or a descriptor that is none.
        let _ = timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &every);
    }
}
