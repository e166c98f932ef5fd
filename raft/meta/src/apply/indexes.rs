//! Applies changes to the definitions of search indexes. Their syntax is not checked here.

use crate::{
    ClusterState, Outcome, Rejected,
    limits::{
        MAX_INDEX_BYTES, MAX_INDEX_DEFINITION_BYTES, MAX_INDEX_NAME_BYTES, MAX_TENANT_INDEX_BYTES,
        MAX_TENANT_INDEXES, ensure, ensure_below_limit,
    },
};
use predis_types::TenantId;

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
    let own = state.indexes.entry(tenant).or_default();
    own.remove(name);
    own.extend(definition.map(|definition| (name.to_owned(), definition.to_vec())));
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
    let others = || state.indexes().filter(|(owner, other, _)| (*owner, *other) != (tenant, name));
    let own = || others().filter(|(owner, ..)| *owner == tenant);
    ensure_below_limit("indexes", own().count(), MAX_TENANT_INDEXES)?;
    let size_of = |(_, name, definition): (TenantId, &str, &[String])| name.len() + size_bytes(definition);
    let fits = new_bytes <= MAX_INDEX_DEFINITION_BYTES
        && new_bytes + own().map(size_of).sum::<usize>() <= MAX_TENANT_INDEX_BYTES
        && new_bytes + others().map(size_of).sum::<usize>() <= MAX_INDEX_BYTES;
    ensure(
        fits,
        "index definition",
        format!("{new_bytes} bytes"),
        "must be at most 32 KiB each, 512 KiB a tenant, and 4 MiB in all",
    )
}
