//! Test fixtures: a command of every kind, and the states that they produce.

use predis_meta::{
    Ack, Action, Addresses, ClusterInfo, ClusterState, Expect, InSyncChange, MetaCommand, Mode, NewMember,
    NewTenant, NewToken, NewUser, PlacementChange, PlacementKind, TenantObjective, TenantPlacement,
    TenantSettings, UserRole, VERSION,
};
use predis_types::{ClusterId, Epoch, Incarnation, NodeId, PartitionCount, PartitionId, Replica, TenantId};
use std::collections::BTreeMap;

/// The number of [`actions`] after which the state has members, tenants, users, a setting, a role lease and a model.
#[allow(dead_code, reason = "not every test binary uses it")]
pub const POPULATED: usize = 17;

pub fn replica(node: u64, incarnation: u64) -> Replica {
    Replica { node: NodeId(node), incarnation: Incarnation(incarnation) }
}

pub fn command(action: Action) -> MetaCommand {
    MetaCommand { at_ms: 1234, actor: "cli".into(), action }
}

pub fn addresses(host: &str) -> Addresses {
    Addresses { resp: format!("{host}:6379"), grpc: format!("{host}:7379"), metrics: format!("{host}:9090") }
}

pub fn member(id: u64, name: &str) -> NewMember {
    NewMember {
        id: NodeId(id),
        name: name.into(),
        addrs: addresses(name),
        zone: "a".into(),
        region: "eu".into(),
        weight: 250,
        metadata_version: VERSION,
    }
}

pub fn tenant(id: u32, name: &str) -> NewTenant {
    let settings = TenantSettings {
        ack: Ack::Quorum,
        policy: "lru".into(),
        memory_bytes: Some(1 << 20),
        max_ops_per_second: Some(5000),
        max_connections: Some(100),
        objective: TenantObjective::OriginTime,
        cross_slot: predis_meta::CrossSlot::On,
    };
    NewTenant { id: TenantId(id), name: name.into(), placement: TenantPlacement::Colocated, settings }
}

/// Returns a token whose hash is `byte` repeated 32 times.
pub fn token(id: &str, byte: u8, expires_at_ms: Option<u64>) -> NewToken {
    NewToken { id: id.into(), hash: format!("{byte:02x}").repeat(32), expires_at_ms }
}

/// Returns a model id that is `byte` repeated 32 times.
#[allow(dead_code, reason = "not every test binary uses it")]
pub fn model(byte: u8) -> String {
    format!("{byte:02x}").repeat(32)
}

pub fn user(name: &str, tenant: u32, role: UserRole, tokens: Vec<NewToken>) -> NewUser {
    NewUser { name: name.into(), tenant: TenantId(tenant), role, tokens }
}

pub fn create(partitions: u16) -> Action {
    Action::CreateCluster {
        info: ClusterInfo {
            id: ClusterId(0x0123_4567_89ab_cdef_0123_4567_89ab_cdef),
            created_at_ms: 1000,
            partitions: PartitionCount::new(partitions).unwrap(),
            copies: 2,
            hash_key: [11, u64::MAX],
        },
        founder: member(1, "n1"),
        incarnation: Incarnation(1),
        tenant: tenant(0, "default"),
        placement: vec![vec![NodeId(1)]; usize::from(partitions)],
        config: BTreeMap::from([("require-auth".to_owned(), "yes".to_owned())]),
        users: vec![user("root", 0, UserRole::Admin, vec![token("first", 0xff, None)])],
    }
}

fn change(partition: u16, replicas: &[u64], kind: PlacementKind) -> PlacementChange {
    let replicas = replicas.iter().copied().map(NodeId).collect();
    PlacementChange { partition: PartitionId(partition), epoch: Epoch(1), version: 1, replicas, kind }
}

/// Returns at least one action of every kind, in an order in which all are accepted.
#[allow(dead_code, reason = "not every test binary uses it")]
pub fn actions() -> Vec<Action> {
    let mut actions = independent_actions();
    // A change of users names the digest of the users that precede it.
    let position = actions.iter().position(|action| action.name() == "set_full_cache").unwrap();
    let mut state = ClusterState::new();
    for (index, action) in (1..).zip(&actions[..position]) {
        state.apply(index, &command(action.clone())).unwrap();
    }
    let acl = predis_meta::Acl {
        selectors: vec![vec!["~report:\u{e9}*".into(), "-@all".into(), "+get".into()], vec!["&news".into()]],
        passwords: vec!["0d".repeat(32)],
        is_from_file: true,
        ..Default::default()
    };
    let user = predis_meta::User {
        name: "reports@example.org".into(),
        tenant: TenantId(0),
        role: UserRole::ReadOnly,
        enabled: true,
        tokens: Vec::new(),
        created_at_ms: 2000,
        acl: Some(acl),
    };
    let users = [(user.name.clone(), Some(user)), ("absent".into(), None)].into();
    let acl_history = Some(vec![7, u64::MAX]);
    actions.insert(position, Action::ChangeUsers { expect: state.users_digest(), users, acl_history });
    actions
}

fn independent_actions() -> Vec<Action> {
    let first = replica(1, 1);
    let second = replica(2, 3);
    let shop = TenantId(1);
    let ann = "ann".to_owned();
    let role = "trainer".to_owned();
    vec![
        create(4),
        Action::IssueNode { member: member(2, "n2") },
        Action::Boot {
            node: NodeId(2),
            incarnation: Incarnation(3),
            addrs: addresses("moved"),
            zone: "b".into(),
            region: String::new(),
            metadata_version: VERSION,
        },
        Action::SetWeight { node: NodeId(2), weight: 300 },
        Action::SetMode { node: NodeId(2), mode: Mode::Leaving },
        Action::Place {
            changes: vec![
                change(0, &[2, 1], PlacementKind::HandOver { from: first, to: second }),
                change(3, &[1, 2], PlacementKind::Seats),
            ],
        },
        Action::ChangeInSync {
            changes: vec![in_sync(3, 2, &[first, second]), in_sync(1, 1, &[first]), in_sync(2, 9, &[first])],
        },
        Action::CreateTenant { tenant: tenant(1, "shop") },
        Action::UpdateTenant {
            tenant: shop,
            settings: TenantSettings::unlimited(Ack::Async, "fifo"),
            expect: None,
        },
        Action::CreateUser {
            user: user(
                "ann",
                1,
                UserRole::ReadOnly,
                vec![token("ci", 0x0a, None), token("me", 0x0b, Some(9000))],
            ),
        },
        Action::UpdateUser { name: ann.clone(), role: Some(UserRole::Operator), enabled: Some(false) },
        Action::AddToken {
            user: ann.clone(),
            token: token("new", 0x0c, Some(99_000)),
            others_expire_at_ms: Some(20_000),
        },
        Action::RevokeToken { user: ann.clone(), id: "ci".into() },
        Action::SetConfig { key: "lease_ms".into(), value: Some("1000".into()), expect: Expect::Absent },
        Action::AcquireRole { role: role.clone(), holder: first, token: 1, until_ms: 9000 },
        Action::AddModel { id: model(0x0a), tenant: shop, document: "{}".into(), source: String::new() },
        Action::TryModel { id: model(0x0a), share: 1000, salt: u64::MAX, ends_at_ms: 99_000 },
        Action::PromoteModel { id: model(0x0a), reason: "0.8 points more hits".into() },
        Action::AddModel { id: model(0x0b), tenant: shop, document: "{}".into(), source: String::new() },
        Action::TryModel { id: model(0x0b), share: 500, salt: 7, ends_at_ms: 99_000 },
        Action::RefuseModel { id: model(0x0b), reason: "no more hits".into() },
        Action::RollBackModel { id: model(0x0a), reason: "fewer hits".into() },
        Action::ChangeLibraries {
            tenant: TenantId(0),
            version: 0,
            texts: [("new".into(), Some("#!lua".into())), ("old".into(), None)].into(),
        },
        Action::SetFullCache { tenant: shop, full: true },
        Action::SetIndex {
            tenant: shop,
            name: "products".into(),
            definition: Some(["SCHEMA", "title", "TEXT"].map(String::from).into()),
            expect: None,
        },
        Action::DropIndexes { tenant: TenantId(0) },
        Action::SetDiskFailing { node: NodeId(2), incarnation: Incarnation(3), failing: true },
        Action::Stopping { node: NodeId(2), incarnation: Incarnation(3) },
        Action::Depose { node: NodeId(2), incarnation: Incarnation(3) },
        Action::NodeDown { node: NodeId(2), incarnation: Incarnation(3) },
        Action::ReleaseRole { role, holder: first, token: 1 },
        Action::RemoveUser { name: ann },
        Action::RemoveTenant { tenant: shop, with_users: false },
        Action::Place { changes: unassign_node_2() },
        Action::RemoveNode { node: NodeId(2) },
    ]
}

/// Returns the changes that assign node 2's partitions to node 1 alone.
fn unassign_node_2() -> Vec<PlacementChange> {
    let to = replica(1, 1);
    let mut lost = change(0, &[1], PlacementKind::Restart { to });
    lost.epoch = Epoch(3);
    lost.version = 3;
    let mut shrunk = change(3, &[1], PlacementKind::Seats);
    shrunk.version = 4;
    vec![lost, shrunk]
}

/// Returns the state after the first `count` of [`actions`].
#[allow(dead_code, reason = "not every test binary uses it")]
pub fn state_after(count: usize) -> ClusterState {
    let mut state = ClusterState::new();
    for (index, action) in (1..).zip(actions().into_iter().take(count)) {
        let name = action.name();
        state.apply(index, &command(action)).unwrap_or_else(|rejected| panic!("{name}: {rejected}"));
        state.check().unwrap_or_else(|violation| panic!("{name}: {violation}"));
    }
    state
}

fn in_sync(partition: u16, version: u64, replicas: &[Replica]) -> InSyncChange {
    InSyncChange {
        partition: PartitionId(partition),
        epoch: Epoch(1),
        version,
        in_sync: replicas.iter().copied().collect(),
    }
}
