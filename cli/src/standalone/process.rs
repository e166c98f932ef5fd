//! The directives that concern the process: `daemonize`, `dir`, `logfile`, `loglevel`, `pidfile` and `supervised`.

use super::settings::Settings;
use crate::config::Origin;
use crate::server::log_format;
use anyhow::{Context, anyhow};
use predis_cli_common::{
    failure::Failure,
    logging::{self, Destination, Refilter},
    output,
};
use predis_node::config::{LogLevel, Settings as ServerSettings};
use predis_redis_conf::RedisConf;
use std::{
    env,
    ffi::OsString,
    fs,
    io::{self, BufRead, BufReader, Write},
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    },
    path::{Path, PathBuf},
    process::{Command, Stdio},
};
use tokio::sync::watch;

/// Set for the background process that `daemonize yes` starts.
const DETACHED_VARIABLE: &str = "PREDIS_DETACHED";

/// The line on standard error with which the background process releases its parent.
const STARTED_LINE: &str = "started";

/// Returns the socket through which systemd wants to be notified, if `supervised` allows that.
fn notify_socket(conf: &RedisConf) -> Option<OsString> {
    env::var_os("NOTIFY_SOCKET").filter(|_| conf.notifies_systemd)
}

fn is_detached() -> bool {
    env::var_os(DETACHED_VARIABLE).is_some()
}

/// Returns true if this process has to start another in the background. As in Redis, `supervised` overrides `daemonize`.
pub(super) fn must_detach(conf: &RedisConf) -> bool {
    conf.daemonize && !is_detached() && notify_socket(conf).is_none()
}

/// Starts the node as a background process, and returns when it serves or has failed.
pub(super) fn run_detached(args: &[OsString], stdin: &[u8]) -> Result<(), Failure> {
    let spawn = || {
        let mut child = Command::new(env::current_exe()?)
            .arg("standalone")
            .args(args)
            .env(DETACHED_VARIABLE, "1")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()?;
        child.stdin.take().expect("it is piped").write_all(stdin)?;
        Ok::<_, io::Error>(child)
    };
    let mut child = spawn().context("cannot start the background process").map_err(Failure::failed)?;
    let mut messages = Vec::new();
    for line in BufReader::new(child.stderr.take().expect("it is piped")).lines().map_while(Result::ok) {
        if line == STARTED_LINE {
            return Ok(());
        }
        messages.push(line);
    }
    let status = child.wait().map_err(Failure::failed)?;
    let error = match messages.join("\n").strip_prefix("error: ") {
        Some(message) => anyhow!("{message}"),
        None => anyhow!("the background process ended before it served ({status}) {}", messages.join("\n")),
    };
    Err(if status.code() == Some(2) { Failure::usage(error) } else { Failure::failed(error) })
}

/// The state of the serving process. Dropping it removes the pid file.
pub(super) struct Process {
    log_filter: LogFilter,
    logs_to_file: bool,
    pidfile: Option<PathBuf>,
    notify_socket: Option<OsString>,
}

impl Process {
    /// Enters `dir`, so that relative paths mean what they mean to Redis, and starts logging.
    pub(super) fn start(settings: &Settings) -> Result<Process, Failure> {
        if is_detached() {
            rustix::process::setsid().context("cannot detach from the terminal").map_err(Failure::failed)?;
        }
        enter(&settings.dir)
            .with_context(|| format!("dir {} cannot be used", settings.dir.display()))
            .map_err(Failure::failed)?;
        let destination = match &settings.conf.logfile {
            None => Destination::Stdout,
            Some(path) => Destination::file(settings.dir.join(path))
                .with_context(|| format!("cannot open logfile {}", path.display()))
                .map_err(Failure::failed)?,
        };
        let level = settings.server.settings.log_level;
        let has_own_filter = settings.node.setting("log").origin != Origin::Default;
        let filter = if has_own_filter { &settings.node.file.log } else { filter_of(level) };
        let filter = logging::filter(filter).map_err(Failure::usage)?;
        let refilter = logging::start_to(destination, log_format(&settings.node.file), filter);
        if let Err(error) = predis_node::system::forbid_core_dumps() {
            tracing::warn!(%error, "cannot disable core dumps; a dump would contain keys, values and secrets");
        }
        Ok(Process {
            log_filter: LogFilter { refilter, initial: level },
            logs_to_file: settings.conf.logfile.is_some(),
            pidfile: None,
            notify_socket: notify_socket(&settings.conf),
        })
    }

    pub(super) fn log_filter(&self) -> &LogFilter {
        &self.log_filter
    }

    /// Writes the pid file. As in Redis, a failure is not fatal. Call it with the data directory locked, so that a second start
    /// of the same instance does not replace the file.
    pub(super) fn write_pidfile(&mut self, conf: &RedisConf) {
        let Some(path) = &conf.pidfile else { return };
        if names_running_redis(path) {
            tracing::warn!(file = %path.display(), "leaving the pid file to the Redis that it names: set another pidfile");
            return;
        }
        match fs::write(path, format!("{}\n", std::process::id())) {
            Ok(()) => self.pidfile = Some(path.clone()),
            Err(error) => tracing::warn!(file = %path.display(), %error, "cannot write the pid file"),
        }
    }

    /// Tells systemd or the parent process that the node has started.
    pub(super) fn notify_started(&self) {
        if is_detached() {
            output::say(STARTED_LINE);
        }
        self.notify_systemd("READY=1");
    }

    pub(super) fn notify_stopping(&self) {
        self.notify_systemd("STOPPING=1");
    }

    /// Copies a fatal error to the log file, because nobody may be reading standard error.
    pub(super) fn log_failure(&self, result: &Result<(), Failure>) {
        if let (Err(failure), true) = (result, self.logs_to_file) {
            tracing::error!("{failure}");
        }
    }

    fn notify_systemd(&self, state: &str) {
        let Some(socket) = &self.notify_socket else { return };
        let send = || {
            let addr = match socket.as_encoded_bytes().strip_prefix(b"@") {
                Some(name) => SocketAddr::from_abstract_name(name)?,
                None => SocketAddr::from_pathname(socket)?,
            };
            UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &addr)
        };
        if let Err(error) = send() {
            tracing::warn!(%error, "cannot notify systemd");
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(path) = &self.pidfile {
            // A file that is left over is replaced at the next start.
            let _ = fs::remove_file(path);
        }
    }
}

/// Returns true if a pid file is in use by a Redis or Valkey, whose configuration file was probably copied.
fn names_running_redis(pidfile: &Path) -> bool {
    let pid = fs::read_to_string(pidfile).ok().and_then(|text| text.trim().parse::<u32>().ok());
    let program = pid.and_then(|pid| fs::read_to_string(format!("/proc/{pid}/comm")).ok());
    program.is_some_and(|program| matches!(program.trim(), "redis-server" | "valkey-server"))
}

/// Changes the working directory, and creates it if only its last component is missing. A missing parent suggests a wrong path
/// or a missing volume, and starting empty would hide that.
fn enter(dir: &Path) -> io::Result<()> {
    if !dir.try_exists()? {
        fs::create_dir(dir)?;
    }
    env::set_current_dir(dir)
}

/// Keeps the log filter in step with `loglevel`.
pub(super) struct LogFilter {
    refilter: Refilter,
    initial: LogLevel,
}

impl LogFilter {
    /// Applies every `CONFIG SET loglevel`.
    pub(super) async fn follow(&self, settings: &mut watch::Receiver<ServerSettings>) -> ! {
        let mut current = self.initial;
        loop {
            let level = settings.borrow_and_update().log_level;
            if level != current {
                current = level;
                self.refilter.set(logging::filter(filter_of(level)).expect("the filters are valid"));
            }
            if settings.changed().await.is_err() {
                std::future::pending::<!>().await;
            }
        }
    }
}

fn filter_of(level: LogLevel) -> &'static str {
    match level {
        LogLevel::Debug => "info,predis=debug,openraft=off",
        LogLevel::Verbose | LogLevel::Notice => logging::DEFAULT,
        LogLevel::Warning => "warn,openraft=off",
        LogLevel::Nothing => "off",
    }
}
