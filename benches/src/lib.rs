//! What the benchmarks of a node's parts and of whole clusters share.

pub mod cluster;
pub mod node;
pub mod program;

use rustix::time::{ClockId, clock_gettime};

/// What this thread has had of a processor, in nanoseconds: whatever else the machine does is not in it.
pub fn processor_ns() -> f64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as f64 * 1e9 + time.tv_nsec as f64
}
