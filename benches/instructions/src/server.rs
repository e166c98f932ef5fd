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
    net::{TcpListener, TcpStream},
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

/// The maximum number of idle periods that are measured for one command.
const IDLE_ROUNDS: usize = 5;

/// The commands that are sent to a server.
#[derive(Clone, Copy)]
enum Traffic {
    Get,
    /// Overwrites keys.
    Set,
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
        [Traffic::Get, Traffic::Set].into_iter().chain(Workload::ALL.map(Traffic::Other))
    }

    fn name(self) -> &'static str {
        match self {
            Traffic::Get => "get",
            Traffic::Set => "set",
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
            Traffic::Other(_) => &[Case { depth: 16, commands: 32_000 }],
        }
    }

    /// Returns a name such as `server_get_16`, after the command and the pipeline depth.
    fn figure(self, case: Case) -> String {
        format!("server_{}_{}", self.name(), case.depth)
    }

    fn fill(self, rng: &mut SplitMix64) -> Vec<workloads::Command> {
        match self {
            Traffic::Get | Traffic::Set => Traffic::Set.draw(KEYS, rng),
            Traffic::Other(workload) => workload.fill(rng),
        }
    }

    fn draw(self, count: usize, rng: &mut SplitMix64) -> Vec<workloads::Command> {
        let value = "v".repeat(VALUE_BYTES);
        let key = |index: usize| format!("key:{:08}", index % KEYS);
        let commands = (0..count).map(|index| match self {
            Traffic::Get => command(&["GET", &key(index)]),
            Traffic::Set => command(&["SET", &key(index), &value]),
            Traffic::Other(workload) => workload.draw(rng),
        });
        commands.collect()
    }

    fn expects(self, reply: &Reply) -> bool {
        match self {
            Traffic::Get => matches!(reply, Reply::Bulk(value) if value[..] == [b'v'; VALUE_BYTES]),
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
    let mut server = Server::start(predis)?;
    let mut client = server.connect()?;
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
            sleep(IDLE);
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
    dumps: usize,
}

impl Server {
    /// Starts a server that is not instrumented yet.
    fn start(predis: &Path) -> anyhow::Result<Server> {
        let folder = Folder::create()?;
        // The listeners stay open until all three exist, so that the ports differ.
        let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0"));
        let addrs =
            listeners.into_iter().map(|listener| listener?.local_addr()).collect::<Result<Vec<_>, _>>()?;
        let mut command = folder.command();
        // Without fair scheduling, a busy worker can starve the thread that renews the lease.
        command.arg("--fair-sched=yes");
        command
            .arg(predis)
            .args(["server", "--bootstrap", "--memory", "1gb", "--data-dir"])
            .arg(folder.path().join("data"));
        // A long round trip makes leases long, so that the slowed-down node keeps its own.
        command.args(["--round-trip-ms", "500"]);
        for (flag, addr) in ["--listen", "--grpc", "--metrics"].into_iter().zip(&addrs) {
            command.args([flag, &addr.to_string()]);
        }
        let log = fs::File::create(folder.path().join("log"))?;
        let process = command.stdout(Stdio::null()).stderr(log).spawn().context("cannot start valgrind")?;
        Ok(Server { process, folder, port: addrs[0].port(), dumps: 0 })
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
        // The process may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
