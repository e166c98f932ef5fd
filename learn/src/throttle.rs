//! Limits what searches take from a process that also serves clients.
//!
//! A search runs at a low priority. That does not help under a container's CPU quota, so it also sleeps between short bursts.
//! Afterwards, the next one waits until the average use of the CPU is small.

use std::cell::Cell;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use predis_types::lock;
use rustix::time::{ClockId, clock_gettime};

/// The nice value of a search. With the highest, it would hardly advance on a machine that the application keeps busy.
const PRIORITY: i32 = 10;

/// A search sleeps this many times as long as it has worked, so it uses at most a quarter of a core.
const SLEEP_FACTOR: u32 = 3;

/// From the start of one search to that of the next, this many times its CPU time must pass, so searches average 2.5 % of a core.
const INTERVAL_FACTOR: u32 = 40;

type Obstacle = dyn Fn() -> Option<String> + Send + Sync;

/// The limits on the searches of one trainer. Clones share them.
#[derive(Clone)]
pub struct Throttle {
    obstacle: Arc<Obstacle>,
    not_before: Arc<Mutex<Instant>>,
}

impl Throttle {
    /// Creates a throttle that also postpones a search for as long as `obstacle` returns a reason, such as a lack of memory.
    pub fn new(obstacle: impl Fn() -> Option<String> + Send + Sync + 'static) -> Throttle {
        Throttle { obstacle: Arc::new(obstacle), not_before: Arc::new(Mutex::new(Instant::now())) }
    }

    /// Returns true while the previous search is too recent for another.
    pub(crate) fn is_resting(&self) -> bool {
        Instant::now() < *lock(&self.not_before)
    }

    /// Returns why no search may start, if something rules that out.
    pub(crate) fn obstacle(&self) -> Option<String> {
        (self.obstacle)()
    }

    /// Runs a search on the calling thread, whose priority stays low. The search must call its argument after each burst of work.
    pub(crate) fn run<T>(&self, search: impl FnOnce(&dyn Fn()) -> T) -> T {
        // On Linux, a nice value belongs to the thread. Elsewhere this would slow the whole server down.
        if cfg!(target_os = "linux") {
            let _ = rustix::process::setpriority_process(None, PRIORITY);
        }
        let began = Instant::now();
        let cpu_at_start = thread_cpu_time();
        let cpu_at_pause = Cell::new(cpu_at_start);
        search(&|| {
            let cpu_now = thread_cpu_time();
            *lock(&self.not_before) = began + INTERVAL_FACTOR * cpu_now.saturating_sub(cpu_at_start);
            std::thread::sleep(SLEEP_FACTOR * cpu_now.saturating_sub(cpu_at_pause.replace(cpu_now)));
        })
    }
}

fn thread_cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_yields_most_of_its_time_and_postpones_the_next() {
        const BURST: Duration = Duration::from_millis(2);
        let throttle = Throttle::new(|| None);
        assert!(!throttle.is_resting());
        let began = Instant::now();
        let search = |pause: &dyn Fn()| {
            for _ in 0..10 {
                let until = thread_cpu_time() + BURST;
                while thread_cpu_time() < until {}
                pause();
            }
        };
        std::thread::scope(|scope| _ = scope.spawn(|| throttle.run(search)));
        assert!(began.elapsed() >= 40 * BURST);
        assert!(*lock(&throttle.not_before) >= began + 400 * BURST);
    }
}
