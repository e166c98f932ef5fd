//! The type of a scenario, and the clusters that scenarios start with.

use super::script::{Script, numbers};
use crate::{
    layout::{CacheUse, HostSpec, Layout, Lists, LogMode, PARTITIONS, Transfers},
    world::World,
};
use predis_types::SplitMix64;

/// A cluster, and the faults to inject into it.
#[derive(Clone, Copy)]
pub struct Scenario {
    /// Its name on the command line.
    pub name: &'static str,
    /// The nodes that the cluster begins with.
    pub nodes: Nodes,
    /// The names of invariants that are not checked, because the faults exceed what they guarantee.
    pub excuses: &'static [&'static str],
    /// Draws a script, given the number of nodes.
    pub script: fn(&mut SplitMix64, u64) -> Script,
}

/// The nodes that a cluster begins with.
#[derive(Clone, Copy, Debug)]
pub struct Nodes {
    /// How many there are, unless the layout is drawn.
    pub count: u64,
    /// Their regions, settings and workloads.
    pub layout: Layout,
}

impl From<u64> for Nodes {
    /// A cluster without regions.
    fn from(count: u64) -> Nodes {
        near(count)
    }
}

/// The cluster of most scenarios.
pub(super) const THREE: Nodes = near(3);

/// The cluster for scenarios whose faults only delay it, so that clients must see no error.
pub(super) const STALLED: Nodes = Nodes { layout: Layout { is_only_stalled: true, ..THREE.layout }, ..THREE };

/// The cluster for scenarios that remove nodes, or fail several at once.
pub(super) const FIVE: Nodes = near(5);

/// Two home nodes hold the in-sync replicas, and two remote nodes hold asynchronous ones. A node in a third region
/// keeps a Raft majority when any region is lost.
pub(super) const REGIONS: Nodes = Nodes {
    layout: Layout {
        regions: &["eu", "us", "eu", "us", "ap"],
        settings: &[("home-region", "eu"), ("region-copies", "1")],
        ..FIVE.layout
    },
    ..FIVE
};

const fn near(count: u64) -> Nodes {
    let layout = Layout {
        regions: &[],
        region_choices: &[],
        has_late_operator: false,
        round_trip_ms: (0, 0),
        partitions: None,
        copies: None,
        cache_bytes: None,
        cache_use: CacheUse::Even,
        has_models: false,
        green: &[],
        device_bytes: &[],
        calculation_ms: 0,
        has_control_thread: false,
        is_only_busy: false,
        is_only_stalled: false,
        has_short_timeout: false,
        is_async_only: false,
        lists: Lists::None,
        has_large_value: false,
        has_smart_client: false,
        has_interactive_transactions: false,
        has_counters: false,
        has_restore: false,
        has_search: false,
        transfers: Transfers::None,
        log: LogMode::Off,
        settings: &[],
    };
    Nodes { count, layout }
}

/// A cluster with the append-only log and a replication factor of `copies`. It has few partitions, so that each is written often.
pub(super) const fn logged(count: u64, copies: u8, log: LogMode) -> Nodes {
    let usual = near(count).layout;
    let layout = Layout {
        partitions: Some(8),
        copies: Some(copies),
        lists: Lists::Small,
        log,
        settings: log.settings(),
        ..usual
    };
    Nodes { count, layout }
}

/// Starts a new cluster and its clients.
pub fn begin(world: &mut World, nodes: impl Into<Nodes>) {
    begin_without_clients(world, nodes);
    world.add_clients();
}

/// Starts a new cluster.
pub fn begin_without_clients(world: &mut World, nodes: impl Into<Nodes>) {
    let Nodes { count, layout } = nodes.into();
    world.lay_out(layout);
    let count = if layout.is_drawn() { world.layout().regions.len() as u64 } else { count };
    for node in numbers(count) {
        let join = if node == 1 { vec![] } else { vec![1] };
        let partitions = layout.partitions.unwrap_or(PARTITIONS);
        world.add_node(HostSpec { node, join, partitions });
    }
}
