//! INFO at `sentinel-port`, which has the sections of a Redis Sentinel that monitoring tools read.

use super::{Fields, Request};
use crate::commands::sentinel::View;

/// Writes the `sentinel` section, with a line for each name of the primary.
pub(super) fn write(request: &Request<'_>, fields: &mut Fields) {
    let Some(standalone) = &request.server.context.standalone else { return };
    let Ok(view) = View::new(request, standalone) else { return };
    let names = standalone.settings().sentinel_names.clone();
    let address = &view.primary_address;
    let status = if view.has_lease { "ok" } else { "sdown" };
    let replicas = view.replicas().count();
    let sentinels = view.other_sentinels().count() + 1;
    fields.put("sentinel_masters", names.len());
    for (index, name) in names.iter().enumerate() {
        fields.put(
            &format!("master{index}"),
            format_args!(
                "name={name},status={status},address={address},slaves={replicas},sentinels={sentinels}"
            ),
        );
    }
}
