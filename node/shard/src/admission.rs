//! Admission control for writes. A write that alone exceeds the tenant's budget is rejected before anything is evicted for
//! it. Any write that adds data is rejected once the budget is used up and the policy has nothing to evict.
//!
//! The decision uses the size that a command's arguments state. What that misses, such as the spare capacity of a growing
//! string, is evicted after the write.

use std::collections::BTreeMap;

use predis_policy::Pool;
use predis_resp::{CommandId, Flag, parse_integer};

use crate::collection::Order;
use crate::commands::bit_field;
use crate::context::Context;
use crate::cost::{Cost, of_field};
use crate::effect::Journal;
use crate::page::PageEntry;
use crate::request::Request;
use crate::shard::Shard;
use crate::types::Kind;

/// Returns true if the pool is over budget and its policy has nothing to evict. As in Redis, the check uses the current
/// usage, so the data may exceed the budget somewhat.
pub(crate) fn is_out_of_memory(pool: &Pool) -> bool {
    pool.over() && !pool.has_victims()
}

/// Returns the highest cost that one entry may have: the budget minus the fixed overhead of a keyspace.
pub(crate) fn max_entry_cost(pool: &Pool) -> u64 {
    pool.budget().saturating_sub(Cost::Memory.of_keyspace())
}

/// Returns true if the data that `request` adds fits into the budget without any eviction.
pub fn fits_without_eviction(pool: &Pool, request: &Request<'_>) -> bool {
    pool.budget() == u64::MAX || !pool.over_with(stated_cost(request))
}

impl Shard {
    /// Returns true if there is enough memory for the data that `request` adds. The request is not validated here; an
    /// invalid request gets its error when it is executed.
    #[inline]
    pub fn admits(&mut self, cx: &Context<'_>, request: &Request<'_>, effects: &mut dyn Journal) -> bool {
        if cx.pool.budget() == u64::MAX {
            return !request.command.flags.contains(Flag::Denyoom) || self.has_key_capacity(cx.tenant);
        }
        self.budget_admits(cx, request, effects)
    }

    /// Implements [`Shard::admits`] for a tenant with a limited budget.
    fn budget_admits(&mut self, cx: &Context<'_>, request: &Request<'_>, effects: &mut dyn Journal) -> bool {
        let may_add_data = request.command.flags.contains(Flag::Denyoom);
        let cost = stated_cost(request);
        if (cost > 0 || may_add_data) && !self.has_key_capacity(cx.tenant) {
            return false;
        }
        if !cx.pool.over_with(cost) {
            return true;
        }
        if may_add_data && is_out_of_memory(cx.pool) {
            return false;
        }
        // Eviction can free enough memory, unless the entry alone would exceed the budget.
        cost == 0 || self.cost_after_write(cx, request, cost, effects) <= max_entry_cost(cx.pool)
    }

    /// Returns true if the data that `requests` write would fit into the tenant's budget together, once all other keys
    /// were evicted.
    pub fn admits_together(
        &mut self,
        cx: &Context<'_>,
        requests: &[Request<'_>],
        effects: &mut dyn Journal,
    ) -> bool {
        if cx.pool.budget() == u64::MAX || !cx.pool.over_with(requests.iter().map(stated_cost).sum()) {
            return true;
        }
        // Costs are tracked per key: a write that extends a value adds to its cost, and for overwrites the largest one
        // counts.
        let mut costs: BTreeMap<&[u8], u64> = BTreeMap::new();
        for (request, cost) in
            requests.iter().map(|request| (request, stated_cost(request))).filter(|(_, cost)| *cost > 0)
        {
            let key = request.keys().next().unwrap_or_default();
            let total = match costs.get(key) {
                None => self.cost_after_write(cx, request, cost, effects),
                Some(before) if extends_value(request) => {
                    before + cost.saturating_sub(Cost::Memory.of(key.len(), 0, false))
                }
                Some(before) => cost.max(*before),
            };
            costs.insert(key, total);
        }
        costs.values().sum::<u64>() <= max_entry_cost(cx.pool)
    }

    /// Returns true if `entries` may be stored, each replacing its key's current value. Each entry must fit into the
    /// budget on its own, and the pool must not be over budget with nothing to evict.
    pub fn admits_all(&self, cx: &Context<'_>, entries: &[PageEntry]) -> bool {
        let fits = |entry: &PageEntry| {
            let expires = entry.expire_at_ms.is_some();
            Cost::Memory.of(entry.key.len(), entry.value.size_bytes(), expires) <= max_entry_cost(cx.pool)
        };
        !is_out_of_memory(cx.pool) && entries.iter().all(fits)
    }

    /// Returns the memory that a key takes, or 0 if it does not exist. This does not count as an access.
    pub fn memory_cost_of(&mut self, cx: &Context<'_>, key: &[u8], effects: &mut dyn Journal) -> u64 {
        self.with_store(cx, effects, |store| {
            store.lookup(store.key(key)).map_or(0, |at| Cost::Memory.of_entry(&store.entry(at)))
        })
    }

    /// Returns true if a string of these sizes may be stored, by the same rules as for SET.
    pub fn admits_string(&self, cx: &Context<'_>, key_bytes: usize, value_bytes: usize) -> bool {
        let cost = Cost::Memory.of(key_bytes, value_bytes, false);
        self.has_key_capacity(cx.tenant) && !is_out_of_memory(cx.pool) && cost <= max_entry_cost(cx.pool)
    }

    /// Estimates the cost of the entry that `request` creates or extends. `cost` is the request's [`stated_cost`].
    fn cost_after_write(
        &mut self,
        cx: &Context<'_>,
        request: &Request<'_>,
        cost: u64,
        effects: &mut dyn Journal,
    ) -> u64 {
        if !extends_value(request) || request.args.len() <= request.command.keys.first {
            return cost;
        }
        let existing = self.with_store(cx, effects, |store| {
            store
                .lookup(store.keyspace.rehash(request).key())
                .map(|at| Cost::Memory.of_entry(&store.entry(at)))
        });
        // The cost of the existing entry already includes the per-entry overhead.
        existing.map_or(cost, |existing| existing + cost.saturating_sub(Cost::Memory.of(0, 0, false)))
    }
}

/// Returns true if the command adds to its key's value instead of replacing the value.
fn extends_value(request: &Request<'_>) -> bool {
    match request.command.id {
        CommandId::Append => true,
        // These may replace any part of a document, and check the size of their result themselves.
        CommandId::JsonSet | CommandId::JsonMset | CommandId::JsonMerge => false,
        _ => Kind::written_by(request.command).is_some(),
    }
}

/// Returns the cost of the entries that the arguments alone would create, or 0 if the command stores nothing of
/// significant size.
fn stated_cost(request: &Request<'_>) -> u64 {
    let args = request.args;
    let cost = |key: Option<&&[u8]>, value_bytes: usize| {
        key.map_or(0, |key| Cost::Memory.of(key.len(), value_bytes, false))
    };
    let size = |index: usize| args.get(index).map_or(0, |arg| arg.len());
    match request.command.id {
        CommandId::Set | CommandId::Setnx | CommandId::Getset | CommandId::Append => {
            cost(args.get(1), size(2))
        }
        CommandId::Setbit => {
            let bit = args.get(2).and_then(|text| u32::try_from(parse_integer(text)?).ok());
            cost(args.get(1), bit.unwrap_or(0) as usize / 8)
        }
        CommandId::Bitfield => cost(args.get(1), bit_field::written_len(args)),
        CommandId::Setex | CommandId::Psetex | CommandId::Restore => cost(args.get(1), size(3)),
        CommandId::Setrange => {
            let offset = args.get(2).and_then(|text| parse_integer(text));
            let offset = offset.and_then(|offset| usize::try_from(offset).ok()).unwrap_or(0);
            // A length above the limit counts as 0, so that the command returns its own error.
            cost(
                args.get(1),
                Some(offset.saturating_add(size(3)))
                    .filter(|len| *len <= predis_types::limits::MAX_BULK_BYTES)
                    .unwrap_or(0),
            )
        }
        CommandId::Mset | CommandId::Msetnx => {
            let pairs = args.get(1..).unwrap_or_default().as_chunks::<2>().0.iter();
            pairs.map(|pair| cost(pair.first(), pair[1].len())).sum()
        }
        CommandId::Msetex => {
            request.command.keys_of(args).map(|index| cost(args.get(index), size(index + 1))).sum()
        }
        _ if request.command.flags.contains(Flag::Denyoom) && Kind::written_by(request.command).is_some() => {
            // Estimate the cost as if each argument became a field of a large collection.
            cost(args.get(1), 0)
                + args.iter().skip(2).map(|arg| of_field(Order::Arrival, 0, arg.len())).sum::<u64>()
        }
        _ => 0,
    }
}
