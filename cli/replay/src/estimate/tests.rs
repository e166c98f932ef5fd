//! Tests from requests to the report.

use std::collections::BTreeSet;

use clap::Parser;
use predis_trace::Request;
use predis_types::{Rng, SplitMix64, mix64};

use super::report::Verdict;
use super::*;

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    args: EstimateArgs,
}

/// Returns reads of values of 1000 bytes, in which low numbers are popular. A key's first read and every third one are measured.
fn reads(count: u64, keys: u64, cost_us: impl Fn(u64) -> u64) -> Vec<Request> {
    let mut rng = SplitMix64::new(1);
    let mut seen = BTreeSet::new();
    let read = |time_ms: u64| {
        let key = (0..3).fold(keys, |bound, _| 1 + rng.below(bound));
        let request =
            Request::read(time_ms, format!("page:{key}").into(), 1_000).with_cost(Some(cost_us(key)));
        Request { was_rebuilt: seen.insert(key) || time_ms.is_multiple_of(3), ..request }
    };
    (0..count).map(read).collect()
}

fn estimate_of(mut sample: Sample, requests: &[Request], flags: &str) -> Report {
    let line = Line::parse_from(["estimate", "-", "--json"].into_iter().chain(flags.split_whitespace()));
    sample.add(requests);
    compare(&line.args, "test".to_owned(), &sample, None)
}

#[test]
fn keys_are_weighed_by_their_costs_only_where_those_differ() {
    let flags = "--memory 1mb --sizes 1mb";
    let mixed = |key| if mix64(key).is_multiple_of(10) { 200_000 } else { 2_000 };
    let report = estimate_of(Sample::default(), &reads(60_000, 50_000, mixed), flags);
    assert!(report.weighs_costs && report.sizes[0].origin_gain().unwrap() > 0.2, "{report}");
    assert_eq!(report.verdict, Verdict::Gain);
    assert!(!estimate_of(Sample::default(), &reads(60_000, 50_000, |_| 2_000), flags).weighs_costs);
}

#[test]
fn a_size_that_the_recording_does_not_fill_has_no_estimate() {
    let requests = reads(20_000, 100_000, |_| 2_000);
    let report = estimate_of(Sample::default(), &requests, "--memory 64mb --sizes 1mb,9mb");
    let has_scores: Vec<bool> = report.sizes.iter().map(|row| row.predis.is_some()).collect();
    assert_eq!(has_scores, [true, false, false], "{report}");
    assert_eq!(estimate_of(Sample::default(), &requests, "--memory 9mb").verdict, Verdict::TooShort);
    let warm: Vec<Request> =
        requests.iter().map(|read| Request { was_rebuilt: false, ..read.clone() }).collect();
    let report = estimate_of(Sample::default(), &warm, "--memory 64mb");
    assert!(report.summary.starts_with("The recording is too short for 64.00 MiB"), "{report}");
    assert_eq!(estimate_of(Sample::default(), &requests[..900], "--memory 64kb").verdict, Verdict::TooShort);
}

#[test]
fn a_cache_that_holds_everything_has_nothing_to_gain() {
    let report = estimate_of(Sample::default(), &reads(20_000, 300, |_| 2_000), "--memory 1mb");
    assert_eq!(report.verdict, Verdict::NothingToGain, "{report}");
    assert!(report.summary.contains("no key was evicted"));
}

#[test]
fn a_sample_of_the_keys_gives_about_the_same_result() {
    let requests = reads(120_000, 100_000, |_| 2_000);
    let [all, some] = [Sample::default(), Sample::with_capacity(30_000)]
        .map(|sample| estimate_of(sample, &requests, "--sizes 4mb").sizes[0]);
    for (all, some) in [(all.server, some.server), (all.predis, some.predis)] {
        let (all, some) = (all.unwrap(), some.unwrap());
        assert!((all.hit_ratio - some.hit_ratio).abs() < 0.02, "{all:?} {some:?}");
        assert!((all.origin_s.unwrap() / some.origin_s.unwrap() - 1.0).abs() < 0.04, "{all:?} {some:?}");
    }
}
