//! The servers as processes: found, started alike, watched, and ended when they are dropped.

use crate::{cores::Cores, stop};
use anyhow::{Context, bail, ensure};
use predis_benches::cluster;
use std::{
    env,
    fs::{self, File},
    net::{TcpListener, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};
use tempfile::TempDir;

const READY_LIMIT: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Who is measured, in the order of the tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Redis,
    Valkey,
    Memcached,
    Predis,
}

impl Kind {
    pub(crate) const ALL: [Kind; 4] = [Kind::Redis, Kind::Valkey, Kind::Memcached, Kind::Predis];

    /// As tables and `--servers` have it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Redis => "redis",
            Kind::Valkey => "valkey",
            Kind::Memcached => "memcached",
            Kind::Predis => "predis",
        }
    }

    /// The variable that may name the program, and what it is called on the PATH.
    fn sought(self) -> (&'static str, &'static str) {
        match self {
            Kind::Redis => ("REDIS_SERVER", "redis-server"),
            Kind::Valkey => ("VALKEY_SERVER", "valkey-server"),
            Kind::Memcached => ("MEMCACHED", "memcached"),
            Kind::Predis => ("PREDIS", "predis"),
        }
    }

    fn find(self) -> anyhow::Result<PathBuf> {
        let (variable, name) = self.sought();
        if let Some(path) = env::var_os(variable).map(PathBuf::from) {
            ensure!(path.is_file(), "{variable}: there is no {}", path.display());
            // Servers run in folders of their own.
            return Ok(std::path::absolute(path)?);
        }
        if self == Kind::Predis {
            // A bench lies in target/release/deps.
            let built = env::current_exe()?.parent().and_then(Path::parent).map(|folder| folder.join(name));
            return built.filter(|path| path.is_file()).context(
                "there is no release build of predis: `cargo build --release -p predis`, or name one by PREDIS",
            );
        }
        let path = env::var_os("PATH").unwrap_or_default();
        let found = env::split_paths(&path).map(|folder| folder.join(name)).find(|path| path.is_file());
        found.with_context(|| format!("{name} is neither on the PATH nor named by {variable}"))
    }
}

/// What there is to measure, and where it runs.
pub(crate) struct Setup {
    pub(crate) programs: Vec<(Kind, PathBuf)>,
    pub(crate) cores: Cores,
}

impl Setup {
    /// Finds these; without any, whatever there is beside Predis.
    pub(crate) fn new(wanted: &[Kind]) -> anyhow::Result<Setup> {
        let mut programs = Vec::new();
        for kind in Kind::ALL {
            match kind.find() {
                Ok(path) if wanted.is_empty() || wanted.contains(&kind) => programs.push((kind, path)),
                Err(error) if wanted.contains(&kind) => return Err(error),
                Err(error) if wanted.is_empty() && kind == Kind::Predis => return Err(error),
                Err(error) if wanted.is_empty() => eprintln!("without {}: {error}", kind.name()),
                _ => {}
            }
        }
        Ok(Setup { programs, cores: Cores::choose()? })
    }

    /// Starts one with so many threads.
    pub(crate) fn start(&self, program: &(Kind, PathBuf), threads: usize) -> anyhow::Result<Server> {
        self.start_with(program, threads, &[])
    }

    /// Starts one that is told something more.
    pub(crate) fn start_with(
        &self,
        program: &(Kind, PathBuf),
        threads: usize,
        more: &[&str],
    ) -> anyhow::Result<Server> {
        Server::start(program.0, &program.1, (threads, more), &self.cores)
    }

    /// Starts one of each, with one thread.
    pub(crate) fn start_all(&self) -> anyhow::Result<Vec<Server>> {
        self.programs.iter().map(|program| self.start(program, 1)).collect()
    }
}

/// A running server, killed when it is dropped.
pub(crate) struct Server {
    pub(crate) kind: Kind,
    pub(crate) port: u16,
    child: Child,
    /// Its data and what it says, removed after it has ended.
    folder: TempDir,
}

impl Server {
    /// Starts one with so many threads on as many cores, and waits until it serves.
    fn start(
        kind: Kind,
        path: &Path,
        (threads, more): (usize, &[&str]),
        cores: &Cores,
    ) -> anyhow::Result<Server> {
        let folder = tempfile::tempdir().context("cannot create a temporary directory")?;
        let ports = free_ports()?;
        let log = File::create(folder.path().join("log")).context("cannot write a log")?;
        let mut command = command(kind, path, ports, threads);
        command
            .args(more)
            .current_dir(folder.path())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let child = cores.for_server(threads, || command.spawn())?;
        let child = child.with_context(|| format!("cannot start {}", path.display()))?;
        let mut server = Server { kind, port: ports[0], child, folder };
        server.ready(ports[2])?;
        Ok(server)
    }

    fn ready(&mut self, metrics: u16) -> anyhow::Result<()> {
        let asking = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let begun = Instant::now();
        loop {
            let serves = match self.kind {
                Kind::Predis => asking.block_on(cluster::is_ready(&format!("127.0.0.1:{metrics}"))),
                _ => TcpStream::connect(("127.0.0.1", self.port)).is_ok(),
            };
            if serves {
                return Ok(());
            }
            if self.child.try_wait()?.is_some() || begun.elapsed() > READY_LIMIT {
                let said = fs::read_to_string(self.folder.path().join("log")).unwrap_or_default();
                bail!("{} does not come up:\n{said}", self.kind.name());
            }
            stop::pause(LOOK_EVERY)?;
        }
    }

    /// What its threads have had of processors, in microseconds.
    pub(crate) fn cpu_us(&self) -> anyhow::Result<f64> {
        self.scheduled_us(0)
    }

    /// How long its threads have waited for processors, in microseconds.
    pub(crate) fn waited_us(&self) -> anyhow::Result<f64> {
        self.scheduled_us(1)
    }

    /// What the kernel says in this column of its threads.
    fn scheduled_us(&self, column: usize) -> anyhow::Result<f64> {
        let mut sum_ns = 0;
        for task in fs::read_dir(format!("/proc/{}/task", self.child.id()))? {
            // A thread may have ended meanwhile.
            let text = fs::read_to_string(task?.path().join("schedstat")).unwrap_or_default();
            sum_ns += text.split(' ').nth(column).and_then(|word| word.parse().ok()).unwrap_or(0u64);
        }
        ensure!(sum_ns > 0, "this kernel does not say what threads have had of processors (schedstat)");
        Ok(sum_ns as f64 / 1e3)
    }

    /// What it has of the machine's memory.
    pub(crate) fn resident_bytes(&self) -> anyhow::Result<usize> {
        let text = fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kib = line.and_then(|rest| rest.trim().strip_suffix(" kB")).and_then(|kib| kib.parse().ok());
        kib.map(|kib: usize| kib << 10).context("this kernel does not say what is resident (VmRSS)")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Nothing on disk, nothing but loopback, no bound on memory that is met.
fn command(kind: Kind, path: &Path, ports: [u16; 3], threads: usize) -> Command {
    let mut command = Command::new(path);
    let (port, threads) = (ports[0].to_string(), threads.to_string());
    match kind {
        Kind::Redis | Kind::Valkey => {
            command.args(["--bind", "127.0.0.1", "--port", &port, "--save", "", "--appendonly", "no"]);
            if threads != "1" {
                command.args(["--io-threads", &threads, "--io-threads-do-reads", "yes"]);
            }
        }
        // The user matters to root alone, whom memcached refuses.
        Kind::Memcached => {
            command.args(["-l", "127.0.0.1", "-p", &port, "-t", &threads, "-u", "nobody"]);
            command.args(["-m", "65536", "-c", "10000", "-I", "16m"]);
        }
        Kind::Predis => {
            let [listen, grpc, metrics] = ports.map(|port| format!("127.0.0.1:{port}"));
            command.args([
                "server",
                "--bootstrap",
                "--copies",
                "1",
                "--policy",
                "s3fifo",
                "--data-dir",
                "data",
            ]);
            command.args(["--listen", &listen, "--grpc", &grpc, "--metrics", &metrics]);
            command.env("TOKIO_WORKER_THREADS", threads);
        }
    }
    command
}

/// Ports that nobody listens on: held at the same time, so that they differ.
fn free_ports() -> anyhow::Result<[u16; 3]> {
    let bind = |_| TcpListener::bind("127.0.0.1:0");
    let held = (0..3).map(bind).collect::<Result<Vec<_>, _>>().context("no port is free")?;
    let mut ports = [0; 3];
    for (port, listener) in ports.iter_mut().zip(&held) {
        *port = listener.local_addr()?.port();
    }
    Ok(ports)
}
