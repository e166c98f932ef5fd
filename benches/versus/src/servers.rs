//! Starts the servers as processes, reads what they use from `/proc`, and kills them when they are dropped.

use crate::{
    arguments::Arguments,
    cores::{Affinity, Cores},
    programs::Program,
    stop,
};
use anyhow::{Context, ensure};
use predis_types::lock;
use std::{
    collections::BTreeMap,
    env,
    fs::{self, File},
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::Mutex,
    time::{Duration, Instant},
};
use tempfile::TempDir;

const READY_LIMIT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Predis's budget where a table sets none. No workload reaches it, but the eviction policy does its usual work.
const AMPLE_BUDGET: &str = "8gb";

/// The variable that overrides the number of Predis's worker threads.
const WORKERS_VARIABLE: &str = "TOKIO_WORKER_THREADS";

/// The products that are measured, in the order of the tables' columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Redis,
    Valkey,
    Memcached,
    Predis,
}

impl Kind {
    pub(crate) const ALL: [Kind; 4] = [Kind::Redis, Kind::Valkey, Kind::Memcached, Kind::Predis];

    /// Returns the name that tables and `--servers` use.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Redis => "redis",
            Kind::Valkey => "valkey",
            Kind::Memcached => "memcached",
            Kind::Predis => "predis",
        }
    }

    /// Returns true for the servers that Predis's ratios refer to.
    pub(crate) fn is_peer(self) -> bool {
        matches!(self, Kind::Redis | Kind::Valkey)
    }
}

/// A limit on a server's memory.
#[derive(Clone, Copy)]
pub(crate) struct Budget {
    pub(crate) size_bytes: usize,
    /// The `maxmemory-policy` of Redis and Valkey. Predis keeps its default policy.
    pub(crate) peer_policy: &'static str,
}

/// The settings in which a server differs from its defaults. They do not apply to memcached, except for `threads`.
#[derive(Clone, Copy, Default)]
pub(crate) struct Settings {
    pub(crate) affinity: Affinity,
    /// The number of threads. By default a server chooses it.
    pub(crate) threads: Option<usize>,
    pub(crate) budget: Option<Budget>,
    pub(crate) max_clients: Option<usize>,
    /// The gRPC port of a Predis node whose cluster to join.
    pub(crate) join: Option<u16>,
}

/// The programs to measure, and the cores on which they run.
pub(crate) struct Setup {
    pub(crate) programs: Vec<Program>,
    pub(crate) cores: Cores,
    predis_args: Vec<String>,
}

impl Setup {
    pub(crate) fn new(arguments: &Arguments) -> anyhow::Result<Setup> {
        let programs = Program::find_all(&arguments.servers)?;
        if !programs.iter().any(|program| program.kind.is_peer()) {
            eprintln!("warning: neither Redis nor Valkey is measured, so the tables have no ratios");
        }
        Ok(Setup { programs, cores: Cores::choose()?, predis_args: arguments.predis_args.clone() })
    }

    /// Returns a Markdown list of the programs, with anything that makes Predis differ from its defaults.
    pub(crate) fn describe(&self) -> String {
        self.programs.iter().map(|program| describe_program(program, &self.predis_args)).collect()
    }

    pub(crate) fn program(&self, kind: Kind) -> Option<&Program> {
        self.programs.iter().find(|program| program.kind == kind)
    }

    /// Returns the programs that speak RESP.
    pub(crate) fn resp_programs(&self) -> impl Iterator<Item = &Program> {
        self.programs.iter().filter(|program| program.kind != Kind::Memcached)
    }

    /// Starts a server with its default settings, and waits until it is ready.
    pub(crate) fn start(&self, program: &Program) -> anyhow::Result<Server> {
        self.start_with(program, Settings::default())
    }

    /// Starts a server, and waits until it is ready.
    pub(crate) fn start_with(&self, program: &Program, settings: Settings) -> anyhow::Result<Server> {
        let server = self.spawn(program.kind, &program.path, settings.affinity, |command, ports| {
            self.configure(command, program, settings, ports);
            Ok(())
        })?;
        let ready = server.wait_until(|| match server.kind {
            Kind::Predis => reports_ready(server.metrics_port).unwrap_or(false),
            _ => TcpStream::connect(("127.0.0.1", server.port)).is_ok(),
        });
        ready.with_context(|| format!("{} did not start", server.kind.name()))?;
        Ok(server)
    }

    /// Starts a process in a temporary directory. `configure` adds its arguments, given four free ports, of which the first is for
    /// clients.
    pub(crate) fn spawn(
        &self,
        kind: Kind,
        path: &Path,
        affinity: Affinity,
        configure: impl FnOnce(&mut Command, [u16; 4]) -> anyhow::Result<()>,
    ) -> anyhow::Result<Server> {
        let folder = tempfile::tempdir().context("cannot create a temporary directory")?;
        let ports = free_ports()?;
        let log = File::create(folder.path().join("log")).context("cannot write a log")?;
        // Linux shares a core equally between sessions, so each server gets its own, as it would as a service.
        let mut command = Command::new("setsid");
        command
            .arg(path)
            .current_dir(folder.path())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        // Every setting of Predis has a variable, which would replace its default unnoticed.
        for (name, _) in env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"PREDIS_") {
                command.env_remove(name);
            }
        }
        configure(&mut command, ports)?;
        let child = self.cores.for_server(affinity, || command.spawn())?;
        let child = child.with_context(|| format!("cannot run `setsid {}`", path.display()))?;
        let [port, grpc_port, metrics_port, proxy_port] = ports;
        Ok(Server {
            kind,
            port,
            grpc_port,
            proxy_port,
            metrics_port,
            child: Mutex::new(child),
            folder,
            schedstats: Mutex::default(),
        })
    }

    /// Adds the arguments of a server that listens only on loopback, and takes no snapshots.
    fn configure(&self, command: &mut Command, program: &Program, settings: Settings, ports: [u16; 4]) {
        let port = ports[0].to_string();
        let threads = settings.threads.unwrap_or(1).to_string();
        match program.kind {
            Kind::Redis | Kind::Valkey => {
                command.args(["--bind", "127.0.0.1", "--port", &port, "--save", "", "--appendonly", "no"]);
                if threads != "1" {
                    command.args(["--io-threads", &threads, "--io-threads-do-reads", "yes"]);
                }
                if let Some(budget) = settings.budget {
                    command.args(["--maxmemory", &budget.size_bytes.to_string()]);
                    command.args(["--maxmemory-policy", budget.peer_policy]);
                }
                if let Some(limit) = settings.max_clients {
                    command.args(["--maxclients", &limit.to_string()]);
                }
            }
            // Only root needs `-u`, because memcached does not run as root.
            Kind::Memcached => {
                command.args(["-l", "127.0.0.1", "-p", &port, "-t", &threads, "-u", "nobody"]);
                command.args(["-m", "65536", "-c", "10000", "-I", "16m"]);
            }
            Kind::Predis => {
                let [listen, grpc, metrics, proxy] = ports.map(|port| format!("127.0.0.1:{port}"));
                let budget = settings.budget.map(|budget| budget.size_bytes.to_string());
                command.args(["server", "--data-dir", "data", "--proxy-listen", &proxy]);
                match settings.join {
                    Some(port) => command.args(["--join", &format!("127.0.0.1:{port}")]),
                    None => command.arg("--bootstrap"),
                };
                command.args(["--listen", &listen, "--grpc", &grpc, "--metrics", &metrics]);
                command.args(["--memory", budget.as_deref().unwrap_or(AMPLE_BUDGET)]);
                if let Some(limit) = settings.max_clients {
                    command.args(["--max-clients", &limit.to_string()]);
                }
                if settings.threads.is_some() {
                    command.env(WORKERS_VARIABLE, threads);
                }
                command.args(&self.predis_args);
            }
        }
    }
}

/// Returns a program's line in [`Setup::describe`].
fn describe_program(program: &Program, predis_args: &[String]) -> String {
    let mut command = program.path.display().to_string();
    let mut note = String::new();
    if program.kind == Kind::Predis {
        if let Ok(workers) = env::var(WORKERS_VARIABLE) {
            command = format!("{WORKERS_VARIABLE}={workers} {command}");
        }
        if !predis_args.is_empty() {
            note = format!(
                ", with `{}` for `predis server`, but not for `predis standalone`",
                predis_args.join(" ")
            );
        }
    }
    format!("- {}: `{command}`{note}\n", program.version)
}

/// A running server. Dropping it kills the process.
pub(crate) struct Server {
    pub(crate) kind: Kind,
    pub(crate) port: u16,
    /// A peer in a cluster uses this port for its cluster bus.
    pub(crate) grpc_port: u16,
    /// Only Predis listens on these two.
    pub(crate) proxy_port: u16,
    metrics_port: u16,
    child: Mutex<Child>,
    /// Holds the server's data and log.
    folder: TempDir,
    /// The last contents of each thread's `schedstat`.
    schedstats: Mutex<BTreeMap<PathBuf, String>>,
}

impl Server {
    /// Polls until `is_ready` returns true. Fails with the server's log if the process exits, or after the time limit.
    pub(crate) fn wait_until(&self, is_ready: impl Fn() -> bool) -> anyhow::Result<()> {
        let started = Instant::now();
        while !is_ready() {
            ensure!(lock(&self.child).try_wait()?.is_none(), "the process exited:\n{}", self.log());
            ensure!(started.elapsed() < READY_LIMIT, "timed out:\n{}", self.log());
            stop::pause(POLL_INTERVAL)?;
        }
        Ok(())
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// Runs `predis ctl` in the server's directory.
    pub(crate) fn ctl(&self, predis: &Program, line: &str) -> anyhow::Result<()> {
        let output =
            Command::new(&predis.path).arg("ctl").args(line.split(' ')).current_dir(&self.folder).output()?;
        ensure!(output.status.success(), "predis ctl {line}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Returns the CPU time of all threads, in microseconds.
    pub(crate) fn cpu_us(&self) -> anyhow::Result<f64> {
        self.scheduled_us(0)
    }

    /// Returns how long all threads have waited for a core, in microseconds.
    pub(crate) fn waited_us(&self) -> anyhow::Result<f64> {
        self.scheduled_us(1)
    }

    /// Sums a column of `schedstat` over all threads. A thread that has ended counts with its last reading.
    fn scheduled_us(&self, column: usize) -> anyhow::Result<f64> {
        let mut readings = lock(&self.schedstats);
        let pid = lock(&self.child).id();
        for task in fs::read_dir(format!("/proc/{pid}/task"))? {
            let path = task?.path().join("schedstat");
            if let Ok(text) = fs::read_to_string(&path) {
                readings.insert(path, text);
            }
        }
        let sum_ns: u64 =
            readings.values().filter_map(|text| text.split(' ').nth(column)?.parse::<u64>().ok()).sum();
        ensure!(sum_ns > 0, "this kernel does not report the CPU time of threads (schedstat)");
        Ok(sum_ns as f64 / 1e3)
    }

    /// Returns the resident set size, which includes the pages of the executable.
    pub(crate) fn resident_bytes(&self) -> anyhow::Result<usize> {
        let text = fs::read_to_string(format!("/proc/{}/status", lock(&self.child).id()))?;
        let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kib = line.and_then(|rest| rest.trim().strip_suffix(" kB")).and_then(|kib| kib.parse().ok());
        kib.map(|kib: usize| kib << 10)
            .with_context(|| format!("{} has exited, or /proc does not report VmRSS", self.kind.name()))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = lock(&self.child).kill();
        let _ = lock(&self.child).wait();
    }
}

/// Asks Predis's `/readyz` whether the node serves all its slots.
fn reports_ready(metrics_port: u16) -> std::io::Result<bool> {
    let mut stream = TcpStream::connect(("127.0.0.1", metrics_port))?;
    stream.set_read_timeout(Some(Duration::from_secs(1)))?;
    stream.write_all(b"GET /readyz HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response.starts_with("HTTP/1.1 200"))
}

/// Returns four free ports. They are bound at the same time, so that they differ.
fn free_ports() -> anyhow::Result<[u16; 4]> {
    let bind = |_| TcpListener::bind("127.0.0.1:0");
    let held = (0..4).map(bind).collect::<Result<Vec<_>, _>>().context("no port is free")?;
    let mut ports = [0; 4];
    for (port, listener) in ports.iter_mut().zip(&held) {
        *port = listener.local_addr()?.port();
    }
    Ok(ports)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_says_which_setups_get_the_extra_arguments() {
        let program = Program { kind: Kind::Predis, path: "predis".into(), version: "Predis".to_owned() };
        let line = describe_program(&program, &["--policy".to_owned(), "lru".to_owned()]);
        assert!(
            line.contains("`--policy lru` for `predis server`, but not for `predis standalone`"),
            "{line}"
        );
        assert!(describe_program(&program, &[]).ends_with("predis`\n"));
    }

    #[test]
    fn a_wait_ends_when_the_process_exits() {
        let server = Server {
            kind: Kind::Redis,
            port: 0,
            grpc_port: 0,
            proxy_port: 0,
            metrics_port: 0,
            child: Mutex::new(Command::new("true").spawn().unwrap()),
            folder: tempfile::tempdir().unwrap(),
            schedstats: Mutex::default(),
        };
        let error = server.wait_until(|| false).unwrap_err().to_string();
        assert!(error.starts_with("the process exited"), "{error}");
    }
}
