//! The admin API's `Audit` service: committed metadata changes, and the requests that this node has denied.

use super::{Shared, events::event, guard::Permit};
use predis_access::DenialEntry;
use predis_proto::admin::{self, ListAuditReply, ListAuditRequest, audit_server};
use tonic::{Request, Response, Status};

/// The number of entries of each kind to list if the request sets no limit.
const DEFAULT_LIMIT: u32 = 100;

pub(super) struct Audit(pub(super) Shared);

#[tonic::async_trait]
impl audit_server::Audit for Audit {
    async fn list(&self, request: Request<ListAuditRequest>) -> Result<Response<ListAuditReply>, Status> {
        Permit::of(&request)?;
        let limit = request.get_ref().limit;
        let limit = if limit == 0 { DEFAULT_LIMIT } else { limit } as usize;
        // Read the local metadata, so that an operator can investigate even when the cluster has no majority.
        let state = self.0.meta.published().state;
        let changes = state.audit();
        let denials = self.0.access.denials();
        Ok(Response::new(ListAuditReply {
            changes: changes
                .iter()
                .skip(changes.len().saturating_sub(limit))
                .map(|entry| event(&state, entry))
                .collect(),
            refusals: denials.iter().skip(denials.len().saturating_sub(limit)).map(denial_message).collect(),
            node_id: self.0.node.0,
        }))
    }
}

fn denial_message(entry: &DenialEntry) -> admin::Refusal {
    let DenialEntry { id, denial, count, first_at_ms, last_at_ms } = entry.clone();
    admin::Refusal {
        id,
        reason: denial.reason.name().to_owned(),
        context: denial.context.to_owned(),
        object: denial.object,
        user: denial.user,
        client: denial.client,
        count,
        first_at_ms,
        last_at_ms,
    }
}
