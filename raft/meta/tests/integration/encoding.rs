//! Compares the current version's encoding with the golden files `encoding/v9/{state,commands/NAME}.json`.
//!
//! `PREDIS_BLESS=1` rewrites them, which is allowed only until the version is released. After that, a change of the encoding
//! needs a new version with its own files (see `src/version.rs`).

use crate::files::compare;
use crate::samples::{POPULATED, actions, command, create, replica, state_after, user};
use predis_meta::{
    Action, ClusterState, DecodeError, InSyncChange, NewToken, OLDEST_WRITTEN, PlacementChange,
    PlacementKind, UserRole, VERSION, decode_command, decode_state, encode_command, encode_state,
    limits::{MAX_ASSIGNED_REPLICAS, MAX_INITIAL_USERS, MAX_PLACEMENT_CHANGES},
};
use predis_types::{
    Epoch, Incarnation, NodeId, PartitionId, Replica,
    limits::{MAX_COPIES, MAX_TOKENS},
};
use std::collections::BTreeSet;

/// Returns the names of all actions, taken from serde's error message for an unknown variant.
fn known_actions() -> BTreeSet<String> {
    let error = serde_json::from_str::<Action>(r#"{"no_such_action":{}}"#).unwrap_err().to_string();
    let (_, list) = error.split_once("expected one of").expect("a list of variants");
    list.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

#[test]
fn every_command_is_written_as_in_its_file() {
    let samples = actions();
    let sampled: BTreeSet<String> = samples.iter().map(|action| action.name().to_owned()).collect();
    assert_eq!(sampled, known_actions(), "an action without a sample, or with another name in the encoding");
    let mut written = BTreeSet::new();
    for action in samples {
        let name = action.name();
        let sample = command(action);
        let bytes = encode_command(&sample);
        assert_eq!(decode_command(&bytes).unwrap(), sample);
        // Some actions occur twice to keep the sequence valid. Only the first has a golden file.
        if written.insert(name) {
            compare(&format!("v9/commands/{name}.json"), &bytes);
        }
    }
}

#[test]
fn a_state_is_written_as_in_its_file_and_read_back_equal() {
    for count in 0..=actions().len() {
        let state = state_after(count);
        let again = decode_state(&encode_state(&state)).unwrap();
        assert_eq!(encode_state(&again), encode_state(&state));
        assert_eq!((again.digest(), again.applied_index()), (state.digest(), state.applied_index()));
    }
    // Use the state before the removals, which has an entry of every kind.
    compare("v9/state.json", &encode_state(&state_after(POPULATED)));
}

#[test]
fn a_newer_version_is_rejected_with_its_number() {
    let body = String::from_utf8(encode_state(&ClusterState::new())).unwrap();
    let newer = body.replace(&format!("\"version\":{VERSION}"), "\"version\":10");
    assert_ne!(body, newer);
    let error = decode_state(newer.as_bytes()).unwrap_err();
    assert!(matches!(error, DecodeError::TooNew { found: 10, newest: VERSION }));
    let message =
        "the data has metadata version 10, but this release reads versions up to 9: upgrade this node";
    assert_eq!(error.to_string(), message);
    let error = decode_command(br#"{"version":11,"body":{}}"#).unwrap_err();
    assert!(matches!(error, DecodeError::TooNew { found: 11, newest: VERSION }));
}

#[test]
fn unknown_fields_are_rejected_at_every_depth() {
    let bytes = encode_state(&state_after(POPULATED));
    let value: serde_json::Value = serde_json::from_slice(&bytes).unwrap();
    let places = [
        "",
        "/body",
        "/body/cluster",
        "/body/nodes/1",
        "/body/nodes/1/addrs",
        "/body/partitions/0",
        "/body/partitions/0/primary",
        "/body/tenants/1",
        "/body/tenants/1/settings",
        "/body/users/ann",
        "/body/users/ann/tokens/0",
        "/body/roles/trainer",
        "/body/models/0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a",
        "/body/audit/0",
    ];
    for place in places {
        let mut changed = value.clone();
        let object = changed.pointer_mut(place).unwrap_or_else(|| panic!("{place}")).as_object_mut().unwrap();
        object.insert("surprise".into(), 1.into());
        let error = decode_state(changed.to_string().as_bytes()).unwrap_err().to_string();
        assert!(error.contains("unknown field `surprise`"), "{place}: {error}");
    }
    for action in actions() {
        let mut changed: serde_json::Value =
            serde_json::from_slice(&encode_command(&command(action))).unwrap();
        let fields = changed["body"]["action"].as_object_mut().unwrap().values_mut().next().unwrap();
        fields.as_object_mut().unwrap().insert("surprise".into(), 1.into());
        let error = decode_command(changed.to_string().as_bytes()).unwrap_err().to_string();
        assert!(error.contains("unknown field `surprise`"), "{error}");
    }
}

#[test]
fn a_state_that_violates_an_invariant_is_rejected() {
    let bytes = String::from_utf8(encode_state(&state_after(POPULATED))).unwrap();
    for (from, to, violation) in [
        ("\"incarnation\":3},\"replicas\"", "\"incarnation\":2},\"replicas\"", "partition 0: primary 2/2"),
        ("\"next_node_id\":3", "\"next_node_id\":2", "node 2 has an id that was not issued"),
        ("\"replicas\":[1,2]", "\"replicas\":[1,1]", "partition 3: assigned replicas"),
        ("\"replicas\":[1,2]", "\"replicas\":[1,9]", "partition 3: a replica is assigned to node 9"),
        (
            "\"replicas\":[1,2]",
            "\"replicas\":[2,1]",
            "partition 3: primary 1/1 is not the first assigned replica",
        ),
        ("\"status\":\"up\"", "\"status\":\"down\"", "is in sync, but not live"),
        ("\"partitions\":4", "\"partitions\":8", "4 partitions instead of 8"),
        ("\"next_fencing_token\":2", "\"next_fencing_token\":1", "role trainer: token 1 was not issued"),
        ("\"applied_index\":17", "\"applied_index\":2", "was not applied"),
        ("\"name\":\"shop\"", "\"name\":\"default\"", "two tenants are named default"),
        ("\"ann\":{\"name\":\"ann\"", "\"ann\":{\"name\":\"bob\"", "user ann is stored with name bob"),
        ("\"name\":\"ann\",\"tenant\":1", "\"name\":\"ann\",\"tenant\":7", "user ann: there is no tenant 7"),
        ("\"id\":\"new\"", "\"id\":\"me\"", "user ann has two tokens named me"),
        (&"0b".repeat(32), &"ff".repeat(32), "user root: token first exists twice"),
    ] {
        let changed = bytes.replacen(from, to, 1);
        assert_ne!(changed, bytes, "{from} is not there");
        let error = decode_state(changed.as_bytes()).unwrap_err().to_string();
        assert!(error.starts_with("inconsistent state: ") && error.contains(violation), "{to}: {error}");
    }
}

#[test]
fn users_without_a_cluster_are_rejected() {
    let body = String::from_utf8(encode_state(&ClusterState::new())).unwrap();
    let user = r#""users":{"a":{"name":"a","tenant":0,"role":"admin","enabled":true,"tokens":[],"created_at_ms":1}}"#;
    let changed = body.replace("\"users\":{}", user);
    let error = decode_state(changed.as_bytes()).unwrap_err().to_string();
    assert_eq!(error, "inconsistent state: the metadata has entries but no cluster");
}

/// Returns a command's size in a Raft log entry, which embeds it as a JSON string and is limited to 116 KiB.
fn entry_size(action: Action) -> usize {
    let text = String::from_utf8(encode_command(&command(action))).unwrap();
    serde_json::to_string(&text).unwrap().len()
}

#[test]
fn as_many_in_sync_changes_as_allowed_fit_into_an_entry() {
    let nodes = 9001..=9000 + u64::from(MAX_COPIES);
    let change = |partition| InSyncChange {
        partition: PartitionId(partition),
        epoch: Epoch(1_000_000_000),
        version: 1_000_000_000,
        in_sync: nodes.clone().map(|node| replica(node, 1_000_000_000)).collect(),
    };
    let changes = (0..MAX_PLACEMENT_CHANGES as u16).map(change).collect();
    let bytes = entry_size(Action::ChangeInSync { changes });
    assert!(bytes < 112 * 1024, "{bytes}");
}

#[test]
fn encoding_fails_below_the_oldest_released_version() {
    // Before there are models and former replicas, which the oldest version cannot express.
    let state = state_after(5);
    let bootstrap = command(create(4));
    assert_eq!(state_after(15).encode_at(6).unwrap_err().what, "which nodes last held a partition");
    for level in [OLDEST_WRITTEN, VERSION + 1] {
        assert!(decode_state(&state.encode_at(level).unwrap()).is_ok());
        assert_eq!(decode_command(&bootstrap.encode_at(level).unwrap()).unwrap(), bootstrap);
    }
    let message = "metadata version 3 cannot record anything, and some members of this cluster read no newer \
                 version: upgrade them";
    assert_eq!(bootstrap.encode_at(3).unwrap_err().to_string(), message);
    assert_eq!(state.encode_at(3).unwrap_err().to_string(), message);
}

#[test]
fn the_largest_placement_and_bootstrap_commands_fit_into_an_entry() {
    let to = Replica { node: NodeId(u64::MAX), incarnation: Incarnation(u64::MAX) };
    let change = PlacementChange {
        partition: PartitionId(16383),
        epoch: Epoch(u64::MAX),
        version: u64::MAX,
        replicas: vec![to.node; MAX_ASSIGNED_REPLICAS],
        kind: PlacementKind::HandOver { from: to, to },
    };
    let largest = Action::Place { changes: vec![change; MAX_PLACEMENT_CHANGES] };
    assert!(encode_command(&command(largest)).len() < 128 * 1024);
    let mut bootstrap = create(16384);
    if let Action::CreateCluster { users, .. } = &mut bootstrap {
        let long = |number: usize| format!("{number:064}");
        let token = |number| NewToken { id: long(number), hash: long(number), expires_at_ms: Some(u64::MAX) };
        let tokens = |of: usize| (0..MAX_TOKENS).map(|number| token(of * MAX_TOKENS + number)).collect();
        let initial_user = |number| user(&long(number), 0, UserRole::ReadWrite, tokens(number));
        *users = (0..MAX_INITIAL_USERS).map(initial_user).collect();
    }
    ClusterState::new().apply(1, &command(bootstrap.clone())).unwrap();
    let bytes = entry_size(bootstrap);
    assert!(bytes < 112 * 1024, "{bytes} leave no room for settings");
}
