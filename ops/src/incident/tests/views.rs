//! What the console is given about incidents.

use super::*;
use crate::{
    incident::views::{DetailView, ListView},
    series::TimeRange,
};
use serde_json::{Value, json};

fn detail(cluster: &Cluster) -> Value {
    json!(DetailView::new(&cluster.incidents, &cluster.all()[0], &cluster.rules, cluster.at))
}

#[test]
fn the_detail_explains_an_anomaly_and_charts_its_series() {
    let mut cluster = Cluster::trained();
    cluster.rules = parse_rules(Config::DEFAULT);
    cluster.set("tenant_evictions/shop", 1200.0);
    cluster.poll(3);
    let began = cluster.at;
    cluster.poll(4);

    let view = detail(&cluster);
    assert_eq!(view["title"], "Memory full: shop");
    assert_eq!(view["summary"], "Evictions of tenant shop rose from 0/s to 1.20k/s.");
    assert_eq!(view["affected"], json!([{"kind": "tenant", "name": "shop"}]));
    assert_eq!(view["next_escalation"], began + 900.0);
    assert_eq!(view["timeline"][0]["kind"], "anomaly");
    assert_eq!(view["rules"].as_array().unwrap().len(), 1);
    assert_eq!(view["rules"][0]["action"], "raise-budget");
    assert_eq!(view["chart_range"], json!({"from": began - 300.0, "to": cluster.at}));
    let charts = json!([
        {"series": "tenant_evictions/shop", "title": "Evictions of tenant shop", "unit": "per_second", "baseline": 0.0},
        {"series": "hit_ratio", "title": "Hit ratio", "unit": "ratio", "baseline": null},
    ]);
    assert_eq!(view["charts"], charts);

    cluster.set("tenant_evictions/shop", 0.0);
    cluster.poll(200);
    let view = detail(&cluster);
    assert_eq!(view["next_escalation"], Value::Null);
    assert_eq!(view["chart_range"]["to"], view["ended"].as_f64().unwrap() + 300.0);
}

#[test]
fn the_list_and_the_markers_show_every_incident() {
    let mut cluster = Cluster::new();
    cluster.rules = parse_rules("[[rule]]\nwhen = 'node-down'\naction = 'forget'");
    cluster.poll(1);
    cluster.status.partitions_lost = 1;
    cluster.poll(20);
    cluster.kill(2);
    cluster.poll(1);
    cluster.incidents.take_due_rules(cluster.at, &cluster.rules, true);

    let view = json!(ListView::new(&cluster.incidents, &cluster.rules, cluster.at));
    assert_eq!([&view["incidents"][0]["state"], &view["incidents"][1]["state"]], ["open", "resolved"]);
    assert!(view["incidents"][0]["summary"].as_str().unwrap().starts_with("node-2 is down"));
    assert_eq!(view["rules"][0]["dry_run"], true);
    assert_eq!(view["rules"][0]["last_run"], cluster.at);

    let links = |from: f64| {
        let markers = cluster.incidents.markers(TimeRange { from: START + from, to: cluster.at }, cluster.at);
        Vec::from_iter(markers.into_iter().filter_map(|marker| marker.link))
    };
    assert_eq!(links(30.0), ["/incidents/1", "/incidents/2"]);
    assert_eq!(links(80.0), ["/incidents/2"]);
}
