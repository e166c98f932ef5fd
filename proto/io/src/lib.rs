//! The interfaces through which a node reaches the network, disks and threads.
//!
//! Production implements them with the operating system, and the simulator with a world that one seed determines. The crates in
//! between cannot tell which of the two they run on.

pub mod directory;
pub mod disk;
mod listener;
mod name_cache;
pub mod system;
mod text_file;

pub use directory::{Directory, FileDirectory, MemoryDirectory, WriteError};
pub use disk::{Disk, DiskFaults, MemoryDisk};
pub use listener::{Binder, DescriptorSlot, Incoming, Listener, Peer, SharedListener};
pub use name_cache::{NameCache, Resolver};
pub use predis_net::{BoxedStream, CallFaults, Connector, RespClient, RpcInterceptor, Stream};
pub use text_file::TextFile;

use std::pin::Pin;

/// A boxed future, as trait objects and the entry points of crates return it.
///
/// The body of an `async fn` is compiled in every crate that awaits it, with that crate's optimisation. A plain function that
/// returns this is compiled once, in its own crate.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Runs long computations outside the node's runtimes, where they would delay other tasks, including lease renewals.
pub trait Worker: Send + Sync + 'static {
    /// Schedules `work`. If the caller needs its result or completion, the closure must send that itself.
    fn run(&self, work: Box<dyn FnOnce() + Send>);
}
