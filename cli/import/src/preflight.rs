//! Rejects an import that cannot work, before it writes anything.
//!
//! The memory that keys need is estimated from below, so an import that would fit is never rejected.

use crate::{
    budget::{Budget, Verdict},
    info::Info,
    sink::Sink,
};
use anyhow::{Result, bail};
use predis_client::{Client, Command, NodeId};
use predis_rdb::{Entry, Object};
use predis_shard::Cost;
use predis_types::{Slot, key_slot};
use std::collections::BTreeMap;

/// The memory that some keys need, in bytes, by hash slot.
#[derive(Clone, Default)]
pub(crate) struct Demand {
    all: BTreeMap<Slot, u64>,
    /// The part of it that keys without an expiry time need.
    lasting: BTreeMap<Slot, u64>,
}

impl Demand {
    /// Adds a key, or a piece of one.
    pub(crate) fn add(&mut self, entry: &Entry) {
        if let Ok(object) = &entry.object {
            let expires = entry.expire_at_ms.is_some();
            self.add_bytes(&entry.key, memory_cost(&entry.key, object, expires), expires);
        }
    }

    /// Adds the demand of other keys.
    pub(crate) fn merge(&mut self, other: &Demand) {
        for (mine, theirs) in [(&mut self.all, &other.all), (&mut self.lasting, &other.lasting)] {
            theirs.iter().for_each(|(slot, bytes)| *mine.entry(*slot).or_default() += bytes);
        }
    }

    pub(crate) fn add_bytes(&mut self, key: &[u8], bytes: u64, expires: bool) {
        *self.all.entry(key_slot(key)).or_default() += bytes;
        *self.lasting.entry(key_slot(key)).or_default() += if expires { 0 } else { bytes };
    }
}

/// Returns how much of `bytes` one node stores, in its primaries and in its replicas.
fn bytes_on(client: &Client, node: NodeId, bytes: &BTreeMap<Slot, u64>) -> u64 {
    let view = client.view();
    let is_held = |slot: &Slot| {
        let partition = view.colocated_in.unwrap_or_else(|| view.topology.partitions.partition_of(*slot));
        view.topology
            .owner(partition)
            .is_some_and(|owner| owner.primary == Some(node) || owner.replicas.contains(&node))
    };
    bytes.iter().filter(|(slot, _)| is_held(slot)).map(|(_, bytes)| bytes).sum()
}

/// Returns the memory that a key takes at least.
pub(crate) fn memory_cost(key: &[u8], object: &Object, expires: bool) -> u64 {
    let sum = |elements: &[Vec<u8>]| elements.iter().map(Vec::len).sum::<usize>();
    let element_bytes = match object {
        Object::String(value) => return Cost::Memory.of(key.len(), value.len(), expires),
        Object::Json(text) => text.len(),
        Object::List(elements) | Object::Set(elements) => sum(elements),
        Object::SortedSet(members) => members.iter().map(|(member, _)| member.len() + size_of::<f64>()).sum(),
        Object::Hash(fields) => fields.iter().map(|field| field.name.len() + field.value.len()).sum(),
        Object::Stream(stream) => {
            stream.entries.iter().flat_map(|(_, pairs)| pairs.iter().skip(1).step_by(2)).map(Vec::len).sum()
        }
    };
    Cost::Memory.of(key.len(), 0, expires) + element_bytes as u64
}

fn mebibytes(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}

/// Returns the tenant's budget on a node, if the node reports one.
fn budget_of(info: &Info) -> Option<Budget<'_>> {
    let policy = info.field("maxmemory_policy")?;
    Some(Budget {
        total_bytes: info.number("maxmemory").filter(|bytes| *bytes > 0)?,
        used_bytes: info.number("used_memory")?,
        policy,
        can_evict: policy != "noeviction",
    })
}

/// Checks that the cluster can store `demand`. `new_keys` returns the demand of the keys that the cluster does not have yet,
/// which takes long, so it is called only if the result depends on it.
pub(crate) async fn check(
    sink: &Sink,
    demand: &Demand,
    new_keys: impl AsyncFnOnce() -> Result<Demand>,
) -> Result<()> {
    if demand.all.is_empty() {
        return Ok(());
    }
    let client = sink.client().await?;
    check_quorum(client).await?;
    let mut tight = Vec::new();
    for (node, info) in Info::of_nodes(client, "memory").await {
        let Some(budget) = budget_of(&info) else { continue };
        let needed = bytes_on(client, node, &demand.all);
        let lasting = bytes_on(client, node, &demand.lasting);
        let place = format!("node {node}, where the tenant's maxmemory is {}", mebibytes(budget.total_bytes));
        match budget.check(needed, lasting, sink.allows_partial) {
            Verdict::Unevictable => bail!(
                "keys without an expiry time need at least {} of memory on {place}: its policy cannot evict them, so add memory \
                 or nodes",
                mebibytes(lasting)
            ),
            Verdict::TooLarge(remedy) => {
                bail!("the keys need at least {} of memory on {place}: {remedy}", mebibytes(needed))
            }
            Verdict::Tight(free) if !sink.replaces => tight.push((node, free)),
            Verdict::Tight(_) | Verdict::Fits => {}
        }
    }
    if tight.is_empty() {
        return Ok(());
    }
    let new_keys = new_keys().await?;
    for (node, free) in tight {
        let growth = bytes_on(client, node, &new_keys.all);
        if growth >= free {
            let (growth, free) = (mebibytes(growth), mebibytes(free));
            bail!(
                "the keys need at least {growth} more memory on node {node}, where the tenant has {free} free: its policy is \
                 noeviction, so free or add memory"
            );
        }
    }
    Ok(())
}

/// Fails if the tenant's writes need a replica, and the cluster has no node for one.
pub(crate) async fn check_quorum(client: &Client) -> Result<()> {
    let view = client.view();
    if view.quorum && view.topology.nodes.len() == 1 {
        // The node rejects a write for lack of replicas before it looks at the payload, so this one changes nothing either way.
        let reply = client.call(&Command::new("RESTORE").arg("predis-import").number(0).arg("")).await;
        if reply.is_err_and(|error| error.to_string().contains("NOREPLICAS")) {
            bail!(
                "the tenant uses quorum, and one node is too few for that: add a node, or run `predis ctl config set min-in-sync 1`"
            );
        }
    }
    Ok(())
}
