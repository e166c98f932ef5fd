//! The instrumented nodes of a training run, and connections to them.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, io, thread};

use anyhow::{Context, bail, ensure};
use predis_resp::{BlockingClient, Reply, encode_pipeline};

const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A node on loopback. Dropping it kills the process.
pub(super) struct Node {
    process: Child,
    folder: PathBuf,
    pub(super) cluster_port: SocketAddr,
    pub(super) proxy_endpoint: SocketAddr,
    grpc: SocketAddr,
}

impl Node {
    /// Starts a node with default settings and the budget `memory`. It joins `peer`, or else bootstraps a cluster.
    pub(super) fn start(
        binary: &Path,
        folder: PathBuf,
        memory: &str,
        peer: Option<&Node>,
    ) -> anyhow::Result<Node> {
        fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
        // The listeners stay open until all four exist, so that the ports differ.
        let listeners = [(); 4].map(|()| TcpListener::bind("127.0.0.1:0"));
        let listeners = listeners.into_iter().collect::<io::Result<Vec<_>>>()?;
        let addrs =
            listeners.into_iter().map(|listener| listener.local_addr()).collect::<io::Result<Vec<_>>>()?;

        let mut command = Command::new(binary);
        command.args(["server", "--memory", memory, "--data-dir"]).arg(folder.join("data"));
        for (flag, addr) in ["--listen", "--proxy-listen", "--grpc", "--metrics"].into_iter().zip(&addrs) {
            command.args([flag, &addr.to_string()]);
        }
        match peer {
            Some(peer) => command.args(["--join", &peer.grpc.to_string()]),
            // A long round trip makes leases long, so that a slow node on a busy build machine keeps its own.
            None => command.args(["--bootstrap", "--round-trip-ms", "500"]),
        };
        // The caller's variables could change the settings, or name a real cluster to join.
        for (name, _) in env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"PREDIS_")) {
            command.env_remove(name);
        }
        command.env("LLVM_PROFILE_FILE", folder.join("counts.profraw"));
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(fs::File::create(folder.join("log"))?);
        let process = command.spawn().with_context(|| format!("cannot start {}", binary.display()))?;
        let mut node =
            Node { process, folder, cluster_port: addrs[0], proxy_endpoint: addrs[1], grpc: addrs[2] };
        node.wait_until("start", |node| {
            ensure!(node.process.try_wait()?.is_none(), "a node has exited; see {}", node.log().display());
            let write = |mut connection: Connection| connection.call(&["SET", "ready", "1"]);
            Ok(Connection::open(node.proxy_endpoint).and_then(write).is_ok())
        })?;
        Ok(node)
    }

    /// Stops the node, and returns the file with its counts. The file is written only when the process exits normally.
    pub(super) fn stop(mut self) -> anyhow::Result<PathBuf> {
        // The standard library can send only SIGKILL, and minimal images have `kill` only as a shell builtin.
        let signalled =
            Command::new("sh").args(["-c", &format!("kill -TERM {}", self.process.id())]).status();
        ensure!(
            signalled.context("cannot run sh")?.success(),
            "cannot signal a node; see {}",
            self.log().display()
        );
        self.wait_until("stop", |node| Ok(node.process.try_wait()?.is_some()))?;
        let counts = self.folder.join("counts.profraw");
        ensure!(
            counts.metadata().is_ok_and(|file| file.len() > 0),
            "the binary recorded no counts; a `target.*.rustflags` in Cargo's configuration would replace the flags of PGO"
        );
        Ok(counts)
    }

    fn log(&self) -> PathBuf {
        self.folder.join("log")
    }

    fn wait_until(
        &mut self,
        action: &str,
        is_done: impl Fn(&mut Node) -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        while !is_done(self)? {
            ensure!(Instant::now() < deadline, "a node did not {action}; see {}", self.log().display());
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // The process has usually exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A RESP2 connection that checks replies only for errors.
pub(super) struct Connection(BlockingClient<TcpStream>);

impl Connection {
    pub(super) fn open(addr: SocketAddr) -> anyhow::Result<Connection> {
        let stream = TcpStream::connect(addr)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(Connection(BlockingClient::new(stream)))
    }

    /// Sends encoded commands.
    pub(super) fn send(&mut self, requests: &[u8]) -> anyhow::Result<()> {
        Ok(self.0.send(requests)?)
    }

    /// Sends a command, and discards its reply. Fails if that is an error.
    pub(super) fn call(&mut self, args: &[&str]) -> anyhow::Result<()> {
        self.send(&encode_pipeline(&[args]))?;
        self.skip_reply()
    }

    /// Reads and discards one reply. Fails if it is or contains an error.
    pub(super) fn skip_reply(&mut self) -> anyhow::Result<()> {
        ensure_no_error(&self.0.reply().context("cannot read a reply")?)
    }
}

fn ensure_no_error(reply: &Reply) -> anyhow::Result<()> {
    match reply {
        Reply::Error(line) => bail!("the node replied -{line}"),
        Reply::Array(items) => items.iter().try_for_each(ensure_no_error),
        _ => Ok(()),
    }
}
