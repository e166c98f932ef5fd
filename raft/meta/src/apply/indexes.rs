//! Applies changes to the definitions of search indexes. Their syntax is not checked here.

use crate::{
    ClusterState, Outcome, Rejected,
    limits::{IndexLimits, MAX_INDEX_DEFINITION_BYTES, MAX_INDEX_NAME_BYTES, ensure, ensure_below_limit},
};
use predis_types::{IndexDefinitions, TenantId};
use std::sync::Arc;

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
        check_limits(state, tenant, name, IndexDefinitions::definition_bytes(definition))?;
    }
    let own = Arc::make_mut(state.indexes.entry(tenant).or_default());
    match definition {
        Some(definition) => own.insert(name, definition),
        None => own.remove(name),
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
    let none = IndexDefinitions::default();
    let own = state.indexes.get(&tenant).map_or(&none, Arc::as_ref);
    let limits = IndexLimits::at(state.metadata_version());
    ensure_below_limit("indexes", own.len() - usize::from(own.get(name).is_some()), limits.tenant_count)?;
    let after_change = |total_bytes: usize| total_bytes - own.entry_bytes(name) + new_bytes;
    let fits = new_bytes <= MAX_INDEX_DEFINITION_BYTES
        && after_change(own.size_bytes()) <= limits.tenant_bytes
        && after_change(state.indexes.values().map(|all| all.size_bytes()).sum()) <= limits.cluster_bytes;
    ensure(fits, "index definition", format!("{new_bytes} bytes"), limits.rule)
}
