//! Device memory and batched operations on it.
//!
//! ```text
//!   Slots (where a record goes) --> Batch --> Device: Cuda, the kernels of `cuda/`  --> Done
//!                                                     Twin, the same on the host
//! ```
//! Knows no rules of expiry, no policy, no tasks and no cluster.

mod batch;
mod cuda;
mod device;
mod record;
mod slots;
mod twin;

pub use batch::{Batch, Keys, MISSING, Query, Rows, lengths};
pub use cuda::{Cuda, Nvml, Unusable, Usage};
pub use device::{About, Device, Done, Error, Handle, IN_FLIGHT, Layout, RingId};
pub use record::{Address, MAX_KEY_BYTES, MAX_VALUE_BYTES, Record};
pub use slots::Slots;
pub use twin::Twin;
