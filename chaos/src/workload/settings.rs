//! The settings that an operator makes when a cluster is new.

use predis_meta::{Action, Expect, MetaCommand};
use predis_raft::MetaRaft;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(1);

/// Sets each setting that is still absent, and returns when all exist. Other nodes may do so concurrently.
pub(super) async fn ensure(meta: &MetaRaft, wanted: &[(&str, &str)]) {
    for (key, value) in wanted {
        while !meta.published().state.config().contains_key(*key) {
            let (key, value) = ((*key).to_owned(), Some((*value).to_owned()));
            let action = Action::SetConfig { key, value, expect: Expect::Absent };
            let command = MetaCommand { at_ms: 1, actor: "operator".to_owned(), action };
            if meta.propose(&command, TIMEOUT).await.is_err() {
                // Either another node has set it, which this one will soon see, or there is no leader.
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}
