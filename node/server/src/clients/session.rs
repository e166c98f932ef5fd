//! The state of one client connection: its identity, options, pending push messages, activity and shutdown signals.
//!
//! A [`Session`] is shared. The connection's own task updates it, while other tasks read it (CLIENT LIST), queue push
//! messages for it (Pub/Sub, CLIENT TRACKING) or end it (CLIENT KILL). This module does no socket I/O.

mod buffer_usage;
mod client_info;
pub(crate) mod pending_writes;

pub use buffer_usage::BufferUsage;
pub(crate) use buffer_usage::{ClientMemory, SharedString};

use crate::clients::client_limits::OutputLimits;
use crate::clients::pushes::{PushQueue, Span};
use crate::proxy::{Presented, Upstream};
use crate::pubsub::channels::Subscriptions;
use crate::pubsub::subscriber_input::InputWatch;
use crate::pubsub::tracking::TrackingMode;
use arc_swap::{ArcSwapOption, Guard};
use bytes::Bytes;
use futures_util::task::AtomicWaker;
use pending_writes::PendingWrites;
use predis_access::{ConnectionClass, ConnectionPermit, Identity, OverQuota};
use predis_device::Ring;
use predis_engine::{Caller, ReplyBuffer};
use predis_io::DescriptorSlot;
use predis_resp::{CommandId, Protocol, Reply};
use predis_shard::ClientId;
use predis_types::{Database, PartitionId, Secret, TenantId, lock};
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::{Context, Poll};
use tokio::sync::oneshot;

/// A client is disconnected if its queued pushes exceed this size when an invalidation or a MONITOR line is added.
const MAX_PUSH_BYTES: usize = 8 * 1024 * 1024;

/// The value of the `last_command` field before the first command.
const NO_COMMAND: u64 = u64::MAX;

/// The RESP port through which a client connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerKind {
    /// The port for cluster-aware clients, which send each command to the node that serves its keys.
    Cluster,
    /// The port for standalone clients. The node forwards commands for other nodes' keys.
    Proxy,
}

impl ListenerKind {
    /// Returns the name under which the listener is shown to users.
    pub fn name(self) -> &'static str {
        match self {
            ListenerKind::Cluster => "resp",
            ListenerKind::Proxy => "proxy",
        }
    }
}

/// An event other than socket readiness that a connection's task must handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signal {
    /// The connection was killed.
    Killed,
    /// The node is shutting down.
    Stop,
    /// Push messages are queued for the client.
    Push,
}

/// The names that a client set with CLIENT SETNAME and CLIENT SETINFO. Each is empty until it is set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Labels {
    /// The connection's name.
    pub(crate) name: Bytes,
    /// The client library's name.
    pub(crate) lib_name: Bytes,
    /// The client library's version.
    pub(crate) lib_ver: Bytes,
}

/// The shared state of one client connection.
pub struct Session {
    /// The client id. Ids ascend and are unique within the process.
    pub id: u64,
    /// The client's address.
    pub(crate) addr: SocketAddr,
    /// The address on which the connection was accepted.
    pub(crate) local_addr: SocketAddr,
    /// When the connection was accepted, in microseconds of the node's monotonic clock.
    pub(crate) created_us: u64,
    /// The listener that accepted the connection.
    pub(crate) listener: ListenerKind,
    /// Whether the node has `rename-command` directives.
    pub(crate) has_renamed_commands: bool,
    /// Whether the client connected to `sentinel-port`.
    pub(crate) is_on_sentinel_port: bool,
    /// Whether a client at the same address had just asked SENTINEL for the replicas when this one connected.
    pub(crate) expects_replicas: bool,
    /// The sizes of the connection's buffers.
    pub buffered: BufferUsage,
    /// Passes file descriptors to the client. It is set only if the client connected through the Unix socket.
    pub(crate) descriptors: OnceLock<DescriptorSlot>,
    /// The shared-memory ring that a client on the Unix socket has requested, if any.
    pub(crate) ring: ArcSwapOption<Ring>,
    /// Whether the client has sent MONITOR.
    pub(crate) is_monitor: AtomicBool,
    /// Whether the client has sent SYNC or PSYNC.
    pub(crate) is_replica: AtomicBool,
    /// How many of the client's commands are skipped before the next one is sampled for hot and big keys.
    pub(crate) commands_until_sample: AtomicU64,

    // Identity.
    /// The client's user, tenant and role, or `None` before it has authenticated.
    identity: ArcSwapOption<Identity>,
    /// The token and the upstream client with which a proxy connection reaches other nodes.
    proxy_state: Mutex<Presented>,
    /// Until when a stop waits for the client to act on its last blocking pop, in microseconds of the monotonic clock.
    pub(crate) pop_grace_until_us: AtomicU64,
    /// Which limits the connection counts against.
    pub(crate) class: ConnectionClass,
    /// The permit that counts this connection against its tenant's quota. The lock is held while the identity changes.
    permit: Mutex<Option<ConnectionPermit>>,
    /// When the client last became unauthenticated. Meaningful only while `identity` is `None`.
    unauthenticated_since_us: AtomicU64,
    /// Whether the user's permissions have changed since a blocked command of the client last checked them.
    pub(crate) has_new_permissions: AtomicBool,
    /// Whether the current command waits for its change of the cluster metadata to be applied.
    pub(crate) is_changing_metadata: AtomicBool,

    // Options and modes.
    labels: Mutex<Labels>,
    resp3: AtomicBool,
    database: AtomicU8,
    /// The client's Pub/Sub subscriptions.
    pub(crate) subscriptions: Mutex<Subscriptions>,
    /// Whether the client has any subscription. This can be read without taking the lock.
    pub(crate) is_subscriber: AtomicBool,
    /// Whether the client has changed its subscriptions, and other nodes may not know yet.
    pub(crate) has_unannounced_subscriptions: AtomicBool,
    /// After PARTITION RESUBSCRIBE, the version of this node's subscriptions that the publisher of a message must have seen.
    pub(crate) min_subscription_version: AtomicU64,
    /// Tracks the arrival of requests, once the client has subscribed to something.
    pub(crate) input_watch: OnceLock<Arc<InputWatch>>,
    /// While the client is blocked, the channel through which CLIENT UNBLOCK sends the reply.
    unblock: Mutex<Option<oneshot::Sender<Reply>>>,
    readonly: AtomicBool,
    /// Whether the client has sent READONLY or READWRITE, which take precedence over `proxy-replica-reads`.
    has_chosen_reads: AtomicBool,
    no_evict: AtomicBool,
    /// Whether CLIENT NO-TOUCH is on.
    pub(crate) no_touch: AtomicBool,
    /// Whether this is a connection that another node's proxy, or a smart client, shares between its callers. It must never block.
    pub(crate) is_shared: AtomicBool,
    /// Whether this is a connection of another node's proxy, shared or not. That node counts the commands as its clients'.
    pub(crate) is_from_proxy: AtomicBool,
    /// Whether another node's proxy holds key locks through this connection. Closing it would cut a script short.
    pub(crate) holds_locks: AtomicBool,
    /// Whether this is a connection of a smart client, which treats the cluster as one server.
    pub(crate) is_from_smart_client: AtomicBool,
    /// Whether this is a shared connection for pipelines, which halts when a command has to be retried.
    pub(crate) is_ordered: AtomicBool,
    /// Whether this ordered connection has halted, so that it executes no further command.
    pub(crate) is_halted: AtomicBool,
    /// Whether CLIENT PAUSE applies to the tenant's writes during the current command.
    pub(crate) is_paused: AtomicBool,

    // Client-side caching.
    /// The CLIENT TRACKING options. Commands load them only while `tracking_id` is not 0.
    tracking: Mutex<Option<Arc<TrackingMode>>>,
    /// The id of the client's entries in the tracking table since it turned tracking on, or 0 while tracking is off.
    tracking_id: AtomicU64,
    /// Whether CLIENT CACHING applies to the next command.
    caching_override: AtomicBool,

    /// The client's writes that are not known to have reached every replica, for WAIT.
    pending_writes: Mutex<PendingWrites>,

    // Push messages.
    /// The push messages that have not been moved to the connection's output yet.
    pushes: Mutex<PushQueue>,
    /// Whether a push was queued since [`Signal::Push`] was last returned.
    has_new_push: AtomicBool,
    /// Whether a push was ever queued. Until then, writing replies does not need to lock `pushes`.
    has_ever_pushed: AtomicBool,

    // Output limits.
    /// The client is disconnected if its queued pushes exceed this size when a Pub/Sub message is added.
    max_pubsub_bytes: AtomicUsize,
    /// When the client's output was first seen above its soft limit, or 0 if it is below.
    over_soft_limit_since_us: AtomicU64,
    /// Whether the connection was killed because its output exceeded a limit.
    has_overflowed: AtomicBool,

    // Activity.
    /// When the client was last active, or `u64::MAX` while it waits for a reply.
    last_active_us: AtomicU64,
    /// When a partly received request or a partly sent reply last made progress, or 0 if there is neither.
    stalled_since_us: AtomicU64,
    /// The [`CommandId`] of the last command as a number, or [`NO_COMMAND`].
    last_command: AtomicU64,
    /// The number of commands queued since MULTI plus one, or 0 outside a transaction.
    queued_plus_one: AtomicU64,
    net_in: AtomicU64,
    net_out: AtomicU64,
    commands: AtomicU64,

    // Signals.
    closing: AtomicBool,
    stopping: AtomicBool,
    killed: AtomicBool,
    /// Wakes the connection's task for a [`Signal`].
    waker: AtomicWaker,
}

impl Session {
    /// Creates the session of an unauthenticated connection that was accepted at `now_us`.
    pub(crate) fn new(
        id: u64,
        listener_kind: ListenerKind,
        addr: SocketAddr,
        local_addr: SocketAddr,
        now_us: u64,
    ) -> Session {
        Session {
            id,
            addr,
            local_addr,
            created_us: now_us,
            listener: listener_kind,
            has_renamed_commands: false,
            is_on_sentinel_port: false,
            expects_replicas: false,
            buffered: BufferUsage::default(),
            descriptors: OnceLock::new(),
            ring: ArcSwapOption::empty(),
            is_monitor: AtomicBool::new(false),
            is_replica: AtomicBool::new(false),
            commands_until_sample: AtomicU64::new(crate::stats::insight::sampling_gap(id)),
            identity: ArcSwapOption::empty(),
            proxy_state: Mutex::default(),
            pop_grace_until_us: AtomicU64::new(0),
            class: ConnectionClass::Client,
            permit: Mutex::default(),
            unauthenticated_since_us: AtomicU64::new(now_us),
            has_new_permissions: AtomicBool::new(false),
            is_changing_metadata: AtomicBool::new(false),
            labels: Mutex::default(),
            resp3: AtomicBool::new(false),
            database: AtomicU8::new(0),
            subscriptions: Mutex::default(),
            is_subscriber: AtomicBool::new(false),
            has_unannounced_subscriptions: AtomicBool::new(false),
            min_subscription_version: AtomicU64::new(0),
            input_watch: OnceLock::new(),
            unblock: Mutex::default(),
            readonly: AtomicBool::new(false),
            has_chosen_reads: AtomicBool::new(false),
            no_evict: AtomicBool::new(false),
            no_touch: AtomicBool::new(false),
            is_shared: AtomicBool::new(false),
            is_from_proxy: AtomicBool::new(false),
            holds_locks: AtomicBool::new(false),
            is_from_smart_client: AtomicBool::new(false),
            is_ordered: AtomicBool::new(false),
            is_halted: AtomicBool::new(false),
            is_paused: AtomicBool::new(false),
            tracking: Mutex::default(),
            tracking_id: AtomicU64::new(0),
            caching_override: AtomicBool::new(false),
            pending_writes: Mutex::default(),
            pushes: Mutex::default(),
            has_new_push: AtomicBool::new(false),
            has_ever_pushed: AtomicBool::new(false),
            max_pubsub_bytes: AtomicUsize::new(OutputLimits::default().pubsub.hard_bytes as usize),
            over_soft_limit_since_us: AtomicU64::new(0),
            has_overflowed: AtomicBool::new(false),
            last_active_us: AtomicU64::new(now_us),
            stalled_since_us: AtomicU64::new(0),
            last_command: AtomicU64::new(NO_COMMAND),
            queued_plus_one: AtomicU64::new(0),
            net_in: AtomicU64::new(0),
            net_out: AtomicU64::new(0),
            commands: AtomicU64::new(0),
            closing: AtomicBool::new(false),
            stopping: AtomicBool::new(false),
            killed: AtomicBool::new(false),
            waker: AtomicWaker::new(),
        }
    }

    /// Restores the options and identity of a new connection (RESET). The library name and version are kept, as in Redis.
    /// The client becomes the `anonymous` user if there is one, and unauthenticated otherwise.
    ///
    /// # Errors
    /// Fails if the anonymous user's tenant has reached its connection quota. The client is then unauthenticated.
    pub(crate) fn reset(&self, anonymous: Option<Arc<Identity>>, now_us: u64) -> Result<(), OverQuota> {
        self.set_protocol(Protocol::Resp2);
        self.select(Database::FIRST);
        self.readonly.store(false, Relaxed);
        self.has_chosen_reads.store(false, Relaxed);
        self.set_no_evict(false);
        self.no_touch.store(false, Relaxed);
        self.min_subscription_version.store(0, Relaxed);
        self.labels().name = Bytes::new();
        self.set_token(None);
        match anonymous {
            Some(anonymous) => self.authenticate_as(anonymous).inspect_err(|_| self.clear_identity(now_us)),
            None => {
                self.clear_identity(now_us);
                Ok(())
            }
        }
    }

    // ---- Identity ----

    /// Returns the client's identity, or `None` before it has authenticated.
    pub(crate) fn identity(&self) -> Guard<Option<Arc<Identity>>> {
        self.identity.load()
    }

    /// Returns the tenant whose keys the client's commands access. For an unauthenticated client, which cannot execute
    /// commands on keys, returns the default id.
    pub(crate) fn tenant(&self) -> TenantId {
        self.identity().as_ref().map_or_else(TenantId::default, |identity| identity.tenant)
    }

    /// Returns the partition that holds all keys of the client's tenant, if the tenant is colocated.
    pub(crate) fn colocated_partition(&self) -> Option<PartitionId> {
        self.identity().as_ref().and_then(|identity| identity.tenant_state.colocated)
    }

    /// Returns the user's name, which is empty before the client has authenticated.
    pub(crate) fn user(&self) -> Arc<str> {
        self.identity().as_ref().map_or_else(|| Arc::from(""), |identity| identity.user.clone())
    }

    /// Makes `identity` the client's identity.
    ///
    /// # Errors
    /// Fails if the identity's tenant has reached its connection quota. The client then keeps its previous identity.
    pub(crate) fn authenticate_as(&self, identity: Arc<Identity>) -> Result<(), OverQuota> {
        let mut permit = lock(&self.permit);
        self.set_identity(&mut permit, identity)
    }

    /// Replaces the identity `old` with its `updated` version. Does nothing if the client has a different identity by now.
    ///
    /// # Errors
    /// As [`Session::authenticate_as`].
    pub(crate) fn refresh_identity(
        &self,
        old: &Arc<Identity>,
        updated: Arc<Identity>,
    ) -> Result<(), OverQuota> {
        let mut permit = lock(&self.permit);
        if !self.has_identity(old) {
            return Ok(());
        }
        let needs_other_credentials = old.has_acl != updated.has_acl;
        let has_new_permissions = old.permissions != updated.permissions;
        self.set_identity(&mut permit, updated)?;
        if needs_other_credentials {
            self.set_upstream(None);
        }
        if has_new_permissions {
            self.has_new_permissions.store(true, Release);
            self.waker.wake();
        }
        Ok(())
    }

    /// Returns true if `identity` is the client's current identity. The comparison is by pointer.
    pub(crate) fn has_identity(&self, identity: &Arc<Identity>) -> bool {
        self.identity().as_ref().is_some_and(|current| Arc::ptr_eq(current, identity))
    }

    /// Returns how long the client has been unauthenticated, in microseconds. Meaningless once it has an identity.
    pub(crate) fn unauthenticated_for_us(&self, now_us: u64) -> u64 {
        now_us.saturating_sub(self.unauthenticated_since_us.load(Relaxed))
    }

    /// Stores `identity`, after acquiring a connection permit from its tenant unless the client already holds one.
    fn set_identity(
        &self,
        permit: &mut Option<ConnectionPermit>,
        identity: Arc<Identity>,
    ) -> Result<(), OverQuota> {
        let has_permit = self
            .identity()
            .as_ref()
            .is_some_and(|current| Arc::ptr_eq(&current.tenant_state, &identity.tenant_state));
        if !has_permit {
            *permit = Some(identity.tenant_state.acquire_connection(self.class)?);
        }
        self.identity.store(Some(identity));
        Ok(())
    }

    /// Makes the client unauthenticated and releases its connection permit.
    fn clear_identity(&self, now_us: u64) {
        let mut permit = lock(&self.permit);
        self.unauthenticated_since_us.store(now_us, Relaxed);
        self.identity.store(None);
        *permit = None;
    }

    // ---- Proxy credentials ----

    /// Returns the token with which the client authenticated. The proxy and searches present it to other nodes.
    pub(crate) fn token(&self) -> Option<Secret> {
        lock(&self.proxy_state).token.clone()
    }

    /// Sets or clears the token with which the connection's commands are forwarded, and drops the upstream client that used the
    /// previous token.
    pub(crate) fn set_token(&self, token: Option<Secret>) {
        *lock(&self.proxy_state) = Presented { token, upstream: None };
    }

    /// Returns the upstream client through which commands are forwarded to other nodes, if one has been set.
    pub(crate) fn upstream(&self) -> Option<Arc<Upstream>> {
        lock(&self.proxy_state).upstream.clone()
    }

    /// Sets or clears the upstream client.
    pub(crate) fn set_upstream(&self, upstream: Option<Arc<Upstream>>) {
        lock(&self.proxy_state).upstream = upstream;
    }

    // ---- Options ----

    /// Returns what the engine needs to know about the client to execute the current command.
    pub(crate) fn caller(&self) -> Caller {
        self.caller_as(self.identity().as_deref())
    }

    /// Like [`Session::caller`], for code that has already loaded the client's identity.
    #[inline]
    pub(crate) fn caller_as(&self, identity: Option<&Identity>) -> Caller {
        Caller {
            tenant: identity.map_or_else(Default::default, |identity| identity.tenant),
            database: self.database(),
            protocol: self.protocol(),
            has_restricted_calls: self.has_renamed_commands
                | identity.is_none_or(|identity| !identity.permissions.allows_all()),
            is_colocated: identity.is_some_and(|identity| identity.tenant_state.colocated.is_some()),
            no_touch: self.no_touch.load(Relaxed) | self.is_paused.load(Relaxed),
            tracking_id: self.tracking_id(),
            tracked_reader: self.tracked_reader(),
            may_block: self.may_block(),
            needs_min_in_sync: true,
            is_loader: false,
            client: self.may_block().then(|| ClientId::new(self.id)),
        }
    }

    /// Returns false if many callers share the connection, so that one of them must not make it wait.
    #[inline]
    pub(crate) fn may_block(&self) -> bool {
        !self.is_shared.load(Relaxed)
    }

    /// Returns true if the client would rather repeat a read with a large reply on a dedicated connection. That would lose the
    /// order of a pipeline, the tracking of a near cache, and the choice of a replica.
    pub(crate) fn diverts_large_replies(&self) -> bool {
        self.is_from_smart_client.load(Relaxed)
            && !self.may_block()
            && !self.is_ordered.load(Relaxed)
            && self.tracking_id().is_none()
            && self.readonly() != Some(true)
    }

    /// Returns true if the commands come from a client of a proxy endpoint, either this node's or another's.
    pub(crate) fn serves_proxy_client(&self) -> bool {
        self.listener == ListenerKind::Proxy || self.is_shared_by_proxy()
    }

    /// Returns true if this node may coordinate the client's commands and scripts across slots. That includes a script which another
    /// node's proxy has forwarded, because it may leave its slot.
    pub(crate) fn may_cross_slots(&self) -> bool {
        (self.listener == ListenerKind::Proxy || self.is_from_proxy.load(Relaxed))
            && self.identity().as_ref().is_some_and(|identity| identity.tenant_state.may_cross_slots())
    }

    /// Returns true if this is a connection that another node's proxy shares between its clients.
    pub(crate) fn is_shared_by_proxy(&self) -> bool {
        self.is_shared.load(Relaxed) && self.is_from_proxy.load(Relaxed)
    }

    /// Locks and returns the client's name and library information.
    pub(crate) fn labels(&self) -> MutexGuard<'_, Labels> {
        lock(&self.labels)
    }

    /// Returns the selected database.
    pub(crate) fn database(&self) -> Database {
        Database::new(self.database.load(Relaxed).into()).unwrap_or_default()
    }

    /// Selects a database. A change drops the upstream client, because each one is bound to a database.
    pub(crate) fn select(&self, database: Database) {
        if self.database.swap(database.number(), Relaxed) != database.number() {
            self.set_upstream(None);
        }
    }

    /// Returns the protocol in which replies are encoded.
    pub(crate) fn protocol(&self) -> Protocol {
        if self.resp3.load(Relaxed) { Protocol::Resp3 } else { Protocol::Resp2 }
    }

    /// Sets the protocol in which replies are encoded (HELLO).
    pub(crate) fn set_protocol(&self, protocol: Protocol) {
        self.resp3.store(protocol == Protocol::Resp3, Relaxed);
    }

    /// Returns whether the client accepts reads from replicas, which may be stale, or `None` if it has not chosen.
    pub(crate) fn readonly(&self) -> Option<bool> {
        self.has_chosen_reads.load(Relaxed).then(|| self.readonly.load(Relaxed))
    }

    /// Allows or forbids reads from replicas (READONLY, READWRITE).
    pub(crate) fn set_readonly(&self, readonly: bool) {
        self.readonly.store(readonly, Relaxed);
        self.has_chosen_reads.store(true, Relaxed);
    }

    /// Sets the CLIENT NO-EVICT flag.
    pub(crate) fn set_no_evict(&self, no_evict: bool) {
        self.no_evict.store(no_evict, Relaxed);
    }

    /// Returns true if `maxmemory-clients` may disconnect the client. It never disconnects another node's proxy, which could
    /// lose a popped element or a part of a transaction. That node limits its own clients.
    pub(crate) fn is_evictable(&self) -> bool {
        !self.no_evict.load(Relaxed) && !self.is_from_proxy.load(Relaxed)
    }

    /// Returns true if the client is subscribed and uses RESP2, in which replies cannot be distinguished from messages.
    pub(crate) fn is_in_subscriber_mode(&self) -> bool {
        self.is_subscriber.load(Relaxed) && !self.resp3.load(Relaxed)
    }

    /// Returns the client's type, as used by the TYPE filter of CLIENT LIST and CLIENT KILL.
    pub(crate) fn client_type(&self) -> &'static str {
        if self.is_replica.load(Relaxed) {
            "replica"
        } else if self.is_subscriber.load(Relaxed) {
            "pubsub"
        } else {
            "normal"
        }
    }

    // ---- Client-side caching (CLIENT TRACKING) ----

    /// Returns the client's tracking options, or `None` if tracking is off.
    pub(crate) fn tracking(&self) -> Option<Arc<TrackingMode>> {
        lock(&self.tracking).clone()
    }

    /// Returns the id of the client's entries in the tracking table, or `None` if tracking is off.
    pub(crate) fn tracking_id(&self) -> Option<u64> {
        Some(self.tracking_id.load(Relaxed)).filter(|id| *id > 0)
    }

    /// Returns the id of the client that receives this client's invalidations: 0 without REDIRECT, -1 if tracking is off.
    pub(crate) fn tracking_redirect(&self) -> i64 {
        self.tracking().map_or(-1, |mode| mode.redirect.unwrap_or(0) as i64)
    }

    /// Turns tracking on, or changes its options.
    pub(crate) fn set_tracking(&self, mode: TrackingMode, tracking_id: u64) {
        *lock(&self.tracking) = Some(Arc::new(mode));
        self.tracking_id.store(tracking_id, Relaxed);
    }

    /// Turns tracking off and discards the queued invalidations, which the client no longer needs.
    pub(crate) fn end_tracking(&self) {
        let mut pushes = lock(&self.pushes);
        self.tracking_id.store(0, Relaxed);
        *lock(&self.tracking) = None;
        self.clear_caching_override();
        // A subscriber's queue may also hold Pub/Sub messages, which must still be delivered.
        if !self.is_subscriber.load(Relaxed) && !pushes.is_delivering() {
            *pushes = PushQueue::default();
        }
    }

    /// Returns true if the client may have received only a part of a push message so far.
    pub(crate) fn is_within_push(&self) -> bool {
        lock(&self.pushes).is_delivering()
    }

    /// Records CLIENT CACHING: the next command is an exception to the default of OPTIN or OPTOUT mode.
    pub(crate) fn set_caching_override(&self) {
        self.caching_override.store(true, Relaxed);
    }

    /// Returns true if CLIENT CACHING applies to the next command.
    pub(crate) fn has_caching_override(&self) -> bool {
        self.caching_override.load(Relaxed)
    }

    /// Clears the effect of CLIENT CACHING. Call it after the command to which it applied.
    pub(crate) fn clear_caching_override(&self) {
        if self.caching_override.load(Relaxed) {
            self.caching_override.store(false, Relaxed);
        }
    }

    /// Returns the client's tracking id if the keys that the current command reads must be added to the tracking table.
    pub(crate) fn tracked_reader(&self) -> Option<u64> {
        let tracking_id = self.tracking_id()?;
        let has_override = self.caching_override.load(Relaxed);
        let mode = lock(&self.tracking);
        let is_tracked = match mode.as_deref() {
            Some(TrackingMode { broadcast: None, opt_in, opt_out, .. }) => {
                if *opt_in {
                    has_override
                } else {
                    !(*opt_out && has_override)
                }
            }
            // A client in BCAST mode has no entries in the table.
            _ => false,
        };
        is_tracked.then_some(tracking_id)
    }

    // ---- Push messages ----
    //
    // Any task may queue a push. A client that lets too many bytes pile up is killed.

    /// Queues a CLIENT TRACKING message. The message is dropped if the client uses RESP2, or no longer has `tracking_id`
    /// because it has turned tracking off, or off and on again.
    pub(crate) fn push_tracking_message(&self, tracking_id: u64, message: &Reply) {
        // This is checked under the queue's lock, so that it cannot race with `end_tracking`.
        let is_wanted = || self.tracking_id() == Some(tracking_id) && self.protocol() == Protocol::Resp3;
        self.push_with(MAX_PUSH_BYTES, |pushes| {
            if is_wanted() {
                pushes.push_reply(message, Protocol::Resp3);
            }
        });
    }

    /// Queues an encoded line of MONITOR output.
    pub(crate) fn push_monitor_line(&self, line: &Span) {
        self.push_with(MAX_PUSH_BYTES, |pushes| pushes.push_spans(std::slice::from_ref(line)));
    }

    /// Queues a subscription confirmation or a redirected invalidation.
    pub(crate) fn push_message(&self, message: &Reply) {
        self.push_with(self.max_pubsub_bytes.load(Relaxed), |pushes| {
            pushes.push_reply(message, self.protocol())
        });
    }

    /// Queues a Pub/Sub message that is encoded in the client's protocol.
    pub(crate) fn push_shared_message(&self, message: &[Span]) {
        self.push_with(self.max_pubsub_bytes.load(Relaxed), |pushes| pushes.push_spans(message));
    }

    /// Lets `push` add to the queue, and wakes the connection's task if it did. Kills the connection instead if more than
    /// `max_bytes` are then waiting.
    fn push_with(&self, max_bytes: usize, push: impl FnOnce(&mut PushQueue)) {
        let mut pushes = lock(&self.pushes);
        let bytes_before = pushes.waiting_bytes();
        if !self.is_killed() {
            push(&mut pushes);
        }
        let waiting_bytes = pushes.waiting_bytes();
        if waiting_bytes == bytes_before {
            return;
        }
        self.has_ever_pushed.store(true, Relaxed);
        drop(pushes);
        if waiting_bytes > max_bytes {
            self.kill_for_output_overflow();
        } else {
            self.has_new_push.store(true, Release);
            self.waker.wake();
        }
    }

    /// Moves a piece of the queued pushes to `output`. Returns true if the caller must write it and take the next piece before
    /// it buffers any reply. See [`PushQueue::take_piece`].
    #[inline]
    pub(crate) fn take_pushes(&self, output: &mut ReplyBuffer) -> bool {
        self.may_have_pushes() && lock(&self.pushes).take_piece(output)
    }

    /// Returns false if no push message has ever been queued for the client.
    #[inline]
    pub(crate) fn may_have_pushes(&self) -> bool {
        self.has_ever_pushed.load(Relaxed)
    }

    /// Frees the queued pushes of a connection that was killed or has ended.
    pub(crate) fn discard_pushes(&self) {
        *lock(&self.pushes) = PushQueue::default();
    }

    // ---- Output limits ----

    /// Returns the size of the replies and push messages that the client has not received yet, in bytes.
    pub(crate) fn output_bytes(&self) -> u64 {
        self.buffered.output.load(Relaxed) + self.queued_push_bytes()
    }

    /// Returns the size of the push messages that have not been moved to the connection's output yet.
    fn queued_push_bytes(&self) -> u64 {
        if self.may_have_pushes() { lock(&self.pushes).size_bytes() as u64 } else { 0 }
    }

    /// Sets the limit on queued Pub/Sub messages, in bytes. 0 is no limit.
    pub(crate) fn set_pubsub_limit(&self, bytes: u64) {
        let limit = usize::try_from(bytes).ok().filter(|bytes| *bytes > 0);
        self.max_pubsub_bytes.store(limit.unwrap_or(usize::MAX), Relaxed);
    }

    /// Records whether the client's output is above its soft limit, and returns for how many microseconds it has been.
    pub(crate) fn track_soft_limit(&self, is_above: bool, now_us: u64) -> u64 {
        let since_us = match self.over_soft_limit_since_us.load(Relaxed) {
            _ if !is_above => 0,
            0 => now_us.max(1),
            since_us => since_us,
        };
        self.over_soft_limit_since_us.store(since_us, Relaxed);
        if is_above { now_us.saturating_sub(since_us) } else { 0 }
    }

    /// Kills the connection because its output has exceeded a limit.
    pub(crate) fn kill_for_output_overflow(&self) {
        self.has_overflowed.store(true, Relaxed);
        self.kill();
    }

    /// Returns true if the connection was killed by [`Session::kill_for_output_overflow`].
    pub(crate) fn has_overflowed(&self) -> bool {
        self.has_overflowed.load(Relaxed)
    }

    // ---- Writes that WAIT and WAITAOF must cover ----

    /// Locks and returns the writes that the next WAIT or WAITAOF must cover.
    pub(crate) fn pending_writes(&self) -> MutexGuard<'_, PendingWrites> {
        lock(&self.pending_writes)
    }

    /// Records that the client wrote to these partitions.
    pub(crate) fn record_writes(&self, partitions: impl Iterator<Item = PartitionId>) {
        // A batch of reads does not take the lock.
        let mut partitions = partitions.peekable();
        if partitions.peek().is_some() {
            let mut pending = lock(&self.pending_writes);
            partitions.for_each(|partition| pending.add(partition));
        }
    }

    // ---- Activity and timeouts ----
    //
    // All times are in microseconds of the node's monotonic clock.

    /// Counts one command from the client.
    pub(crate) fn record_command(&self, id: CommandId) {
        self.record_commands(id, 1);
    }

    /// Counts `count` commands from the client, the last of which was `last`.
    pub(crate) fn record_commands(&self, last: CommandId, count: u64) {
        self.last_command.store(last as u64, Relaxed);
        add_unshared(&self.commands, count);
    }

    /// Sets the number of commands that are queued for EXEC. `None` means that the client is not in a transaction.
    pub(crate) fn set_queued_count(&self, count: Option<usize>) {
        self.queued_plus_one.store(count.map_or(0, |count| count as u64 + 1), Relaxed);
    }

    /// Returns true between MULTI and EXEC or DISCARD.
    pub(crate) fn is_in_transaction(&self) -> bool {
        self.queued_plus_one.load(Relaxed) > 0
    }

    /// Counts bytes received from the client, and restarts the idle timer.
    pub(crate) fn record_bytes_read(&self, bytes: usize, now_us: u64) {
        add_unshared(&self.net_in, bytes as u64);
        self.last_active_us.store(now_us, Relaxed);
    }

    /// Counts bytes sent to the client.
    pub(crate) fn record_bytes_written(&self, bytes: usize) {
        add_unshared(&self.net_out, bytes as u64);
    }

    /// Suspends the idle timer while the client waits for a reply, however long that takes.
    /// [`Session::record_bytes_read`] restarts the timer.
    pub(crate) fn suspend_idle_timer(&self) {
        self.last_active_us.store(u64::MAX, Relaxed);
    }

    /// Returns how long the client has been idle, in microseconds.
    pub fn idle_us(&self, now_us: u64) -> u64 {
        now_us.saturating_sub(self.last_active_us.load(Relaxed))
    }

    /// Starts or restarts the stall timer. Call it before waiting for the client in the middle of a request or a reply.
    pub(crate) fn start_stall_timer(&self, now_us: u64) {
        self.stalled_since_us.store(now_us.max(1), Relaxed);
    }

    /// Clears the stall timer. Call it after a read or write makes progress.
    pub(crate) fn clear_stall(&self) {
        self.stalled_since_us.store(0, Relaxed);
    }

    /// Returns true if the server is waiting for the client in the middle of a request or a reply.
    pub fn is_stalled(&self) -> bool {
        self.stalled_since_us.load(Relaxed) > 0
    }

    /// Returns how long the stall timer has been running, in microseconds, or 0 if the client is not stalled.
    pub fn stalled_for_us(&self, now_us: u64) -> u64 {
        match self.stalled_since_us.load(Relaxed) {
            0 => 0,
            since_us => now_us.saturating_sub(since_us),
        }
    }

    // ---- Blocking commands ----

    /// Marks the client as blocked until the returned receiver is dropped. The receiver gets the reply that is passed to
    /// [`Session::unblock`].
    pub(crate) fn block(&self) -> oneshot::Receiver<Reply> {
        let (sender, receiver) = oneshot::channel();
        *lock(&self.unblock) = Some(sender);
        receiver
    }

    /// Returns true if the client is waiting in a blocking command or for the end of CLIENT PAUSE.
    pub fn is_blocked(&self) -> bool {
        lock(&self.unblock).as_ref().is_some_and(|sender| !sender.is_closed())
    }

    /// Sends `reply` to the client's blocked command (CLIENT UNBLOCK). Returns true if the client was blocked.
    pub(crate) fn unblock(&self, reply: Reply) -> bool {
        lock(&self.unblock).take().is_some_and(|sender| sender.send(reply).is_ok())
    }

    // ---- Closing and signals ----
    //
    // A session has one waker, so only the connection's own task may call the functions that register it: `poll_killed`,
    // `wait_for_stop`, `wait_for_new_permissions` and `poll_signal`.

    /// Closes the connection once the replies so far have been written.
    pub(crate) fn close_after_replies(&self) {
        self.closing.store(true, Relaxed);
    }

    /// Returns true if no further command may be executed, because the connection is closing or was killed.
    pub(crate) fn is_closing(&self) -> bool {
        self.closing.load(Relaxed) || self.killed.load(Acquire)
    }

    /// Ends the connection, whatever it is waiting for. Any thread may call this.
    pub(crate) fn kill(&self) {
        self.killed.store(true, Release);
        self.waker.wake();
    }

    /// Returns true if the connection was killed and must end without waiting for anything.
    pub(crate) fn is_killed(&self) -> bool {
        self.killed.load(Acquire)
    }

    /// Asks the connection to finish its current commands and then close, because the node is shutting down.
    pub(crate) fn request_stop(&self) {
        self.stopping.store(true, Release);
        self.waker.wake();
    }

    /// Reverts [`Session::request_stop`] for a connection that the next server continues.
    pub(crate) fn cancel_stop(&self) {
        self.stopping.store(false, Release);
    }

    /// Returns true if the node is shutting down.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Acquire)
    }

    /// Returns true if the connection was killed. Otherwise the calling task is woken when that happens.
    pub(crate) fn poll_killed(&self, cx: &mut Context<'_>) -> bool {
        self.waker.register(cx.waker());
        self.is_killed()
    }

    /// Resolves when the node begins to shut down.
    pub(crate) async fn wait_for_stop(&self) {
        let poll_stopping = |cx: &mut Context<'_>| {
            self.waker.register(cx.waker());
            if self.is_stopping() { Poll::Ready(()) } else { Poll::Pending }
        };
        poll_fn(poll_stopping).await;
    }

    /// Resolves while [`Session::has_new_permissions`] is set.
    pub(crate) async fn wait_for_new_permissions(&self) {
        let poll_changed = |cx: &mut Context<'_>| {
            self.waker.register(cx.waker());
            if self.has_new_permissions.load(Acquire) { Poll::Ready(()) } else { Poll::Pending }
        };
        poll_fn(poll_changed).await;
    }

    /// Returns the most urgent pending signal. This must stay cheap, because it is called whenever a connection waits.
    pub(crate) fn poll_signal(&self, cx: &mut Context<'_>) -> Poll<Signal> {
        // Register the waker before reading the flags, so that a signal raised in between is not lost.
        self.waker.register(cx.waker());
        self.take_signal()
    }

    /// Like [`Session::poll_signal`], but a later signal does not wake the task.
    #[inline]
    pub(crate) fn take_signal(&self) -> Poll<Signal> {
        if self.is_killed() {
            Poll::Ready(Signal::Killed)
        } else if self.is_stopping() {
            Poll::Ready(Signal::Stop)
        } else if self.has_new_push.load(Acquire) {
            self.has_new_push.store(false, Release);
            Poll::Ready(Signal::Push)
        } else {
            Poll::Pending
        }
    }
}

/// Adds to a counter that only the connection's own task changes, which is cheaper than an atomic addition.
#[inline]
fn add_unshared(counter: &AtomicU64, amount: u64) {
    counter.store(counter.load(Relaxed).wrapping_add(amount), Relaxed);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session() -> Session {
        Session::new(
            7,
            ListenerKind::Cluster,
            ([127, 0, 0, 1], 50_000).into(),
            ([127, 0, 0, 1], 6379).into(),
            1_000_000,
        )
    }

    fn client_info(session: &Session, now_us: u64) -> String {
        let mut out = Vec::new();
        session.write_client_info(now_us, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn client_info_shows_options_until_reset() {
        let session = session();
        session.labels().name = Bytes::from_static(b"worker");
        session.labels().lib_name = Bytes::from_static(b"lib");
        session.set_protocol(Protocol::Resp3);
        session.set_readonly(true);
        session.set_no_evict(true);
        session.record_command(CommandId::ClientInfo);
        session.record_bytes_read(10, 3_000_000);
        let line = client_info(&session, 5_500_000);
        for part in [
            "id=7 addr=127.0.0.1:50000 laddr=127.0.0.1:6379 ",
            " name=worker age=4 idle=2 flags=re ",
            " cmd=client|info ",
            " resp=3 tot-net-in=10 ",
            " lib-name=lib lib-ver=",
        ] {
            assert!(line.contains(part), "{part} in {line}");
        }
        session.reset(None, 0).unwrap();
        let line = client_info(&session, 5_500_000);
        assert!(line.contains(" name= age=4 idle=2 flags=N "), "{line}");
        assert!(line.contains(" resp=2 ") && line.contains(" lib-name=lib "), "{line}");
    }

    #[tokio::test]
    async fn signals_are_seen_whether_raised_before_or_during_a_wait() {
        let session = Arc::new(session());
        assert!(!session.is_closing());
        let next_signal = async |session: &Session| poll_fn(|cx| session.poll_signal(cx)).await;
        session.has_new_push.store(true, Release);
        assert_eq!(next_signal(&session).await, Signal::Push);
        let waiting = tokio::spawn({
            let session = session.clone();
            async move { next_signal(&session).await }
        });
        tokio::task::yield_now().await;
        session.request_stop();
        assert_eq!(waiting.await.unwrap(), Signal::Stop);
        session.kill();
        assert_eq!(next_signal(&session).await, Signal::Killed);
        assert!(session.is_closing() && session.is_killed());
    }
}
