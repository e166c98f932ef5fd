//! Counts the instructions that a whole `predis server` process executes for each command, under callgrind.
//!
//! The count includes the runtime, the sockets' user-space side and the replication log. What the node's timers execute anyway
//! is measured while it is idle, and subtracted. Slower timers fall into only some measurements, so each figure is a median.

use crate::{
    callgrind::{self, Folder},
    figures::Figures,
    options::Options,
    workloads::{self, SCRIPT, Workload, command},
};
use anyhow::{Context, bail, ensure};
use bytes::BytesMut;
use predis_resp::{Reply, ReplyDecoder, ReplyLimits, encode_command};
use predis_types::SplitMix64;
use std::{
    fs,
    io::{Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

const KEYS: usize = 16_000;
const VALUE_BYTES: usize = 64;

/// The pipeline depth of commands that are not counted.
const FILL_DEPTH: usize = 64;

const START_TIMEOUT: Duration = Duration::from_secs(120);
const IDLE: Duration = Duration::from_secs(2);

/// Without any request, the node would slow its timers down.
const IDLE_PINGS: u32 = 2;

/// The maximum number of idle periods that are measured for one command.
const IDLE_ROUNDS: usize = 5;

/// The commands that are sent to a server.
#[derive(Clone, Copy)]
enum Traffic {
    Get,
    /// Overwrites keys.
    Set,
    /// Reads keys at the proxy endpoint. Half of them are on a second node, which is not counted.
    ProxyGet,
    Other(Workload),
}

/// One figure of a kind of traffic.
#[derive(Clone, Copy)]
struct Case {
    depth: usize,
    /// The number of commands in one measurement.
    commands: usize,
}

impl Traffic {
    fn all() -> impl Iterator<Item = Traffic> {
        [Traffic::Get, Traffic::Set, Traffic::ProxyGet].into_iter().chain(Workload::ALL.map(Traffic::Other))
    }

    fn name(self) -> &'static str {
        match self {
            Traffic::Get => "get",
            Traffic::Set => "set",
            Traffic::ProxyGet => "proxy_get",
            Traffic::Other(workload) => workload.name(),
        }
    }

    fn cases(self) -> &'static [Case] {
        match self {
            Traffic::Get | Traffic::Set => {
                &[Case { depth: 1, commands: KEYS }, Case { depth: 16, commands: 8 * KEYS }]
            }
            Traffic::Other(Workload::Evalsha) => {
                &[Case { depth: 1, commands: 8_000 }, Case { depth: 16, commands: 16_000 }]
            }
            Traffic::ProxyGet | Traffic::Other(_) => &[Case { depth: 16, commands: 32_000 }],
        }
    }

    /// Returns a name such as `server_get_16`, after the command and the pipeline depth.
    fn figure(self, case: Case) -> String {
        format!("server_{}_{}", self.name(), case.depth)
    }

    fn fill(self, rng: &mut SplitMix64) -> Vec<workloads::Command> {
        match self {
            Traffic::Get | Traffic::Set | Traffic::ProxyGet => Traffic::Set.draw(KEYS, rng),
            Traffic::Other(workload) => workload.fill(rng),
        }
    }

    fn draw(self, count: usize, rng: &mut SplitMix64) -> Vec<workloads::Command> {
        let value = "v".repeat(VALUE_BYTES);
        let key = |index: usize| format!("key:{:08}", index % KEYS);
        let commands = (0..count).map(|index| match self {
            Traffic::Get | Traffic::ProxyGet => command(&["GET", &key(index)]),
            Traffic::Set => command(&["SET", &key(index), &value]),
            Traffic::Other(workload) => workload.draw(rng),
        });
        commands.collect()
    }

    fn expects(self, reply: &Reply) -> bool {
        match self {
            Traffic::Get | Traffic::ProxyGet => {
                matches!(reply, Reply::Bulk(value) if value[..] == [b'v'; VALUE_BYTES])
            }
            Traffic::Set => *reply == Reply::ok(),
            Traffic::Other(workload) => workload.expects(reply),
        }
    }
}

/// Returns the names of all figures of a server.
pub(crate) fn names() -> impl Iterator<Item = String> {
    Traffic::all().flat_map(|traffic| traffic.cases().iter().map(move |&case| traffic.figure(case)))
}

/// Returns the instructions per command of each selected figure. Each command gets a new server, so that its figures do not
/// depend on what else is selected.
pub(crate) fn count(predis: &Path, options: &Options) -> anyhow::Result<Figures> {
    let mut figures = Figures::new();
    for traffic in Traffic::all() {
        let is_selected = |case: &Case| options.selects(&traffic.figure(*case), traffic.name());
        let cases: Vec<Case> = traffic.cases().iter().copied().filter(is_selected).collect();
        if !cases.is_empty() {
            eprintln!("counting {} in a server", traffic.name());
            figures.extend(count_traffic(predis, traffic, &cases, options)?);
        }
    }
    Ok(figures)
}

fn count_traffic(
    predis: &Path,
    traffic: Traffic,
    cases: &[Case],
    options: &Options,
) -> anyhow::Result<Figures> {
    let mut server = Server::start(predis, traffic)?;
    let mut client = server.connect()?;
    if matches!(traffic, Traffic::ProxyGet) {
        server.add_peer(predis)?;
    }
    let mut rng = SplitMix64::new(1);
    let succeeded = |reply: &Reply| !reply.is_error();
    if matches!(traffic, Traffic::Other(Workload::Evalsha)) {
        exchange(&mut client, &[command(&["SCRIPT", "LOAD", SCRIPT])], 1, succeeded)?;
    }
    exchange(&mut client, &traffic.fill(&mut rng), FILL_DEPTH, succeeded)?;
    server.control(&callgrind::INSTRUMENT)?;

    let mut idle_rates = Vec::new();
    for _ in 0..options.rounds.min(IDLE_ROUNDS) {
        let idle = server.measure(|| {
            for _ in 0..IDLE_PINGS {
                exchange(&mut client, &[command(&["PING"])], 1, succeeded)?;
                sleep(IDLE / IDLE_PINGS);
            }
            Ok(())
        })?;
        idle_rates.push(idle.instructions / idle.time.as_secs_f64());
    }
    let idle_rate = median(idle_rates);

    let mut figures = Figures::new();
    for &case in cases {
        let mut samples = Vec::new();
        for _ in 0..options.rounds {
            let commands = traffic.draw(case.commands, &mut rng);
            let counted = server
                .measure(|| exchange(&mut client, &commands, case.depth, |reply| traffic.expects(reply)))?;
            let background = idle_rate * counted.time.as_secs_f64();
            samples.push((counted.instructions - background) / case.commands as f64);
            options.keep_profile(&traffic.figure(case), &counted.dump)?;
            if let Traffic::Other(workload) = traffic {
                let undo: Vec<_> = commands.iter().filter_map(|counted| workload.undo(counted)).collect();
                exchange(&mut client, &undo, FILL_DEPTH, succeeded)?;
            }
        }
        figures.insert(traffic.figure(case), median(samples));
    }
    Ok(figures)
}

fn median(mut samples: Vec<f64>) -> f64 {
    samples.sort_by(f64::total_cmp);
    samples[samples.len() / 2]
}

/// Sends the commands, `depth` at a time, and checks each reply.
fn exchange(
    client: &mut TcpStream,
    commands: &[workloads::Command],
    depth: usize,
    is_expected: impl Fn(&Reply) -> bool,
) -> anyhow::Result<()> {
    let mut decoder = ReplyDecoder::new(ReplyLimits::default());
    let mut received = BytesMut::new();
    let mut chunk = [0; 4096];
    for pipeline in commands.chunks(depth) {
        let mut requests = BytesMut::new();
        pipeline.iter().for_each(|command| encode_command(command, &mut requests));
        client.write_all(&requests)?;
        for command in pipeline {
            let reply = loop {
                if let Some(reply) = decoder.decode(&mut received)? {
                    break reply;
                }
                let size = client.read(&mut chunk).context("cannot read the server's replies")?;
                ensure!(size > 0, "the server closed the connection");
                received.extend_from_slice(&chunk[..size]);
            };
            ensure!(is_expected(&reply), "the server replied {reply:?} to {}", command[0]);
        }
    }
    Ok(())
}

/// Returns true if the node with this cluster port is the primary of any slot.
fn serves_slots(addr: SocketAddr) -> bool {
    // A node's line has eight fields before its slots.
    let has_own_slots = |line: &str| line.contains("myself") && line.split_whitespace().count() > 8;
    let lists_slots = |reply: &Reply| matches!(reply, Reply::Bulk(text) if String::from_utf8_lossy(text).lines().any(has_own_slots));
    TcpStream::connect(addr).is_ok_and(|mut client| {
        exchange(&mut client, &[command(&["CLUSTER", "NODES"])], 1, lists_slots).is_ok()
    })
}

/// What a server executed during one measurement.
struct Measurement {
    instructions: f64,
    time: Duration,
    dump: PathBuf,
}

/// A server under callgrind. Dropping it kills the process and removes its files.
struct Server {
    process: Child,
    folder: Folder,
    port: u16,
    grpc: SocketAddr,
    /// A second node, which runs without callgrind.
    peer: Option<Child>,
    dumps: usize,
}

/// Adds the arguments of a node, and returns the addresses of its cluster port, gRPC, metrics and proxy endpoint.
fn add_node_args(command: &mut Command, data_dir: &Path) -> anyhow::Result<[SocketAddr; 4]> {
    command.args(["server", "--memory", "1gb", "--data-dir"]).arg(data_dir);
    // The listeners stay open until all exist, so that the ports differ.
    let mut listeners = Vec::new();
    let mut addrs = [SocketAddr::from(([127, 0, 0, 1], 0)); 4];
    for (flag, addr) in ["--listen", "--grpc", "--metrics", "--proxy-listen"].into_iter().zip(&mut addrs) {
        let listener = TcpListener::bind(*addr)?;
        *addr = listener.local_addr()?;
        listeners.push(listener);
        command.args([flag, &addr.to_string()]);
    }
    Ok(addrs)
}

impl Server {
    /// Starts a server that is not instrumented yet.
    fn start(predis: &Path, traffic: Traffic) -> anyhow::Result<Server> {
        let folder = Folder::create()?;
        let mut command = folder.command();
        // Without fair scheduling, a busy worker can starve the thread that renews the lease.
        command.arg("--fair-sched=yes").arg(predis);
        let [mut listen, grpc, _, proxy] = add_node_args(&mut command, &folder.path().join("data"))?;
        // A long round trip makes leases long, so that the slowed-down node keeps its own.
        command.args(["--bootstrap", "--round-trip-ms", "500"]);
        if matches!(traffic, Traffic::ProxyGet) {
            command.args(["--replication-factor", "1"]);
            listen = proxy;
        }
        let log = fs::File::create(folder.path().join("log"))?;
        let process = command.stdout(Stdio::null()).stderr(log).spawn().context("cannot start valgrind")?;
        Ok(Server { process, folder, port: listen.port(), grpc, peer: None, dumps: 0 })
    }

    /// Joins a second node, and waits until it has its share of the partitions.
    fn add_peer(&mut self, predis: &Path) -> anyhow::Result<()> {
        let mut command = Command::new(predis);
        let [listen, ..] = add_node_args(&mut command, &self.folder.path().join("peer"))?;
        command.args(["--join", &self.grpc.to_string()]).stdout(Stdio::null()).stderr(Stdio::null());
        self.peer = Some(command.spawn()?);
        let deadline = Instant::now() + START_TIMEOUT;
        // The cluster is also settled before it begins to move partitions to the node.
        while !serves_slots(listen) {
            ensure!(Instant::now() < deadline, "the second node did not get any slots");
            sleep(Duration::from_millis(500));
        }
        let wait = Command::new(predis)
            .args(["ctl", "--addr", &self.grpc.to_string(), "cluster", "wait"])
            .output()?;
        ensure!(
            wait.status.success(),
            "the cluster did not settle: {}",
            String::from_utf8_lossy(&wait.stderr)
        );
        Ok(())
    }

    /// Waits until the server serves all slots, and returns a connection to it.
    fn connect(&mut self) -> anyhow::Result<TcpStream> {
        let attempt = |port| -> std::io::Result<Option<TcpStream>> {
            let mut client = TcpStream::connect(("127.0.0.1", port))?;
            client.set_nodelay(true)?;
            client.set_read_timeout(Some(Duration::from_secs(30)))?;
            client.write_all(b"SET ready 1\r\n")?;
            let mut reply = [0; 5];
            client.read_exact(&mut reply)?;
            Ok((&reply == b"+OK\r\n").then_some(client))
        };
        let deadline = Instant::now() + START_TIMEOUT;
        while Instant::now() < deadline && self.process.try_wait()?.is_none() {
            if let Ok(Some(client)) = attempt(self.port) {
                return Ok(client);
            }
            sleep(Duration::from_millis(500));
        }
        bail!("the server did not start:\n{}", fs::read_to_string(self.folder.path().join("log"))?)
    }

    /// Counts the instructions that the process executes while `work` runs.
    fn measure(&mut self, work: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<Measurement> {
        self.control(&["zero"])?;
        let started = Instant::now();
        work()?;
        let time = started.elapsed();
        self.control(&["dump"])?;
        self.dumps += 1;
        let dump = self.folder.dump(self.dumps);
        Ok(Measurement { instructions: callgrind::total(&dump)?, time, dump })
    }

    /// Sends a command to callgrind, and waits until it has been executed.
    fn control(&self, command: &[&str]) -> anyhow::Result<()> {
        let output = Command::new("vgdb")
            .arg(format!("--pid={}", self.process.id()))
            .args(command)
            .output()
            .context("cannot run vgdb")?;
        ensure!(
            output.status.success(),
            "vgdb {command:?} failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        for process in self.peer.iter_mut().chain([&mut self.process]) {
            // The process may have exited already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}
