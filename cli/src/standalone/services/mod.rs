//! The trainer and the console that run within a standalone node's process.
//!
//! They are the code of `predis trainer` and `predis ops`, and reach the node through its admin API as those do. Each has threads
//! of its own, on which a failure, a hanging disk or a panic does not affect clients (ADR 85).

mod console;
mod trainer;

pub(super) use console::{Console, ConsolePort};
pub(super) use trainer::supervise_trainer;

use super::{directories::Storage, settings::Settings};
use predis_access::Service;
use predis_client::{Tls, TlsError};
use predis_node::{Node, Status, tls::MEMBER_NAME};
use predis_types::Secret;
use std::{io, path::PathBuf, sync::Arc, thread};
use tokio::sync::oneshot;

/// The node in this process, as its services see it.
pub(super) struct Host {
    status: Arc<Status>,
    /// The address of its admin API.
    addr: String,
    /// The files with which it connects to members: their CA, its certificate and its key.
    tls_files: Option<[PathBuf; 3]>,
    internal_token: Secret,
    /// `None` if it keeps nothing on disk.
    data_dir: Option<PathBuf>,
}

impl Host {
    pub(super) fn new(node: &Node, settings: &Settings, storage: Storage) -> Arc<Host> {
        let file = &settings.node.file;
        let tls_files =
            || Some([file.tls_authority.clone()?, file.tls_certificate.clone()?, file.tls_key.clone()?]);
        Arc::new(Host {
            status: node.status().clone(),
            addr: node.addresses().grpc.clone(),
            tls_files: tls_files(),
            internal_token: settings
                .access
                .internal_token
                .clone()
                .expect("every server has an internal token"),
            data_dir: (storage == Storage::Disk).then(|| file.data_dir.clone()),
        })
    }

    fn token(&self, service: &Service) -> Secret {
        service.token(&self.internal_token)
    }

    /// Reads the files for TLS to members, if they use it.
    fn tls(&self) -> Result<Option<Tls>, TlsError> {
        let Some([authority, certificate, key]) = &self.tls_files else { return Ok(None) };
        Ok(Some(Tls::read(authority, Some((certificate, key)))?.with_server_name(MEMBER_NAME)))
    }
}

/// A thread with a runtime of its own. Dropping the handle asks it to stop, and does not wait for that.
struct ServiceThread {
    stop: oneshot::Sender<()>,
    ended: oneshot::Receiver<anyhow::Result<()>>,
}

impl ServiceThread {
    /// Starts a thread that runs `service`, whose argument resolves when it has to stop.
    fn spawn(
        name: &'static str,
        service: impl AsyncFnOnce(oneshot::Receiver<()>) -> anyhow::Result<()> + Send + 'static,
    ) -> io::Result<ServiceThread> {
        let (stop, stopped) = oneshot::channel();
        let (report, ended) = oneshot::channel();
        thread::Builder::new().name(name.to_owned()).spawn(move || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().thread_name(name).enable_all().build();
            let result = runtime.map_err(Into::into).and_then(|runtime| runtime.block_on(service(stopped)));
            let _ = report.send(result);
        })?;
        Ok(ServiceThread { stop, ended })
    }

    /// Waits until the service ends by itself, and returns the reason.
    async fn failure(&mut self) -> anyhow::Error {
        match (&mut self.ended).await {
            Ok(Err(error)) => error,
            Ok(Ok(())) => anyhow::anyhow!("it has ended"),
            Err(_) => anyhow::anyhow!("it has panicked"),
        }
    }

    /// Asks the service to stop, and waits until it has.
    async fn stop(self) {
        drop(self.stop);
        let _ = self.ended.await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_supervisor_learns_of_an_error_and_of_a_panic() {
        let mut failing = ServiceThread::spawn("test", async |_| anyhow::bail!("no disk")).unwrap();
        assert_eq!(failing.failure().await.to_string(), "no disk");
        let mut panicking = ServiceThread::spawn("test", async |_| panic!("a bug")).unwrap();
        assert_eq!(panicking.failure().await.to_string(), "it has panicked");
    }
}
