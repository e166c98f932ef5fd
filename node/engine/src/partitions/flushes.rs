//! Reports flushes to the node, which must remove the flushed keys from its disk too.

use predis_types::{PartitionId, TenantId};
use std::sync::OnceLock;
use tokio::sync::{mpsc, oneshot};

/// A removal of all of a tenant's keys.
pub struct Flush {
    /// The tenant.
    pub tenant: TenantId,
    /// The partition, or `None` for all that this node serves.
    pub partition: Option<PartitionId>,
    /// The client gets its reply when this is dropped. It is `None` if a replica has applied its primary's flush.
    pub reply: Option<oneshot::Sender<()>>,
}

/// The flushes of one incarnation.
#[derive(Default)]
pub struct Flushes(OnceLock<mpsc::UnboundedSender<Flush>>);

impl Flushes {
    /// Returns all later flushes. Only the first caller receives any.
    pub fn subscribe(&self) -> mpsc::UnboundedReceiver<Flush> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.0.get_or_init(|| sender);
        receiver
    }

    pub(crate) fn report(&self, flush: Flush) {
        if let Some(sender) = self.0.get() {
            // The receiver ends only with the incarnation.
            let _ = sender.send(flush);
        }
    }

    /// Waits until a crash can no longer undo the FLUSHALL that a client has just executed, unless the disk fails. If the
    /// client flushes one `partition` after the other, only the last one waits.
    pub async fn persist(&self, tenant: TenantId, partition: Option<PartitionId>) {
        let (sender, done) = oneshot::channel();
        self.report(Flush { tenant, partition, reply: Some(sender) });
        let _ = done.await;
    }
}
