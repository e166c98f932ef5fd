//! The configuration of a simulated cluster: its regions, latencies, settings and workloads.
//!
//! Without regions, all links have the same latency.

use std::time::Duration;

/// The minimum and maximum latency of a healthy link within a region.
pub(crate) const LATENCY: (Duration, Duration) = (Duration::from_micros(200), Duration::from_millis(4));

/// How many partitions a simulated cluster has: enough to be spread, few enough to be quick.
pub const PARTITIONS: u16 = 16;

/// The configuration of one machine.
#[derive(Clone, Debug)]
pub struct HostSpec {
    /// Its number, from 1.
    pub node: u64,
    /// The members that it joins through. Without any, it bootstraps the cluster.
    pub join: Vec<u64>,
    /// The number of partitions, if it bootstraps the cluster.
    pub partitions: u16,
}

/// The cluster and workloads that a scenario asks for.
#[derive(Clone, Copy, Debug, Default)]
pub struct Layout {
    /// The regions, which are assigned to the nodes round-robin.
    pub regions: &'static [&'static str],
    /// If this is not empty, the seed chooses one entry to replace `regions`, and the cluster gets one node for each of its
    /// elements. Faults then begin only after the cluster has settled.
    pub region_choices: &'static [&'static [&'static str]],
    /// Whether the operator makes no decision until all faults have healed and all nodes are back.
    pub has_late_operator: bool,
    /// The range from which the round trip between regions is drawn. The cluster is bootstrapped with that value.
    pub round_trip_ms: (u64, u64),
    /// The number of partitions; `None` means [`PARTITIONS`].
    pub partitions: Option<u16>,
    /// The replication factor; `None` means the default.
    pub copies: Option<u8>,
    /// The memory budget per node of a tenant whose clients exceed it; `None` if there is no such tenant.
    pub cache_bytes: Option<u64>,
    /// What clients do with that tenant.
    pub cache_use: CacheUse,
    /// Whether that tenant's policy is `learned`, and its models change all the time.
    pub has_models: bool,
    /// The sizes of the first nodes' devices; the others have none.
    pub device_bytes: &'static [u64],
    /// The nodes of the group green; the others are blue.
    pub green: &'static [u64],
    /// The duration of background calculations, such as placement.
    pub calculation_ms: u64,
    /// Whether the control plane has a thread of its own. Waking a task of the other plane then takes up to a millisecond.
    pub has_control_thread: bool,
    /// Whether slow commands or bad log disks are the only faults until a node is killed, so that none may be declared down.
    pub is_only_busy: bool,
    /// Whether nothing is worse than a stall below the default `node-timeout`, so that clients may see nothing but delays.
    pub is_only_stalled: bool,
    /// Whether `node-timeout` is at its minimum, so that short faults cause failovers. Otherwise the seed decides that.
    pub has_short_timeout: bool,
    /// Whether all tenants are async, so that a partition waits for its last holder only for `lost-after`.
    pub is_async_only: bool,
    /// Whether clients append to lists, which shows writes that were lost, repeated or applied in part.
    pub lists: Lists,
    /// Whether a client writes a large value once the bandwidth is limited. There must be no other fault.
    pub has_large_value: bool,
    /// Whether an application uses `predis-client`.
    pub has_smart_client: bool,
    /// Whether clients also run scripts, moves and blocking pops across slots. It needs `transfers`.
    pub has_interactive_transactions: bool,
    /// Whether clients run scripts on private counters. No node may fail, and no other scripts may run across slots.
    pub has_counters: bool,
    /// Whether node 1 restores keys through the admin API. It must not fail.
    pub has_restore: bool,
    /// Whether a client changes and searches JSON documents.
    pub has_search: bool,
    /// Whether clients transfer amounts between accounts in different slots.
    pub transfers: Transfers,
    /// Whether the append-only log is on, and when it syncs.
    pub log: LogMode,
    /// The cluster settings that are applied after the bootstrap.
    pub settings: &'static [(&'static str, &'static str)],
}

impl Layout {
    /// Whether the seed chooses the regions.
    pub fn is_drawn(&self) -> bool {
        !self.region_choices.is_empty()
    }
}

/// How clients use the tenant that has little memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CacheUse {
    /// Its keys are spread over all partitions.
    #[default]
    Even,
    /// One partition has all of its keys.
    Skewed,
    /// It is skewed, never evicts, and also holds the queue.
    Jobs,
}

/// What the clients' lists are like.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Lists {
    /// There are none.
    #[default]
    None,
    /// Their elements are short numbers.
    Small,
    /// Their elements are padded, so that they outgrow a single leaf within a second.
    Large,
}

/// Whether there are transactions across slots, and what they must guarantee.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Transfers {
    /// There are none.
    #[default]
    None,
    /// No node fails, so every transaction must be atomic.
    WithoutFailures,
    /// Nodes fail, which may leave a transaction partly applied.
    WithFailures,
}

/// How a cluster uses the append-only log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogMode {
    /// The log is off.
    #[default]
    Off,
    /// `appendfsync` is `always` throughout.
    Always,
    /// `appendfsync` is `everysec` throughout.
    EverySecond,
    /// `appendfsync` is `everysec` until the script changes it.
    Changing,
}

impl LogMode {
    /// Whether the log is on.
    pub fn is_on(self) -> bool {
        self != LogMode::Off
    }

    /// The cluster settings for this mode. The log is turned on last, so that it never runs with other settings.
    pub const fn settings(self) -> &'static [(&'static str, &'static str)] {
        const COMPACT_EARLY: (&str, &str) = ("auto-aof-rewrite-min-size", "4096");
        match self {
            LogMode::Off => &[],
            LogMode::Always => &[COMPACT_EARLY, ("appendfsync", "always"), ("appendonly", "yes")],
            LogMode::EverySecond | LogMode::Changing => &[COMPACT_EARLY, ("appendonly", "yes")],
        }
    }
}

/// A layout whose random choices have been made.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ResolvedLayout {
    pub(crate) layout: Layout,
    pub(crate) round_trip_ms: u32,
}

impl ResolvedLayout {
    /// The region of a node, which is empty if the layout has none.
    pub(crate) fn region(&self, node: u64) -> &'static str {
        let regions = self.layout.regions;
        let at = (node.saturating_sub(1) as usize).checked_rem(regions.len());
        at.map_or("", |at| regions[at])
    }

    /// The round trip between regions.
    pub(crate) fn round_trip(&self) -> Duration {
        Duration::from_millis(self.round_trip_ms.into())
    }

    /// How long messages between two nodes take, at the least and at the most.
    pub(crate) fn latency(&self, a: u64, b: u64) -> (Duration, Duration) {
        let far = if self.region(a) == self.region(b) { Duration::ZERO } else { self.round_trip() / 2 };
        // The local jitter is part of the round trip, not added to it.
        if far.is_zero() { LATENCY } else { (far - LATENCY.1, far) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regions_are_dealt_out_and_links_between_them_are_long() {
        let layout = Layout { regions: &["a", "a", "b"], ..Layout::default() };
        let map = ResolvedLayout { layout, round_trip_ms: 100 };
        assert_eq!([1, 2, 3, 4, 6].map(|node| map.region(node)), ["a", "a", "b", "a", "b"]);
        assert_eq!(map.latency(1, 4), LATENCY);
        assert_eq!(map.latency(2, 3).1, Duration::from_millis(50));
        assert_eq!(ResolvedLayout::default().region(2), "");
        assert_eq!(ResolvedLayout::default().latency(1, 2), LATENCY);
    }
}
