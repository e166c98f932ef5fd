//! The simulated world: machines with disks and clocks that outlive crashes, the processes on them, and the links
//! between them.
//!
//! ```text
//! step: turmoil's tick (network, kernels, clients) --> every process that runs, in random order, for as long
//!       --> processes that gave up on a failing disk are started again
//! ```
//! What can go wrong with it is in [`crate::fault`], one file each.

mod admin;
mod bottleneck;
mod clock;
mod device;
mod host;
mod io;
mod kernel;
mod link_faults;
mod links;
mod log_disk;
mod operator;
mod panics;
mod process;
mod program;
mod readiness;
mod regions;
mod rolling;
mod rpc_faults;
mod state;
mod step;
mod task_ids;

pub(crate) use admin::AdminRequest;
pub(crate) use bottleneck::Bottleneck;
pub use clock::{SimClock, WorldTime};
pub(crate) use host::DamagedSave;
pub use host::{Fate, Host};
pub(crate) use links::Cut;
pub(crate) use log_disk::{LogDamage, OnDamage};
pub(crate) use panics::{Panic, expect_panic};
pub(crate) use regions::region_of;
pub use rpc_faults::RpcFaultRates;
pub use state::World;
pub use task_ids::exclusive_run;
