//! Starts Predis or a peer in one of the setups that people run, from one server to a sharded cluster behind a proxy.

use crate::{
    client::Client,
    cores::Affinity,
    programs::{self, Program},
    servers::{Kind, Server, Settings, Setup},
    stop,
};
use anyhow::{Context, bail, ensure};
use predis_resp::Reply;
use predis_types::SLOTS;
use std::{
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

const SHARDS: usize = 3;

/// The time after a run in which replicas and logs catch up. Its CPU time belongs to the run.
pub(crate) const CATCH_UP: Duration = Duration::from_millis(50);

const IDLE_SETTLE: Duration = Duration::from_secs(2);
const IDLE: Duration = Duration::from_secs(5);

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
    layout: Layout,
    servers: Vec<Server>,
    twemproxy: Option<Server>,
}

impl Deployment {
    pub(crate) fn kind(&self) -> Kind {
        self.servers[0].kind
    }

    /// Returns the port to which a client sends the keys of each slot.
    pub(crate) fn ports_by_slot(&self) -> anyhow::Result<Vec<u16>> {
        let mut ports = vec![self.port; usize::from(SLOTS)];
        if self.layout != Layout::Cluster {
            return Ok(ports);
        }
        let Reply::Array(ranges) = Client::connect(self.port)?.call(&["CLUSTER", "SLOTS"])? else {
            bail!("CLUSTER SLOTS returned no array");
        };
        for range in ranges {
            if let Reply::Array(range) = range
                && let [Reply::Integer(first), Reply::Integer(last), Reply::Array(primary), ..] = &range[..]
                && let Some(Reply::Integer(port)) = primary.get(1)
            {
                ports[*first as usize..=*last as usize].fill(*port as u16);
            }
        }
        Ok(ports)
    }

    /// Returns the CPU time of all processes, in microseconds.
    pub(crate) fn cpu_us(&self) -> anyhow::Result<f64> {
        self.servers.iter().chain(&self.twemproxy).map(Server::cpu_us).sum()
    }

    /// Returns the resident memory of all servers.
    pub(crate) fn resident_bytes(&self) -> anyhow::Result<usize> {
        self.servers.iter().map(Server::resident_bytes).sum()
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

/// Returns the CPU time of the peer and of Predis without load, in percent of a core, and their ratio.
pub(crate) fn idle_percent(deployments: &[Deployment; 2]) -> anyhow::Result<[f64; 3]> {
    let cpu_us = || anyhow::Ok([deployments[0].cpu_us()?, deployments[1].cpu_us()?]);
    stop::pause(IDLE_SETTLE)?;
    let started = Instant::now();
    let before_us = cpu_us()?;
    stop::pause(IDLE)?;
    let after_us = cpu_us()?;
    let elapsed_us = started.elapsed().as_micros() as f64;
    let [peer, predis] = [0, 1].map(|side| 100.0 * (after_us[side] - before_us[side]) / elapsed_us);
    Ok([peer, predis, predis / peer])
}

/// Returns false, with a warning, if a layout needs a program that is missing. That is an error if it `is_only_row`.
pub(crate) fn is_available(layout: Layout, is_only_row: bool) -> anyhow::Result<bool> {
    if layout == Layout::Proxy
        && let Err(error) = find_twemproxy()
    {
        ensure!(!is_only_row, error);
        eprintln!("warning: skipping the setup `proxy`: {error}");
        return Ok(false);
    }
    Ok(true)
}

/// Finds twemproxy, whose executable is named `nutcracker`.
fn find_twemproxy() -> anyhow::Result<PathBuf> {
    let debian = Some(PathBuf::from("/usr/sbin/nutcracker")).filter(|path| path.is_file());
    let path =
        programs::named_by("NUTCRACKER")?.or_else(|| programs::on_path("nutcracker").into_iter().next());
    path.or(debian).context("twemproxy's nutcracker is neither on the PATH nor named by NUTCRACKER")
}

/// Starts the deployments of one product.
pub(crate) struct Launcher<'a> {
    pub(crate) setup: &'a Setup,
    pub(crate) program: &'a Program,
    pub(crate) affinity: Affinity,
    /// More arguments for each server that takes those of `redis-server`.
    pub(crate) flags: &'a str,
}

impl Launcher<'_> {
    /// Starts all processes, and waits until the replicas are in sync.
    pub(crate) fn start(&self, layout: Layout) -> anyhow::Result<Deployment> {
        let is_predis = self.program.kind == Kind::Predis;
        let servers = match layout {
            Layout::Standalone => vec![self.standalone("")?],
            Layout::AppendOnly => vec![self.standalone("--appendonly yes")?],
            Layout::FsyncAlways => vec![self.standalone("--appendonly yes --appendfsync always")?],
            Layout::Replicas if is_predis => self.predis_with_replicas()?,
            Layout::Replicas => self.peer_with_replicas(2)?,
            Layout::Cluster | Layout::Proxy if is_predis => self.predis_cluster()?,
            Layout::Cluster => self.peer_cluster()?,
            Layout::Proxy => return self.behind_twemproxy(),
        };
        let port = if layout == Layout::Proxy { servers[0].proxy_port } else { servers[0].port };
        Ok(Deployment { port, layout, servers, twemproxy: None })
    }

    /// Starts a server with the arguments of `redis-server`.
    fn standalone(&self, flags: &str) -> anyhow::Result<Server> {
        let server =
            self.setup.spawn(self.program.kind, &self.program.path, self.affinity, |command, ports| {
                if self.program.kind == Kind::Predis {
                    command.arg("standalone");
                } else {
                    // By default, the cluster bus takes a port 10,000 higher, which may not exist.
                    command.args([
                        "--cluster-port",
                        &ports[1].to_string(),
                        "--repl-diskless-sync-delay",
                        "0",
                    ]);
                }
                command.args(["--bind", "127.0.0.1", "--port", &ports[0].to_string(), "--save", ""]);
                command.args(flags.split_whitespace().chain(self.flags.split_whitespace()));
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
        let settings = Settings { affinity: self.affinity, ..Settings::default() };
        let mut servers = vec![self.setup.start_with(self.program, settings)?];
        let grpc_port = servers[0].grpc_port;
        for _ in 1..SHARDS {
            servers
                .push(self.setup.start_with(self.program, Settings { join: Some(grpc_port), ..settings })?);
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
        let twemproxy =
            self.setup.spawn(self.program.kind, &find_twemproxy()?, self.affinity, |command, ports| {
                let path =
                    command.get_current_dir().context("there is no working directory")?.join("pool.yml");
                fs::write(
                    &path,
                    format!(
                        "pool:\n  listen: 127.0.0.1:{}\n  redis: true\n  servers:\n{primaries}",
                        ports[0]
                    ),
                )?;
                command.arg("-c").arg(path).args(["-a", "127.0.0.1", "-s", &ports[1].to_string()]);
                Ok(())
            })?;
        wait_for(&twemproxy, &["PING"], "")?;
        Ok(Deployment { port: twemproxy.port, layout: Layout::Proxy, servers, twemproxy: Some(twemproxy) })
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
