//! A golden file pins the stored bytes, and a newer format is refused.

use super::*;
use data_encoding::HEXLOWER;
use serde_json::json;
use std::{collections::BTreeMap, fs};

/// Each line is a key and its value, in hexadecimal. `PREDIS_BLESS=1` creates the file for a new version.
const GOLDEN: &str = "src/store/tests/format-1.txt";

fn open_sled(place: &Place) -> sled::Db {
    // sled releases its lock from a background thread.
    let path = place.path("ops.db/sled");
    let file = fs::File::open(path.join("db")).unwrap();
    file.lock().unwrap();
    file.unlock().unwrap();
    sled::open(path).unwrap()
}

/// Returns the keys and values of a closed store.
pub(super) fn dump(place: &Place) -> BTreeMap<Vec<u8>, Vec<u8>> {
    open_sled(place).iter().map(Result::unwrap).map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
}

fn read_golden() -> BTreeMap<Vec<u8>, Vec<u8>> {
    let decode = |text: &str| HEXLOWER.decode(text.as_bytes()).unwrap();
    let text = fs::read_to_string(GOLDEN).unwrap();
    text.lines()
        .map(|line| line.split_once(' ').unwrap())
        .map(|(key, value)| (decode(key), decode(value)))
        .collect()
}

/// Creates a store that has every kind of key.
async fn create_example(place: &Place) {
    let hours: Vec<_> =
        (0..96).map(|hour| [START + HOUR * f64::from(hour), HOUR * f64::from(hour), HOUR]).collect();
    let state = json!({"history": {"tenant_reads/shop": {"latest": [], "hours": hours}}});
    fs::write(place.path("ops.json"), state.to_string()).unwrap();
    let store = place.open();
    store.take_legacy();
    store.finish_import();
    store.record(&calls(), START + 96.0 * HOUR, 40.0, 3, since_start);
    store.table("notes").put("small", &"text".to_owned());
    store.table("notes").put("large", &"text".repeat(300));
    let queue = store.queue("out", 10);
    (1..=3).for_each(|item| queue.push(&item));
    queue.remove_through(0);
    store.close().await;
}

#[tokio::test]
async fn this_release_writes_the_golden_bytes() {
    let place = Place::new();
    create_example(&place).await;
    let mut written = dump(&place);
    if std::env::var_os("PREDIS_BLESS").is_some() && !fs::exists(GOLDEN).unwrap() {
        let line = |(key, value): (&Vec<u8>, &Vec<u8>)| {
            format!("{} {}\n", HEXLOWER.encode(key), HEXLOWER.encode(value))
        };
        fs::write(GOLDEN, written.iter().map(line).collect::<String>()).unwrap();
    }
    let mut golden = read_golden();
    // Another version of zstd may compress a chunk differently.
    for (_, chunk) in written.iter_mut().chain(&mut golden).filter(|(key, _)| key[0] == b'q') {
        let (header, compressed) = chunk.split_at(9);
        *chunk = [header, &zstd::decode_all(compressed).unwrap()].concat();
    }
    assert!(written == golden, "the format has changed: raise its version, and keep reading the old one");
    assert_eq!(fs::read_to_string(place.path("ops.db/format")).unwrap(), "1\n");
}

#[tokio::test]
async fn this_release_reads_the_golden_bytes() {
    let place = Place::new();
    place.open().close().await;
    let database = open_sled(&place);
    for (key, value) in read_golden() {
        database.insert(key, value).unwrap();
    }
    database.flush().unwrap();
    drop(database);

    let store = place.open();
    let hours = store.history().hourly(&Metric::TenantReads.of("shop"), ALL_TIME).await;
    assert!(
        hours
            .into_iter()
            .eq((0..96).map(f64::from).map(|hour| Point { at: START + HOUR * hour, value: hour }))
    );
    assert_eq!(store.history().recent(&calls()).len(), 3);
    let mean = store.history().mean(&calls(), ALL_TIME).await.unwrap();
    assert_eq!((mean.value, mean.weight), (96.0 * HOUR + 40.0, 120.0));
    assert_eq!(store.table("notes").get("small"), Some("text".to_owned()));
    assert_eq!(store.table("notes").get("large"), Some("text".repeat(300)));
    assert!(store.queue::<u32>("out", 10).peek(10).into_iter().map(|queued| queued.item).eq([2, 3]));
}

#[tokio::test]
async fn another_format_is_refused_and_left_alone() {
    let place = Place::new();
    create_example(&place).await;
    let before = dump(&place);
    for (text, message) in
        [("2\n", "newer release of Predis (format 2;"), ("", "does not contain a format version")]
    {
        fs::write(place.path("ops.db/format"), text).unwrap();
        let error = place.open_error();
        assert!(error.contains(message), "{error}");
    }
    assert!(dump(&place) == before);
}
