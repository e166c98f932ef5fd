//! A client that changes JSON documents, and after each change compares a search or an aggregation with the stored keys.
//!
//! It is their only writer, but a write without a reply may still take effect later. So it reads the keys before and after the
//! search, and reports the search only if they have not changed.

use super::{
    common::{read_back, text},
    session::{Response, Session},
};
use crate::oracle::{Observed, Oracle};
use predis_resp::{Reply, parse_integer};
use predis_types::{Rng, SplitMix64, lock};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

const INDEX: &str = "documents";
const DOCUMENTS: u64 = 24;

/// The search finds the documents whose number is positive. It returns no fields, so its reply comes from the index.
const SEARCH: [&str; 7] = ["FT.SEARCH", INDEX, "@n:[(0 +inf]", "NOCONTENT", "LIMIT", "0", "100"];

/// The aggregation finds the same ones. Each of its rows is the name `__key` and a key.
const AGGREGATE: [&str; 6] = ["FT.AGGREGATE", INDEX, "@n:[(0 +inf]", "LOAD", "1", "__key"];

fn key(number: u64) -> String {
    format!("document:{number:02}")
}

pub(super) async fn run(who: u64, mut session: Session, seed: u64, oracle: Arc<Mutex<Oracle>>) {
    let mut rng = SplitMix64::new(seed);
    while !lock(&oracle).should_stop() {
        tokio::time::sleep(Duration::from_millis(rng.below(20))).await;
        let key = key(rng.below(DOCUMENTS));
        let number = (rng.below(1 << 40) as i64 - (1 << 39)).to_string();
        let document = format!(r#"{{"n":{number}}}"#);
        let write: &[&str] = match rng.below(4) {
            0 => &["DEL", &key],
            1 => &["JSON.NUMINCRBY", &key, "$.n", &number],
            _ => &["JSON.SET", &key, "$", &document],
        };
        session.request(&key, write).await;
        let query: &[&str] = if number.ends_with(['0', '1', '2']) { &AGGREGATE } else { &SEARCH };
        compare(who, &mut session, query, &oracle).await;
    }
    read_back(&oracle, [INDEX], async |_: &str| compare(who, &mut session, &SEARCH, &oracle).await.is_some())
        .await;
}

/// Reports one search. Returns `None` if that was not possible.
async fn compare(who: u64, session: &mut Session, query: &[&str], oracle: &Mutex<Oracle>) -> Option<()> {
    let before = read_numbers(session).await?;
    let Response::Reply(Reply::Array(reply)) = session.request(INDEX, query).await else {
        let create = ["FT.CREATE", INDEX, "ON", "JSON", "SCHEMA", "$.n", "AS", "n", "NUMERIC"];
        session.request(INDEX, &create).await;
        return None;
    };
    let numbers = read_numbers(session).await.filter(|after| *after == before)?;
    let stored =
        (0..).zip(numbers).filter(|(_, number)| *number > Some(0)).map(|(number, _)| key(number)).collect();
    let key_of = |result| match result {
        Reply::Array(row) => row.last().and_then(text),
        key => text(&key),
    };
    let found = reply.into_iter().filter_map(key_of).collect();
    lock(oracle).observe(who, Observed::Searched { found, stored });
    Some(())
}

async fn read_numbers(session: &mut Session) -> Option<Vec<Option<i64>>> {
    let keys: Vec<String> = (0..DOCUMENTS).map(key).collect();
    let read: Vec<&str> =
        ["JSON.MGET"].into_iter().chain(keys.iter().map(String::as_str)).chain([".n"]).collect();
    let Response::Reply(Reply::Array(values)) = session.request(INDEX, &read).await else { return None };
    Some(values.iter().map(|value| parse_integer(text(value)?.as_bytes())).collect())
}
