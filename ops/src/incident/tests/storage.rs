//! Incidents survive a restart, stay bounded, and are imported from a JSON state file.

use super::*;
use crate::incident::{
    journal::{KEPT_ENTRIES, KEPT_INCIDENTS},
    record::{IncidentId, State},
};
use serde_json::{Value, json};

#[test]
fn an_open_anomaly_continues_after_a_restart_and_ends_when_it_recovers() {
    let mut cluster = Cluster::trained();
    cluster.rules = parse_rules("[[rule]]\nwhen = 'tenant-burst'\naction = 'throttle'");
    cluster.set("tenant_reads/shop", 4000.0);
    cluster.poll(3);
    let before = cluster.all();
    cluster.restart_ops();
    assert_eq!(cluster.all(), before);
    assert!(cluster.incidents.take_due_rules(cluster.at, &cluster.rules, true).is_empty());

    cluster.poll(30);
    assert_eq!(cluster.all(), before);
    assert_eq!(cluster.incidents.take_due_rules(cluster.at, &cluster.rules, true).len(), 1);
    cluster.set("tenant_reads/shop", 800.0);
    cluster.poll(8);
    assert_eq!(cluster.log(), ["resolved"]);
}

#[test]
fn old_incidents_are_removed_from_the_store_and_ids_are_not_reused() {
    let mut cluster = Cluster::new();
    cluster.kill(3);
    for _ in 0..KEPT_INCIDENTS + 5 {
        cluster.poll(1);
        cluster.start(2);
        cluster.poll(9);
    }
    cluster.restart_ops();
    let ids: Vec<u64> = cluster.all().iter().map(|incident| incident.id.0).collect();
    assert_eq!(ids, Vec::from_iter([1].into_iter().chain(7..=206)));
    let entry_count: usize = cluster.all().iter().map(|incident| incident.timeline.len()).sum();
    assert_eq!(cluster.store.table::<Value>("incident_events").load().len(), entry_count);
    assert_eq!(cluster.incidents.journal().next_id(cluster.at), IncidentId(207));
}

#[test]
fn a_long_timeline_keeps_its_beginning_and_its_end() {
    let mut cluster = Cluster::new();
    cluster.kill(3);
    cluster.poll(1);
    for number in 1..120 {
        cluster.incidents.record(IncidentId(1), cluster.at, Event::DryRun { action: number.to_string() });
    }
    assert_eq!(cluster.log().len(), 120);
    cluster.restart_ops();
    let numbers: Vec<u32> = cluster.all()[0].timeline.iter().map(|entry| entry.number).collect();
    assert_eq!(numbers.len(), KEPT_ENTRIES);
    assert_eq!(numbers, Vec::from_iter((0..25).chain(95..120)));
}

fn state_file() -> Value {
    let at = |offset_s: f64| START + offset_s;
    json!({
        "incidents": {"all": [
            {
                "cause": "node-down", "subject": "node-2", "began": at(-100.0), "ended": null, "series": {},
                "story": [
                    [at(-100.0), "node-2 is down: its lease expired, and its partitions fail over to other nodes"],
                    [at(-95.0), "dry run: would forget node-2"],
                    [at(-90.0), "could not drain node-2: permission denied: not an admin"],
                    [at(-85.0), "escalated: open for 15 s"],
                ],
                "escalated": at(-85.0), "told": 4,
            },
            {
                "cause": "memory-full", "subject": "shop", "began": at(-900.0), "ended": at(-700.0),
                "series": {"hit_ratio": 0.9, "tenant_evictions/shop": 0.5},
                "story": [
                    [at(-900.0), "tenant_evictions/shop is 1.20k (baseline 0.500)"],
                    [at(-850.0), "cannot remediate: tenant shop does not exist"],
                    [at(-800.0), "remediation: raise the memory budget of shop to 4194304 bytes"],
                    [at(-700.0), "resolved"],
                ],
                "escalated": null, "told": 4,
            },
        ]},
        "acts": [[at(-95.0), 0], [at(-90.0), 1]],
    })
}

#[test]
fn imported_incidents_have_typed_events_and_the_same_json_as_before() {
    let store = Store::in_memory();
    let file = state_file();
    Incidents::open(&store, Some(&file));
    let mut incidents = Incidents::open(&store, Some(&file));
    assert_eq!(incidents.take_events(), []);
    assert_eq!(incidents.journal().runs().count(), 2);

    let mut expected = file["incidents"]["all"].clone();
    for (index, id, state) in [(0, 2, State::Escalated), (1, 1, State::Resolved)] {
        expected[index]["id"] = json!(id);
        expected[index]["state"] = json!(state);
    }
    assert_eq!(json!(incidents.legacy_json()), expected);

    let entries = incidents.journal().all().flat_map(|incident| &incident.timeline);
    let kinds: Vec<Value> = entries.map(|entry| json!(entry.event)["kind"].clone()).collect();
    let expected =
        "observed cannot_remediate remediated resolved observed dry_run remediation_failed escalated";
    assert_eq!(kinds, Vec::from_iter(expected.split(' ')));
}

#[test]
fn imported_runs_keep_their_cool_down_unless_they_were_dry_runs() {
    let mut cluster = Cluster::new();
    cluster.incidents = Incidents::open(&cluster.store, Some(&state_file()));
    let rule = |action| format!("[[rule]]\nwhen = 'node-down'\naction = '{action}'\ndry_run = false\n");
    cluster.rules = parse_rules(&(rule("forget") + &rule("drain")));
    cluster.kill(2);
    let mut runs = Vec::new();
    for _ in 0..50 {
        cluster.poll(1);
        let due = cluster.incidents.take_due_rules(cluster.at, &cluster.rules, true);
        runs.extend(due.iter().map(|due| format!("{} at {}", due.action, cluster.at - START)));
    }
    assert_eq!(runs, ["forget at 5", "drain at 210"]);
    assert_eq!(cluster.log(), [""; 0]);
}

#[test]
fn damaged_parts_of_a_state_file_are_skipped() {
    let mut file = state_file();
    file["incidents"]["all"][0]["cause"] = json!("fire");
    file["acts"] = json!("none");
    assert_eq!(Incidents::open(&Store::in_memory(), Some(&file)).journal().all().count(), 1);
    assert_eq!(Incidents::open(&Store::in_memory(), Some(&json!([]))).journal().all().count(), 0);
}
