//! The built-in console, which `console-port` turns on.

use super::{Host, ServiceThread};
use crate::standalone::settings::Settings;
use anyhow::{Context, anyhow};
use futures_util::FutureExt;
use predis_access::{DEFAULT_USER, Service};
use predis_cli_common::failure::Failure;
use predis_node::panics::CONSOLE_THREAD;
use predis_ops::{
    Cluster, Config, ConsoleOptions, ConsoleTls, Grant, LoginFailure, Ops, PasswordServer, Protection,
};
use predis_types::Secret;
use std::{
    fmt,
    net::{IpAddr, TcpListener},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};

/// The console's state in the data directory. Its database is the folder `console.db`.
const STATE_FILE: &str = "console.json";

/// How often the console polls the node.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The nice value of the console's threads, so that clients come first.
const PRIORITY: i32 = 10;

/// How often a starting node is polled until it serves.
const READY_POLL: Duration = Duration::from_millis(50);

/// The pause before a console that has failed is started again.
const RESTART_PAUSE: Duration = Duration::from_secs(10);

/// How long a stopping server waits for the console to write the last of its history.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The console's socket. It is opened before the node boots, so that a port in use stops the start.
pub(in crate::standalone) struct ConsolePort {
    listener: TcpListener,
    options: ConsoleOptions,
}

impl ConsolePort {
    /// Listens on `console-port`, unless that is 0.
    pub(in crate::standalone) fn open(settings: &Settings) -> Result<Option<ConsolePort>, Failure> {
        let own = &settings.server.settings;
        if own.console_port == 0 {
            return Ok(None);
        }
        let hosts = own.console_hosts.iter().map(|name| {
            name.parse().map_err(|error| Failure::usage(anyhow!("console-hosts: {error}, got {name:?}")))
        });
        let mut options =
            ConsoleOptions { allowed_hosts: hosts.collect::<Result<_, _>>()?, ..Default::default() };
        let addr = own.console_bind.with_port(own.console_port);
        let listener = TcpListener::bind(&addr)
            .and_then(|listener| listener.set_nonblocking(true).map(|()| listener))
            .with_context(|| format!("console-port: cannot listen on {addr}"))
            .map_err(Failure::failed)?;
        if !listener.local_addr().map_err(Failure::failed)?.ip().to_canonical().is_loopback() {
            // The name that the console listens on need not be listed.
            let host = &own.console_bind.host;
            if host.parse::<IpAddr>().is_err() {
                options.allowed_hosts.extend(host.parse().ok());
            }
            // A password that clients send only with TLS must not cross the network without it here.
            let files = settings.path("tls-cert-file").zip(settings.path("tls-key-file"));
            match files.filter(|_| own.tls_port != 0) {
                Some((certificate, key)) => {
                    options.tls = Some(ConsoleTls::load(&certificate, &key).map_err(Failure::usage)?);
                }
                None => tracing::warn!(
                    "the console listens beyond loopback without TLS, because tls-port is not set"
                ),
            }
        }
        Ok(Some(ConsolePort { listener, options }))
    }
}

/// A console, and its thread while that runs.
pub(in crate::standalone) struct Console {
    host: Arc<Host>,
    port: Option<ConsolePort>,
    thread: Option<ServiceThread>,
}

impl Console {
    /// Creates the console of a node. Without a `port`, it does nothing.
    pub(in crate::standalone) fn new(host: Arc<Host>, port: Option<ConsolePort>) -> Console {
        Console { host, port, thread: None }
    }

    /// Keeps the console running.
    pub(in crate::standalone) async fn supervise(&mut self) -> ! {
        let Some(port) = &self.port else { std::future::pending().await };
        // Its first poll would otherwise fail, and be recorded as an outage.
        while self.host.status.running().is_none() {
            sleep(READY_POLL).await;
        }
        loop {
            let host = self.host.clone();
            let options = port.options.clone();
            let started = port.listener.try_clone().and_then(|listener| {
                ServiceThread::spawn(CONSOLE_THREAD, async |stopped| {
                    serve(host, listener, options, stopped).await
                })
            });
            let error = match started {
                Ok(thread) => self.thread.insert(thread).failure().await,
                Err(error) => error.into(),
            };
            self.thread = None;
            tracing::error!("the console has failed, and starts again in {RESTART_PAUSE:?}: {error:#}");
            sleep(RESTART_PAUSE).await;
        }
    }

    /// Stops the console, but gives up on a disk that does not respond.
    pub(in crate::standalone) async fn stop(self) {
        if let Some(thread) = self.thread {
            let _ = timeout(STOP_TIMEOUT, thread.stop()).await;
        }
    }
}

async fn serve(
    host: Arc<Host>,
    listener: TcpListener,
    options: ConsoleOptions,
    stopped: oneshot::Receiver<()>,
) -> anyhow::Result<()> {
    // On Linux, this affects only the calling thread and those that it starts.
    let _ = rustix::process::setpriority_process(None, PRIORITY);
    let ops = open(&host)?;
    let options = ConsoleOptions { password_server: Some(Arc::new(Passwords(host))), ..options };
    tracing::info!("the console is at {}", options.url(listener.local_addr()?));
    ops.run(tokio::net::TcpListener::from_std(listener)?, options, stopped.map(drop).boxed()).await;
    Ok(())
}

/// Opens the console's state in the data directory, or in memory if that cannot be used.
fn open(host: &Host) -> anyhow::Result<Arc<Ops>> {
    let tls = host.tls()?;
    let cluster = || Cluster {
        addr: host.addr.clone(),
        tls: tls.clone(),
        token: Some(host.token(&Service::Console)),
        ..Cluster::default()
    };
    // Without exporters and rules, the console connects only to members and changes nothing by itself.
    let config = || Config::parse("").map_err(anyhow::Error::msg);
    if let Some(data_dir) = &host.data_dir {
        match Ops::open(cluster(), config()?, &data_dir.join(STATE_FILE), POLL_INTERVAL) {
            Ok(ops) => return Ok(ops),
            Err(error) => {
                tracing::warn!(
                    "the console keeps its history in memory only: {:#}",
                    anyhow::Error::from(error)
                );
            }
        }
    }
    Ok(Ops::in_memory(cluster(), config()?, POLL_INTERVAL)?)
}

/// Lets the console admit those whom the client port would.
struct Passwords(Arc<Host>);

impl fmt::Debug for Passwords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Passwords(..)")
    }
}

impl PasswordServer for Passwords {
    fn protection(&self) -> Option<Protection> {
        let status = &self.0.status;
        Some(if status.running()?.server.needs_password() {
            Protection::Password
        } else if status.standalone()?.settings().protected_mode {
            Protection::ProtectedMode
        } else {
            Protection::Open
        })
    }

    fn log_in(&self, user: &str, password: &Secret) -> Result<Grant, LoginFailure> {
        let server = &self.0.status.running().ok_or(LoginFailure::NotServing)?.server;
        // AUTH accepts anything for a default user without a password, which must not lift the limits on anonymous viewers.
        if user == DEFAULT_USER && !server.needs_password() {
            return Err(LoginFailure::WrongPassword);
        }
        let user = server.authenticate_console_user(user, password.expose().as_bytes());
        let user = user.ok_or(LoginFailure::WrongPassword)?;
        let name = user.name.to_string();
        if user.has_token {
            return Ok(Grant { user: name, admin_token: password.clone(), may_operate: true });
        }
        if !user.may_view {
            return Err(LoginFailure::NoPermission(name));
        }
        let admin_token = self.0.token(&Service::Viewer(name.clone()));
        Ok(Grant { user: name, admin_token, may_operate: user.may_configure })
    }
}
