//! Generates random commands from a seed and the current state. Most are valid, and some are deliberately invalid.

mod placement;
mod users;

use super::samples::{addresses, member, tenant};
use predis_meta::{Action, ClusterState, Expect, MetaCommand, Mode, ModelStatus, NewMember};
use predis_types::{Incarnation, NodeId, PartitionId, Replica, Rng, SplitMix64, TenantId};

/// A source of random values for the fields of a command.
pub struct Generator<'a> {
    pub state: &'a ClusterState,
    rng: SplitMix64,
}

impl Generator<'_> {
    pub fn below(&mut self, bound: u64) -> u64 {
        self.rng.below(bound)
    }

    /// Returns true with probability `1 / n`.
    pub fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    pub fn pick<T: Copy>(&mut self, from: &[T]) -> Option<T> {
        from.get(self.below(from.len() as u64) as usize).copied()
    }

    /// Returns the id of a member, or occasionally an arbitrary id.
    pub fn node(&mut self) -> NodeId {
        let known: Vec<NodeId> = self.state.nodes().keys().copied().collect();
        if self.one_in(20) { NodeId(self.below(99)) } else { self.pick(&known).unwrap_or(NodeId(1)) }
    }

    /// Returns a node's current incarnation, or occasionally an arbitrary one.
    pub fn incarnation_of(&mut self, node: NodeId) -> Replica {
        let current = self.state.node(node).map_or(0, |member| member.incarnation.0);
        let incarnation = Incarnation(if self.one_in(12) { self.below(5) } else { current });
        Replica { node, incarnation }
    }

    pub fn partition(&mut self) -> PartitionId {
        let bound = if self.one_in(30) { 99 } else { self.state.partitions().len() as u64 };
        PartitionId(self.below(bound) as u16)
    }

    fn tenant(&mut self) -> TenantId {
        let known: Vec<TenantId> = self.state.tenants().keys().copied().collect();
        if self.one_in(12) { TenantId(99) } else { self.pick(&known).unwrap_or_default() }
    }

    fn name(&mut self, prefix: &str) -> String {
        if self.one_in(30) { "not a name".into() } else { format!("{prefix}{}", self.below(6)) }
    }
}

/// Generates a command deterministically from the state and the seed.
pub fn command(state: &ClusterState, seed: u64) -> MetaCommand {
    let mut random = Generator { state, rng: SplitMix64::new(seed) };
    let at_ms = 1000 + random.below(100_000);
    let actor = if random.one_in(40) { "two words".to_owned() } else { "walk".to_owned() };
    let action = if state.cluster().is_none() && !random.one_in(5) {
        create(&mut random)
    } else {
        any(&mut random, at_ms)
    };
    MetaCommand { at_ms, actor, action }
}

fn create(random: &mut Generator<'_>) -> Action {
    let mut action = super::samples::create(1 << random.below(5));
    if let Action::CreateCluster { placement, info, users, founder, .. } = &mut action {
        founder.metadata_version = supported_version(random);
        info.copies = random.below(5) as u8;
        users::maybe_invalidate(random, users);
        placement.iter_mut().filter(|_| random.one_in(3)).for_each(Vec::clear);
    }
    action
}

fn any(random: &mut Generator<'_>, at_ms: u64) -> Action {
    match random.below(30) {
        0 if random.one_in(4) => create(random),
        0..=2 => issue(random),
        3..=5 => boot(random),
        6 => {
            let node = random.node();
            let incarnation = random.incarnation_of(node).incarnation;
            if random.state.metadata_version() >= predis_meta::HOLDERS_VERSION && random.one_in(3) {
                Action::Stopping { node, incarnation }
            } else if random.state.metadata_version() >= predis_meta::DISK_HEALTH_VERSION && random.one_in(3)
            {
                Action::SetDiskFailing { node, incarnation, failing: random.one_in(2) }
            } else {
                Action::NodeDown { node, incarnation }
            }
        }
        7 => {
            let mode = random.pick(&[Mode::Active, Mode::Draining, Mode::Leaving]).unwrap();
            Action::SetMode { node: random.node(), mode }
        }
        8 => Action::RemoveNode { node: random.node() },
        9 => Action::SetWeight { node: random.node(), weight: random.below(12_000) as u32 },
        10..=15 => placement::place(random),
        16..=17 => placement::change_in_sync(random),
        18..=19 => tenants(random),
        20 => config(random),
        21..=22 => roles(random, at_ms),
        23..=25 if random.state.metadata_version() >= 5 => models(random, at_ms),
        _ => users::users(random, at_ms),
    }
}

/// Returns a metadata version for a node: usually the cluster's, and sometimes one lower or higher.
fn supported_version(random: &mut Generator<'_>) -> u32 {
    let level = random.state.metadata_version();
    if random.one_in(4) { random.pick(&[level - 1, level + 1]).unwrap() } else { level }
}

fn issue(random: &mut Generator<'_>) -> Action {
    let id = random.state.next_node_id().0 + u64::from(random.one_in(10));
    let name = random.name("n");
    let metadata_version = supported_version(random);
    Action::IssueNode { member: NewMember { metadata_version, ..member(id, &name) } }
}

fn boot(random: &mut Generator<'_>) -> Action {
    let node = random.node();
    let Incarnation(current) = random.incarnation_of(node).incarnation;
    let incarnation = Incarnation(current + random.below(3));
    let zone = random.name("z");
    let region = String::new();
    let metadata_version = supported_version(random);
    Action::Boot { node, incarnation, addrs: addresses("booted"), zone, region, metadata_version }
}

fn tenants(random: &mut Generator<'_>) -> Action {
    let tenant_id = random.tenant();
    match random.below(8) {
        0..=4 => {
            let id = random.state.next_tenant_id().0 + u32::from(random.one_in(10));
            let name = random.name("t");
            Action::CreateTenant { tenant: tenant(id, &name) }
        }
        5..=6 => {
            let mut settings = tenant(0, "any").settings;
            settings.memory_bytes = Some(random.below(4));
            settings.max_connections = Some(random.below(4)).filter(|limit| *limit < 3);
            Action::UpdateTenant { tenant: tenant_id, settings, expect: None }
        }
        _ => Action::RemoveTenant { tenant: tenant_id, with_users: random.one_in(2) },
    }
}

fn config(random: &mut Generator<'_>) -> Action {
    let key = random.name("c");
    let value = (!random.one_in(4)).then(|| random.name("v"));
    let expect = match random.below(3) {
        0 => Expect::Any,
        1 => Expect::Absent,
        _ => Expect::Value(random.state.config().get(&key).cloned().unwrap_or_default()),
    };
    Action::SetConfig { key, value, expect }
}

fn models(random: &mut Generator<'_>, at_ms: u64) -> Action {
    // Usually pick a model whose status allows the action.
    let choice = random.below(8);
    let is_allowed = |status: ModelStatus| match choice {
        0..=2 => false,
        3..=4 => matches!(status, ModelStatus::Candidate | ModelStatus::Trial),
        5..=6 => status == ModelStatus::Trial,
        _ => status == ModelStatus::Production,
    };
    let models = random.state.models().iter();
    let known: Vec<&String> =
        models.filter(|(_, model)| is_allowed(model.status)).map(|(id, _)| id).collect();
    let id = match random.pick(&known) {
        Some(id) if !random.one_in(6) => id.clone(),
        _ => super::samples::model(random.below(256) as u8),
    };
    let reason = if random.one_in(20) { String::new() } else { "a walk".to_owned() };
    match choice {
        0..=2 => {
            Action::AddModel { id, tenant: random.tenant(), document: "{}".into(), source: String::new() }
        }
        3..=4 => {
            let share = random.below(5_100) as u16;
            let salt = random.below(9);
            Action::TryModel { id, share, salt, ends_at_ms: at_ms + random.below(50_000) }
        }
        5 => Action::PromoteModel { id, reason },
        6 => Action::RefuseModel { id, reason },
        _ => Action::RollBackModel { id, reason },
    }
}

fn roles(random: &mut Generator<'_>, at_ms: u64) -> Action {
    let role = random.name("r");
    let lease = random.state.roles().get(&role).filter(|_| !random.state.roles().is_empty());
    let node = random.node();
    let (holder, token) = match lease {
        Some(lease) if !random.one_in(3) => (lease.holder, lease.token),
        _ => (random.incarnation_of(node), random.state.next_fencing_token()),
    };
    if random.one_in(3) {
        return Action::ReleaseRole { role, holder, token };
    }
    Action::AcquireRole { role, holder, token, until_ms: at_ms + random.below(50_000) }
}
