//! Applies changes to the definitions of search indexes. Their syntax is not checked here.

use crate::{
    ClusterState, Outcome, Rejected,
    limits::{IndexLimits, MAX_INDEX_DEFINITION_BYTES, MAX_INDEX_NAME_BYTES, ensure, ensure_below_limit},
};
use predis_types::{TenantId, index_alias};
use std::sync::Arc;

/// Returns the size of a definition, with the quotes and the comma of each argument.
fn size_bytes(definition: &[String]) -> usize {
    definition.iter().map(|arg| arg.len() + 3).sum()
}

pub(super) fn set(
    state: &mut ClusterState,
    tenant: TenantId,
    name: &str,
    definition: Option<&[String]>,
    expect: Option<&[String]>,
) -> Result<Outcome, Rejected> {
    ensure(state.tenants.contains_key(&tenant), "tenant", tenant, "must exist")?;
    if state.index(tenant, name) != expect {
        return Err(Rejected::ConfigMoved { key: "indexes".to_owned() });
    }
    if let Some(definition) = definition {
        check_limits(state, tenant, name, size_bytes(definition))?;
    }
    let own = Arc::make_mut(state.indexes.entry(tenant).or_default());
    match definition {
        Some(definition) => drop(own.insert(name.into(), definition.into())),
        None => {
            own.retain(|other, definition| **other != *name && index_alias::target(definition) != Some(name))
        }
    }
    state.indexes.retain(|_, own| !own.is_empty());
    Ok(Outcome::Done)
}

fn check_limits(
    state: &ClusterState,
    tenant: TenantId,
    name: &str,
    new_bytes: usize,
) -> Result<(), Rejected> {
    let is_valid = (1..=MAX_INDEX_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control);
    ensure(is_valid, "index name", name, "must have 1 to 256 bytes, and no control characters")?;
    let own = || state.indexes_of(tenant).filter(|(other, _)| *other != name);
    let limits = IndexLimits::at(state.metadata_version());
    ensure_below_limit("indexes", own().count(), limits.tenant_count)?;
    let size_of = |(name, definition): (&str, &[String])| name.len() + size_bytes(definition);
    let own_bytes = new_bytes + own().map(size_of).sum::<usize>();
    let of_others =
        state.indexes.keys().filter(|other| **other != tenant).flat_map(|other| state.indexes_of(*other));
    let fits = new_bytes <= MAX_INDEX_DEFINITION_BYTES
        && own_bytes <= limits.tenant_bytes
        && own_bytes + of_others.map(size_of).sum::<usize>() <= limits.cluster_bytes;
    ensure(fits, "index definition", format!("{new_bytes} bytes"), limits.rule)
}
