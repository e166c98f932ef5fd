//! The JSON state file of earlier releases is imported whole, once, and without being changed.

use super::*;
use serde_json::{Value, json};
use std::fs;

/// Written by the last release that had no database, while its cluster was loaded and then killed.
const STATE_FILE: &str = include_str!("state-file.json");

fn place_with(state: &str) -> Place {
    let place = Place::new();
    fs::write(place.path("ops.json"), state).unwrap();
    place
}

fn numbers(value: &Value) -> Vec<f64> {
    serde_json::from_value::<Vec<Vec<f64>>>(value.clone()).unwrap().concat()
}

#[tokio::test]
async fn a_real_state_file_is_imported_whole_and_once() {
    let place = place_with(STATE_FILE);
    let mut rest: Value = STATE_FILE.parse().unwrap();
    let history = rest.as_object_mut().unwrap().remove("history").unwrap();
    let store = place.open();
    assert_eq!(store.take_legacy(), Some(rest));
    store.finish_import();

    let store = place.reopen(store).await;
    assert_eq!(store.take_legacy(), None);
    assert_eq!(fs::read_to_string(place.path("ops.json")).unwrap(), STATE_FILE);
    let mut served = serde_json::json!({});
    for id in store.history().exported_ids() {
        served[id.to_string()] = serde_json::json!(store.history().legacy_series(&id).await);
    }
    assert!(served.as_object().unwrap().keys().eq(history.as_object().unwrap().keys()));
    for (name, old) in history.as_object().unwrap() {
        assert_eq!(served[name]["latest"], old["latest"], "{name}");
        let (hour, old_hour) = (numbers(&served[name]["hours"]), numbers(&old["hours"]));
        assert_eq!((hour.len(), hour[0]), (3, old_hour[0]), "{name}");
        assert_close(hour[1] / hour[2], old_hour[1] / old_hour[2]);
    }
    assert_close(numbers(&served["calls"]["hours"])[2], numbers(&history["calls"]["hours"])[2]);
    assert_eq!(store.points(&calls(), ALL_TIME).await, store.history().recent(&calls()));
}

#[tokio::test]
async fn an_interrupted_import_starts_again() {
    let place = place_with(STATE_FILE);
    let store = place.open();
    let polls = store.history().recent(&calls());
    assert!(store.take_legacy().is_some());
    store.table("half").put("done", &true);

    let store = place.reopen(store).await;
    assert!(store.take_legacy().is_some());
    assert_eq!(store.table::<bool>("half").load(), []);
    assert_eq!(store.history().recent(&calls()), polls);
}

#[tokio::test]
async fn imported_hours_are_weighted_like_new_polls_and_the_last_one_continues() {
    let hours = |value: f64| json!({"latest": [], "hours": [[START, value * 600.0, 600.0]]});
    let state = json!({"history": {"hit_ratio": hours(0.5), "hits": hours(50.0), "misses": hours(50.0), "x": hours(1.0)}});
    let store = place_with(&state.to_string()).open();
    let mut signals = Signals::new(600.0);
    signals.set_weighted(Metric::HitRatio.id(), 1.0, 60_000.0);
    store.history().record(START + 20.0 * MINUTE, &signals);
    assert_eq!(
        store.history().hourly(&Metric::HitRatio.id(), ALL_TIME).await,
        [Point { at: START, value: 0.75 }]
    );
}

#[tokio::test]
async fn after_an_import_a_short_range_shows_polls_and_a_long_one_hours() {
    let now = START + DAY + 30.0 * MINUTE;
    let latest: Vec<_> = (0..720).map(|poll| [now - 2.0 * f64::from(719 - poll), 1.0]).collect();
    let hours: Vec<_> = (0..25).map(|hour| [START + HOUR * f64::from(hour), 1800.0, 1800.0]).collect();
    let store =
        place_with(&json!({"history": {"calls": {"latest": latest, "hours": hours}}}).to_string()).open();
    assert_eq!(store.points(&calls(), TimeRange { from: now - HOUR, to: now }).await.len(), 720);
    assert_eq!(store.points(&calls(), TimeRange { from: now - WEEK, to: now }).await.len(), 25);
}

#[test]
fn a_corrupt_state_file_is_an_error_that_changes_nothing() {
    for state in
        ["", "{}", &STATE_FILE[..STATE_FILE.len() / 2], r#"{"history": {"calls": {"latest": [[1]]}}}"#]
    {
        let place = place_with(state);
        let error = place.open_error();
        assert!(error.starts_with("cannot load the state file") && error.contains("ops.json"), "{error}");
        assert!(error.ends_with("move it away to start with empty state"), "{error}");
        assert_eq!(fs::read_dir(place.folder.path()).unwrap().count(), 1);
    }
}
