//! A process of a simulated machine: runtimes of its own, which run exactly when the world lets them.
//!
//! turmoil steps all of its hosts at every tick, so it cannot pause one. The world therefore steps processes itself,
//! between turmoil's ticks, and they reach the network only through [`super::kernel`]. When a paused process resumes,
//! all of its overdue timers fire at once, as after SIGSTOP and SIGCONT.
//!
//! A command that blocks a thread stops the data plane in the same way, while the control plane runs on.

use super::panics;
use std::{
    future::{Future, pending},
    pin::Pin,
    time::Duration,
};
use tokio::runtime::{Builder, Handle, RngSeed, Runtime};

/// How a process ended by itself: an error says why it could not go on.
pub(super) type Exit = Result<(), String>;

/// What a process runs.
pub(super) type Program = Pin<Box<dyn Future<Output = Exit>>>;

/// A running process.
pub(super) struct Process {
    // Dropped before the runtimes that its parts belong to.
    program: Option<Program>,
    data: Thread,
    /// `None` if the control plane shares the data plane's thread.
    control: Option<Thread>,
    /// The data plane does not run until the machine's clock shows this.
    blocked_until_ms: u64,
}

/// A simulated thread: a runtime whose clock advances only when it is stepped.
pub(super) struct Thread {
    runtime: Runtime,
    /// The time on the machine's clock up to which it has run.
    now_ms: u64,
}

impl Thread {
    /// Starts when the machine's clock shows `now_ms`; `seed` decides how its tasks are scheduled.
    pub(super) fn start(seed: u64, now_ms: u64) -> Thread {
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .rng_seed(RngSeed::from_bytes(&seed.to_le_bytes()))
            .build()
            .expect("a runtime without sockets needs nothing of the system");
        // Timers have a resolution of one millisecond, so this aligns the runtime's clock.
        runtime.block_on(async { tokio::time::sleep(Duration::from_millis(1)).await });
        Thread { runtime, now_ms }
    }

    /// Spawns tasks on this thread.
    pub(super) fn handle(&self) -> Handle {
        self.runtime.handle().clone()
    }

    /// Runs its tasks and `main` until `now_ms`. If that is long ahead, it was asleep, and the clock jumps first.
    fn run(&mut self, now_ms: u64, main: impl Future<Output = Exit>) -> Option<Exit> {
        let ahead_ms = now_ms.checked_sub(self.now_ms).filter(|ahead_ms| *ahead_ms > 0)?;
        self.now_ms = now_ms;
        let tick = async {
            if ahead_ms > 1 {
                tokio::time::advance(Duration::from_millis(ahead_ms - 1)).await;
            }
            tokio::select! {
                biased;
                exit = main => Some(exit),
                () = tokio::time::sleep(Duration::from_millis(1)) => None,
            }
        };
        panics::propagate(|| self.runtime.block_on(tick))
    }
}

impl Process {
    /// Starts a program on the data plane's thread.
    pub(super) fn start(program: Program, data: Thread, control: Option<Thread>) -> Process {
        Process { program: Some(program), data, control, blocked_until_ms: 0 }
    }

    /// Blocks the data plane's thread until the machine's clock shows `until_ms`.
    pub(super) fn block_data_plane(&mut self, until_ms: u64) {
        self.blocked_until_ms = self.blocked_until_ms.max(until_ms);
    }

    /// Returns true if the data plane's thread is still blocked at `now_ms`.
    pub(super) fn is_blocked(&self, now_ms: u64) -> bool {
        now_ms < self.blocked_until_ms
    }

    /// Runs until its machine's clock shows `now_ms`.
    ///
    /// # Panics
    /// When one of its tasks did.
    pub(super) fn run(&mut self, now_ms: u64) -> Option<Exit> {
        if let Some(control) = &mut self.control {
            let _ban = predis_engine::LockBan::control_plane();
            control.run(now_ms, pending());
        }
        if self.is_blocked(now_ms) {
            return None;
        }
        self.data.run(now_ms, self.program.as_mut()?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _within = self.data.runtime.enter();
        self.program = None;
    }
}
