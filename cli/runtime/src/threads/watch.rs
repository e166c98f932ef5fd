//! A watchdog timer that fires while any worker is awake and is stopped while all of them sleep.
//!
//! Waking a thread costs far more than setting a timer. On a quiet node the workers therefore start and stop the timer
//! themselves, and it never fires. On a busy node it keeps running, and the watchdog thread stops it after a period
//! with few wake-ups.

use predis_types::lock;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use std::{
    io,
    os::fd::OwnedFd,
    sync::{
        Mutex,
        atomic::{
            AtomicBool, AtomicIsize, AtomicUsize,
            Ordering::{Relaxed, SeqCst},
        },
    },
    time::{Duration, Instant},
};

/// The longest time for which no worker polls sockets and timers.
const PERIOD: Duration = Duration::from_millis(20);
const UNATTENDED: Timespec = Timespec { tv_sec: 0, tv_nsec: PERIOD.subsec_nanos() as _ };

/// A timer that is set to this stands.
const NEVER: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };

/// With more wake-ups than this in one period of the timer, starting and stopping it costs more than letting it fire.
const MAX_QUIET_WAKEUPS: usize = 8;

/// Of one runtime.
pub(super) struct Watch {
    timer: OwnedFd,
    /// How many workers are awake. They may fall asleep before it is known how many there are.
    awake: AtomicIsize,
    runs: AtomicBool,
    is_quiet: AtomicBool,
    /// The number of wake-ups of workers in the current period.
    wakeups: AtomicUsize,
    /// When the current period began, or `None` once the watchdog has ended. The lock is held while the timer is set.
    period_start: Mutex<Option<Instant>>,
}

impl Watch {
    pub(super) fn new() -> io::Result<Watch> {
        Ok(Watch {
            timer: timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?,
            awake: AtomicIsize::new(0),
            runs: AtomicBool::new(false),
            is_quiet: AtomicBool::new(false),
            wakeups: AtomicUsize::new(0),
            period_start: Mutex::new(Some(Instant::now())),
        })
    }

    /// So many workers were started.
    pub(super) fn begin(&self, workers: usize) {
        self.awake.fetch_add(workers as isize, SeqCst);
        self.run();
    }

    /// A worker has woken.
    pub(super) fn woke(&self) {
        self.wakeups.fetch_add(1, Relaxed);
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
            if rung.is_err() || lock(&self.period_start).is_none() {
                return false;
            }
            let is_quiet = self.wakeups.swap(0, Relaxed) <= MAX_QUIET_WAKEUPS;
            self.is_quiet.store(is_quiet, SeqCst);
            // Of workers that all sleep, one waits for sockets and timers.
            if self.awake.load(SeqCst) > 0 {
                return true;
            }
            if is_quiet {
                self.stop();
            }
        }
    }

    /// Has whoever waits come back for good.
    pub(super) fn end(&self) {
        let mut period_start = lock(&self.period_start);
        *period_start = None;
        self.set(UNATTENDED);
    }

    fn run(&self) {
        let mut period_start = lock(&self.period_start);
        if !self.runs.swap(true, SeqCst) {
            let now = Instant::now();
            if let Some(start) = period_start.as_mut().filter(|start| now - **start >= PERIOD) {
                *start = now;
                self.wakeups.store(0, Relaxed);
            }
            self.is_quiet.store(self.wakeups.load(Relaxed) <= MAX_QUIET_WAKEUPS, SeqCst);
            self.set(UNATTENDED);
        }
    }

    fn stop(&self) {
        let period_start = lock(&self.period_start);
        // Said before the workers are counted: one that wakes meanwhile is counted here, or sees that it has to set the timer.
        let ran = self.runs.swap(false, SeqCst);
        if period_start.is_some() && self.awake.load(SeqCst) <= 0 {
            self.set(NEVER);
        } else {
            self.runs.store(ran, SeqCst);
        }
    }

    fn set(&self, period: Timespec) {
        let every = Itimerspec { it_interval: period, it_value: period };
        // It fails only for a period or a descriptor that is none.
        let _ = timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &every);
    }
}
