//! Keeps the engine's memory limit in line with the node's settings, and caps primaries so that they fit on smaller replicas.

use crate::NodeState;
use std::{sync::Arc, time::Duration};

/// How often the primaries' memory cap is adjusted: rarely enough that the replicas' usage reports reflect the last adjustment.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// How often the memory limit is recomputed if it depends on how many bytes are stored on the GPU.
const DEVICE_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the limit for keys in host and GPU memory together. It is at most the host memory limit plus the bytes that are on the
/// GPU now, so that keys which cannot be stored on the GPU never use the GPU's share.
fn limit_bytes(node: &NodeState, memory_bytes: Option<u64>) -> Option<u64> {
    let offloaded_bytes =
        || node.engine.partitions.device().map_or(0, |device| device.counts().offloaded_bytes);
    let by_host = node.tunables.host_memory_bytes().map(|bytes| bytes.saturating_add(offloaded_bytes()));
    memory_bytes.into_iter().chain(by_host).min()
}

/// Applies the memory limit and every change to it, until the task is cancelled.
pub(super) async fn budget(node: Arc<NodeState>) -> String {
    let mut memory_setting = node.tunables.watch_memory_bytes();
    let follows_device =
        node.tunables.host_memory_bytes().is_some() && node.engine.partitions.device().is_some();
    let mut check = Box::pin(node.engine.activity.next_tick(CHECK_INTERVAL));
    loop {
        let bytes = limit_bytes(&node, *memory_setting.borrow_and_update());
        if node.engine.memory.limit_bytes() != bytes {
            node.engine.memory.set_limit_bytes(bytes);
        }
        tokio::select! {
            biased;
            changed = memory_setting.changed() => if changed.is_err() {
                return "the node's runtime settings were dropped".to_owned();
            },
            () = &mut check => {
                node.engine.memory.adjust_primary_caps();
                node.engine.replication.trim_backlogs(node.tunables.host_limit_bytes());
                node.transfers.drop_abandoned(|from| node.meta.published().state.is_live(from));
                check.set(node.engine.activity.next_tick(CHECK_INTERVAL));
            }
            () = node.engine.activity.next_tick(DEVICE_INTERVAL), if follows_device => {}
        }
    }
}
