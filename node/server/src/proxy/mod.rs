//! The proxy endpoint, which serves clients that know nothing about Redis Cluster.
//!
//! ```text
//! client -> Connection -> keys in this node's partitions ----> the pipeline's batch
//!                '------> all other keys -> Upstream (predis-client) -> the cluster port of their primary
//! ```
//! Upstream connections authenticate with the client's own token, or with the node's internal token and the user's name, as
//! [`auth::forwarding_credentials`] decides. Clients with the same credentials share their upstream connections. Routing,
//! redirects and retries are left to `predis-client`.

mod disconnect;
mod failover;
mod fan_out;
mod forward;
mod local_reads;
mod miss_costs;
mod partitions;
mod primary;
mod replies;
mod upstream;

pub(crate) use disconnect::disconnect_on_failover_error;
pub use failover::Failovers;
pub(crate) use fan_out::{call_split, fan_out};
pub(crate) use forward::{Forwarder, NodeRun};
pub(crate) use local_reads::{is_primary_near, is_replica_read, reads_own_replica};
pub(crate) use miss_costs::{MeasuredCommands, receive_rebuilds};
pub(crate) use partitions::forward_to_partition;
pub(crate) use primary::{call_primary, may_forward};
pub(crate) use replies::{invalidate_reads, record_forwarded};
pub(crate) use upstream::{FAILURE_PREFIX, Upstream};

use crate::access::auth;
use crate::clients::session::Session;
use crate::context::NodeContext;
use crate::error::Error;
use predis_client::{Connector, Credentials};
use predis_types::{Database, Secret, lock};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};

const UNEXPECTED_REPLY: Error = Error::Message("proxy: a node sent an unexpected reply");

/// The cluster clients through which the proxy reaches other nodes.
pub(super) struct Proxy {
    context: Arc<NodeContext>,
    /// Keyed by the tenant, the user's name and the token's digest, which are empty for anonymous clients, and by database.
    upstreams: Mutex<BTreeMap<(String, Database), Weak<Upstream>>>,
    /// Whether `proxy-replica-reads` applies to this node. It is cached because every batch needs it.
    reads_from_replicas: AtomicBool,
}

impl Proxy {
    pub(super) fn new(context: Arc<NodeContext>) -> Proxy {
        let reads_from_replicas = AtomicBool::new(local_reads::is_default(&context));
        Proxy { context, upstreams: Mutex::default(), reads_from_replicas }
    }

    /// Applies changes of the cluster settings, also to the connections that are open.
    pub(super) fn refresh_settings(&self) {
        self.reads_from_replicas.store(local_reads::is_default(&self.context), Relaxed);
    }

    /// Returns the cluster client that acts for a session, and caches it in the session.
    pub(super) fn upstream(&self, session: &Session) -> Result<Arc<Upstream>, Error> {
        if let Some(known) = session.upstream() {
            return Ok(known);
        }
        let identity = session.identity().as_ref().cloned().ok_or(Error::NotAuthenticated)?;
        let credentials = auth::forwarding_credentials(&self.context, session, &identity);
        let key = match &credentials {
            // A user who is removed and created again may belong to another tenant.
            Credentials::Token { user, token } => format!("{} {user:?} {}", identity.tenant, token.digest()),
            _ => String::new(),
        };
        let key = (key, session.database());
        let mut upstreams = lock(&self.upstreams);
        upstreams.retain(|_, upstream| upstream.strong_count() > 0);
        let upstream = match upstreams.get(&key).and_then(Weak::upgrade) {
            Some(shared) => shared,
            None => {
                let opened =
                    Arc::new(Upstream::new(&self.context, identity.tenant_state.clone(), credentials, key.1));
                upstreams.insert(key, Arc::downgrade(&opened));
                opened
            }
        };
        session.set_upstream(Some(upstream.clone()));
        // The user may have got rules meanwhile, and then needs other credentials for its next command.
        if !session.has_identity(&identity) {
            session.set_upstream(None);
        }
        Ok(upstream)
    }
}

/// The token with which a proxy session authenticates to other nodes, and the cluster client that uses it.
#[derive(Default)]
pub(super) struct Presented {
    pub(super) token: Option<Secret>,
    pub(super) upstream: Option<Arc<Upstream>>,
}

/// Connects to other members' cluster ports. It prefers a member's internal address to the one that it advertises to clients.
struct MemberConnector {
    connector: Arc<dyn Connector>,
    meta: predis_raft::MetaRaft,
}

impl Connector for MemberConnector {
    fn connect(&self, addr: &str) -> predis_client::Connecting {
        let state = self.meta.published().state;
        // A member that is down may still serve reads from its replicas, unless another one has taken its address.
        let at_addr = state.nodes().values().filter(|member| member.addrs.resp == addr);
        let member = at_addr.min_by_key(|member| !member.is_up());
        let inner = member.and_then(|member| predis_rollout::Labels::of(&state, member.id).inner_resp);
        self.connector.connect(inner.as_deref().unwrap_or(addr))
    }
}
