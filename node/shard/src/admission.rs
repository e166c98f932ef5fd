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

/// Whether the budget is used up and the tenant's policy lets nothing go: as Redis, what is there may be somewhat more.
fn is_stuck(pool: &Pool) -> bool {
    pool.over() && !pool.has_victims()
}

/// What one entry may take: its keyspace takes something, too.
pub(crate) fn most(pool: &Pool) -> u64 {
    pool.budget().saturating_sub(Cost::Memory.of_keyspace())
}

impl Shard {
    /// Whether there is room for what a command adds. Does not check it otherwise: one that is wrong gets its error when it
    /// is carried out.
    #[inline]
    pub fn admits(&mut self, cx: &Context<'_>, request: &Request<'_>, effects: &mut dyn Journal) -> bool {
        if cx.pool.budget() == u64::MAX {
            return !request.command.flags.contains(Flag::Denyoom) || self.has_room(cx.tenant);
        }
        self.budget_admits(cx, request, effects)
    }

    fn budget_admits(&mut self, cx: &Context<'_>, request: &Request<'_>, effects: &mut dyn Journal) -> bool {
        let adds = request.command.flags.contains(Flag::Denyoom);
        let cost = stated_cost(request);
        if (cost > 0 || adds) && !self.has_room(cx.tenant) {
            return false;
        }
        if !cx.pool.over_with(cost) {
            return true;
        }
        if adds && is_stuck(cx.pool) {
            return false;
        }
        cost == 0 || self.grown(cx, request, cost, effects) <= most(cx.pool)
    }

    /// Whether what these commands write could fit into the tenant's budget together, if all other keys were evicted.
    pub fn admits_together(
        &mut self,
        cx: &Context<'_>,
        requests: &[Request<'_>],
        effects: &mut dyn Journal,
    ) -> bool {
        if cx.pool.budget() == u64::MAX || !cx.pool.over_with(requests.iter().map(stated_cost).sum()) {
            return true;
        }
        let mut costs: BTreeMap<&[u8], u64> = BTreeMap::new();
        for (request, cost) in
            requests.iter().map(|request| (request, stated_cost(request))).filter(|(_, cost)| *cost > 0)
        {
            let key = request.args[1];
            let total = match costs.get(key) {
                None => self.grown(cx, request, cost, effects),
                Some(before) if grows(request) => {
                    before + cost.saturating_sub(Cost::Memory.of(key.len(), 0, false))
                }
                Some(before) => cost.max(*before),
            };
            costs.insert(key, total);
        }
        costs.values().sum::<u64>() <= most(cx.pool)
    }

    /// Whether there is room for these entries, each in place of what its key holds.
    pub fn admits_all(&self, cx: &Context<'_>, entries: &[PageEntry]) -> bool {
        let fits = |entry: &PageEntry| {
            let expires = entry.expire_at_ms.is_some();
            Cost::Memory.of(entry.key.len(), entry.value.size_bytes(), expires) <= most(cx.pool)
        };
        !is_stuck(cx.pool) && entries.iter().all(fits)
    }

    /// What the largest entry costs once a command has made it, or added to it.
    fn grown(
        &mut self,
        cx: &Context<'_>,
        request: &Request<'_>,
        cost: u64,
        effects: &mut dyn Journal,
    ) -> u64 {
        if !grows(request) || request.args.len() <= request.command.keys.first {
            return cost;
        }
        let existing = self.with(cx, effects, |store| {
            store.lookup(request.key()).map(|at| Cost::Memory.of_entry(&store.entry(at)))
        });
        // What is there counts its key and overhead itself.
        existing.map_or(cost, |existing| existing + cost.saturating_sub(Cost::Memory.of(0, 0, false)))
    }
}

/// Whether a command adds to what its key holds, rather than overwriting it.
fn grows(request: &Request<'_>) -> bool {
    request.command.id == CommandId::Append || Kind::written_by(request.command).is_some()
}

/// The cost of the entries that the arguments make by themselves; 0 when they make none of note.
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
            // Beyond the limit the command itself says what is wrong.
            cost(
                args.get(1),
                Some(offset.saturating_add(size(3)))
                    .filter(|len| *len <= predis_types::limits::MAX_BULK_BYTES)
                    .unwrap_or(0),
            )
        }
        CommandId::Mset | CommandId::Msetnx => {
            let pairs = args.get(1..).unwrap_or_default().chunks_exact(2);
            pairs.map(|pair| cost(pair.first(), pair[1].len())).sum()
        }
        _ if request.command.flags.contains(Flag::Denyoom) && Kind::written_by(request.command).is_some() => {
            // As if each argument were a field of a table.
            cost(args.get(1), 0)
                + args.iter().skip(2).map(|arg| of_field(Order::Arrival, 0, arg.len())).sum::<u64>()
        }
        _ => 0,
    }
}
