//! Runs the web console of `predis demo --console`, on threads of its own.

use anyhow::Context;
use futures_util::FutureExt;
use predis_cli_common::failure::Failure;
use predis_demo::cluster::Console;
use predis_ops::{Cluster, ConsoleOptions, Ops};
use std::time::Duration;
use tempfile::TempDir;
use tokio::{net::TcpListener, runtime::Runtime, sync::oneshot, task::JoinHandle};

/// The story is short, so its charts need a finer resolution than usual.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A console whose history is in a temporary directory.
pub(super) struct LocalConsole {
    url: String,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
    runtime: Runtime,
    _directory: TempDir,
}

impl LocalConsole {
    pub(super) fn open(admin_addr: String, port: Option<u16>) -> Result<LocalConsole, Failure> {
        let listener = crate::ops::bind_loopback(port)?;
        let directory = tempfile::Builder::new().prefix("predis-demo-console-").tempdir();
        let directory = directory.context("cannot create a temporary directory").map_err(Failure::failed)?;
        let runtime = tokio::runtime::Builder::new_multi_thread().thread_name("console").enable_all().build();
        let runtime = runtime.context("cannot start threads").map_err(Failure::failed)?;
        let context = runtime.enter();

        let cluster = Cluster { addr: admin_addr, ..Cluster::default() };
        let ops =
            Ops::open(cluster, crate::ops::config(None)?, &directory.path().join("ops.json"), POLL_INTERVAL)
                .map_err(Failure::failed)?;
        ops.use_example_prices();
        let options = ConsoleOptions::default();
        let url = options.url(listener.local_addr().map_err(Failure::failed)?);
        let listener = TcpListener::from_std(listener).map_err(Failure::failed)?;
        let (stop, stopped) = oneshot::channel();
        let task = runtime.spawn(ops.run(listener, options, stopped.map(drop).boxed()));
        drop(context);
        Ok(LocalConsole { url, stop, task, runtime, _directory: directory })
    }
}

impl Console for LocalConsole {
    fn url(&self) -> &str {
        &self.url
    }

    fn close(self: Box<Self>) {
        drop(self.stop);
        // If the task has panicked, its message has been printed already.
        let _ = self.runtime.block_on(self.task);
    }
}
