//! Applies changes to a tenant's function libraries.

use crate::{
    ClusterState, Libraries, Outcome, Rejected,
    limits::{MAX_LIBRARY_BYTES, MAX_TENANT_LIBRARY_BYTES, ensure},
};
use predis_types::TenantId;
use std::collections::BTreeMap;

pub(super) fn change(
    state: &mut ClusterState,
    tenant: TenantId,
    version: u64,
    texts: &BTreeMap<String, Option<String>>,
) -> Result<Outcome, Rejected> {
    ensure(state.tenants.contains_key(&tenant), "tenant", tenant, "must exist")?;
    let mut own = state.libraries.get(&tenant).cloned().unwrap_or_default();
    if own.version != version {
        return Err(Rejected::ConfigMoved { key: "libraries".to_owned() });
    }
    let others_bytes = state.libraries.values().map(Libraries::size_bytes).sum::<usize>() - own.size_bytes();
    for (name, text) in texts {
        own.texts.remove(name);
        own.texts.extend(text.clone().map(|text| (name.clone(), text)));
    }
    let fits =
        own.size_bytes() <= MAX_TENANT_LIBRARY_BYTES && others_bytes + own.size_bytes() <= MAX_LIBRARY_BYTES;
    ensure(
        fits,
        "libraries",
        format!("{} bytes", own.size_bytes()),
        "must be at most 1 MiB a tenant, and 8 MiB in all",
    )?;
    state.libraries.insert(tenant, Libraries { version: version + 1, ..own });
    Ok(Outcome::Done)
}
