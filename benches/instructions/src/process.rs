//! Starts a `predis server` under callgrind, talks to it, and reads its counts.

use crate::{
    callgrind::{self, Folder},
    tasks::{self, Scheduler},
    workloads::{self, command},
};
use anyhow::{Context, bail, ensure};
use predis_resp::{BlockingClient, Reply, encode_pipeline};
use std::{
    fs,
    net::{SocketAddr, TcpListener, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Enough requests for the scheduler to stand out in the call graph.
const CALIBRATION_PINGS: usize = 2000;

/// Opens a connection to a RESP port.
pub(crate) fn connect(addr: SocketAddr) -> anyhow::Result<BlockingClient<TcpStream>> {
    let client = TcpStream::connect(addr)?;
    client.set_nodelay(true)?;
    client.set_read_timeout(Some(Duration::from_secs(30)))?;
    Ok(BlockingClient::new(client))
}

/// Returns true if the node at `addr` gives the expected reply to a command.
pub(crate) fn replies(addr: SocketAddr, words: &[&str], is_expected: impl Fn(&Reply) -> bool) -> bool {
    connect(addr).and_then(|mut client| exchange(&mut client, &[command(words)], 1, is_expected)).is_ok()
}

/// Sends the commands, `depth` at a time, and checks each reply.
pub(crate) fn exchange(
    client: &mut BlockingClient<TcpStream>,
    commands: &[workloads::Command],
    depth: usize,
    is_expected: impl Fn(&Reply) -> bool,
) -> anyhow::Result<()> {
    for pipeline in commands.chunks(depth) {
        client.send(&encode_pipeline(pipeline))?;
        for command in pipeline {
            let reply = client.reply().context("cannot read the server's replies")?;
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
    replies(addr, &["CLUSTER", "NODES"], lists_slots)
}

/// The parameters with which the counted server bootstraps its cluster.
#[derive(Clone, Copy)]
pub(crate) struct Cluster {
    pub(crate) partitions: u16,
    pub(crate) replication_factor: u8,
    pub(crate) ack: &'static str,
}

impl Cluster {
    /// The usual parameters. They are part of the workload, so the recorded figures do not depend on the server's defaults.
    pub(crate) const BASE: Cluster = Cluster { partitions: 256, replication_factor: 2, ack: "async" };

    /// Returns the identity file of a node that is about to bootstrap this cluster.
    ///
    /// `--bootstrap` would draw a random hash key. That decides which keys are sampled for learning, which costs a workload on
    /// one key a tenth more. A long round trip makes leases long, so that the slowed-down node keeps its own.
    fn identity(self) -> String {
        let Cluster { partitions, replication_factor, ack } = self;
        format!(
            r#"{{
                "version": 1, "cluster": "00000000000000000000000000000001", "node": 1, "boots": 0,
                "peers": {{}}, "round_trip_ms": 500, "left": false,
                "founded": {{
                    "partitions": {partitions}, "copies": {replication_factor}, "ack": "{ack}", "policy": "learned",
                    "hash_key": [1, 2]
                }}
            }}"#
        )
    }
}

/// What a server executed during one measurement, apart from its periodic tasks.
pub(crate) struct Measurement {
    pub(crate) instructions: f64,
    pub(crate) dump: PathBuf,
}

/// A server under callgrind. Dropping it kills the process and removes its files.
pub(crate) struct Server {
    process: Child,
    folder: Folder,
    pub(crate) cluster_port: SocketAddr,
    pub(crate) proxy: SocketAddr,
    grpc: SocketAddr,
    /// A second node, which runs without callgrind.
    peer: Option<Child>,
    dumps: usize,
}

/// Adds the arguments of a node, and returns the addresses of its cluster port, gRPC, metrics and proxy endpoint.
fn add_node_args(command: &mut Command, data_dir: &Path) -> anyhow::Result<[SocketAddr; 4]> {
    command.args(["server", "--memory", "1gb", "--data-dir"]).arg(data_dir);
    // The caller's variables could change the settings, or name a real cluster to join.
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"PREDIS_")) {
        command.env_remove(name);
    }
    // With several workers, chance would decide how often one wakes another, and where a pipeline is split into messages.
    command.env("TOKIO_WORKER_THREADS", "1");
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
    /// Starts a server that is not instrumented yet, and waits until it serves all slots.
    pub(crate) fn start(predis: &Path, cluster: Cluster) -> anyhow::Result<Server> {
        let folder = Folder::create()?;
        let data_dir = folder.path().join("data");
        fs::create_dir(&data_dir)?;
        fs::write(data_dir.join("node.json"), cluster.identity())?;
        let mut command = folder.command();
        // Without fair scheduling, a busy worker can starve the thread that renews the lease.
        command.arg("--fair-sched=yes").args(tasks::CALLGRIND_OPTIONS).arg(predis);
        let [cluster_port, grpc, _, proxy] = add_node_args(&mut command, &data_dir)?;
        let log = fs::File::create(folder.path().join("log"))?;
        let process = command.stdout(Stdio::null()).stderr(log).spawn().context("cannot start valgrind")?;
        let mut server = Server { process, folder, cluster_port, proxy, grpc, peer: None, dumps: 0 };
        server.wait_until_serving()?;
        Ok(server)
    }

    /// Joins a second node, and waits until it has its share of the partitions. Returns its cluster port.
    pub(crate) fn add_peer(&mut self, predis: &Path) -> anyhow::Result<SocketAddr> {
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
        Ok(listen)
    }

    fn wait_until_serving(&mut self) -> anyhow::Result<()> {
        let deadline = Instant::now() + START_TIMEOUT;
        while Instant::now() < deadline && self.process.try_wait()?.is_none() {
            if replies(self.cluster_port, &["GET", "ready"], |reply| !reply.is_error()) {
                return Ok(());
            }
            sleep(Duration::from_millis(500));
        }
        bail!("the server did not start:\n{}", fs::read_to_string(self.folder.path().join("log"))?)
    }

    /// Makes callgrind start to count, and finds the server's scheduler.
    pub(crate) fn instrument(&mut self) -> anyhow::Result<Scheduler> {
        self.control(&callgrind::INSTRUMENT)?;
        let pings = vec![command(&["PING"]); CALIBRATION_PINGS];
        exchange(&mut connect(self.cluster_port)?, &pings, 1, |reply| !reply.is_error())?;
        Scheduler::find(&callgrind::read(&self.dump()?)?)
    }

    /// Counts the instructions that the process executes while `send` sends it this many pipelines.
    pub(crate) fn measure(
        &mut self,
        scheduler: &Scheduler,
        pipelines: usize,
        send: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<Measurement> {
        self.control(&["zero"])?;
        send()?;
        let dump = self.dump()?;
        let instructions = scheduler.request_instructions(&callgrind::read(&dump)?, pipelines as u64)?;
        Ok(Measurement { instructions, dump })
    }

    /// Makes callgrind write its counts, and returns the file.
    fn dump(&mut self) -> anyhow::Result<PathBuf> {
        self.control(&["dump"])?;
        self.dumps += 1;
        Ok(self.folder.dump(self.dumps))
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
