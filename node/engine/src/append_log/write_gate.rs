//! Lets the node reject or pause clients' writes while it could not keep them.

use std::sync::atomic::{
    AtomicU8,
    Ordering::{Relaxed, SeqCst},
};
use tokio::sync::Notify;

/// The bit of [`WriteGate::bits`] that makes writers wait.
const PAUSED: u8 = 16;

/// Why a node rejects writes. The value is its bit in [`WriteGate`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadOnlyReason {
    /// The append-only log cannot take any more changes.
    Log = 1,
    /// The last snapshot has failed, and `stop-writes-on-bgsave-error` is on.
    Snapshot = 2,
    /// The cluster metadata cannot be stored.
    Metadata = 4,
    /// The node has taken its final snapshot.
    Stopping = 8,
    /// The default tenant is a replica of a Redis. This concerns no other tenant, so [`WriteGate::reason`] leaves it out.
    Replica = 32,
    /// There are fewer replicas than `min-replicas-to-write`. The node itself is healthy, so [`WriteGate::reason`] leaves it out.
    TooFewReplicas = 64,
}

impl ReadOnlyReason {
    /// Returns the error for a rejected write. Where Redis has such an error, it begins in the same way.
    pub fn error_text(self) -> &'static str {
        match self {
            ReadOnlyReason::Log => {
                "MISCONF Errors writing to the AOF file: the disk of the append-only log is nearly full or \
                 cannot be written. See the node's log for details."
            }
            ReadOnlyReason::Snapshot => {
                "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to \
                 disk. Writes are rejected until a snapshot succeeds (stop-writes-on-bgsave-error option). \
                 See the node's log for details."
            }
            ReadOnlyReason::Metadata => {
                "MISCONF The disk of the data directory is full. See the node's log for details."
            }
            ReadOnlyReason::Stopping => "TRYAGAIN The server is shutting down",
            ReadOnlyReason::Replica => "READONLY You can't write against a read only replica.",
            ReadOnlyReason::TooFewReplicas => predis_resp::TOO_FEW_REPLICAS,
        }
    }
}

/// The conditions under which no write may begin. They share one byte, because every write reads it.
#[derive(Default)]
pub struct WriteGate {
    bits: AtomicU8,
    resumed: Notify,
}

/// Makes writers wait for as long as it exists.
pub struct WritePause<'a>(&'a WriteGate);

impl WriteGate {
    /// Returns true if writes are neither rejected nor paused.
    #[inline]
    pub(crate) fn is_open(&self) -> bool {
        self.bits.load(Relaxed) == 0
    }

    /// Returns true if writes are rejected for this reason.
    pub fn has(&self, reason: ReadOnlyReason) -> bool {
        self.bits.load(Relaxed) & reason as u8 != 0
    }

    /// Returns why the writes of all tenants are rejected, if they are.
    #[inline]
    pub fn reason(&self) -> Option<ReadOnlyReason> {
        use ReadOnlyReason::{Log, Metadata, Snapshot, Stopping};
        if self.is_open() {
            return None;
        }
        [Stopping, Log, Snapshot, Metadata].into_iter().find(|reason| self.has(*reason))
    }

    /// Adds or removes a reason to reject writes. Returns true if that is a change.
    pub fn set(&self, reason: ReadOnlyReason, applies: bool) -> bool {
        let bit = reason as u8;
        let before =
            if applies { self.bits.fetch_or(bit, SeqCst) } else { self.bits.fetch_and(!bit, SeqCst) };
        (before & bit != 0) != applies
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.bits.load(SeqCst) & PAUSED != 0
    }

    /// Makes writers wait. Only one pause may exist at a time.
    pub fn pause(&self) -> WritePause<'_> {
        self.bits.fetch_or(PAUSED, SeqCst);
        WritePause(self)
    }

    pub(crate) async fn wait_while_paused(&self) {
        let resumed = self.resumed.notified();
        if self.is_paused() {
            resumed.await;
        }
    }
}

impl Drop for WritePause<'_> {
    fn drop(&mut self) {
        self.0.bits.fetch_and(!PAUSED, SeqCst);
        self.0.resumed.notify_waiters();
    }
}
