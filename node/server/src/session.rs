//! One client connection as the rest of the front sees it: who it is, what it chose, what it did, and how to
//! end it.
//!
//! Shared between the connection's own task, which writes it, and CLIENT LIST and KILL, which read it from
//! other connections. Knows nothing of sockets.

mod activity;
mod client_info;
mod listener_kind;
mod options;
mod pushes;
mod signals;
mod writes;

pub use listener_kind::ListenerKind;
pub(crate) use signals::Signal;

use crate::proxy::{Presented, Upstream};
use crate::tracking::Mode;
use arc_swap::{ArcSwapOption, Guard};
use bytes::{Bytes, BytesMut};
use futures_util::task::AtomicWaker;
use predis_access::{Identity, OverQuota, Seat};
use predis_device::Ring;
use predis_resp::{Protocol, Reply};
use predis_types::{Database, Epoch, PartitionId, Secret, Sequence, TenantId, lock};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use writes::Written;

/// What a client calls itself; empty when it did not say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Labels {
    /// The connection's name.
    pub(crate) name: Bytes,
    /// The client library's name.
    pub(crate) lib_name: Bytes,
    /// The client library's version.
    pub(crate) lib_ver: Bytes,
}

/// How much a connection holds, as of its last round.
#[derive(Debug, Default)]
pub struct Held {
    /// Bytes read and not yet executed.
    pub query: AtomicU64,
    /// Room in the read buffer beyond those.
    pub(crate) query_free: AtomicU64,
    /// Bytes of replies not yet taken by the socket.
    pub output: AtomicU64,
}

/// One connection.
pub struct Session {
    /// Unique in the life of this node, ascending.
    pub id: u64,
    /// Where the client is.
    pub(crate) addr: SocketAddr,
    /// Where it was accepted.
    pub(crate) local_addr: SocketAddr,
    /// When it was accepted, in microseconds of the node's monotonic clock.
    pub(crate) created_us: u64,
    /// How it came in.
    pub(crate) listener: ListenerKind,
    /// How much it holds.
    pub buffered: Held,
    /// Whether it came by the Unix socket, and the ring that it has then asked for.
    pub(crate) is_local: AtomicBool,
    pub(crate) ring: ArcSwapOption<Ring>,
    /// Whether it is shown all commands, and how many of its own pass before the next is sampled.
    pub(crate) is_monitor: AtomicBool,
    pub(crate) unsampled: AtomicU64,
    /// Who it is; nobody before it has authenticated.
    identity: ArcSwapOption<Identity>,
    /// What it presents to other nodes, when it came in by the proxy.
    presented: Mutex<Presented>,
    /// Its place among its tenant's connections. Held while the identity changes.
    seat: Mutex<Option<Seat>>,
    /// Since when it is nobody, while it is.
    nameless_us: AtomicU64,
    labels: Mutex<Labels>,
    resp3: AtomicBool,
    database: AtomicU8,
    /// What it listens to, and whether that is anything.
    pub(crate) subscriptions: Mutex<super::channels::Subscriptions>,
    pub(crate) is_subscriber: AtomicBool,
    /// Ends its waiting with a reply, while it is blocked.
    unblock: Mutex<Option<tokio::sync::oneshot::Sender<Reply>>>,
    readonly: AtomicBool,
    no_evict: AtomicBool,
    pub(crate) no_touch: AtomicBool,
    /// Whether another node's proxy endpoint shares it between clients.
    pub(crate) is_shared: AtomicBool,
    /// Whether writes of its tenant are paused during the command at hand.
    pub(crate) is_paused: AtomicBool,
    /// How it tracks; read for each command only while it does.
    tracking: ArcSwapOption<Mode>,
    /// By which the entries are known that it made since it began to track; 0 while it does not.
    tracking_id: AtomicU64,
    caching_next: AtomicBool,
    /// Where it wrote what not every replica is known to have.
    written: Mutex<Written>,
    /// What it is to be told besides replies, encoded.
    pushes: Mutex<BytesMut>,
    pushed: AtomicBool,
    /// Whether there ever was any.
    was_pushed: AtomicBool,
    active_us: AtomicU64,
    /// Since when not a byte has moved of a request that has begun to come, or of replies that are to be taken; 0 while
    /// nothing is half done.
    stalled_us: AtomicU64,
    last_command: AtomicU64,
    /// How many commands are queued since MULTI, and one more; 0 without one.
    queued: AtomicU64,
    net_in: AtomicU64,
    net_out: AtomicU64,
    commands: AtomicU64,
    closing: AtomicBool,
    stopping: AtomicBool,
    killed: AtomicBool,
    /// Wakes the connection's task for whatever is not on its socket.
    waker: AtomicWaker,
}

/// In `last_command`: none yet.
const NO_COMMAND: u64 = u64::MAX;

impl Session {
    /// A connection that was accepted now, of nobody yet.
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
            buffered: Held::default(),
            is_monitor: AtomicBool::new(false),
            unsampled: AtomicU64::new(id % 128),
            is_local: AtomicBool::new(false),
            is_shared: AtomicBool::new(false),
            ring: ArcSwapOption::empty(),
            identity: ArcSwapOption::empty(),
            presented: Mutex::default(),
            seat: Mutex::default(),
            nameless_us: AtomicU64::new(now_us),
            labels: Mutex::default(),
            resp3: AtomicBool::new(false),
            database: AtomicU8::new(0),
            subscriptions: Mutex::default(),
            is_subscriber: AtomicBool::new(false),
            unblock: Mutex::default(),
            was_pushed: AtomicBool::new(false),
            readonly: AtomicBool::new(false),
            no_evict: AtomicBool::new(false),
            no_touch: AtomicBool::new(false),
            is_paused: AtomicBool::new(false),
            tracking: ArcSwapOption::empty(),
            tracking_id: AtomicU64::new(0),
            caching_next: AtomicBool::new(false),
            written: Mutex::default(),
            pushes: Mutex::default(),
            pushed: AtomicBool::new(false),
            active_us: AtomicU64::new(now_us),
            stalled_us: AtomicU64::new(0),
            last_command: AtomicU64::new(NO_COMMAND),
            queued: AtomicU64::new(0),
            net_in: AtomicU64::new(0),
            net_out: AtomicU64::new(0),
            commands: AtomicU64::new(0),
            closing: AtomicBool::new(false),
            stopping: AtomicBool::new(false),
            killed: AtomicBool::new(false),
            waker: AtomicWaker::new(),
        }
    }

    /// Notes that it wrote to partitions.
    pub(crate) fn note_writes(&self, partitions: impl Iterator<Item = PartitionId>) {
        let mut partitions = partitions.peekable();
        if partitions.peek().is_some() {
            let mut written = lock(&self.written);
            partitions.for_each(|partition| written.add(partition));
        }
    }

    /// Where it wrote what not every replica is known to have, and up to which change that has been looked at; `None` where
    /// it wrote since. Nothing of it is remembered.
    pub(crate) fn take_written(&self) -> BTreeMap<PartitionId, Option<(Epoch, Sequence)>> {
        std::mem::take(&mut *lock(&self.written)).partitions()
    }

    /// Remembers that some replica has not all that was written to a partition before a change.
    pub(crate) fn note_lacking(&self, partition: PartitionId, at: (Epoch, Sequence)) {
        lock(&self.written).lacks(partition, at);
    }

    /// Who it is; `None` before it has authenticated.
    pub(crate) fn identity(&self) -> Guard<Option<Arc<Identity>>> {
        self.identity.load()
    }

    /// Whose keys its commands mean. Nobody's commands mean any.
    pub(crate) fn tenant(&self) -> TenantId {
        self.identity().as_ref().map_or_else(TenantId::default, |identity| identity.tenant)
    }

    /// The partition of all keys of its tenant, when they are kept together.
    pub(crate) fn home(&self) -> Option<PartitionId> {
        self.identity().as_ref().and_then(|identity| identity.gate.colocated)
    }

    /// The user's name; empty before it has authenticated.
    pub(crate) fn user(&self) -> Arc<str> {
        self.identity().as_ref().map_or_else(|| Arc::from(""), |identity| identity.user.clone())
    }

    /// Acts as somebody from now on.
    ///
    /// # Errors
    /// When that somebody's tenant has no connection to spare; then it is who it was.
    pub(crate) fn assume(&self, identity: Arc<Identity>) -> Result<(), OverQuota> {
        let mut seat = lock(&self.seat);
        self.settle(&mut seat, identity)
    }

    /// The token that it authenticated with; kept only where it has to be presented to other nodes.
    pub(crate) fn token(&self) -> Option<Secret> {
        self.presented().token.clone()
    }

    /// Keeps the token, or forgets the one before, and with it the way to other nodes.
    pub(crate) fn set_token(&self, token: Option<Secret>) {
        if self.listener == ListenerKind::Proxy {
            *self.presented() = Presented { token, upstream: None };
        }
    }

    /// Its way to other nodes, once it has one.
    pub(crate) fn upstream(&self) -> Option<Arc<Upstream>> {
        self.presented().upstream.clone()
    }

    pub(crate) fn set_upstream(&self, upstream: Option<Arc<Upstream>>) {
        self.presented().upstream = upstream;
    }

    fn presented(&self) -> MutexGuard<'_, Presented> {
        lock(&self.presented)
    }

    /// Takes over what has become of the identity that it was `before`; without effect when it is another by now.
    ///
    /// # Errors
    /// As [`Session::assume`].
    pub(crate) fn renew(&self, before: &Arc<Identity>, now: Arc<Identity>) -> Result<(), OverQuota> {
        let mut seat = lock(&self.seat);
        if self.is_still(before) {
            self.settle(&mut seat, now)?;
        }
        Ok(())
    }

    /// Whether it is who it was.
    pub(crate) fn is_still(&self, before: &Arc<Identity>) -> bool {
        self.identity().as_ref().is_some_and(|now| Arc::ptr_eq(now, before))
    }

    fn settle(&self, seat: &mut Option<Seat>, identity: Arc<Identity>) -> Result<(), OverQuota> {
        let seated = self.identity().as_ref().is_some_and(|now| Arc::ptr_eq(&now.gate, &identity.gate));
        if !seated {
            *seat = Some(identity.gate.enter()?);
        }
        self.identity.store(Some(identity));
        Ok(())
    }

    /// Is nobody from now on.
    fn forget(&self, now_us: u64) {
        let mut seat = lock(&self.seat);
        self.nameless_us.store(now_us, Relaxed);
        self.identity.store(None);
        *seat = None;
    }

    /// For how long it has been nobody, in microseconds; only while it is.
    pub(crate) fn nameless_for_us(&self, now_us: u64) -> u64 {
        now_us.saturating_sub(self.nameless_us.load(Relaxed))
    }

    /// What it calls itself.
    pub(crate) fn labels(&self) -> MutexGuard<'_, Labels> {
        lock(&self.labels)
    }

    /// Back to how it was accepted; the library's name and version stay, as in Redis. It is `anonymous` again, or
    /// nobody.
    ///
    /// # Errors
    /// When the anonymous one's tenant has no connection to spare; then it is nobody.
    pub(crate) fn reset(&self, anonymous: Option<Arc<Identity>>, now_us: u64) -> Result<(), OverQuota> {
        self.set_protocol(Protocol::Resp2);
        self.select(Database::FIRST);
        self.set_readonly(false);
        self.set_no_evict(false);
        self.no_touch.store(false, Relaxed);
        self.labels().name = Bytes::new();
        self.set_token(None);
        let assumed = match anonymous {
            Some(anonymous) => self.assume(anonymous),
            None => {
                self.forget(now_us);
                Ok(())
            }
        };
        assumed.inspect_err(|_| self.forget(now_us))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_resp::CommandId;

    fn session() -> Session {
        Session::new(
            7,
            ListenerKind::Cluster,
            ([127, 0, 0, 1], 50_000).into(),
            ([127, 0, 0, 1], 6379).into(),
            1_000_000,
        )
    }

    fn described(session: &Session, now_us: u64) -> String {
        let mut out = Vec::new();
        session.describe(now_us, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn the_line_tells_what_was_chosen_and_reset_forgets_it() {
        let session = session();
        session.labels().name = Bytes::from_static(b"worker");
        session.labels().lib_name = Bytes::from_static(b"lib");
        session.set_protocol(Protocol::Resp3);
        session.set_readonly(true);
        session.set_no_evict(true);
        session.note_command(CommandId::ClientInfo);
        session.note_read(10, 3_000_000);
        let line = described(&session, 5_500_000);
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
        let line = described(&session, 5_500_000);
        assert!(line.contains(" name= age=4 idle=2 flags=N "), "{line}");
        assert!(line.contains(" resp=2 ") && line.contains(" lib-name=lib "), "{line}");
    }
}
