//! Starts Predis or a peer in one of the setups that people run, from one server to a sharded cluster behind a proxy.

use crate::{
    client::Client,
    programs::{self, Program},
    servers::{Kind, Server, Settings, Setup},
};
use anyhow::Context;
use predis_resp::Reply;
use predis_types::SLOTS;
use std::{fs, path::PathBuf};

const SHARDS: usize = 3;

/// The servers of a deployment, and how clients reach them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    Standalone,
    AppendOnly,
    FsyncAlways,
    Replicas,
    Cluster,
    Proxy,
}

impl Layout {
    pub(crate) const ALL: [Layout; 6] = [
        Layout::Standalone,
        Layout::AppendOnly,
        Layout::FsyncAlways,
        Layout::Replicas,
        Layout::Cluster,
        Layout::Proxy,
    ];

    /// Returns the name that the table and `--rows` use.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Layout::Standalone => "standalone",
            Layout::AppendOnly => "appendonly",
            Layout::FsyncAlways => "always",
            Layout::Replicas => "replicas",
            Layout::Cluster => "cluster",
            Layout::Proxy => "proxy",
        }
    }
}

/// The running processes of one product in one layout.
pub(crate) struct Deployment {
    /// The port to which the load is sent.
    pub(crate) port: u16,
    servers: Vec<Server>,
    twemproxy: Option<Server>,
}

impl Deployment {
    /// Starts all processes, and waits until the replicas are in sync.
    pub(crate) fn start(setup: &Setup, program: &Program, layout: Layout) -> anyhow::Result<Deployment> {
        let launcher = Launcher { setup, program };
        let is_predis = program.kind == Kind::Predis;
        let servers = match layout {
            Layout::Standalone => vec![launcher.standalone("")?],
            Layout::AppendOnly => vec![launcher.standalone("--appendonly yes")?],
            Layout::FsyncAlways => vec![launcher.standalone("--appendonly yes --appendfsync always")?],
            Layout::Replicas if is_predis => launcher.predis_with_replicas()?,
            Layout::Replicas => launcher.peer_with_replicas(2)?,
            Layout::Cluster | Layout::Proxy if is_predis => launcher.predis_cluster()?,
            Layout::Cluster => launcher.peer_cluster()?,
            Layout::Proxy => return launcher.behind_twemproxy(),
        };
        let port = if layout == Layout::Proxy { servers[0].proxy_port } else { servers[0].port };
        Ok(Deployment { port, servers, twemproxy: None })
    }

    /// Returns the CPU time of all processes, in microseconds.
    pub(crate) fn cpu_us(&self) -> anyhow::Result<f64> {
        self.servers.iter().chain(&self.twemproxy).map(Server::cpu_us).sum()
    }

    /// Returns the share of all reads so far that found their key.
    pub(crate) fn hit_ratio(&self) -> anyhow::Result<f64> {
        let total = |field| -> anyhow::Result<u64> {
            self.servers.iter().map(|server| Client::connect(server.port)?.info("stats", field)).sum()
        };
        let hits = total("keyspace_hits")?;
        Ok(hits as f64 / (hits + total("keyspace_misses")?).max(1) as f64)
    }
}

/// Finds twemproxy, whose executable is named `nutcracker`.
pub(crate) fn find_twemproxy() -> anyhow::Result<PathBuf> {
    let debian = Some(PathBuf::from("/usr/sbin/nutcracker")).filter(|path| path.is_file());
    let path =
        programs::named_by("NUTCRACKER")?.or_else(|| programs::on_path("nutcracker").into_iter().next());
    path.or(debian).context("twemproxy's nutcracker is neither on the PATH nor named by NUTCRACKER")
}

struct Launcher<'a> {
    setup: &'a Setup,
    program: &'a Program,
}

impl Launcher<'_> {
    /// Starts a server with the arguments of `redis-server`.
    fn standalone(&self, flags: &str) -> anyhow::Result<Server> {
        let server = self.setup.spawn(self.program.kind, &self.program.path, 1, |command, ports| {
            if self.program.kind == Kind::Predis {
                command.arg("standalone");
            } else {
                // By default, the cluster bus takes a port 10,000 higher, which may not exist.
                command.args(["--cluster-port", &ports[1].to_string(), "--repl-diskless-sync-delay", "0"]);
            }
            command.args(["--bind", "127.0.0.1", "--port", &ports[0].to_string(), "--save", ""]);
            command.args(flags.split_whitespace());
            Ok(())
        })?;
        wait_for(&server, &["DBSIZE"], "")?;
        Ok(server)
    }

    fn predis_with_replicas(&self) -> anyhow::Result<Vec<Server>> {
        let primary = self.standalone("")?;
        let join = format!("--join 127.0.0.1:{}", primary.port);
        let servers = vec![primary, self.standalone(&join)?, self.standalone(&join)?];
        servers[0].ctl(self.program, "--dir . cluster wait")?;
        Ok(servers)
    }

    /// Returns a primary, followed by its replicas.
    fn peer_with_replicas(&self, count: usize) -> anyhow::Result<Vec<Server>> {
        let mut servers = vec![self.standalone("")?];
        for _ in 0..count {
            let replica = self.standalone(&format!("--replicaof 127.0.0.1 {}", servers[0].port))?;
            wait_until_synced(&replica)?;
            servers.push(replica);
        }
        Ok(servers)
    }

    fn predis_cluster(&self) -> anyhow::Result<Vec<Server>> {
        let mut servers = vec![self.setup.start(self.program)?];
        let grpc_port = servers[0].grpc_port;
        for _ in 1..SHARDS {
            let settings = Settings { join: Some(grpc_port), ..Settings::default() };
            servers.push(self.setup.start_with(self.program, settings)?);
        }
        servers[0].ctl(self.program, &format!("--addr 127.0.0.1:{grpc_port} cluster wait"))?;
        Ok(servers)
    }

    /// Starts primaries with one replica each, which is Predis's default replication factor.
    fn peer_cluster(&self) -> anyhow::Result<Vec<Server>> {
        let servers = (0..2 * SHARDS).map(|_| self.standalone("--cluster-enabled yes"));
        let servers = servers.collect::<anyhow::Result<Vec<_>>>()?;
        let (primaries, replicas) = servers.split_at(SHARDS);
        for (shard, primary) in primaries.iter().enumerate() {
            let [first, end] = [shard, shard + 1].map(|shard| shard * usize::from(SLOTS) / SHARDS);
            call(primary, &["CLUSTER", "ADDSLOTSRANGE", &first.to_string(), &(end - 1).to_string()])?;
        }
        let [port, bus_port] = [servers[0].port, servers[0].grpc_port].map(|port| port.to_string());
        for server in &servers[1..] {
            call(server, &["CLUSTER", "MEET", "127.0.0.1", &port, &bus_port])?;
        }
        for server in &servers {
            wait_for(server, &["CLUSTER", "INFO"], "cluster_state:ok")?;
        }
        for (primary, replica) in primaries.iter().zip(replicas) {
            call(replica, &["CLUSTER", "REPLICATE", &call(primary, &["CLUSTER", "MYID"])?])?;
        }
        replicas.iter().try_for_each(wait_until_synced)?;
        Ok(servers)
    }

    fn behind_twemproxy(&self) -> anyhow::Result<Deployment> {
        let mut servers = Vec::new();
        let mut primaries = String::new();
        for _ in 0..SHARDS {
            let shard = self.peer_with_replicas(1)?;
            primaries += &format!("    - 127.0.0.1:{}:1\n", shard[0].port);
            servers.extend(shard);
        }
        let twemproxy = self.setup.spawn(self.program.kind, &find_twemproxy()?, 1, |command, ports| {
            let path = command.get_current_dir().context("there is no working directory")?.join("pool.yml");
            fs::write(
                &path,
                format!("pool:\n  listen: 127.0.0.1:{}\n  redis: true\n  servers:\n{primaries}", ports[0]),
            )?;
            command.arg("-c").arg(path).args(["-a", "127.0.0.1", "-s", &ports[1].to_string()]);
            Ok(())
        })?;
        wait_for(&twemproxy, &["PING"], "")?;
        Ok(Deployment { port: twemproxy.port, servers, twemproxy: Some(twemproxy) })
    }
}

/// Sends a command, and returns its reply if that is a bulk string. Any other successful reply is an empty text.
fn call(server: &Server, command: &[&str]) -> anyhow::Result<String> {
    match Client::connect(server.port)?.call(command)? {
        Reply::Bulk(text) => Ok(String::from_utf8_lossy(&text).into_owned()),
        _ => Ok(String::new()),
    }
}

fn wait_until_synced(replica: &Server) -> anyhow::Result<()> {
    wait_for(replica, &["INFO", "replication"], "master_link_status:up")
}

/// Repeats a command until it succeeds with a reply that contains `expected`.
fn wait_for(server: &Server, command: &[&str], expected: &str) -> anyhow::Result<()> {
    let ready = server.wait_until(|| call(server, command).is_ok_and(|reply| reply.contains(expected)));
    ready.with_context(|| format!("waiting for `{}`", command.join(" ")))
}
