//! A disk that is full, fails or hangs degrades the store, which catches up when the disk recovers.

use super::*;
use std::fs;

/// Writes to every part of a store, with enough hourly polls to fill blocks.
fn fill(store: &Store, round: u32) {
    store.record(&calls(), START + f64::from(round) * 200.0 * HOUR, HOUR, 200, since_start);
    store.table("rounds").put(round.to_string(), &round);
    store.queue("rounds", 10).push(&round);
}

async fn assert_has_rounds(store: &Store, count: u32) {
    let hours = store.history().hourly(&calls(), ALL_TIME).await;
    assert_eq!(hours.len(), 200 * count as usize);
    assert!(hours.iter().all(|hour| hour.value == since_start(hour.at)));
    assert_close(
        store.history().mean(&calls(), ALL_TIME).await.unwrap().weight,
        f64::from(count) * 200.0 * HOUR,
    );
    assert!(store.table::<u32>("rounds").load().into_iter().map(|(_, round)| round).eq(0..count));
    let mut queued: Vec<u32> =
        store.queue("rounds", 10).peek(10).into_iter().map(|queued| queued.item).collect();
    queued.sort_unstable();
    assert!(queued.into_iter().eq(0..count));
}

#[track_caller]
fn assert_degraded(store: &Store, cause: &str) {
    let error = store.error().unwrap();
    assert!(error.contains("ops.db") && error.contains(cause), "{error}");
}

#[tokio::test]
async fn a_nearly_full_disk_is_not_written_but_still_read() {
    let place = Place::new();
    let store = place.open();
    fill(&store, 0);
    store.flush().await;
    place.disk.set(Condition::NearlyFull);
    let data = fs::read(place.path("ops.db/sled/db")).unwrap();
    fill(&store, 1);
    store.flush().await;
    assert_degraded(&store, "nearly full (10 MiB free; writing resumes at 60 MiB)");
    assert!(data == fs::read(place.path("ops.db/sled/db")).unwrap());
    assert_has_rounds(&store, 2).await;

    place.disk.set(Condition::Healthy);
    store.flush().await;
    assert_eq!(store.error(), None);
    assert_has_rounds(&place.reopen(store).await, 2).await;
}

#[tokio::test]
async fn a_failing_disk_leaves_the_latest_history_and_loses_nothing() {
    let place = Place::new();
    let store = place.open();
    fill(&store, 0);
    store.flush().await;
    place.disk.set(Condition::Failing);
    fill(&store, 1);
    store.flush().await;
    assert_degraded(&store, "input/output error");
    let query = store.history().query(&[calls()], ALL_TIME, 720).await;
    assert!(query.is_partial && query.series[0].1.len() >= 200);

    place.disk.set(Condition::Healthy);
    store.flush().await;
    assert_eq!(store.error(), None);
    assert_has_rounds(&place.reopen(store).await, 2).await;
}

#[tokio::test]
async fn what_is_recorded_before_the_database_can_be_opened_is_merged_with_it() {
    for condition in [Condition::Full, Condition::Failing] {
        let place = Place::new();
        let store = place.open();
        // The series get other numbers in the second process.
        store.record(&Metric::Hits.id(), START - HOUR, HOUR, 1, |_| 5.0);
        fill(&store, 0);
        store.close().await;
        place.disk.set(condition);
        let store = place.open();
        assert_degraded(&store, "kept in memory only");
        fill(&store, 1);

        place.disk.set(Condition::Healthy);
        store.flush().await;
        assert_has_rounds(&store, 2).await;
        let store = place.reopen(store).await;
        assert_has_rounds(&store, 2).await;
        assert_eq!(store.history().mean(&Metric::Hits.id(), ALL_TIME).await.unwrap().value, 5.0);
    }
}

#[tokio::test]
async fn a_first_start_on_a_full_disk_creates_no_database_until_there_is_room() {
    let place = Place::new();
    place.disk.set(Condition::NearlyFull);
    let store = place.open();
    fill(&store, 0);
    store.flush().await;
    assert_degraded(&store, "nearly full");
    assert!(!place.path("ops.db/sled").exists());
    place.disk.set(Condition::Healthy);
    assert_has_rounds(&place.reopen(store).await, 1).await;
}

#[tokio::test]
async fn a_hanging_disk_blocks_neither_queries_nor_the_shutdown_nor_a_start() {
    let place = Place { stall_timeout: Duration::from_millis(100), ..Place::new() };
    let store = place.open();
    fill(&store, 0);
    store.flush().await;
    place.disk.set(Condition::Hanging);
    fill(&store, 1);
    store.close().await;
    assert_degraded(&store, "has not responded");
    let query = store.history().query(&[calls()], ALL_TIME, 720).await;
    assert!(query.is_partial && query.series[0].1.len() >= 200);
    place.disk.set(Condition::Healthy);

    let other = Place { stall_timeout: Duration::from_millis(20), ..Place::new() };
    other.disk.set(Condition::Hanging);
    let store = other.open();
    assert_degraded(&store, "has not responded");
    fill(&store, 0);
    other.disk.set(Condition::Healthy);
    store.flush().await;
    assert!(other.path("ops.db/sled/db").exists());
}

#[tokio::test]
async fn a_damaged_database_is_reported_and_left_alone() {
    let place = Place::new();
    let store = place.open();
    fill(&store, 0);
    store.close().await;
    let snapshot = place.path("ops.db/sled/snap.00000000000000FF");
    fs::write(&snapshot, [7; 100]).unwrap();
    let store = place.open();
    assert_degraded(&store, "the database is damaged");
    store.close().await;
    fs::remove_file(snapshot).unwrap();
    assert_has_rounds(&place.open(), 1).await;
}

#[tokio::test]
async fn only_one_process_can_use_a_store() {
    let place = Place::new();
    let store = place.open();
    assert!(place.open_error().contains("ops.db is in use by another predis process"));
    assert_eq!(place.reopen(store).await.error(), None);
}

#[test]
fn a_missing_parent_folder_is_an_error() {
    let place = Place::new();
    let error = Store::open(&place.path("missing/ops.json")).err().unwrap().to_string();
    assert!(error.contains("cannot write the state folder") && error.contains("missing/ops.db"), "{error}");
}
