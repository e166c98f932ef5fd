//! Compatibility tests: data that any release has written must always decode to the same values.
//!
//! ```text
//! encoding/vN/log.jsonl    the commands that a cluster of the first release with version N committed, one per line
//! ```
//! These logs are never regenerated.

use crate::files;
use crate::files::read;
use predis_meta::{
    Action, ClusterState, DecodeError, MetaCommand, TenantSettings, decode_command, decode_state,
};
use std::fs;

fn log(version: &str) -> Vec<(String, MetaCommand)> {
    let text = String::from_utf8(read(&format!("{version}/log.jsonl"))).unwrap();
    text.lines().map(|line| (line.to_owned(), decode_command(line.as_bytes()).unwrap())).collect()
}

/// In this log, node 3 joins and leaves, node 2 fails and returns, and a tenant and its user are created and removed.
#[test]
fn replaying_the_version_4_log_reproduces_its_cluster() {
    let mut state = ClusterState::new();
    for (index, (_, command)) in (1..).zip(&log("v4")) {
        // The log contains a stale proposal from a primary, which is rejected.
        let _ = state.apply(index, command);
        state.check().unwrap();
    }
    // The expected values are what `predis ctl cluster status` reported on the original cluster.
    let members = state.nodes().values().map(|member| {
        let id = member.id.0;
        let incarnation = member.incarnation.0;
        let metrics = member.addrs.metrics.as_str();
        (id, incarnation, metrics, member.weight, member.metadata_version)
    });
    let expected = [(1, 1, "127.0.0.1:28671", 100, 4), (2, 2, "127.0.0.1:28672", 200, 4)];
    assert_eq!(members.collect::<Vec<_>>(), expected);
    let partitions = state.partitions().iter().map(|partition| {
        (partition.epoch.0, partition.primary.unwrap().node.0, partition.in_sync.len(), partition.lost)
    });
    assert_eq!(partitions.collect::<Vec<_>>(), [(5, 1, 2, 0), (7, 2, 2, 0), (4, 2, 2, 0), (5, 1, 2, 0)]);
    assert_eq!((state.tenants().len(), state.users().len(), state.metadata_version()), (1, 1, 4));
}

/// The first release wrote its bootstrap command as version 3 (see `src/version/v4/bootstrap.rs`).
#[test]
fn the_version_4_log_round_trips_except_for_its_bootstrap_command() {
    for (number, (line, command)) in log("v4").into_iter().enumerate() {
        let written = String::from_utf8(command.encode_at(4).unwrap()).unwrap();
        if number > 0 {
            assert_eq!(written, line);
            continue;
        }
        assert!(matches!(command.action, Action::CreateCluster { .. }));
        assert!(line.starts_with(r#"{"version":3,"#) && written.starts_with(r#"{"version":4,"#));
        assert_eq!(decode_command(written.as_bytes()).unwrap(), command);
    }
}

/// Every golden command and state of an earlier version decodes, and encodes to the same bytes in that version.
#[test]
fn earlier_versions_round_trip() {
    for level in [4, 5, 6, 7, 8] {
        for file in fs::read_dir(files::path(&format!("v{level}/commands"))).unwrap() {
            let text = fs::read_to_string(file.unwrap().path()).unwrap();
            let command = decode_command(text.as_bytes()).unwrap();
            assert_eq!(String::from_utf8(command.encode_at(level).unwrap()).unwrap() + "\n", text);
        }
        let text = String::from_utf8(read(&format!("v{level}/state.json"))).unwrap();
        let state = decode_state(text.as_bytes()).unwrap();
        assert_eq!(state.models().is_empty(), level == 4);
        assert_eq!(String::from_utf8(state.encode_at(level).unwrap()).unwrap() + "\n", text);
        let libraries = decode_command(&read("v6/commands/change_libraries.json")).unwrap();
        let unsupported = libraries.encode_at(level).err().map(|error| error.what);
        assert_eq!(unsupported, (level < 6).then_some("functions"));
        let stopping = decode_command(&read("v7/commands/stopping.json")).unwrap();
        let unsupported = stopping.encode_at(level).err().map(|error| error.what);
        assert_eq!(unsupported, (level < 7).then_some("that a node is stopping"));
        let depose = decode_command(&read("v8/commands/depose.json")).unwrap();
        let unsupported = depose.encode_at(level).err().map(|error| error.what);
        assert_eq!(unsupported, (level < 8).then_some("that a primary is deposed"));
        let change_users = decode_command(&read("v8/commands/change_users.json")).unwrap();
        let unsupported = change_users.encode_at(level).err().map(|error| error.what);
        assert_eq!(unsupported, (level < 8).then_some("ACL rules"));
    }
}

#[test]
fn failing_disks_full_caches_and_indexes_wait_for_version_8() {
    for (name, what) in [
        ("set_disk_failing", "that a node's disk is failing"),
        ("set_full_cache", "that a tenant is a full cache"),
        ("set_index", "search indexes"),
    ] {
        let command = decode_command(&read(&format!("v8/commands/{name}.json"))).unwrap();
        let mut state = decode_state(&read("v8/state.json")).unwrap();
        state.apply(state.applied_index() + 1, &command).unwrap();
        for level in 4..8 {
            assert_eq!(command.encode_at(level).unwrap_err().what, what);
            assert_eq!(state.encode_at(level).unwrap_err().what, what);
        }
        assert_eq!(decode_state(&state.encode_at(8).unwrap()).unwrap().digest(), state.digest());
    }
}

#[test]
fn a_tenants_objective_waits_for_version_8() {
    let change = |settings: &mut TenantSettings| settings.objective = predis_meta::TenantObjective::Hits;
    assert_waits_for_version_8(change, "a tenant's objective");
}

#[test]
fn a_tenants_cross_slot_setting_waits_for_version_8() {
    let change = |settings: &mut TenantSettings| settings.cross_slot = predis_meta::CrossSlot::Off;
    assert_waits_for_version_8(change, "a tenant's cross-slot setting");
}

fn assert_waits_for_version_8(change: fn(&mut TenantSettings), what: &str) {
    let mut state = decode_state(&read("v8/state.json")).unwrap();
    let tenant = state.tenants().values().next().unwrap();
    let mut settings = tenant.settings.clone();
    change(&mut settings);
    let action = Action::UpdateTenant { tenant: tenant.id, settings, expect: None };
    let command = MetaCommand { at_ms: 1, actor: "cli".into(), action };
    state.apply(state.applied_index() + 1, &command).unwrap();
    for level in 4..8 {
        assert_eq!(command.encode_at(level).unwrap_err().what, what);
        assert_eq!(state.encode_at(level).unwrap_err().what, what);
    }
    assert_eq!(decode_state(&state.encode_at(8).unwrap()).unwrap().digest(), state.digest());
}

#[test]
fn the_source_of_a_model_waits_for_version_8_and_outlives_the_document() {
    let id = "cd".repeat(32);
    let command = |action| MetaCommand { at_ms: 1, actor: "cli".into(), action };
    let add = command(Action::AddModel {
        id: id.clone(),
        tenant: Default::default(),
        document: "{}".into(),
        source: "a trace".into(),
    });
    let reject = command(Action::RefuseModel { id: id.clone(), reason: "it is worse".into() });
    let mut state = decode_state(&read("v8/state.json")).unwrap();
    state.apply(state.applied_index() + 1, &add).unwrap();
    state.apply(state.applied_index() + 1, &reject).unwrap();
    for level in 4..8 {
        assert_eq!(add.encode_at(level).unwrap_err().what, "the source of a model");
        assert_eq!(state.encode_at(level).unwrap_err().what, "the source of a model");
    }
    let stored = decode_state(&state.encode_at(8).unwrap()).unwrap();
    assert_eq!(stored.models()[&id].document, None);
    assert_eq!(stored.models()[&id].source, "a trace");
}

#[test]
fn models_require_version_5() {
    let action = Action::PromoteModel { id: "0a".repeat(32), reason: "it is better".into() };
    let command = MetaCommand { at_ms: 1, actor: "cli".into(), action };
    let error = command.encode_at(4).unwrap_err().to_string();
    assert!(error.contains("cannot record changes to models"), "{error}");
    assert_eq!(decode_command(&command.encode_at(5).unwrap()).unwrap(), command);
}

#[test]
fn unreleased_versions_are_rejected() {
    let state = String::from_utf8(read("v4/state.json")).unwrap();
    for version in 0..4 {
        let older = state.replacen("\"version\":4", &format!("\"version\":{version}"), 1);
        let error = decode_state(older.as_bytes()).unwrap_err();
        assert_eq!(error.to_string(), format!("metadata version {version} was never written by any release"));
    }
    let boot = String::from_utf8(read("v4/commands/boot.json")).unwrap();
    let error = decode_command(boot.replacen("\"version\":4", "\"version\":3", 1).as_bytes()).unwrap_err();
    assert!(matches!(error, DecodeError::Malformed { version: 3, .. }), "{error}");
}
