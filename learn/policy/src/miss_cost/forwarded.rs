//! Follows the commands that a proxy forwards for one client, and derives the contexts of the writes among them.
//!
//! The proxy sees only commands and replies, and so cannot tell whether a write creates its key. The primary decides that.

use predis_types::lock;

use super::clients::Cause;
use super::context::{Role, Share, WriteContext};
use super::meter::Creation;
use super::pending::Stage;
use super::{ClientId, CostMeter, ROUND_TRIP_US, Write, WriteKind};

/// The commands that a client has sent at one time.
///
/// A key is *local* if this node is its primary. The node then measures it too, and shares this meter.
#[derive(Clone, Copy, Debug)]
pub struct Forwarding<'m> {
    /// The tenant's meter on this node.
    pub meter: &'m CostMeter,
    /// The client's connection.
    pub client: ClientId,
    /// The monotonic time at which the commands have arrived.
    pub now_us: u64,
}

impl Forwarding<'_> {
    /// Records that a read has found a key.
    #[inline]
    pub fn note_hit(&self, hash: u64) {
        self.meter.clients.note_hit(hash, self.client, self.now_us);
    }

    /// Records that a read has missed a key.
    pub fn note_miss(&self, hash: u64, is_local: bool) {
        let Forwarding { meter, client, now_us } = *self;
        if !is_local {
            meter.note_miss(hash, Some(client), now_us);
        } else if meter.pending.get(hash).is_some_and(|miss| miss.client.is_none() && miss.misses == 1) {
            let position = meter.clients.note_miss(hash, client, now_us);
            meter.pending.adopt(hash, client, position, now_us);
        }
    }

    /// Records a write that is about to be forwarded. If another node is the key's primary, appends what
    /// [`CostMeter::announce`] must get there.
    pub fn note_write(&self, write: &Write<'_>, is_local: bool, records: &mut Vec<u8>) {
        let meter = self.meter;
        let read = write.kind.replaces().then(|| meter.clients.take_read(write)).flatten();
        let mut context = WriteContext { rebuild: None, read };
        if meter.is_active(write.now_us) {
            context.rebuild = self.find_rebuild(write, is_local, read.is_none());
        }
        // The primary can time a quick write by itself, and a benchmark should not pay for an announcement of each.
        context.read.take_if(|read| read.elapsed_us < ROUND_TRIP_US);
        context.rebuild.take_if(|(_, share)| share.wait.time_us < ROUND_TRIP_US && !is_local);
        if context == WriteContext::default() {
            return;
        }
        if is_local {
            let mut record = Vec::new();
            context.encode(write.hash, &mut record);
            meter.announce(&record, write.now_us);
        } else {
            context.encode(write.hash, records);
        }
    }

    /// Returns the rebuild to which a write belongs. A key that the client has read before is not new.
    fn find_rebuild(&self, write: &Write<'_>, is_local: bool, is_new: bool) -> Option<(Role, Share)> {
        let meter = self.meter;
        let miss = match meter.classify(write) {
            Creation::State => return None,
            Creation::Rebuild(miss)
                if miss.stage == Stage::Placeholder && write.kind != WriteKind::Replace =>
            {
                return None;
            }
            Creation::Rebuild(miss) => Some(miss),
            Creation::Unsolicited => None,
        };
        let may_repeat = !is_local && write.kind == WriteKind::Replace;
        let cause = miss.as_ref().map(Cause::Miss).or_else(|| {
            may_repeat.then(|| meter.pending.take_duplicate(write.hash, write.now_us))?.map(Cause::Duplicate)
        });
        if cause.is_none() && !meter.clients.may_be_in_burst(write.now_us) {
            return None;
        }
        let totals = &mut *lock(&meter.totals);
        let shape = totals.shape_of(write.key);
        let Some(cause) = cause else { return meter.clients.join_burst(totals, write, shape, is_new) };
        let share = meter.clients.finish(totals, write, shape, cause);
        if let Some(miss) = miss.filter(|_| !is_local) {
            // The pattern must stay in the table, because it may turn out to be that of index keys.
            totals.patterns.get(shape).keep(share.time_us);
            meter.mark_written(write, &miss, share);
        }
        Some((Role::Missed, share))
    }
}
