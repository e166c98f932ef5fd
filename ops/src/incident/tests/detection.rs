//! Real anomalies are found early, and noise and warm-ups are not reported.

use super::*;
use predis_types::{Rng, SplitMix64};

const POLLS_PER_DAY: usize = 17_280;

/// Returns a number above 0, and at most 1.
fn uniform(rng: &mut SplitMix64) -> f64 {
    (1 + rng.below(1 << 20)) as f64 / f64::from(1 << 20)
}

/// Returns the hit ratio that is measured over `lookups` if each hits with the probability `ratio`.
fn measured(rng: &mut SplitMix64, ratio: f64, lookups: f64) -> f64 {
    let normal = (-2.0 * uniform(rng).ln()).sqrt() * (std::f64::consts::TAU * uniform(rng)).cos();
    (ratio + normal * (ratio * (1.0 - ratio) / lookups).sqrt()).clamp(0.0, 1.0)
}

/// Polls a cache that starts empty and approaches the hit ratio `limit`, and returns the ratio that it has reached.
fn warm_up(
    cluster: &mut Cluster,
    rng: &mut SplitMix64,
    limit: f64,
    time_constant_s: f64,
    polls: usize,
) -> f64 {
    let lookups = cluster.values[&Metric::TenantReads.of("shop")] * POLL_S;
    let mut ratio = 0.0;
    for poll in 1..=polls {
        let filled = 1.0 - (-(poll as f64) * POLL_S / time_constant_s).exp();
        ratio = limit * filled;
        cluster.set_hit_ratio(measured(rng, ratio, lookups));
        cluster.set("keys", 50_000.0 * filled);
        cluster.poll(1);
    }
    ratio
}

#[test]
fn a_halved_hit_ratio_opens_an_incident_within_three_polls_at_any_age() {
    let mut rng = SplitMix64::new(1);
    for age_polls in [8, 24, 59, 61, 80, 200] {
        for (limit, time_constant_s) in [(0.95, 1.0), (0.9, 30.0), (0.6, 120.0), (0.2, 10.0)] {
            let mut cluster = Cluster::new();
            let ratio = warm_up(&mut cluster, &mut rng, limit, time_constant_s, age_polls);
            cluster.set_hit_ratio(ratio / 2.0);
            cluster.poll(3);
            let case = format!("{age_polls} polls, {limit}, {time_constant_s} s");
            assert_eq!(cluster.diagnoses(), [Cause::NewKeys.of_cluster()], "{case}");
            assert_eq!(cluster.log().len(), 1, "{case}");

            cluster.poll(40);
            assert_eq!(cluster.incidents.open_count(), 1, "{case}");
            cluster.set_hit_ratio(ratio);
            cluster.poll(8);
            assert_eq!(cluster.log(), ["resolved"], "{case}");
        }
    }
}

#[test]
fn a_hit_ratio_that_halves_within_half_a_minute_opens_an_incident() {
    let mut cluster = Cluster::new();
    cluster.poll(24);
    for step in 1..=6 {
        cluster.set_hit_ratio(0.9 - 0.075 * f64::from(step));
        cluster.poll(1);
    }
    cluster.poll(1);
    assert_eq!(cluster.diagnoses(), [Cause::NewKeys.of_cluster()]);
}

#[test]
fn a_young_cluster_gets_the_right_cause_for_its_hit_ratio() {
    let cases = [
        (&[("flushes", 6.0)][..], Cause::Flush.of_cluster()),
        (&[("keys", 9000.0), ("expirations", 8000.0)], Cause::MassExpiry.of_cluster()),
        (&[("tenant_evictions/shop", 400.0)], Cause::MemoryFull.of("shop")),
    ];
    for (changes, expected) in cases {
        let mut cluster = Cluster::new();
        cluster.poll(24);
        changes.iter().for_each(|(series, value)| cluster.set(series, *value));
        cluster.set_hit_ratio(0.45);
        cluster.poll(10);
        assert_eq!(cluster.diagnoses(), [expected]);
    }
}

#[test]
fn a_small_tenant_whose_hit_ratio_halves_opens_an_incident() {
    let mut cluster = Cluster::new();
    cluster.set("tenant_reads/blog", 80.0);
    cluster.set("tenant_hit_ratio/blog", 0.9);
    cluster.poll(24);
    cluster.set("tenant_hit_ratio/blog", 0.45);
    cluster.set("hit_ratio", 0.86);
    cluster.poll(3);
    assert_eq!(cluster.log(), ["tenant_hit_ratio/blog is 0.450 (baseline 0.900)"]);
}

#[test]
fn a_cache_that_warms_up_opens_no_incident_even_with_few_lookups() {
    for seed in 0..60 {
        let mut rng = SplitMix64::new(seed);
        let mut cluster = Cluster::new();
        cluster.set("tenant_reads/shop", [10.0, 100.0, 10_000.0][seed as usize % 3]);
        let limit = uniform(&mut rng);
        let time_constant_s = 300.0 * uniform(&mut rng);
        warm_up(&mut cluster, &mut rng, limit, time_constant_s, 150);
        assert_eq!(cluster.diagnoses(), [], "seed {seed}");
    }
}

#[test]
fn real_traffic_that_warms_up_after_a_smoke_test_opens_no_incident() {
    let mut cluster = Cluster::new();
    cluster.set("tenant_reads/shop", 20.0);
    cluster.set_hit_ratio(1.0);
    cluster.poll(20);
    cluster.set("tenant_reads/shop", 5000.0);
    warm_up(&mut cluster, &mut SplitMix64::new(1), 0.9, 60.0, 100);
    assert_eq!(cluster.diagnoses(), []);
}

#[test]
fn a_new_tenant_that_warms_up_opens_no_incident() {
    for age_polls in [24, 200] {
        let mut cluster = Cluster::new();
        cluster.poll(age_polls);
        cluster.set("tenant_reads/blog", 800.0);
        for poll in 0..100 {
            let ratio = 0.8 * (1.0 - (-f64::from(poll) / 20.0).exp());
            cluster.set("tenant_hit_ratio/blog", ratio);
            cluster.set("hit_ratio", f64::midpoint(0.9, ratio));
            cluster.poll(1);
        }
        assert_eq!(cluster.diagnoses(), [], "{age_polls} polls");
    }
}

#[test]
fn a_volatile_hit_ratio_opens_one_incident_at_most_until_it_stays_low() {
    for seed in 0..5 {
        let mut rng = SplitMix64::new(seed);
        let mut cluster = Cluster::new();
        for _ in 0..1000 {
            cluster.set_hit_ratio(if uniform(&mut rng) < 0.3 { 0.4 } else { 0.9 });
            cluster.poll(1);
        }
        assert!(cluster.all().len() <= 1, "seed {seed}: {:?}", cluster.log());
        cluster.set_hit_ratio(0.4);
        cluster.poll(8);
        assert_eq!(cluster.incidents.open_count(), 1, "seed {seed}");
    }
}

#[test]
fn two_bad_polls_open_no_incident() {
    let mut cluster = Cluster::trained();
    cluster.set("errors", 500.0);
    cluster.set_hit_ratio(0.1);
    cluster.poll(2);
    cluster.values = Cluster::new().values;
    cluster.poll(10);
    assert_eq!(cluster.diagnoses(), []);
}

#[test]
fn an_anomaly_that_lasts_two_hours_becomes_the_baseline() {
    for age_polls in [24, 70] {
        let mut cluster = Cluster::new();
        cluster.poll(age_polls);
        cluster.set_hit_ratio(0.4);
        cluster.poll(1440);
        assert_eq!(cluster.incidents.open_count(), 1);
        cluster.poll(100);
        assert_eq!(cluster.log().last().unwrap(), "closed: the anomaly persists and is now the baseline");
        assert_eq!(cluster.all().len(), 1);
    }
}

/// Simulates days with a daily wave of 4 to 1, noise with a heavy tail, and ten times the traffic when `is_burst` holds for the
/// second of the day.
fn simulate(seed: u64, days: usize, is_burst: impl Fn(usize) -> bool) -> Cluster {
    let mut rng = SplitMix64::new(seed);
    let mut cluster = Cluster::new();
    cluster.status.nodes.truncate(1);
    cluster.values.clear();
    for poll in 0..days * POLLS_PER_DAY {
        let mut noise = |tail: f64| uniform(&mut rng).powf(-tail);
        let wave = 5e3 + 3e3 * (poll as f64 / POLLS_PER_DAY as f64 * std::f64::consts::TAU).sin();
        let calls = wave * noise(0.1) * if is_burst(poll % POLLS_PER_DAY * 5) { 10.0 } else { 1.0 };
        let hit_ratio = 0.9 / noise(0.01);
        cluster.values.extend([
            (Metric::Calls.id(), calls),
            (Metric::TenantReads.of("shop"), calls),
            (Metric::HitRatio.id(), hit_ratio),
            (Metric::TenantHitRatio.of("shop"), hit_ratio),
            (Metric::LatencyUs.id(), 20.0 * noise(0.4)),
            (Metric::Errors.id(), noise(0.4) - 1.0),
            (Metric::Connections.id(), 200.0 * noise(0.05)),
        ]);
        cluster.poll(1);
    }
    cluster
}

#[test]
fn a_quiet_day_has_one_false_alarm_at_most() {
    let alarms: Vec<usize> = (0..5).map(|seed| simulate(seed, 1, |_| false).all().len()).collect();
    println!("false alarms in each of five days: {alarms:?}");
    assert!(alarms.iter().all(|count| *count <= 1));
}

#[test]
fn a_nightly_burst_is_reported_on_the_first_two_nights_only() {
    let cluster = simulate(1, 4, |second| (7_500..7_800).contains(&second));
    let bursts =
        cluster.all().into_iter().filter(|incident| incident.diagnosis() == Cause::TenantBurst.of("shop"));
    let bursts: Vec<_> = bursts.map(|incident| (incident.began - START, incident.is_open())).collect();
    assert_eq!(bursts, [(7_515.0, false), (93_915.0, false)]);
}
