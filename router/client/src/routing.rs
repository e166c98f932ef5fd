//! Which node a partition's calls go to: a table made from each view, corrected by what nodes say.
//!
//! Knows nothing of how calls are made.

use crate::{
    settings::{ReadFrom, Settings},
    upstream::{Mode, Reach, Upstream},
    view::{View, dialled},
};
use arc_swap::ArcSwapOption;
use predis_router::{NodeInfo, Route};
use predis_types::{NodeId, PartitionId, lock};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::Instant;

/// How long a replica that has redirected a reader, for instance because it lags, is not asked again.
const REFUSAL_PAUSE: Duration = Duration::from_secs(5);

/// Where calls on one partition go.
#[derive(Default)]
struct Home {
    primary: ArcSwapOption<Upstream>,
    /// A replica nearer to the client than the primary.
    nearby: Option<Arc<Upstream>>,
    /// When that replica last redirected a reader to the primary.
    refused_at: Mutex<Option<Instant>>,
}

/// The table of one view.
pub(crate) struct Routing {
    pub(crate) view: Arc<View>,
    homes: Box<[Home]>,
    /// Nodes that are up, those that are best for a command without keys first, and how many of them those are.
    up: Vec<Arc<Upstream>>,
    near: usize,
}

impl Routing {
    /// The table of a view; nodes that were reached before keep their connections.
    pub(crate) fn new(view: Arc<View>, upstreams: &Upstreams) -> Routing {
        let topology = &view.topology;
        let reached: BTreeMap<NodeId, Arc<Upstream>> =
            topology.nodes.iter().map(|(id, info)| (*id, upstreams.at(&dialled(&info.resp)))).collect();
        let settings = &upstreams.reach.settings;
        let home = |partition| home(&view, partition, &reached, settings);
        let homes = topology.partitions.iter().map(home).collect();
        let primaries = topology.owners.iter().filter_map(|owner| topology.node(owner.primary?));
        let primary_regions: BTreeSet<&str> = primaries.map(|info| info.region.as_str()).collect();
        // A client that does not know its own region stays in those to which it sends its other commands.
        let preference = |info: &NodeInfo| {
            (
                is_near(info, settings),
                is_in_region(info, settings),
                primary_regions.contains(info.region.as_str()),
            )
        };
        let best = topology.nodes.values().filter(|info| info.up).map(preference).max();
        let (near, far): (Vec<_>, Vec<_>) = topology
            .nodes
            .iter()
            .filter(|(_, info)| info.up)
            .partition(|(_, info)| Some(preference(info)) == best);
        let up = near.iter().chain(&far).map(|(id, _)| reached[id].clone()).collect();
        Routing { homes, up, near: near.len(), view }
    }

    /// The primary of a partition, when there is one.
    pub(crate) fn primary(&self, partition: PartitionId) -> Option<Arc<Upstream>> {
        self.homes.get(usize::from(partition.0))?.primary.load_full()
    }

    /// Returns true if `node` is the primary of a partition.
    pub(crate) fn is_primary(&self, partition: PartitionId, node: &Arc<Upstream>) -> bool {
        self.primary(partition).is_some_and(|primary| Arc::ptr_eq(&primary, node))
    }

    /// Returns the replica that serves reads of a partition, if one is nearer than the primary and usable.
    pub(crate) fn replica(&self, partition: PartitionId) -> Option<&Arc<Upstream>> {
        let home = self.homes.get(usize::from(partition.0))?;
        let nearby = home.nearby.as_ref().filter(|nearby| nearby.serves_reads())?;
        lock(&home.refused_at).is_none_or(|at| at.elapsed() >= REFUSAL_PAUSE).then_some(nearby)
    }

    /// A node that is up: in the client's zone, or else its region, or else a region with primaries. `turn` says which of
    /// them. Later attempts reach all.
    pub(crate) fn any(&self, turn: usize, attempt: usize) -> Option<Arc<Upstream>> {
        let among = if attempt == 0 && self.near > 0 { self.near } else { self.up.len() };
        self.up.get(turn.wrapping_add(attempt) % among.max(1)).cloned()
    }

    /// Records that the node `asked` has redirected a call for a partition to `right`.
    pub(crate) fn correct(
        &self,
        partition: PartitionId,
        asked: &Arc<Upstream>,
        mode: Mode,
        right: &Arc<Upstream>,
    ) {
        let Some(home) = self.homes.get(usize::from(partition.0)) else { return };
        if mode == Mode::Replica {
            *lock(&home.refused_at) = Some(Instant::now());
        } else if home.primary.load().as_ref().is_none_or(|known| Arc::ptr_eq(known, asked)) {
            // If the table names another node by now, that correction is the newer one.
            home.primary.store(Some(right.clone()));
        }
    }
}

fn home(
    view: &View,
    partition: PartitionId,
    reached: &BTreeMap<NodeId, Arc<Upstream>>,
    settings: &Settings,
) -> Home {
    let topology = &view.topology;
    let primary = match topology.route_partition(partition) {
        Route::Primary { node, .. } => Some(node),
        Route::Unserved { .. } => None,
    };
    let distance = |node: NodeId| match topology.node(node) {
        Some(info) if info.up && is_near(info, settings) => 0,
        Some(info) if info.up && is_in_region(info, settings) => 1,
        _ => 2,
    };
    let nearby = match (settings.read_from, topology.owner(partition)) {
        (ReadFrom::Nearest, Some(owner)) => {
            let copies = owner.replicas.iter().chain(&owner.others).copied();
            let nearest = copies.min_by_key(|node| distance(*node));
            nearest.filter(|node| distance(*node) < primary.map_or(2, distance))
        }
        _ => None,
    };
    Home {
        primary: ArcSwapOption::new(primary.and_then(|node| reached.get(&node).cloned())),
        nearby: nearby.and_then(|node| reached.get(&node).cloned()),
        refused_at: Mutex::default(),
    }
}

fn is_in_region(info: &NodeInfo, settings: &Settings) -> bool {
    !settings.region.is_empty() && info.region == settings.region
}

fn is_near(info: &NodeInfo, settings: &Settings) -> bool {
    !settings.zone.is_empty() && info.zone == settings.zone && info.region == settings.region
}

/// Every node the client has reached, by where it is dialled.
pub(crate) struct Upstreams {
    reach: Arc<Reach>,
    known: Mutex<BTreeMap<String, Arc<Upstream>>>,
}

impl Upstreams {
    pub(crate) fn new(reach: Arc<Reach>) -> Upstreams {
        Upstreams { reach, known: Mutex::default() }
    }

    /// The node at an address.
    pub(crate) fn at(&self, addr: &str) -> Arc<Upstream> {
        let mut known = lock(&self.known);
        if let Some(upstream) = known.get(addr) {
            return upstream.clone();
        }
        let upstream = Arc::new(Upstream::new(addr, self.reach.clone()));
        known.insert(addr.to_owned(), upstream.clone());
        upstream
    }

    /// Notifies the connections to the nodes that have gone down between two views.
    pub(crate) fn report_failures(&self, before: &View, after: &View) {
        let known = lock(&self.known);
        for (node, info) in after.topology.nodes.iter().filter(|(_, info)| !info.up) {
            if before.topology.node(*node).is_some_and(|info| info.up)
                && let Some(upstream) = known.get(&dialled(&info.resp))
            {
                upstream.declared_dead.send_replace(());
            }
        }
    }

    /// Forgets nodes that are no members any more. Calls under way to them go on.
    pub(crate) fn keep_members(&self, view: &View) {
        let members: Vec<String> = view.topology.nodes.values().map(|info| dialled(&info.resp)).collect();
        lock(&self.known).retain(|addr, _| members.contains(addr));
    }
}
