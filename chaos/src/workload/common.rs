//! Helpers that several workloads share.

use crate::oracle::Oracle;
use predis_resp::Reply;
use predis_types::lock;
use std::{sync::Mutex, time::Duration};

/// Waits for the cluster to converge, and then retries `read` on each key until it returns true.
pub(super) async fn read_back<K: AsRef<str>>(
    oracle: &Mutex<Oracle>,
    keys: impl IntoIterator<Item = K>,
    mut read: impl AsyncFnMut(&str) -> bool,
) {
    while !lock(oracle).is_settled() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    for key in keys {
        while !read(key.as_ref()).await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// The simulated time, for a task on the clients' machine.
pub(super) fn now() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}

/// The text of a bulk reply.
pub(super) fn text(reply: &Reply) -> Option<String> {
    let Reply::Bulk(value) = reply else { return None };
    Some(String::from_utf8_lossy(value).into_owned())
}
