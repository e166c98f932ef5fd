//! Property tests: for any sequence of commands, the invariants hold, all nodes reach the same state, and encoding is lossless.

use crate::samples;
use crate::samples::POPULATED;
use crate::walk;
use predis_meta::{
    Action, ClusterState, MAX_AUDIT_ENTRIES, MetaCommand, ModelStatus, Outcome, PartitionState,
    PlacementKind, Rejected, Token, User, decode_command, decode_state, encode_command, encode_state,
};
use predis_types::{Incarnation, PartitionId, Rng, SplitMix64};
use proptest::{prelude::*, test_runner::RngSeed};
use std::collections::{BTreeMap, BTreeSet};

/// Applies the command generated from `seed`, and checks the invariants of the state and of the transition.
fn step(state: &mut ClusterState, index: u64, seed: u64) -> (&'static str, Result<Outcome, Rejected>) {
    let command = walk::command(state, seed);
    assert_eq!(decode_command(&encode_command(&command)).unwrap(), command);
    if seed.is_multiple_of(4) {
        check_round_trip(state, &command);
    }
    let before = state.clone();
    let outcome = state.apply(index, &command);
    state.check().unwrap_or_else(|violation| panic!("{violation}\nafter {command:?}\nin {before:?}"));
    assert_eq!(state.applied_index(), index);
    let has_member = state.nodes().values().any(|member| member.incarnation > Incarnation(0));
    assert!(
        !has_member || state.metadata_version() >= before.metadata_version(),
        "the metadata version decreased\n{command:?}"
    );
    if outcome.is_err() {
        assert_eq!(state.digest(), before.digest(), "{outcome:?} changed something");
    }
    assert!(
        state.next_node_id() >= before.next_node_id() && state.next_tenant_id() >= before.next_tenant_id()
    );
    assert!(state.next_fencing_token() >= before.next_fencing_token());
    let changes = match &command.action {
        Action::Place { changes } => changes.as_slice(),
        _ => &[],
    };
    for (id, (new, old)) in (0..).map(PartitionId).zip(state.partitions().iter().zip(before.partitions())) {
        let kind = changes.iter().find(|change| change.partition == id).map(|change| change.kind);
        let fence = matches!(kind, Some(PlacementKind::Promote { to }) if old.primary == Some(to));
        check_transition(old, new, fence && outcome.is_ok());
    }
    check_users(&before, state, &command);
    check_models(&before, state, &command);
    for (id, member) in before.nodes() {
        assert!(state.node(*id).is_none_or(|now| now.incarnation >= member.incarnation));
    }
    (command.action.name(), outcome)
}

/// Returns true if the state has models, but every member that ever started has been removed. The metadata version then drops
/// too low to encode the models, but no node is left to write or read them.
fn is_abandoned(state: &ClusterState) -> bool {
    let has_member = state.nodes().values().any(|member| member.incarnation > Incarnation(0));
    !has_member && !state.models().is_empty()
}

/// Checks that the state and the command survive a round trip through the cluster's metadata version.
fn check_round_trip(state: &ClusterState, command: &MetaCommand) {
    let level = state.metadata_version();
    let written = state.encode_at(if is_abandoned(state) { predis_meta::VERSION } else { level }).unwrap();
    assert_eq!(encode_state(&decode_state(&written).unwrap()), encode_state(state));
    assert_eq!(decode_command(&command.encode_at(level).unwrap()).unwrap(), *command);
}

/// Checks how one command has changed a partition. `fence` is true if it promoted the current primary again.
fn check_transition(old: &PartitionState, new: &PartitionState, fence: bool) {
    let moved = u64::from(old.primary != new.primary || fence);
    assert_eq!(new.epoch.0, old.epoch.0 + moved, "the epoch counts changes of primary\n{old:?}\n{new:?}");
    let changed = u64::from((&old.in_sync, &old.replicas) != (&new.in_sync, &new.replicas));
    assert_eq!(new.version, old.version + changed, "the version counts changes of the set\n{old:?}\n{new:?}");
    if let Some(primary) = new.primary.filter(|_| moved > 0) {
        let promoted = old.in_sync.contains(&primary);
        let handed_over = old.primary.is_some() && new.in_sync == BTreeSet::from([primary]);
        let fits = promoted || handed_over || old.is_vacant();
        assert!(fits, "a primary out of nowhere\n{old:?}\n{new:?}");
    }
    let restarted = old.is_vacant() && old.epoch.0 > 0 && new.primary.is_some();
    assert_eq!(new.lost, old.lost + u64::from(restarted), "a loss is a restart\n{old:?}\n{new:?}");
}

/// Checks that a model's status only advances, except when a rollback returns a retired model to production.
fn check_models(before: &ClusterState, after: &ClusterState, command: &MetaCommand) {
    let is_rollback = matches!(&command.action, Action::RollBackModel { .. });
    for (id, now) in after.models() {
        let was = before.models().get(id).map_or(ModelStatus::Candidate, |model| model.status);
        let is_restored = (was, now.status) == (ModelStatus::Retired, ModelStatus::Production);
        assert!(now.status >= was || is_restored && is_rollback, "{was} became {}: {command:?}", now.status);
    }
}

/// Returns every token with its user, by hash.
fn tokens(state: &ClusterState) -> BTreeMap<&str, (&User, &Token)> {
    let all = state.users().values().flat_map(|user| user.tokens.iter().map(move |token| (user, token)));
    all.map(|(user, token)| (token.hash.as_str(), (user, token))).collect()
}

/// Checks that a command grants or revokes only the access that it names.
fn check_users(before: &ClusterState, after: &ClusterState, command: &MetaCommand) {
    let old = tokens(before);
    let new = tokens(after);
    let added: Vec<&str> = match &command.action {
        Action::CreateCluster { users, .. } => {
            users.iter().flat_map(|user| &user.tokens).map(|token| token.hash.as_str()).collect()
        }
        Action::CreateUser { user } => user.tokens.iter().map(|token| token.hash.as_str()).collect(),
        Action::AddToken { token, .. } => vec![&token.hash],
        _ => vec![],
    };
    for (hash, (user, token)) in &new {
        let Some((owner, previous)) = old.get(hash) else {
            assert!(added.contains(hash), "a token appeared that the command did not add: {command:?}");
            let end = token.expires_at_ms;
            assert!(
                end.is_none_or(|end| end > command.at_ms),
                "a new token has already expired: {command:?}"
            );
            continue;
        };
        assert_eq!(
            (&user.name, user.tenant),
            (&owner.name, owner.tenant),
            "a token changed its user: {command:?}"
        );
        let ends = |token: &Token| token.expires_at_ms.unwrap_or(u64::MAX);
        assert!(ends(token) <= ends(previous), "a token's expiry was extended: {command:?}");
    }
    for (hash, (user, token)) in &old {
        let is_intended = match &command.action {
            Action::RevokeToken { user: name, id } => *name == user.name && *id == token.id,
            Action::RemoveUser { name } => *name == user.name,
            Action::RemoveTenant { tenant, with_users } => *with_users && *tenant == user.tenant,
            Action::AddToken { user: name, others_expire_at_ms, .. } => {
                let end = token.expires_at_ms.into_iter().chain(*others_expire_at_ms).min();
                *name == user.name && end.is_some_and(|end| end <= command.at_ms)
            }
            _ => false,
        };
        assert!(new.contains_key(hash) || is_intended, "a valid token was removed: {command:?}");
    }
    for (name, now) in after.users() {
        let updated = matches!(&command.action, Action::UpdateUser { name: of, .. } if of == name);
        let permissions = |user: &User| (user.tenant, user.role, user.enabled);
        let same = before.users().get(name).is_none_or(|previous| permissions(previous) == permissions(now));
        assert!(same || updated, "what {name} may do changed: {command:?}");
    }
}

#[test]
fn a_state_with_a_model_outlives_its_last_member() {
    let seeds = [
        866622977780060280,
        4470454492883175698,
        4701369096275606856,
        5282348861692603117,
        14512897705798773062,
        7711431887634235544,
    ];
    let mut state = ClusterState::new();
    for (index, seed) in (1..).zip(seeds) {
        let _ = step(&mut state, index, seed);
    }
    assert!(!state.models().is_empty());
}

#[test]
fn a_walk_ends_before_an_older_node_boots_into_an_abandoned_state() {
    let seeds = [
        8365816447432098565,
        7515890887236161491,
        7100664230901057543,
        6553606949958080464,
        2618419600581738551,
        6432339327952609072,
        16862678413010011004,
        8550344355591408417,
        938793203478617640,
        7632520721969084794,
        2798264343585671343,
        17978813506825552088,
        10360390845040925566,
        6867321993309407056,
    ];
    let mut state = ClusterState::new();
    let is_reached = (1..).zip(seeds).any(|(index, seed)| {
        let _ = step(&mut state, index, seed);
        is_abandoned(&state)
    });
    assert!(is_reached);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn invariants_hold_and_nodes_agree(seeds in proptest::collection::vec(any::<u64>(), 1..150), reload in 0usize..150) {
        let mut state = ClusterState::new();
        let mut follower = ClusterState::new();
        for (at, &seed) in seeds.iter().enumerate() {
            let index = at as u64 + 1;
            let command = walk::command(&state, seed);
            let (_, outcome) = step(&mut state, index, seed);
            if at == reload {
                follower = decode_state(&encode_state(&follower)).unwrap();
            }
            prop_assert_eq!(follower.apply(index, &command), outcome);
            prop_assert_eq!(follower.digest(), state.digest());
            // No node is left to commit the boot of an older release, which could not read the models.
            if is_abandoned(&state) {
                break;
            }
        }
        prop_assert_eq!(encode_state(&follower), encode_state(&state));
    }

    #[test]
    fn no_bytes_panic_the_decoder(seed: u64, corruptions in proptest::collection::vec((any::<u32>(), any::<u8>()), 0..4)) {
        let mut bytes = encode_state(&samples::state_after(POPULATED));
        if seed % 2 == 0 {
            bytes = encode_command(&walk::command(&samples::state_after(POPULATED), seed));
        }
        for (at, byte) in corruptions {
            let at = at as usize % bytes.len();
            bytes[at] = byte;
        }
        if let Ok(state) = decode_state(&bytes) {
            prop_assert!(state.check().is_ok());
        }
        if let Ok(command) = decode_command(&bytes) {
            let mut state = samples::state_after(POPULATED);
            let _ = state.apply(POPULATED as u64 + 1, &command);
            prop_assert!(state.check().is_ok());
        }
    }
}

#[test]
fn random_walks_accept_and_reject_every_action() {
    let mut reached: BTreeMap<&str, [u32; 2]> = BTreeMap::new();
    let mut rng = SplitMix64::new(1);
    let mut lost = 0;
    let mut audited = 0;
    for _ in 0..20 {
        let mut state = ClusterState::new();
        for index in 1..=300 {
            let (action, outcome) = step(&mut state, index, rng.next_u64());
            reached.entry(action).or_default()[usize::from(outcome.is_ok())] += 1;
        }
        lost += state.partitions().iter().map(|partition| partition.lost).sum::<u64>();
        audited = audited.max(state.audit().len());
    }
    assert_eq!(reached.len(), 25, "{reached:?}");
    assert!(reached.values().all(|[rejected, accepted]| *rejected > 0 && *accepted > 0), "{reached:?}");
    assert!(lost > 0 && audited > 100, "lost {lost}, audited {audited}");
}

#[test]
fn an_index_is_applied_once() {
    let mut state = samples::state_after(3);
    let digest = state.digest();
    let command = walk::command(&state, 1);
    for index in 0..=3 {
        assert_eq!(state.apply(index, &command), Err(Rejected::AlreadyApplied { index, applied: 3 }));
    }
    assert_eq!((state.digest(), state.applied_index()), (digest, 3));
    state.skip_to(9);
    state.skip_to(5);
    assert_eq!((state.digest(), state.applied_index()), (digest, 9));
}

#[test]
fn the_audit_log_is_bounded_and_keeps_the_newest() {
    let mut state = samples::state_after(1);
    let weight = samples::actions().into_iter().find(|action| action.name() == "set_weight").unwrap();
    let boot = samples::actions().into_iter().take(3).skip(1);
    let commands = boot.chain(std::iter::repeat_n(weight, MAX_AUDIT_ENTRIES + 5));
    for (index, action) in (2..).zip(commands) {
        state.apply(index, &samples::command(action)).unwrap();
    }
    state.check().unwrap();
    assert_eq!(state.audit().len(), MAX_AUDIT_ENTRIES);
    assert_eq!(state.audit().back().unwrap().index, state.applied_index());
}
