//! Counts the instructions that a whole `predis server` process executes for each GET and SET, under callgrind.
//!
//! The count includes the runtime, the sockets' user-space side and the replication log. What the node's timers execute anyway
//! is measured while it is idle, and subtracted. Slower timers fall into only some measurements, so each figure is a median.

use crate::figures::Figures;
use anyhow::{Context, bail, ensure};
use std::{
    collections::BTreeMap,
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

/// The pipeline depths that are measured, each with its number of passes over all keys.
const DEPTHS: [(usize, usize); 2] = [(1, 1), (16, 8)];

/// How often each figure is measured.
const ROUNDS: usize = 9;

const START_TIMEOUT: Duration = Duration::from_secs(120);
const IDLE: Duration = Duration::from_secs(2);

/// A server under callgrind. Dropping it kills the process and removes its files.
struct Server {
    process: Child,
    folder: PathBuf,
    port: u16,
    dumps: usize,
}

/// Returns the instructions per command, named like `server_get_16` after the command and the pipeline depth.
pub(crate) fn count(predis: &Path) -> anyhow::Result<Figures> {
    let mut server = Server::start(predis)?;
    let mut client = server.connect()?;
    let value = "v".repeat(VALUE_BYTES);
    let key = |index: usize| format!("$12\r\nkey:{index:08}\r\n");
    let gets: Vec<String> = (0..KEYS).map(|index| format!("*2\r\n$3\r\nGET\r\n{}", key(index))).collect();
    let sets: Vec<String> = (0..KEYS)
        .map(|index| format!("*3\r\n$3\r\nSET\r\n{}${VALUE_BYTES}\r\n{value}\r\n", key(index)))
        .collect();
    let found = format!("${VALUE_BYTES}\r\n{value}\r\n");

    // The first pass creates the keys, so that every measured SET is an overwrite.
    exchange(&mut client, &sets, 16, "+OK\r\n")?;
    let mut samples: BTreeMap<String, Vec<f64>> = BTreeMap::new();
    for _ in 0..ROUNDS {
        let (idle, idle_time) = server.measure(|| {
            sleep(IDLE);
            Ok(())
        })?;
        for (depth, passes) in DEPTHS {
            for (name, requests, reply) in [("get", &gets, found.as_str()), ("set", &sets, "+OK\r\n")] {
                let (total, time) = server.measure(|| {
                    (0..passes).try_for_each(|_| exchange(&mut client, requests, depth, reply))
                })?;
                let background = idle * time.div_duration_f64(idle_time);
                let each = (total - background) / (passes * KEYS) as f64;
                samples.entry(format!("server_{name}_{depth}")).or_default().push(each);
            }
        }
    }
    Ok(samples.into_iter().map(|(name, samples)| (name, median(samples))).collect())
}

fn median(mut samples: Vec<f64>) -> f64 {
    samples.sort_by(f64::total_cmp);
    samples[samples.len() / 2]
}

/// Sends the requests, `depth` at a time, and checks that each gets `reply`.
fn exchange(client: &mut TcpStream, requests: &[String], depth: usize, reply: &str) -> anyhow::Result<()> {
    for pipeline in requests.chunks(depth) {
        client.write_all(pipeline.concat().as_bytes())?;
        let expected = reply.repeat(pipeline.len());
        let mut received = vec![0; expected.len()];
        client.read_exact(&mut received).context("cannot read the server's replies")?;
        ensure!(
            received == expected.as_bytes(),
            "the server replied {:?}",
            String::from_utf8_lossy(&received)
        );
    }
    Ok(())
}

impl Server {
    fn start(predis: &Path) -> anyhow::Result<Server> {
        let folder = std::env::current_exe()?.with_extension("server");
        if folder.exists() {
            fs::remove_dir_all(&folder)?;
        }
        fs::create_dir(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
        // The listeners stay open until all three exist, so that the ports differ.
        let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0"));
        let addrs =
            listeners.into_iter().map(|listener| listener?.local_addr()).collect::<Result<Vec<_>, _>>()?;
        let mut command = Command::new("valgrind");
        // Without fair scheduling, a busy worker can starve the thread that renews the lease.
        command.args(["--tool=callgrind", "--quiet", "--fair-sched=yes"]);
        command.arg(format!("--callgrind-out-file={}", folder.join("counts").display()));
        command
            .arg(predis)
            .args(["server", "--bootstrap", "--memory", "1gb", "--data-dir"])
            .arg(folder.join("data"));
        // A long round trip makes leases long, so that the slowed-down node keeps its own.
        command.args(["--round-trip-ms", "500"]);
        for (flag, addr) in ["--listen", "--grpc", "--metrics"].into_iter().zip(&addrs) {
            command.args([flag, &addr.to_string()]);
        }
        let log = fs::File::create(folder.join("log"))?;
        let process = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .context("cannot start valgrind")?;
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
        bail!("the server did not start:\n{}", fs::read_to_string(self.folder.join("log"))?)
    }

    /// Returns the instructions that the process executed while `work` ran, and how long that took.
    fn measure(&mut self, work: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<(f64, Duration)> {
        self.control("zero")?;
        let started = Instant::now();
        work()?;
        let time = started.elapsed();
        self.control("dump")?;
        self.dumps += 1;
        let counts = fs::read_to_string(self.folder.join(format!("counts.{}", self.dumps)))?;
        let total = counts.lines().find_map(|line| line.strip_prefix("totals: ")?.trim().parse().ok());
        Ok((total.context("callgrind's dump has no total")?, time))
    }

    /// Sends a command to callgrind, and waits until it has been executed.
    fn control(&self, command: &str) -> anyhow::Result<()> {
        let output = Command::new("vgdb")
            .arg(format!("--pid={}", self.process.id()))
            .arg(command)
            .output()
            .context("cannot run vgdb")?;
        ensure!(
            output.status.success(),
            "vgdb {command} failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The process may have exited already, and leftover files are removed by the next run.
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = fs::remove_dir_all(&self.folder);
    }
}
