//! The disk of the append-only log is slow, full or damaged, or fails a sync. The disk of the Raft log stays healthy.

use super::definition::{Fault, Victim};
use crate::world::{Host, LogDamage, OnDamage, World};
use std::time::Duration;

pub(super) const FAILED_SYNC: Fault = Fault {
    name: "failed-log-sync",
    lasts_ms: (1, 1),
    draw: |rng, nodes| Victim::draw(rng, nodes).episode(World::fail_log_sync, |_, _| {}),
};

impl World {
    /// Makes the operations of a node's log disk take `more` time. [`World::reset_disk_latency`] ends that.
    pub fn slow_log(&mut self, node: u64, more: Duration) {
        if let Some(host) = self.hosts.get(&node) {
            host.log_disk().slow(more);
            self.record_fault(format!("slow-log {node} {more:?}"));
        }
    }

    /// Leaves only `free_bytes` on a node's log disk, which must be less than the log's reserve.
    pub fn fill_log_disk(&mut self, node: u64, free_bytes: u64) {
        if let Some(host) = self.hosts.get_mut(&node) {
            host.log_disk_mut().set_free_bytes(Some(free_bytes));
            self.record_fault(format!("log-full {node} has {free_bytes} bytes free"));
        }
    }

    /// Frees the space again.
    pub fn clear_log_disk(&mut self, node: u64) {
        if let Some(host) = self.hosts.get_mut(&node) {
            host.log_disk_mut().set_free_bytes(None);
        }
    }

    /// Makes the next sync of a node's log fail.
    pub fn fail_log_sync(&mut self, node: u64) {
        if let Some(host) = self.hosts.get_mut(&node).filter(|host| host.has_lease()) {
            host.log_disk_mut().fail_next_sync();
            self.record_fault(format!("failed-log-sync {node}"));
        }
    }

    /// Damages the log of a node that is not running.
    pub(crate) fn damage_log(&mut self, node: u64, damage: LogDamage, on_damage: OnDamage) {
        let host = self.hosts.get_mut(&node).filter(|host| !host.is_running());
        if let Some(place) = host.and_then(|host| host.log_disk_mut().damage(damage, on_damage)) {
            self.record_fault(format!("log-damage {node} {place}"));
        }
    }

    /// Starts a compaction on every running node, as BGREWRITEAOF does.
    pub fn compact_logs(&mut self) {
        for engine in self.hosts.values().filter_map(Host::engine) {
            if engine.log.status().is_enabled && !engine.log.is_loading() {
                engine.log.request_compaction();
            }
        }
    }
}
