//! Replaces relative effects by absolute ones, for backups and saved keys.
//!
//! Their changes are applied to pages that may have been read later. A rename would then move a value that its source has
//! received since.

use crate::{ChangeEncoder, Changes};
use predis_shard::{DeleteReason, Effect, Effects, Shard};
use std::collections::BTreeSet;

/// Returns changes with the same result as `changes`, and only absolute effects. `shard` must have applied `changes` last.
///
/// Each rename becomes a deletion of its source, and further changes set the destinations and the converted hashes to the
/// values that they have now. Returns `None` if one of those cannot be read or is too large for a change, and for a swap.
pub fn absolute(changes: &Changes, shard: &Shard) -> Option<Changes> {
    let mut result = Changes::default();
    let mut to_set = BTreeSet::new();
    for encoded in changes.iter() {
        let change = encoded.read(0).ok()?;
        let mut encoder = ChangeEncoder::default();
        for effect in &change.effects {
            match *effect {
                Effect::Rename { from, to } => {
                    encoder.add(&Effect::Delete { key: from, reason: DeleteReason::Deleted }, None);
                    to_set.insert((change.tenant, to));
                }
                Effect::Convert { key } => drop(to_set.insert((change.tenant, key))),
                Effect::Swap(_) => return None,
                _ => encoder.add(effect, None),
            }
        }
        change.miss_costs.iter().for_each(|(key, cost)| encoder.add_miss_cost(key, *cost));
        result.push(&encoder.as_change(change.tenant, change.at_ms));
    }
    for (tenant, key) in to_set {
        if shard.exceeds_one_change(tenant, key) {
            return None;
        }
        let Some(entry) = shard.read_key(tenant, key, u64::MAX).ok()?.entries.pop() else { continue };
        let mut effects = Effects::new();
        effects.push(entry.into());
        let mut encoder = ChangeEncoder::default();
        encoder.add_page(&effects);
        result.push(&encoder.as_change(tenant, shard.time_ms()));
    }
    Some(result)
}
