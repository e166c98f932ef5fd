//! A queue under `quorum`. One client adds numbers, some by a script; the other waits for each and takes it to a
//! second list. At rest both lists are read.

use super::{
    common::{now, read_back},
    session::{Response, Session},
};
use crate::oracle::{Observed, Oracle};
use predis_resp::{Reply, parse_integer};
use predis_types::{Rng, SplitMix64, lock};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

/// The list of pending elements. The list of consumed elements is in the same slot.
pub const QUEUE: &str = "queue";
const TAKEN: &str = "{queue}taken";

const ROTATE: &str =
    "local job = redis.call('LPOP', KEYS[1]) if job then redis.call('RPUSH', KEYS[1], job) end";

fn numbers(reply: &Reply) -> Vec<i64> {
    match reply {
        Reply::Bulk(text) => parse_integer(text).into_iter().collect(),
        Reply::Array(items) => items.iter().flat_map(numbers).collect(),
        _ => Vec::new(),
    }
}

/// Runs until the workloads stop.
pub(super) async fn add(who: u64, mut session: Session, seed: u64, oracle: Arc<Mutex<Oracle>>) {
    let mut rng = SplitMix64::new(seed);
    for number in (0..).take_while(|_| !lock(&oracle).should_stop()) {
        tokio::time::sleep(Duration::from_millis(1 + rng.below(50))).await;
        let (text, started) = (number.to_string(), now());
        let script = "return redis.call('RPUSH', KEYS[1], ARGV[1])";
        let command: &[&str] =
            if number % 4 == 0 { &["EVAL", script, "1", QUEUE, &text] } else { &["RPUSH", QUEUE, &text] };
        if let Response::Reply(_) = session.request(QUEUE, command).await {
            lock(&oracle).observe(who, Observed::Queued { started, number, is_taken: false });
        }
    }
}

/// Runs until the workloads stop, and reads what is left. If it `rotates`, a script also removes a number and puts it back.
pub(super) async fn take(who: u64, mut session: Session, rotates: bool, oracle: Arc<Mutex<Oracle>>) {
    while !lock(&oracle).should_stop() {
        tokio::time::sleep(Duration::from_millis(15)).await;
        if rotates {
            session.request(QUEUE, &["EVAL", ROTATE, "1", TAKEN]).await;
        }
        let started = now();
        if let Response::Reply(reply) =
            session.request(QUEUE, &["BLMOVE", QUEUE, TAKEN, "LEFT", "RIGHT", "0.2"]).await
        {
            numbers(&reply).into_iter().for_each(|number| {
                lock(&oracle).observe(who, Observed::Queued { started, number, is_taken: true })
            });
        }
    }
    let commands: [&[&str]; 4] =
        [&["MULTI"], &["LRANGE", QUEUE, "0", "-1"], &["LRANGE", TAKEN, "0", "-1"], &["EXEC"]];
    read_back(&oracle, [QUEUE], async |key| {
        let started = now();
        let Response::Reply(Reply::Array(lists)) = session.pipeline(key, &commands, true).await else {
            return false;
        };
        lock(&oracle).observe(
            who,
            Observed::QueueRead { started, waiting: numbers(&lists[0]), taken: numbers(&lists[1]) },
        );
        true
    })
    .await;
}
