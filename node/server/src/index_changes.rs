//! Changes many definitions of search indexes at once: for an RDB file, and for the Redis that the server follows.

use crate::Server;
use futures_util::future::join_all;
use predis_io::Pending;
use predis_raft::ProposeError;
use predis_types::TenantId;

/// The changes that are proposed together, so that Raft writes them in one go. More would delay its heartbeats.
const CONCURRENT_CHANGES: usize = 16;

impl Server {
    /// Gives indexes and aliases new definitions, or drops those that have `None`. One that Predis cannot have is logged and left out.
    /// The audit log records `actor` as the author.
    ///
    /// # Errors
    /// Fails if the cluster metadata cannot be changed.
    pub fn change_indexes<'a>(
        &'a self,
        tenant: TenantId,
        actor: &'a str,
        changes: Vec<(String, Option<Vec<String>>)>,
    ) -> Pending<'a, Result<(), String>> {
        Box::pin(async move {
            let mut last_index = None;
            for chunk in changes.chunks(CONCURRENT_CHANGES) {
                let proposals = chunk
                    .iter()
                    .map(|(name, definition)| self.change_index(tenant, actor, name, definition.as_deref()));
                for committed in join_all(proposals.collect::<Vec<_>>()).await {
                    last_index = last_index.max(committed?);
                }
            }
            if let Some(index) = last_index {
                self.wait_until_applied(index).await;
            }
            Ok(())
        })
    }

    /// Returns the index of the change in the Raft log, if there was one.
    async fn change_index(
        &self,
        tenant: TenantId,
        actor: &str,
        name: &str,
        definition: Option<&[String]>,
    ) -> Result<Option<u64>, String> {
        let leave_out = |reason: &str| {
            tracing::warn!(
                index = name,
                definition = %predis_rdb::quote_command(definition.unwrap_or_default()),
                "a search index is not loaded: {}",
                reason.trim_start_matches("ERR ")
            );
            Ok(None)
        };
        if let Some(Err(error)) = definition.map(predis_search::validate_definition) {
            return leave_out(&error.to_string());
        }
        let mut state = self.context.meta.published().state;
        loop {
            let Some(action) = state.plan_index_change(tenant, name, definition.map(<[String]>::to_vec))
            else {
                return Ok(None);
            };
            if let Err(reason) = state.ensure_search(definition.is_some_and(predis_search::is_extended)) {
                return leave_out(reason);
            }
            match self.context.propose(actor, action).await {
                Ok(committed) => return Ok(Some(committed.index)),
                Err(ProposeError::Rejected(rejected)) if !rejected.may_retry() => {
                    return leave_out(&rejected.to_string());
                }
                Err(ProposeError::Rejected(_)) => {}
                Err(error) => return Err(error.to_string()),
            }
            let read = self.context.meta.read_after_election(self.context.propose_limit).await;
            state = read.map_err(|error| error.to_string())?.state;
        }
    }
}
