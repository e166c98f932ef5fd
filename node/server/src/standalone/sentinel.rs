//! What a standalone node keeps for Sentinel clients. `commands/sentinel.rs` replies to their queries.
//!
//! There are no Sentinels that watch and vote, because Raft chooses the primary. Clients only need to discover it, and since every
//! node forwards to the primary, an outdated answer costs one hop. While the server follows a Redis, that is the primary, so
//! applications can move to these nodes' Sentinel addresses before the cutover.

use super::Standalone;
use crate::Server;
use crate::clients::session::{ListenerKind, Session};
use bytes::Bytes;
use predis_access::{Identity, TenantState, WrongPass};
use predis_acl::{ChannelDefault, Definition, Permissions};
use predis_meta::ClusterState;
use predis_persistence::following;
use predis_rollout::{ClientAddress, Labels};
use predis_router::Endpoint;
use predis_settings::{BindAddress, Password, RedisPrimary, ReplicaRole};
use predis_types::{NodeId, TenantId, TokenDigest, lock};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

/// The channel on which clients expect to hear of a new primary.
const SWITCH_CHANNEL: &[u8] = b"+switch-master";

/// The channel on which Sentinel then announces the old primary as a replica. node-redis notices a failover only by that.
const REPLICA_CHANNEL: &[u8] = b"+slave";

/// The user name of the clients of `sentinel-port`. It is not valid for a real user.
pub(crate) const SENTINEL_USER: &str = "<sentinel>";

/// What a client of `sentinel-port` may do.
const RULES: &str = "allchannels +sentinel +auth +hello +ping +quit +reset +role +info +command +subscribe +unsubscribe \
    +psubscribe +punsubscribe +client|id +client|getname +client|setname +client|setinfo";

/// For how long after a client has asked for the replicas its new connections are told which nodes are replicas.
const REPLICA_CLIENT_US: u64 = 60_000_000;

/// The least time between two log lines about a refused command of Redis's Sentinels, each of which repeats it every 10 s.
const REFUSAL_LOG_US: u64 = 60_000_000;

/// How the names of client libraries begin that ask every given node for its role, and fail if several are masters.
const PRIMARY_SEEKING_LIBRARIES: [&[u8]; 1] = [b"glide"];

/// Limits on what is remembered of clients, who may not have authenticated.
const MAX_REPLICA_CLIENTS: usize = 65_536;
const MAX_ASKED_NAMES: usize = 32;
const MAX_NAME_BYTES: usize = 256;

/// The server to which writes should go.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Primary {
    Member(NodeId),
    /// The Redis that the server follows.
    Redis(RedisPrimary),
}

/// The state that lasts for the whole process.
pub(crate) struct Sentinel {
    /// The identity of all clients of `sentinel-port`.
    identity: Arc<Identity>,
    /// When each address last asked a member for the replicas, in microseconds of the monotonic clock.
    replica_clients: Mutex<BTreeMap<IpAddr, u64>>,
    /// The primary's names in recent queries, oldest first.
    asked_names: Mutex<VecDeque<Bytes>>,
    last_primary: Mutex<Option<Primary>>,
    /// When a refusal was last logged, in microseconds of the monotonic clock.
    refusal_logged_us: Mutex<Option<u64>>,
}

impl Default for Sentinel {
    fn default() -> Sentinel {
        let channels = ChannelDefault::default();
        let mut definition = Definition::new(channels);
        let rules: Vec<&str> = RULES.split(' ').collect();
        definition.apply(&rules, channels).expect("the rules are valid");
        let tenant = Arc::new(TenantState::without_keys("sentinel"));
        Sentinel {
            identity: Arc::new(Identity::built_in(
                SENTINEL_USER.into(),
                tenant,
                Permissions::of_definition(&definition),
            )),
            replica_clients: Mutex::default(),
            asked_names: Mutex::default(),
            last_primary: Mutex::default(),
            refusal_logged_us: Mutex::default(),
        }
    }
}

impl Sentinel {
    /// Returns the number of authenticated clients of `sentinel-port`.
    pub(crate) fn client_count(&self) -> usize {
        self.identity.tenant_state.connections() as usize
    }

    /// Records a name by which a client knows the primary, because it ignores announcements under any other.
    pub(crate) fn remember_name(&self, name: &[u8]) {
        let mut names = lock(&self.asked_names);
        names.retain(|known| known != name);
        names.extend((name.len() <= MAX_NAME_BYTES).then(|| Bytes::copy_from_slice(name)));
        if names.len() > MAX_ASKED_NAMES {
            names.pop_front();
        }
    }

    /// Returns true if a refused command of Redis's Sentinel should be logged now, and then records that it was.
    pub(crate) fn may_log_refusal(&self, now_us: u64) -> bool {
        let mut logged_us = lock(&self.refusal_logged_us);
        logged_us.take_if(|logged_us| now_us >= *logged_us + REFUSAL_LOG_US);
        let is_due = logged_us.is_none();
        logged_us.get_or_insert(now_us);
        is_due
    }

    /// Returns true if a client at this address has recently asked for the replicas.
    pub(crate) fn expects_replicas(&self, ip: IpAddr, now_us: u64) -> bool {
        let asked_us = lock(&self.replica_clients).get(&client_key(ip)).copied();
        asked_us.is_some_and(|asked_us| now_us < asked_us + REPLICA_CLIENT_US)
    }
}

fn is_local(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// A local client may use another loopback address for each node.
fn client_key(ip: IpAddr) -> IpAddr {
    if ip.to_canonical().is_loopback() { [127, 0, 0, 1].into() } else { ip.to_canonical() }
}

impl Standalone {
    /// Returns the address that this node announces to Sentinel clients. Other nodes reach it at `grpc_addr`.
    pub fn client_address(&self, grpc_addr: &str) -> ClientAddress {
        let settings = self.settings();
        let is_wildcard =
            |host: &str| host.ends_with('*') || host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
        let member_host = grpc_addr.rsplit_once(':').map(|(host, _)| host.trim_matches(['[', ']']));
        let only_bind = match &settings.bind[..] {
            [BindAddress { host, .. }] => Some(host.as_str()),
            _ => None,
        };
        let host = settings
            .announced_host
            .as_deref()
            .or(member_host.filter(|host| !is_local(host)))
            .or(only_bind)
            .filter(|host| !is_wildcard(host));
        let announced =
            |port: u16| if port > 0 && settings.announced_port > 0 { settings.announced_port } else { port };
        ClientAddress {
            host: host.map(str::to_owned),
            port: announced(settings.port),
            tls_port: if settings.port == 0 { announced(settings.tls_port) } else { settings.tls_port },
            sentinel_port: settings.sentinel_port,
        }
    }

    /// Returns the identity with which a client of `sentinel-port` starts, or `None` if it has to authenticate first.
    pub(crate) fn sentinel_anonymous(&self) -> Option<Arc<Identity>> {
        self.settings().sentinel_password.is_none().then(|| self.sentinel.identity.clone())
    }

    /// Verifies a password at `sentinel-port`. If the port has none, any is accepted, because some clients send the primary's.
    pub(crate) fn sentinel_authenticate(&self, password: &[u8]) -> Result<Arc<Identity>, WrongPass> {
        let required = self.settings().sentinel_password.as_ref().map(Password::digest);
        let is_valid = required.is_none_or(|digest| digest.matches(&TokenDigest::of(password)));
        is_valid.then(|| self.sentinel.identity.clone()).ok_or(WrongPass)
    }
}

/// The members' addresses as one client needs them.
pub(crate) struct MemberAddresses {
    state: Arc<ClusterState>,
    this_node: NodeId,
    own: ClientAddress,
    /// The address at which the client has reached this machine.
    local_ip: IpAddr,
    uses_tls: bool,
    uses_sentinel_port: bool,
}

impl MemberAddresses {
    pub(crate) fn new(server: &Server, standalone: &Standalone, session: &Session) -> MemberAddresses {
        let state = server.context.meta.published().state;
        let this_node = server.context.node();
        let own = standalone.client_address(state.node(this_node).map_or("", |member| &member.addrs.grpc));
        let local_ip = Some(session.local_addr.ip().to_canonical()).filter(|ip| !ip.is_unspecified());
        MemberAddresses {
            uses_tls: own.port == 0 || session.local_addr.port() == standalone.settings().tls_port,
            uses_sentinel_port: session.is_on_sentinel_port,
            local_ip: local_ip.unwrap_or([127, 0, 0, 1].into()),
            state,
            this_node,
            own,
        }
    }

    /// Returns a member's address for data, or `None` if it has announced none that this client can use.
    pub(crate) fn data(&self, node: NodeId) -> Option<Endpoint> {
        self.endpoint(node, |address| if self.uses_tls { address.tls_port } else { address.port })
    }

    /// Returns the address at which a member answers Sentinel's queries, with the same kind of password as here.
    pub(crate) fn sentinel(&self, node: NodeId) -> Option<Endpoint> {
        if self.uses_sentinel_port {
            self.endpoint(node, |address| address.sentinel_port)
        } else {
            self.data(node)
        }
    }

    fn endpoint(&self, node: NodeId, port: impl Fn(&ClientAddress) -> u16) -> Option<Endpoint> {
        let address = if node == self.this_node {
            self.own.clone()
        } else {
            Labels::of(&self.state, node).client_address?
        };
        let port = Some(port(&address)).filter(|port| *port > 0)?;
        Some(Endpoint::new(address.host.unwrap_or_else(|| self.local_ip.to_string()), port))
    }

    fn of_primary(&self, primary: &Primary) -> Option<Endpoint> {
        match primary {
            Primary::Member(node) => self.data(*node),
            Primary::Redis(RedisPrimary { host, port }) if is_local(host) && !self.local_ip.is_loopback() => {
                Some(Endpoint::new(self.local_ip.to_string(), *port))
            }
            Primary::Redis(RedisPrimary { host, port }) => Some(Endpoint::new(host.clone(), *port)),
        }
    }

    /// Returns the server to which writes should go. While there is no primary, or its address is unknown, that is this node.
    pub(crate) fn primary(&self, server: &Server) -> Option<(Primary, Endpoint)> {
        let mut candidates = server.current_primary().into_iter().chain([Primary::Member(self.this_node)]);
        candidates.find_map(|primary| self.of_primary(&primary).map(|endpoint| (primary, endpoint)))
    }
}

impl Server {
    fn current_primary(&self) -> Option<Primary> {
        let context = &self.context;
        let redis = following::followed(&context.meta.published().state).map(Primary::Redis);
        redis.or_else(|| context.topology.load().primary(context.keyspace_partition()).map(Primary::Member))
    }

    /// Records the initial primary, so that clients are notified of a failover that happens right after startup. Until there is
    /// one, clients are directed to this node.
    pub(crate) fn remember_initial_primary(&self) {
        let Some(standalone) = &self.context.standalone else { return };
        let primary = self.current_primary().unwrap_or(Primary::Member(self.context.node()));
        lock(&standalone.sentinel.last_primary).get_or_insert(primary);
    }

    /// Records that the client at `ip` has asked a member for the replicas.
    pub(crate) fn remember_sentinel_client(&self, ip: &[u8]) {
        let ip = str::from_utf8(ip).ok().and_then(|ip| ip.parse().ok());
        let Some((standalone, ip)) = self.context.standalone.as_ref().zip(ip) else { return };
        let mut clients = lock(&standalone.sentinel.replica_clients);
        if clients.len() < MAX_REPLICA_CLIENTS || clients.contains_key(&client_key(ip)) {
            clients.insert(client_key(ip), self.context.clock.mono_us());
        }
    }

    /// Returns the primary's address if this node presents itself to the client as a replica.
    ///
    /// Any node accepts writes, so to other clients each one is a master. But Sentinel clients that want a replica check its role,
    /// and some libraries accept only one master.
    pub(crate) fn primary_for_replica_client(&self, session: &Session) -> Option<Endpoint> {
        let standalone =
            self.context.standalone.as_ref().filter(|_| session.listener == ListenerKind::Proxy)?;
        let role = standalone.settings().replica_role;
        let seeks_primary = || {
            let library = session.labels().lib_name.to_ascii_lowercase();
            PRIMARY_SEEKING_LIBRARIES.iter().any(|start| library.starts_with(start))
        };
        if !(session.expects_replicas
            || role == ReplicaRole::Replica
            || role == ReplicaRole::Auto && seeks_primary())
        {
            return None;
        }
        let (primary, endpoint) = MemberAddresses::new(self, standalone, session).primary(self)?;
        (primary != Primary::Member(self.context.node())).then_some(endpoint)
    }

    /// Announces a new primary to subscribers, and forgets clients that have stopped asking for replicas.
    pub(crate) fn tend_sentinel_clients(&self, now_us: u64) {
        let Some(standalone) = &self.context.standalone else { return };
        let sentinel = &standalone.sentinel;
        lock(&sentinel.replica_clients).retain(|_, asked_us| now_us < *asked_us + REPLICA_CLIENT_US);

        let Some(new) = self.current_primary() else { return };
        let Some(old) = lock(&sentinel.last_primary).replace(new.clone()).filter(|old| *old != new) else {
            return;
        };
        let mut names: BTreeSet<Bytes> = lock(&sentinel.asked_names).iter().cloned().collect();
        names.extend(standalone.settings().sentinel_names.iter().cloned().map(Bytes::from));
        // An application's own patterns on the client port must not receive these messages.
        for (tenant, includes_patterns) in [(sentinel.identity.tenant, true), (TenantId::default(), false)] {
            for channel in [SWITCH_CHANNEL, REPLICA_CHANNEL] {
                self.context.channels.notify_each(tenant, channel, includes_patterns, |session| {
                    let addresses = MemberAddresses::new(self, standalone, session);
                    let Some((_, to)) = addresses.primary(self) else { return Vec::new() };
                    let from = addresses.of_primary(&old).unwrap_or_else(|| to.clone());
                    names.iter().map(|name| event(channel, name, &from, &to)).collect()
                });
            }
        }
        // As Sentinel would, this closes the clients of a primary that has become read-only, so that they look for the new one.
        if matches!((old, new), (Primary::Member(_), Primary::Redis(_)))
            && standalone.settings().sentinel_port != 0
        {
            let is_application = |session: &&Arc<Session>| {
                session.listener == ListenerKind::Proxy
                    && !session.is_on_sentinel_port
                    && session.client_type() != "replica"
            };
            for session in self.clients.all().iter().filter(is_application) {
                // The client that has sent REPLICAOF gets its reply first.
                if session.is_changing_metadata.load(Relaxed) {
                    session.close_after_replies()
                } else {
                    session.kill()
                }
            }
        }
    }
}

/// Returns the message on `channel` for a change of the primary that clients call `name`.
fn event(channel: &[u8], name: &[u8], from: &Endpoint, to: &Endpoint) -> Bytes {
    let [from_words, to_words] = [from, to].map(|at| format!(" {} {}", at.host, at.port));
    let (before, after) = if channel == SWITCH_CHANNEL {
        (String::new(), from_words + &to_words)
    } else {
        (format!("slave {}:{}{from_words} @ ", from.host, from.port), to_words)
    };
    [before.as_bytes(), name, after.as_bytes()].concat().into()
}
