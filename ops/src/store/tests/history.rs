//! Queries give true averages at a fitting resolution, whatever the clock does, and retention bounds the history.

use super::*;
use crate::store::history::Resolution;
use proptest::prelude::*;

fn last(seconds: f64, now: UnixSeconds) -> TimeRange {
    TimeRange { from: now - seconds, to: now }
}

#[tokio::test]
async fn a_young_history_is_shown_poll_by_poll_in_any_range() {
    let store = Store::in_memory();
    store.record(&calls(), START - MINUTE, 5.0, 24, since_start);
    for seconds in [5.0 * MINUTE, HOUR, DAY, 8.0 * WEEK] {
        let query =
            store.history().query(&[calls(), Metric::Hits.id()], last(seconds, START + MINUTE), 720).await;
        assert_eq!((query.step_s, query.is_averaged, query.is_partial), (5.0, false, false));
        assert_eq!(query.series, [(calls(), store.history().recent(&calls())), (Metric::Hits.id(), vec![])]);
        assert_eq!(query.series[0].1.len(), 24);
    }
}

#[tokio::test]
async fn each_range_has_its_resolution_before_and_after_a_restart() {
    let place = Place::new();
    let mut store = place.open();
    let now = START + 9.0 * WEEK + 25.0 * MINUTE;
    store.record(&calls(), START, 10.0 * MINUTE, 61 * 144, since_start);
    store.record(&calls(), now - 25.0 * MINUTE - 2.0 * DAY, MINUTE, 46 * 60, since_start);
    store.flush().await;
    store.record(&calls(), now - 145.0 * MINUTE, 2.0, 145 * 30 + 1, since_start);
    for _ in 0..2 {
        store.flush().await;
        for (seconds, step_s) in [
            (600.0, 2.0),
            (HOUR, 10.0),
            (6.0 * HOUR, 60.0),
            (DAY, 180.0),
            (WEEK, 1200.0),
            (8.0 * WEEK, 7200.0),
        ] {
            let query = store.history().query(&[calls()], last(seconds, now), 720).await;
            let points = &query.series[0].1;
            assert_eq!(query.step_s, step_s, "{seconds}");
            assert!((points.len() as f64 - seconds / step_s).abs() <= 2.0, "{seconds}: {}", points.len());
            assert!(
                now - points[points.len() - 1].at < step_s,
                "the unfinished bucket is missing for {seconds}"
            );
            // The value is the time, so a bucket's average lies within the bucket.
            for point in &points[1..] {
                assert!(
                    (0.0..step_s).contains(&(point.value - since_start(point.at))),
                    "{seconds}: {point:?}"
                );
            }
        }
        assert_eq!(store.history().recent(&calls()).len(), 720);
        store = place.reopen(store).await;
    }
}

#[tokio::test]
async fn averages_are_weighted_across_resolutions() {
    let store = Store::in_memory();
    let ratio = Metric::HitRatio.id();
    for poll in 0..3 * 720 {
        let mut signals = Signals::new(5.0);
        if poll % 2 == 0 {
            signals.set_weighted(ratio.clone(), 0.9, 900.0);
        } else {
            signals.set_weighted(ratio.clone(), 0.1, 100.0);
        }
        store.history().record(START + 5.0 * f64::from(poll), &signals);
    }
    let hours = store.history().hourly(&ratio, ALL_TIME).await;
    assert_eq!(hours.iter().map(|hour| since_start(hour.at)).collect::<Vec<_>>(), [0.0, HOUR, 2.0 * HOUR]);
    for point in hours.into_iter().chain(store.points(&ratio, ALL_TIME).await) {
        assert_close(point.value, 0.82);
    }
    assert_close(store.history().mean(&ratio, ALL_TIME).await.unwrap().weight, 3.0 * 360.0 * 1000.0);
}

#[tokio::test]
async fn a_time_without_polls_is_a_gap_at_every_resolution() {
    let store = Store::in_memory();
    store.record(&calls(), START, 5.0, 120, |_| 1.0);
    store.record(&calls(), START + 50.0 * MINUTE, 5.0, 240, |_| 1.0);
    let gap = TimeRange { from: START + 10.0 * MINUTE, to: START + 50.0 * MINUTE - 1.0 };
    assert_eq!(store.points(&calls(), gap).await, []);
    assert_eq!(store.history().mean(&calls(), gap).await, None);
    for max_points in [7, 70, 700] {
        let query = store.history().query(&[calls()], ALL_TIME, max_points).await;
        assert!(
            query.series[0].1.iter().all(|point| point.value == 1.0 && !gap.overlaps(point.at, point.at))
        );
        assert!(query.step_s <= 10.0 * MINUTE);
    }
}

#[tokio::test]
async fn a_clock_that_jumps_erases_nothing_and_does_not_stop_the_recording() {
    for jump_s in [-START, -WEEK, 50.0 * 52.0 * WEEK] {
        let place = Place::new();
        let store = place.open();
        store.record(&calls(), START, 10.0, 400, |_| 1.0);
        let wrong = START + HOUR + jump_s;
        store.record(&calls(), wrong, 10.0, 30, |_| 2.0);
        assert_eq!(store.points(&calls(), last(HOUR, wrong + 300.0)).await.len(), 30);
        assert_eq!(store.history().recent(&calls()).last(), Some(&Point { at: wrong + 290.0, value: 2.0 }));

        store.record(&calls(), START + 2.0 * HOUR, 10.0, 100, |_| 3.0);
        let store = place.reopen(store).await;
        let mean = store.history().mean(&calls(), last(DAY, START + DAY)).await.unwrap();
        assert_close(mean.weight, 5000.0);
        assert_close(mean.value, 1.4);
        assert!(store.history().recent(&calls()).is_sorted_by_key(|point| point.at));
    }
}

#[tokio::test]
async fn polls_of_a_time_that_the_clock_repeats_are_merged_in_order() {
    let store = Store::in_memory();
    store.record(&calls(), START, 5.0, 720, |_| 1.0);
    store.record(&calls(), START + 30.0 * MINUTE, 5.0, 360, |_| 3.0);
    let query = store.history().query(&[calls()], ALL_TIME, 6).await;
    for (point, expected) in query.series[0].1.iter().zip([1.0, 1.0, 1.0, 2.0, 2.0, 2.0]) {
        assert_close(point.value, expected);
    }
    assert_eq!(query.series[0].1.len(), 6);
}

#[tokio::test]
async fn retention_bounds_the_database_and_forgets_nodes_that_have_left() {
    let place = Place::new();
    let mut store = place.open();
    let node = |week: u32| Metric::NodeCalls.of(format!("node-{week}"));
    let mut key_counts = Vec::new();
    for week in 0..20 {
        store.record(&node(week), START + f64::from(week) * WEEK, HOUR, 168, |_| f64::from(week));
        store.flush().await;
        if week == 11 || week == 19 {
            store.close().await;
            key_counts.push(super::format::dump(&place).len());
            store = place.open();
        }
    }
    // The number of rows outside blocks varies by less than a block in each tier.
    assert!(key_counts[1] < key_counts[0] + 4 * 64, "{key_counts:?}");
    assert_eq!(store.history().ids(), (11..20).map(node).collect::<Vec<_>>());
    assert_eq!(store.history().hourly(&node(12), ALL_TIME).await.len(), 168);
    assert_eq!(store.history().mean(&node(12), ALL_TIME).await.unwrap().value, 12.0);
}

#[test]
fn memory_is_bounded_without_a_disk_even_if_the_clock_stands_still() {
    let store = Store::in_memory();
    let mut signals = Signals::new(5.0);
    signals.set(calls(), 1.0);
    (0..5000).for_each(|_| store.history().record(START, &signals));
    let polls = lock(&store.contents.timeline).tier(Resolution::Poll).change().new_rows.len();
    assert!((720..=1000).contains(&polls), "{polls}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, rng_seed: prop::test_runner::RngSeed::Fixed(40), ..ProptestConfig::default() })]

    #[test]
    fn a_mean_counts_each_poll_in_its_range_once(
        polls in prop::collection::vec((1.0..200.0, 0.0..1e6, 1u16..1000), 1..300),
        from_s in 0.0..20_000.0,
        length_s in 0.0..30_000.0,
        max_points in 2usize..400,
    ) {
        let store = Store::in_memory();
        let range = TimeRange { from: START + from_s, to: START + from_s + length_s };
        let (mut at, mut sum, mut total_weight) = (START, 0.0, 0.0);
        for (interval_s, value, weight) in polls {
            let (value, weight): (f64, f64) = (value, weight.into());
            at += interval_s;
            let mut signals = Signals::new(interval_s);
            signals.set_weighted(calls(), value, weight);
            store.history().record(at, &signals);
            if range.overlaps(at, at) {
                sum += value * weight;
                total_weight += weight;
            }
        }
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let mean = runtime.block_on(store.history().mean(&calls(), range)).unwrap_or_default();
        assert_close(mean.weight, total_weight);
        assert_close(mean.value * mean.weight, sum);

        let points = runtime.block_on(store.history().query(&[calls()], range, max_points)).series.remove(0).1;
        prop_assert!(points.len() <= max_points);
        prop_assert!(points.is_sorted_by(|a, b| a.at < b.at));
        prop_assert!(points.iter().all(|point| range.overlaps(point.at, point.at)));
        prop_assert!(total_weight == 0.0 || !points.is_empty());
    }
}
