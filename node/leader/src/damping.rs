//! Flap damping: a node that fails repeatedly is quarantined, which means that it gets no partitions for a while.
//!
//! A quarantine starts when a node goes down or restarts twice within minutes, and doubles with each further failure. The history
//! comes from the audit log in the cluster metadata, so all members agree on it, including a new leader. An operator clears a
//! node's history by setting its mode to `active`, even if that is its mode already.

use crate::regions;
use predis_meta::{ClusterState, Member, Mode};
use predis_types::NodeId;
use std::collections::BTreeMap;

/// How long a repeatedly failing node is quarantined (gets no partitions). All members of a cluster must use the same values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damping {
    /// A failure counts as repeated within this many milliseconds of the previous one, or of the end of its quarantine.
    pub repeat_window_ms: u64,
    /// The length of the first quarantine, in milliseconds. It doubles with each repeated failure.
    pub first_ms: u64,
    /// The length of the longest quarantine, in milliseconds.
    pub max_ms: u64,
}

impl Default for Damping {
    /// Returns a window of five minutes, and quarantines from 30 seconds to ten minutes.
    fn default() -> Self {
        Damping { repeat_window_ms: 300_000, first_ms: 30_000, max_ms: 600_000 }
    }
}

/// One member's failure history.
#[derive(Clone, Copy, Debug, Default)]
struct History {
    /// Whether the member was up, or `None` if the audit entries read so far do not show that.
    up: Option<bool>,
    /// When the member last went down or restarted.
    ended_ms: Option<u64>,
    quarantine_ms: u64,
}

impl History {
    fn until_ms(&self) -> u64 {
        self.ended_ms.unwrap_or(0).saturating_add(self.quarantine_ms)
    }

    fn record_failure(&mut self, at_ms: u64, damping: &Damping) {
        let is_repeated =
            self.ended_ms.is_some() && at_ms <= self.until_ms().saturating_add(damping.repeat_window_ms);
        self.quarantine_ms = match self.quarantine_ms {
            _ if !is_repeated => 0,
            0 => damping.first_ms,
            before => before.saturating_mul(2).min(damping.max_ms),
        };
        self.ended_ms = Some(at_ms);
    }
}

/// Returns the quarantined nodes, each with the end of its quarantine in Unix milliseconds. No node is quarantined if that
/// would leave partitions with too few replicas, or if at least half of the nodes flap, which suggests a cause outside them.
pub fn quarantined_nodes(state: &ClusterState, damping: &Damping, now_ms: u64) -> BTreeMap<NodeId, u64> {
    let mut histories = histories(state, damping);
    histories.retain(|node, history| {
        // A timestamp from a clock that was far ahead must not cause an overlong quarantine.
        let remaining_ms = history.until_ms().saturating_sub(now_ms);
        history.quarantine_ms > 0
            && (1..=damping.max_ms).contains(&remaining_ms)
            && state.node(*node).is_some()
    });
    let home = regions::home(state);
    let remote_region = |member: &Member| regions::is_remote(home, member).then(|| member.region.clone());
    // Each region gets its own replicas, so active and flapping members are counted per region. `None` is the home region.
    let mut groups: BTreeMap<Option<String>, (usize, usize)> = BTreeMap::new();
    for member in state.nodes().values().filter(|member| member.is_up() && member.mode == Mode::Active) {
        let (active, flapping) = groups.entry(remote_region(member)).or_default();
        *active += 1;
        *flapping += usize::from(histories.contains_key(&member.id));
    }
    let can_spare = |member: &Member| {
        let group = remote_region(member);
        let copies = match group {
            None => state.cluster().map_or(1, |cluster| cluster.copies),
            Some(_) => regions::replicas_per_remote_region(state),
        };
        let (active, flapping) = groups.get(&group).copied().unwrap_or_default();
        active - flapping >= usize::from(copies) && (flapping == 0 || 2 * flapping < active)
    };
    histories.retain(|node, _| state.node(*node).is_some_and(can_spare));
    histories.into_iter().map(|(node, history)| (node, history.until_ms())).collect()
}

/// Returns true if `node` has gone down or restarted since an operator last activated it, so that its next failure may count as
/// repeated.
pub fn has_failure_history(state: &ClusterState, damping: &Damping, node: NodeId) -> bool {
    histories(state, damping).get(&node).is_some_and(|history| history.ended_ms.is_some())
}

/// Rebuilds the members' failure histories from the entries that the audit log still has.
fn histories(state: &ClusterState, damping: &Damping) -> BTreeMap<NodeId, History> {
    let mut histories: BTreeMap<NodeId, History> = BTreeMap::new();
    for entry in state.audit() {
        let Some(subject) = entry.subject.strip_prefix("node ") else { continue };
        let (node, detail) = subject.split_once(['/', ' ']).unwrap_or((subject, ""));
        let Ok(node) = node.parse().map(NodeId) else { continue };
        let history = histories.entry(node).or_default();
        match entry.action.as_str() {
            "boot" => {
                // A boot of a node that is still up means that it restarted before its failure was detected.
                if history.up.unwrap_or(detail != "1") {
                    history.record_failure(entry.at_ms, damping);
                }
                history.up = Some(true);
            }
            "node_down" => {
                history.record_failure(entry.at_ms, damping);
                history.up = Some(false);
            }
            "set_mode" if detail == "active" => *history = History { up: history.up, ..History::default() },
            _ => {}
        }
    }
    histories
}
