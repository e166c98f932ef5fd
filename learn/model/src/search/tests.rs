//! Searches on generated workloads whose best candidate is known.

use predis_policy::{AccessKind, MissCost};
use predis_types::{Rng, SplitMix64, mix64};

use super::*;
use crate::sample::Access;

const ENTRIES: u64 = 1_000;

/// A recording of reads in which the real cache had every key, so that a replayed cache stores each key that it misses.
fn recording(keys: impl Iterator<Item = u64>, snapshot: Option<Model>) -> Recording {
    let access = |key| Access {
        hash: mix64(key),
        kind: AccessKind::Hit,
        cost: 1,
        miss_cost: MissCost::UNKNOWN,
        is_protected: false,
        at_s: 0,
        ttl_s: 0,
    };
    let accesses: Vec<Access> = keys.map(access).collect();
    Recording { window: accesses.len() as u64, sample: Sample { budget: ENTRIES, snapshot, accesses } }
}

fn search(recording: Recording) -> Search {
    Search {
        recordings: vec![recording],
        earlier: Vec::new(),
        history: None,
        accepts_settings: true,
        objective: Objective::OriginTime,
        min_gain: 0.001,
    }
}

/// Keys that are each read twice, 1500 reads apart. The cache can hold them only if it drops each after its second read.
fn tickets(reads: u64) -> impl Iterator<Item = u64> {
    (0..reads).map(|read| read / 2 + read % 2 * 750)
}

/// Keys of which the lower ones are read more often.
fn skewed(reads: u64) -> impl Iterator<Item = u64> {
    let mut rng = SplitMix64::new(3);
    (0..reads).map(move |_| (1 << 40) + (0..3).fold(20_000, |bound, _| 1 + rng.below(bound)))
}

fn row(outcome: &Outcome, kind: Kind) -> &Row {
    outcome.ranking.rows.iter().find(|row| row.kind == kind).unwrap()
}

#[test]
fn fresh_counts_beat_a_control_that_does_not_suit_the_workload() {
    let outcome = search(recording(tickets(40_000), Some(Model::lru()))).run().unwrap();
    let winner = outcome.ranking.winner();
    assert_eq!(winner.kind, Kind::FreshCounts, "{:#?}", outcome.ranking);
    assert!(winner.hit_ratio > 0.4 && winner.gain > 0.4, "{:#?}", outcome.ranking);
    assert!(
        outcome.intervals > 15_000,
        "the winner is trained on the scored part too: {}",
        outcome.intervals
    );
    assert!(outcome.ranking.is_better && outcome.ranking.summary().starts_with("fresh counts"));
    assert_eq!(outcome.ranking.objective, Objective::Hits, "no cost is known");
}

#[test]
fn the_access_logs_are_a_fifth_of_a_table_that_must_win_on_recent_traffic() {
    let yesterday = search(recording(tickets(40_000), None)).run().unwrap();
    let with_logs_of = |model: &Model, recording| {
        let history = History { model: model.clone(), intervals: 1_000_000, requests: 2_000_000 };
        Search { history: Some(history), ..search(recording) }.run().unwrap()
    };
    // The workload of the logs returns at the split, so the fresh counts have not seen it.
    let outcome = with_logs_of(&yesterday.model, recording(skewed(20_000).chain(tickets(20_000)), None));
    assert_eq!(outcome.ranking.winner().kind, Kind::WithHistory, "{:#?}", outcome.ranking);
    assert!(outcome.ranking.winner().gain > row(&outcome, Kind::FreshCounts).gain + 0.01);
    assert!(outcome.intervals > 1_000_000);

    let outcome = with_logs_of(&Model::wrong(), recording(skewed(40_000), None));
    assert_ne!(outcome.ranking.winner().kind, Kind::WithHistory, "{:#?}", outcome.ranking);
}

#[test]
fn the_second_half_of_the_window_is_held_out() {
    let mut recording = Recording { window: 40, ..recording(0..100, None) };
    (0..).zip(&mut recording.sample.accesses).for_each(|(at_s, access)| access.at_s = at_s);
    assert_eq!(recording.held_out_ms(), 20_000);
}

#[test]
fn an_earlier_model_wins_when_its_workload_returns() {
    let day = search(recording(tickets(40_000), None)).run().unwrap();
    // The workload returns only at the split, so nothing else has been trained on it.
    let mut search = search(recording(skewed(20_000).chain(tickets(20_000)), None));
    search.earlier.push(EarlierModel {
        id: "da".repeat(32),
        model: Arc::new(day.model.clone()),
        intervals: 7,
    });
    let outcome = search.run().unwrap();
    assert!(
        outcome.ranking.winner().name.starts_with("earlier model dadadadadada"),
        "{:#?}",
        outcome.ranking
    );
    assert_eq!((outcome.model.to_bytes(), outcome.intervals), (day.model.to_bytes(), 7));
    assert!(row(&outcome, Kind::FreshCounts).hit_ratio < outcome.ranking.winner().hit_ratio - 0.02);
}

#[test]
fn the_frozen_tables_score_like_the_policies_that_they_are_named_after() {
    let recording = recording(skewed(60_000), None);
    let replay = Replay::prepare(&recording, Objective::Hits, &|| {});
    let ratio = |hits: Reads| hits.count as f64 / replay.reads.count as f64;
    let lru = ratio(replay.hits_of_policy(PolicyKind::Lru));
    let lfu = ratio(replay.hits_of_policy(PolicyKind::Lfu));
    assert!(lfu > lru + 0.04, "the workload tells the two apart: {lfu} {lru}");
    let [lru_table, lfu_table] =
        [Model::lru(), Model::lfu()].map(|table| ratio(replay.hits_with(&Arc::new(table))));
    assert!((lru_table - lru).abs() < 0.01, "the table scores {lru_table}, LRU {lru}");
    // Unlike the policy, the table knows how often a key was used before it was evicted.
    assert!((lfu - 0.01..lfu + 0.05).contains(&lfu_table), "the table scores {lfu_table}, LFU {lfu}");
}

#[test]
fn a_cache_overrules_a_light_table_but_not_a_heavy_or_frozen_one() {
    // LRU has no hits on a loop that is larger than the cache.
    let recording = recording((0..60_000).map(|read| read % 1_500), None);
    let replay = Replay::prepare(&recording, Objective::Hits, &|| {});
    let hit_ratio = |weight, is_frozen| {
        let model = Model::lru().with_settings(Settings { weight, is_frozen, ..Settings::DEFAULT });
        replay.hits_with(&Arc::new(model)).count as f64 / replay.reads.count as f64
    };
    let [light, heavy, frozen] = [hit_ratio(5, false), hit_ratio(100_000_000, false), hit_ratio(5_000, true)];
    assert!(light > 0.3 && heavy < 0.05 && frozen < 0.05, "{light} {heavy} {frozen}");
}

#[test]
fn other_settings_must_lead_by_their_margin_and_an_untrained_table_never_wins() {
    let reads = |count| Reads { count, cost_us: 0 };
    let candidate = |settings, intervals, hits| Candidate {
        kind: Kind::FreshCounts,
        earlier_id: None,
        table: Statistics { model: Model::start().with_settings(settings), intervals },
        hits: reads(hits),
    };
    let scorer = Scorer { replays: &[], reads: reads(10_000), objective: Objective::Hits };
    let best_of = |other_hits| {
        scorer.best(&[
            candidate(Settings::DEFAULT, 900, 5_000),
            candidate(OTHER_SETTINGS[0], 900, other_hits),
            candidate(Settings::DEFAULT, 0, 9_000),
        ])
    };
    assert_eq!([5_009, 5_011].map(best_of), [Some(0), Some(1)]);
}

#[test]
fn an_exponent_is_found_if_costs_differ_and_the_tenant_wants_it() {
    let mut recording = recording(skewed(40_000), None);
    for access in &mut recording.sample.accesses {
        access.miss_cost = MissCost::from_micros(if access.hash % 20 == 0 { 2_000_000 } else { 5_000 });
    }
    let by_time = search(recording);
    let outcome = by_time.run().unwrap();
    let winner = outcome.ranking.winner();
    assert!(outcome.model.settings().cost_exponent_percent >= 50 && outcome.intervals > 0);
    assert!(outcome.ranking.is_better && winner.gain < 0.0, "{:#?}", outcome.ranking);
    assert!(outcome.ranking.origin_time_change(winner) < Some(-0.3), "{:#?}", outcome.ranking);
    assert!(outcome.ranking.summary().contains("% origin time in a replay"));

    let by_hits = Search { objective: Objective::Hits, ..by_time }.run().unwrap();
    assert_eq!(by_hits.model.settings().cost_exponent_percent, 0);
}

#[test]
fn no_candidate_is_better_than_a_control_that_misses_nothing() {
    let mut rng = SplitMix64::new(5);
    let outcome = search(recording((0..40_000).map(|_| rng.below(ENTRIES / 2)), None)).run().unwrap();
    assert!(!outcome.ranking.is_better, "{:#?}", outcome.ranking);
}

#[test]
fn a_cluster_with_older_members_gets_only_the_default_settings() {
    let all = search(recording(skewed(20_000), Some(Model::lru())));
    let outcome = Search { accepts_settings: false, ..all.clone() }.run().unwrap();
    assert_eq!(outcome.model.settings(), Settings::DEFAULT);
    assert!(outcome.ranking.rows.iter().all(|row| !row.name.contains('(')), "{:#?}", outcome.ranking);
    assert_eq!(all.run().unwrap().ranking.rows.len(), outcome.ranking.rows.len() + OTHER_SETTINGS.len());
}

#[test]
fn the_same_samples_give_the_same_result_and_a_trained_winner() {
    let search = search(recording(skewed(20_000), None));
    let [first, second] = [(); 2].map(|()| search.run().unwrap());
    assert_eq!((&first.ranking, first.model.to_bytes()), (&second.ranking, second.model.to_bytes()));
    assert!(first.ranking.rows.is_sorted_by(|a, b| a.hit_ratio >= b.hit_ratio));
    assert!([Kind::FreshCounts, Kind::CurrentCounts].contains(&first.ranking.winner().kind));
    assert_eq!(row(&first, Kind::Control).gain, 0.0);
}

#[test]
fn an_expired_key_is_no_hit() {
    let access = |kind, at_s| Access {
        hash: 1,
        kind,
        cost: 1,
        miss_cost: MissCost::UNKNOWN,
        is_protected: false,
        at_s,
        ttl_s: 5,
    };
    let hits = |read_at_s| {
        let accesses = vec![access(AccessKind::Inserted, 0), access(AccessKind::Missed, read_at_s)];
        Replay::prepare(
            &Recording { sample: Sample { budget: 10, snapshot: None, accesses }, window: 2 },
            Objective::Hits,
            &|| {},
        )
        .control_hits
        .count
    };
    assert_eq!((hits(4), hits(5)), (1, 0));
}

#[test]
fn samples_without_enough_reads_give_no_result() {
    let mut writes = recording(skewed(20_000), None);
    writes.sample.accesses.iter_mut().for_each(|access| access.kind = AccessKind::Inserted);
    let too_long = Recording { window: u64::MAX, ..recording(0..10, None) };
    for recording in [writes, too_long, recording(0..0, None)] {
        assert!(search(recording).run().is_none());
    }
}
