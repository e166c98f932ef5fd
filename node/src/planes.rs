//! The two runtimes of a node.
//!
//! ```text
//! control plane   Raft, leases, failure detection, health checks     never takes a partition's lock
//! data plane      clients, replication, background work, admin API   the runtime that called `boot`
//! ```
//! The simulator has a single thread. It steps the two runtimes in turn, or runs both planes on one.

use predis_engine::LockBan;
use std::{future::poll_fn, io, mem::ManuallyDrop, pin::pin};
use tokio::runtime::{Builder, Handle, Runtime};

/// The control plane also does the I/O of all gRPC connections. With two threads, one large message cannot delay a lease renewal.
const CONTROL_THREADS: usize = 2;

/// The runtime of the control plane: Raft, leases, failure detection and health checks.
pub struct ControlRuntime {
    handle: Handle,
    /// The Tokio runtime, or `None` if the caller owns it. Dropping the runtime cancels its tasks.
    owned: Option<Runtime>,
}

impl ControlRuntime {
    /// Starts a Tokio runtime with its own threads for the control plane.
    ///
    /// # Errors
    /// When the operating system cannot start them.
    pub fn start() -> io::Result<ControlRuntime> {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(CONTROL_THREADS).thread_name("predis-control").enable_all();
        // The ban lasts as long as its thread.
        builder.on_thread_start(|| _ = ManuallyDrop::new(LockBan::control_plane()));
        let runtime = builder.build()?;
        Ok(ControlRuntime { handle: runtime.handle().clone(), owned: Some(runtime) })
    }

    /// Uses a runtime that the caller drives and shuts down.
    pub fn borrowed(handle: Handle) -> ControlRuntime {
        ControlRuntime { handle, owned: None }
    }
}

impl Drop for ControlRuntime {
    fn drop(&mut self) {
        // A plain drop would block, which is not allowed inside another runtime.
        if let Some(runtime) = self.owned.take() {
            runtime.shutdown_background();
        }
    }
}

/// Where tasks of each plane are spawned.
#[derive(Clone)]
pub(crate) struct Planes {
    pub(crate) control: Handle,
    /// The runtime that serves clients, or `None` if it is the same as `control`.
    pub(crate) data: Option<Handle>,
}

impl Planes {
    /// Uses the current runtime for the data plane, and for the control plane too if `control` is `None`.
    pub(crate) fn new(control: Option<&ControlRuntime>) -> Planes {
        match control {
            Some(control) => Planes { control: control.handle.clone(), data: Some(Handle::current()) },
            None => Planes { control: Handle::current(), data: None },
        }
    }

    /// Polls `setup` on the current task but in the control runtime's context, so that its sockets and tasks belong there.
    pub(crate) async fn for_control<T>(&self, setup: impl Future<Output = T>) -> T {
        let mut setup = pin!(setup);
        poll_fn(|cx| {
            let _entered = self.control.enter();
            setup.as_mut().poll(cx)
        })
        .await
    }
}
