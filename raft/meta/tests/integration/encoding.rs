//! Holds the encoding of the present version against files: `encoding/v8/{state,commands/NAME}.json`.
//!
//! `PREDIS_BLESS=1` writes them anew, which is for a version that was not released yet. After that, what changes its files
//! makes a new one, which gets its own (see `src/version.rs`).

use crate::files::compare;
use crate::samples::{FULL, actions, command, create, replica, state_after, user};
use predis_meta::{
    Action, ClusterState, DecodeError, InSyncChange, NewToken, OLDEST_WRITTEN, PlacementChange,
    PlacementKind, UserRole, VERSION, decode_command, decode_state, encode_command, encode_state,
    limits::{MAX_FOUNDING_USERS, MAX_PLACEMENT_CHANGES, MAX_SEATS},
};
use predis_types::{
    Epoch, Incarnation, NodeId, PartitionId, Replica,
    limits::{MAX_COPIES, MAX_TOKENS},
};
use std::collections::BTreeSet;

/// The names of all actions there are, as the decoder lists them when it meets one it does not know.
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
        // The second placement is there to make the sequence acceptable; the first one is the sample.
        if written.insert(name) {
            compare(&format!("v8/commands/{name}.json"), &bytes);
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
    // Before things are given back and removed, so that there is something of everything.
    compare("v8/state.json", &encode_state(&state_after(FULL)));
}

#[test]
fn a_newer_version_is_refused_by_name() {
    let body = String::from_utf8(encode_state(&ClusterState::new())).unwrap();
    let newer = body.replace(&format!("\"version\":{VERSION}"), "\"version\":9");
    assert_ne!(body, newer);
    let error = decode_state(newer.as_bytes()).unwrap_err();
    assert!(matches!(error, DecodeError::TooNew { found: 9, newest: VERSION }));
    let words = "the data has metadata version 9, but this release reads versions up to 8: upgrade this node";
    assert_eq!(error.to_string(), words);
    let error = decode_command(br#"{"version":10,"body":{}}"#).unwrap_err();
    assert!(matches!(error, DecodeError::TooNew { found: 10, newest: VERSION }));
}

#[test]
fn unknown_fields_are_refused_wherever_they_are() {
    let bytes = encode_state(&state_after(FULL));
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
fn a_state_that_breaks_a_rule_is_refused() {
    let bytes = String::from_utf8(encode_state(&state_after(FULL))).unwrap();
    for (from, to, broken) in [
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
        assert!(error.starts_with("inconsistent state: ") && error.contains(broken), "{to}: {error}");
    }
}

#[test]
fn users_without_a_cluster_are_refused() {
    let body = String::from_utf8(encode_state(&ClusterState::new())).unwrap();
    let user = r#""users":{"a":{"name":"a","tenant":0,"role":"admin","enabled":true,"tokens":[],"created_at_ms":1}}"#;
    let changed = body.replace("\"users\":{}", user);
    let error = decode_state(changed.as_bytes()).unwrap_err().to_string();
    assert_eq!(error, "inconsistent state: the metadata has entries but no cluster");
}

/// An entry of the log holds the command as a text within JSON, in 116 KiB.
fn bytes_of_entry(action: Action) -> usize {
    let text = String::from_utf8(encode_command(&command(action))).unwrap();
    serde_json::to_string(&text).unwrap().len()
}

#[test]
fn as_many_in_sync_changes_as_allowed_fit_into_an_entry() {
    let copies = 9001..=9000 + u64::from(MAX_COPIES);
    let change = |partition| InSyncChange {
        partition: PartitionId(partition),
        epoch: Epoch(1_000_000_000),
        version: 1_000_000_000,
        in_sync: copies.clone().map(|node| replica(node, 1_000_000_000)).collect(),
    };
    let changes = (0..MAX_PLACEMENT_CHANGES as u16).map(change).collect();
    let bytes = bytes_of_entry(Action::ChangeInSync { changes });
    assert!(bytes < 112 * 1024, "{bytes}");
}

#[test]
fn nothing_is_written_for_those_who_read_no_release() {
    // Before there are models and former replicas, which the oldest version cannot express.
    let (state, founding) = (state_after(5), command(create(4)));
    assert_eq!(state_after(15).encode_at(6).unwrap_err().what, "which nodes last held a partition");
    for level in [OLDEST_WRITTEN, VERSION + 1] {
        assert!(decode_state(&state.encode_at(level).unwrap()).is_ok());
        assert_eq!(decode_command(&founding.encode_at(level).unwrap()).unwrap(), founding);
    }
    let words = "metadata version 3 cannot record anything, and some members of this cluster read no newer \
                 version: upgrade them";
    assert_eq!(founding.encode_at(3).unwrap_err().to_string(), words);
    assert_eq!(state.encode_at(3).unwrap_err().to_string(), words);
}

#[test]
fn the_largest_placement_and_the_largest_founding_fit_into_an_entry() {
    let to = Replica { node: NodeId(u64::MAX), incarnation: Incarnation(u64::MAX) };
    let change = PlacementChange {
        partition: PartitionId(16383),
        epoch: Epoch(u64::MAX),
        version: u64::MAX,
        replicas: vec![to.node; MAX_SEATS],
        kind: PlacementKind::HandOver { from: to, to },
    };
    let largest = Action::Place { changes: vec![change; MAX_PLACEMENT_CHANGES] };
    assert!(encode_command(&command(largest)).len() < 128 * 1024);
    let mut founding = create(16384);
    if let Action::CreateCluster { users, .. } = &mut founding {
        let long = |number: usize| format!("{number:064}");
        let token = |number| NewToken { id: long(number), hash: long(number), expires_at_ms: Some(u64::MAX) };
        let tokens = |of: usize| (0..MAX_TOKENS).map(|number| token(of * MAX_TOKENS + number)).collect();
        let founded = |number| user(&long(number), 0, UserRole::ReadWrite, tokens(number));
        *users = (0..MAX_FOUNDING_USERS).map(founded).collect();
    }
    ClusterState::new().apply(1, &command(founding.clone())).unwrap();
    let bytes = bytes_of_entry(founding);
    assert!(bytes < 112 * 1024, "{bytes} leave no room for settings");
}
