//! The settings that an operator makes when a cluster is new.

use predis_meta::{Action, Expect, MetaCommand};
use predis_raft::MetaRaft;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(1);

/// Has settings made that nobody has made yet, whoever else tries; returns when all are.
pub(super) async fn ensure(meta: &MetaRaft, wanted: &[(&str, &str)]) {
    for (key, value) in wanted {
        while !meta.published().state.config().contains_key(*key) {
            let (key, value) = ((*key).to_owned(), Some((*value).to_owned()));
            let action = Action::SetConfig { key, value, expect: Expect::Absent };
            let command = MetaCommand { at_ms: 1, actor: "operator".to_owned(), action };
            if meta.propose(&command, TIMEOUT).await.is_err() {
                // Somebody else made it, which is seen here soon, or there is no leader now.
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}
