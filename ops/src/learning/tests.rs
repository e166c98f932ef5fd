//! Tests of the series, the events, the lineage and the views, from the nodes' metrics pages and replies.

use super::{views::Readiness, *};
use crate::{markers::Tone, series::Signals};
use axum::http::StatusCode;
use predis_learn::evidence::Evidence;
use predis_proto::admin::{
    self, ConfidenceInterval, ExperimentPoint, ExperimentReport, ModelOrigin, ModelTrial, Tenant,
};
use serde_json::{Value, json};

const ALWAYS: TimeRange = TimeRange { from: 0.0, to: 1e10 };

/// One node's metrics for one tenant.
#[derive(Clone, Copy, Default)]
struct Node {
    hits: u64,
    misses: u64,
    evictions: u64,
    sampled_reads: u64,
    /// `None` on a node of an older release.
    lru_extra_hits: Option<i64>,
    drifts: u64,
    ages: f64,
    detected_ages: f64,
    fallback: Option<&'static str>,
}

impl Node {
    fn page(&self, tenant: &str) -> String {
        let line = |name: &str, labels: &str, value: f64| {
            format!("predis_{name}{{tenant=\"{tenant}\"{labels}}} {value}\n")
        };
        let mut page = [
            line("keyspace_hits_total", "", self.hits as f64),
            line("keyspace_misses_total", "", self.misses as f64),
            line("evicted_keys_total", "", self.evictions as f64),
            line("shadow_requests_total", ",policy=\"lru\"", self.sampled_reads as f64),
            line("shadow_requests_total", ",policy=\"candidate\"", 0.0),
            line("drifts_total", "", self.drifts as f64),
            line("drift_score", ",test=\"ages\"", self.ages),
            line("drift_detected_score", ",test=\"ages\"", self.detected_ages),
            line("drift_detected_score", ",test=\"loss\"", 0.01),
            line("policy_stands_in", "", f64::from(u8::from(self.fallback.is_some()))),
            line("active_policy", &format!(",policy=\"{}\"", self.fallback.unwrap_or("learned")), 1.0),
        ]
        .concat();
        page.extend(
            self.lru_extra_hits.map(|extra| line("shadow_extra_hits", ",policy=\"lru\"", extra as f64)),
        );
        page
    }
}

fn traffic(hits: u64, misses: u64, lru_extra_hits: i64) -> Node {
    Node {
        hits,
        misses,
        sampled_reads: hits + misses,
        lru_extra_hits: Some(lru_extra_hits),
        ..Node::default()
    }
}

fn snapshot_of_pages(at: f64, pages: impl IntoIterator<Item = String>) -> Snapshot {
    let mut snapshot = Snapshot { at, ..Snapshot::default() };
    for (id, page) in (1..).zip(pages) {
        snapshot.status.nodes.push(admin::Node { id, name: format!("node-{id}"), ..admin::Node::default() });
        snapshot.add_metrics(&admin::NodeMetrics { node_id: id, page, ..admin::NodeMetrics::default() });
    }
    snapshot
}

/// Returns a snapshot of nodes that serve the tenant `shop`.
fn snapshot(at: f64, nodes: &[Node]) -> Snapshot {
    snapshot_of_pages(at, nodes.iter().map(|node| node.page("shop")))
}

fn measured(before: &[Node], now: &[Node]) -> Signals {
    let mut signals = Signals::new(5.0);
    measure(&snapshot(0.0, before), &snapshot(5.0, now), &mut signals);
    signals
}

fn open(store: &Store) -> State {
    State { thresholds: Some(Thresholds::default()), ..Learning::open(store).0.into_inner().unwrap() }
}

fn texts(state: &State) -> Vec<String> {
    state.markers(Some("shop"), ALWAYS, 1e6).into_iter().map(|marker| marker.text).collect()
}

fn shop() -> Tenant {
    Tenant { name: "shop".into(), policy: "learned".into(), ..Tenant::default() }
}

/// Returns a model whose id repeats `digit`. It was added at 1 s.
fn model(digit: char, status: &str, changed_at_ms: u64, reason: &str) -> admin::Model {
    admin::Model {
        id: digit.to_string().repeat(64),
        tenant: "shop".into(),
        status: status.into(),
        reason: reason.into(),
        trial: (status == "trial").then_some(ModelTrial {
            share: 1_000,
            began_at_ms: changed_at_ms,
            ends_at_ms: 99_000,
        }),
        added_at_ms: 1_000,
        changed_at_ms,
        document: String::new(),
        source: String::new(),
    }
}

fn report(digit: char, blocks: u64) -> ExperimentReport {
    let point = |blocks: u64| ExperimentPoint {
        at_ms: 1_000 + blocks,
        reads: 1_000 * blocks,
        control_hits: 500 * blocks,
        treatment_hits: 625 * blocks,
        blocks,
        lift: Some(ConfidenceInterval { mean: 0.125, low: 0.0625, high: 0.1875 }),
        ..ExperimentPoint::default()
    };
    ExperimentReport {
        model_id: digit.to_string().repeat(64),
        updated_at_ms: 1_000 + blocks,
        verdict: "better".into(),
        history: (1..=blocks).map(point).collect(),
        origin: Some(ModelOrigin { source: "tenant shop, after a drift".into(), ..ModelOrigin::default() }),
        ..ExperimentReport::default()
    }
}

fn detail(state: &State, id: &str) -> Value {
    json!(state.model_detail(routes::find(state, id).unwrap()))
}

#[test]
fn a_shadow_hit_ratio_is_that_of_the_poll_weighted_by_each_nodes_lookups() {
    let before = [traffic(90_000, 10_000, 5_000), traffic(0, 0, 0)];
    let now = [traffic(90_150, 10_150, 4_970), traffic(50, 50, -20)];
    assert_eq!(
        json!(measured(&before, &now)),
        json!({ "tenant_shadow_hit_ratio/shop/actual": 0.5, "tenant_shadow_hit_ratio/shop/lru": 0.375 })
    );
}

#[test]
fn a_node_whose_shadow_caches_counted_nothing_is_left_out_of_both_sides() {
    let before = traffic(1_000, 1_000, -500);
    let alone = json!(measured(&[before], &[traffic(1_075, 1_025, -525)]));
    assert_eq!(alone["tenant_shadow_hit_ratio/shop/lru"], 0.5);
    for (case, other) in [
        ("restarted", traffic(10, 10, 0)),
        ("new shadow caches", Node { sampled_reads: 5, ..traffic(1_000, 2_000, 0) }),
        ("warming up", Node { sampled_reads: before.sampled_reads, ..traffic(1_000, 2_000, -500) }),
        ("older release", Node { lru_extra_hits: None, ..traffic(1_000, 2_000, 0) }),
        ("idle", before),
    ] {
        assert_eq!(
            json!(measured(&[before, before], &[traffic(1_075, 1_025, -525), other])),
            alone,
            "{case}"
        );
    }
}

#[test]
fn the_drift_score_is_the_highest_of_any_node_and_includes_a_detection_between_polls() {
    let calm = Node { ages: 0.03, detected_ages: 0.5, drifts: 1, ..Node::default() };
    let ages = |before: &[Node], now: &[Node]| json!(measured(before, now))["drift_score/shop/ages"].as_f64();
    assert_eq!(ages(&[calm, calm], &[calm, Node { ages: 0.08, ..calm }]), Some(0.08));
    assert_eq!(ages(&[calm], &[Node { drifts: 2, ..calm }]), Some(0.5));
    assert_eq!(ages(&[Node::default()], &[Node::default()]), None, "no window has been scored");
}

#[test]
fn only_the_sixteen_busiest_tenants_get_series() {
    let page = |scale: u64| {
        (1..=20).map(|rank| traffic(scale * rank, scale, 0).page(&format!("t{rank}"))).collect::<String>()
    };
    let mut signals = Signals::new(5.0);
    measure(&snapshot_of_pages(0.0, [page(1)]), &snapshot_of_pages(5.0, [page(2)]), &mut signals);
    assert_eq!(signals.iter().count(), 2 * 16);
    let has = |tenant: &str| signals.iter().any(|(id, _)| id.subject == format!("{tenant}/lru"));
    assert!(has("t5") && !has("t4"));
}

#[tokio::test]
async fn a_drift_that_several_nodes_detect_is_one_event_and_survives_a_restart() {
    let store = Store::in_memory();
    let mut state = open(&store);
    let after = |drifts| Node { drifts, detected_ages: 0.4, ..Node::default() };
    state.observe(&snapshot(100.0, &[after(3), after(3)]));
    assert!(texts(&state).is_empty(), "the time of earlier drifts is unknown");

    state.observe(&snapshot(105.0, &[after(4), after(3)]));
    state.observe(&snapshot(110.0, &[after(4), after(4)]));
    state.observe(&snapshot(300.0, &[after(0), after(4)]));
    state.observe(&snapshot(400.0, &[after(1), after(4)]));
    let expected = [
        "Drift detected on node-1, node-2: keys are reused after other intervals",
        "Drift detected on node-1: keys are reused after other intervals",
    ];
    assert_eq!(texts(&state), expected);
    assert_eq!(texts(&open(&store)), expected);

    let in_range = state.markers(None, TimeRange { from: 0.0, to: 200.0 }, 500.0);
    assert_eq!((in_range.len(), in_range[0].at), (1, 105.0));
    assert!(in_range[0].text.starts_with("Tenant shop: Drift"));
    assert_eq!(state.markers(Some("other"), ALWAYS, 500.0), []);
}

#[tokio::test]
async fn a_fallback_lasts_until_the_last_node_returns_to_learned() {
    let store = Store::in_memory();
    let mut state = open(&store);
    let with = |fallback| Node { fallback, ..Node::default() };
    state.observe(&snapshot(10.0, &[with(Some("lru")), with(None)]));
    state.observe(&snapshot(15.0, &[]));

    let mut state = open(&store);
    state.observe(&snapshot(20.0, &[with(None), with(Some("s3fifo"))]));
    let span = |state: &State| {
        state.markers(None, ALWAYS, 99.0).iter().map(|it| (it.at, it.until)).collect::<Vec<_>>()
    };
    assert_eq!(span(&state), [(10.0, Some(99.0))]);

    state.observe(&snapshot(30.0, &[with(None), with(None)]));
    assert_eq!(span(&open(&store)), [(10.0, Some(30.0))]);
    assert_eq!(texts(&state), ["Fallback to lru, s3fifo on node-1, node-2, because it was ahead of learned"]);
}

#[tokio::test]
async fn the_oldest_events_and_forgotten_models_are_dropped() {
    let store = Store::in_memory();
    let mut state = open(&store);
    for drifts in 0..=events::MAX_EVENTS as u64 + 1 {
        state.observe(&snapshot(100.0 * drifts as f64, &[Node { drifts, ..Node::default() }]));
    }
    let kept = state.markers(None, ALWAYS, 0.0);
    assert_eq!((kept.len(), kept[0].at), (events::MAX_EVENTS, 200.0));

    for number in 0..=lineage::MAX_FORGOTTEN as u64 + 1 {
        let model = admin::Model { id: format!("{number:064}"), ..model('0', "refused", 2_000 + number, "") };
        state.lineage.update(&[model], 1e6);
    }
    let state = open(&store);
    assert_eq!(state.lineage.with_prefix("").len(), lineage::MAX_FORGOTTEN + 1);
    assert!(state.lineage.with_prefix(&"0".repeat(64)).is_empty());
}

#[tokio::test]
async fn each_change_of_a_model_keeps_its_reason() {
    let store = Store::in_memory();
    let mut state = open(&store);
    let old = |status, at_ms| model('0', status, at_ms, "");
    state.lineage.update(&[old("production", 1_500), model('a', "trial", 2_000, "")], 10.0);
    state.lineage.update(&[old("retired", 3_000), model('a', "production", 3_000, "+2 points")], 20.0);
    state.lineage.update(&[old("production", 4_000), model('a', "rolled_back", 4_000, "too slow")], 30.0);
    state.lineage.update(&[old("retired", 3_000), model('a', "production", 3_000, "+2 points")], 29.0);
    assert_eq!(detail(&state, "a")["status"], "rolled_back", "a poll that an action overtook is ignored");

    let state = open(&store);
    assert_eq!(
        texts(&state)[3..],
        [
            "Experiment with model aaaaaaaaaaaa began on real keys",
            "Model aaaaaaaaaaaa was promoted: +2 points",
            "Model aaaaaaaaaaaa was rolled back: too slow",
        ]
    );
    assert_eq!(state.markers(None, ALWAYS, 0.0).last().map(|marker| marker.tone), Some(Tone::Bad));
    let stages: Vec<Value> =
        detail(&state, "0")["changes"].as_array().unwrap().iter().map(|it| it["stage"].clone()).collect();
    assert_eq!(stages, ["added", "promoted", "retired", "restored"]);
}

#[tokio::test]
async fn the_evidence_of_a_verdict_survives_a_restart_of_ops_and_of_the_nodes() {
    let store = Store::in_memory();
    let mut state = open(&store);
    state.lineage.update(&[model('a', "trial", 2_000, "")], 10.0);
    state.lineage.add_reports(&[report('a', 100)], 10.0);
    assert_eq!(open(&store).lineage.report_versions(), [], "a running experiment is not saved at every poll");
    state.lineage.add_reports(&[], 70.0);
    assert_eq!(open(&store).lineage.report_versions().len(), 1);

    // The trainer has thinned the history, and its last report arrives before the new status.
    let last = ExperimentReport { updated_at_ms: 9_000, ..report('a', 61) };
    state.lineage.add_reports(&[last.clone(), report('a', 100)], 75.0);
    state.lineage.update(&[model('a', "refused", 3_000, "harm")], 80.0);
    state.lineage.add_reports(&[], 80.0);

    let detail = detail(&open(&store), "AAA");
    assert_eq!(detail["evidence"], json!(Evidence::from(&last)));
    assert_eq!(detail["origin"]["source"], "tenant shop, after a drift");
}

#[tokio::test]
async fn what_happened_before_ops_started_is_taken_from_the_report() {
    let mut state = open(&Store::in_memory());
    state.lineage.update(&[model('a', "rolled_back", 9_000, "too slow")], 10.0);
    let report =
        ExperimentReport { trial_began_at_ms: Some(2_000), ended_at_ms: Some(3_000), ..report('a', 50) };
    state.lineage.add_reports(&[report], 10.0);
    let times: Vec<f64> = state.markers(None, ALWAYS, 10.0).iter().map(|marker| marker.at).collect();
    assert_eq!(times, [1.0, 2.0, 3.0, 9.0]);
}

#[tokio::test]
async fn an_id_must_name_one_model() {
    let mut state = open(&Store::in_memory());
    let sibling = admin::Model { id: "ab".repeat(32), ..model('a', "candidate", 1_000, "") };
    state.lineage.update(&[model('a', "candidate", 1_000, ""), sibling], 10.0);
    let status = |id: &str| routes::find(&state, id).map(drop).map_err(|error| error.status);
    assert_eq!(
        [status("ab"), status("a"), status("b")],
        [Ok(()), Err(StatusCode::BAD_REQUEST), Err(StatusCode::NOT_FOUND)]
    );
}

#[test]
fn a_tenant_that_learns_nothing_has_a_cause() {
    let readiness = |tenant: &Tenant, nodes: &[Node]| {
        Readiness::of(tenant, &readings::read(&snapshot(0.0, nodes)).remove("shop").unwrap_or_default())
    };
    let full = Node { evictions: 1, ..traffic(5, 5, 0) };
    assert_eq!(readiness(&Tenant { policy: "lru".into(), ..shop() }, &[full]), Readiness::OtherPolicy);
    assert_eq!(readiness(&shop(), &[]), Readiness::NoShadows);
    assert_eq!(readiness(&shop(), &[Node::default()]), Readiness::NoReads);
    assert_eq!(readiness(&shop(), &[traffic(5, 5, 0)]), Readiness::NotFull);
    assert_eq!(readiness(&shop(), &[Node::default(), full]), Readiness::Learning);
}

#[tokio::test]
async fn a_tenant_shows_what_is_in_force_and_its_gain_over_the_same_lookups() {
    let store = Store::in_memory();
    let mut state = open(&store);
    let shared = admin::Model { tenant: "default".into(), ..model('0', "production", 1_000, "") };
    state.lineage.update(&[shared, model('a', "candidate", 1_000, ""), model('b', "trial", 2_000, "")], 10.0);
    let polls =
        [traffic(0, 0, 0), traffic(100, 0, -50), Node { fallback: Some("lfu"), ..traffic(200, 200, -100) }];
    let now = crate::now();
    for (pair, at) in polls.windows(2).zip([now - 5.0, now]) {
        store.history().record(at, &measured(&pair[..1], &pair[1..]));
    }

    let nodes = readings::read(&snapshot(now, &polls[2..])).remove("shop").unwrap();
    let range = TimeRange { from: now - 60.0, to: now };
    let mut view = state.tenant_detail(&shop(), &nodes, range, now);
    view.summary.add_hit_ratios(store.history(), range).await;
    let lru = &view.summary.shadows[0];
    assert!(
        (view.summary.hit_ratio.unwrap() - 0.5).abs() < 1e-6 && (lru.gain.unwrap() - 0.25).abs() < 1e-6,
        "{view:?}"
    );

    let view = json!(view);
    assert_eq!(view["production"]["tenant"], "default");
    assert_eq!(view["experiment"]["trial"]["share"], 0.1);
    assert_eq!(view["fallbacks"], json!({ "lfu": ["node-1"] }));
    assert_eq!(
        view["drift_tests"][0],
        json!({ "test": "ages", "score": null, "threshold": 0.15, "score_at_last_drift": null })
    );
    assert_eq!(view["models"].as_array().unwrap().len(), 2);
}

/// Returns the new events, each as its time in milliseconds, its cause, the first digit of its model, and its reason.
fn exported(state: &mut State) -> Vec<String> {
    let line = |event: LearningEvent| {
        assert_eq!(event.tenant, "shop");
        let model = event.model.as_ref().map_or("-", |id| &id[..1]);
        format!("{} {} {model} {}", event.at * 1000.0, event.step.name(), event.reason).trim_end().to_owned()
    };
    state.take_events().into_iter().map(line).collect()
}

#[tokio::test]
async fn each_step_of_a_model_is_exported_once_across_restarts() {
    let store = Store::in_memory();
    open(&store).feed.start(&[]);
    for (model, expected) in [
        (model('a', "candidate", 1_000, ""), &["1000 model-candidate a"][..]),
        (model('a', "trial", 2_000, ""), &["2000 experiment-started a"]),
        (model('a', "production", 3_000, "+2 points"), &["3000 model-promoted a +2 points"]),
        (model('a', "retired", 4_000, "replaced"), &[]),
        (model('a', "production", 5_000, "restored"), &[]),
        (model('a', "rolled_back", 6_000, "fewer hits"), &["6000 model-rolled-back a fewer hits"]),
        (model('b', "refused", 7_000, "worse"), &["1000 model-candidate b", "7000 model-rejected b worse"]),
    ] {
        let mut state = open(&store);
        assert_eq!(exported(&mut state), [""; 0]);
        for expected in [expected, &[]] {
            state.lineage.update(std::slice::from_ref(&model), 10.0);
            assert_eq!(exported(&mut state), expected);
        }
    }
}

#[tokio::test]
async fn the_history_before_the_first_start_is_not_exported() {
    let mut state = open(&Store::in_memory());
    let history = [
        model('a', "rolled_back", 2_000, ""),
        model('b', "refused", 3_000, ""),
        model('c', "trial", 4_000, ""),
    ];
    state.lineage.update(&history[..2], 10.0);
    assert_eq!(exported(&mut state), [""; 0], "the feed has not started");

    // The feed's list is newer than the snapshot's.
    state.feed.start(&history);
    assert_eq!(exported(&mut state), [""; 0]);
    state.lineage.update(&history, 20.0);
    state.lineage.add_reports(&[ExperimentReport { trial_began_at_ms: Some(2_500), ..report('b', 1) }], 20.0);
    assert_eq!(exported(&mut state), [""; 0]);

    state.lineage.update(&[model('c', "production", 5_000, "better")], 30.0);
    assert_eq!(exported(&mut state), ["5000 model-promoted c better"]);
}

#[tokio::test]
async fn steps_between_two_polls_are_exported_in_order() {
    let mut state = open(&Store::in_memory());
    state.feed.start(&[]);
    state.lineage.update(&[model('a', "rolled_back", 9_000, "fewer hits")], 10.0);
    state.lineage.add_reports(&[ExperimentReport { trial_began_at_ms: Some(2_000), ..report('a', 1) }], 10.0);
    let expected = [
        "1000 model-candidate a trained on tenant shop, after a drift",
        "2000 experiment-started a trained on tenant shop, after a drift",
        "9000 model-promoted a",
        "9000 model-rolled-back a fewer hits",
    ];
    assert_eq!(exported(&mut state), expected);
}

#[tokio::test]
async fn a_drift_is_exported_once_even_if_it_happens_during_a_restart() {
    let store = Store::in_memory();
    let after = |drifts| Node { drifts, detected_ages: 0.4, ..Node::default() };
    let mut state = open(&store);
    state.observe(&snapshot(100.0, &[after(3), after(3)]));
    assert_eq!(exported(&mut state), [""; 0]);

    let mut state = open(&store);
    let models = vec![model('a', "production", 2_000, "")];
    state.observe(&Snapshot { models, ..snapshot(105.0, &[after(4), after(3)]) });
    assert_eq!(exported(&mut state), ["105000 drift a keys are reused after other intervals"]);

    let mut state = open(&store);
    state.observe(&snapshot(110.0, &[after(4), after(4)]));
    assert_eq!(exported(&mut state), [""; 0], "the second node has detected the same drift");
}

#[tokio::test]
async fn a_drift_is_exported_without_a_raft_majority() {
    let learning = Learning::open(&Store::in_memory());
    for drifts in [0, 1] {
        learning.observe_without_majority(&snapshot(100.0, &[Node { drifts, ..Node::default() }]));
    }
    let texts: Vec<String> = learning.take_events().into_iter().map(|event| event.text).collect();
    assert_eq!(texts, ["Drift detected on node-1"]);
}
