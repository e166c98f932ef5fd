//! Clients whose scripts increment private counters, none of which they declare. No two clients share a key, but all use the same
//! slots, and neighbours use them in opposite orders.

use super::{
    common::read_back,
    session::{Response, Session},
};
use crate::oracle::{Observed, Oracle};
use predis_resp::Reply;
use predis_types::lock;
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

const COUNTERS: usize = 8;

/// A script of this many rounds outlasts the time limits of a node that stops.
pub(super) const LONG_ROUNDS: u64 = 400;

/// By then the nodes have joined and taken their partitions, and none has stopped yet.
const LONG_START: Duration = Duration::from_millis(1_800);

/// Increments each counter once in each round, and returns their values from before.
const INCREMENT: &str = "local before = {}
    for round = 1, ARGV[1] do
        for index = 2, #ARGV do
            local count = redis.call('INCR', ARGV[index])
            before[index - 1] = before[index - 1] or count - 1
        end
    end
    return before";

/// Runs scripts until the simulation stops its workload, and then reads the counters with a last one.
pub(super) async fn increment(who: u64, mut session: Session, rounds: u64, oracle: Arc<Mutex<Oracle>>) {
    let mut keys: Vec<String> = (0..COUNTERS).map(|slot| format!("{{counter-{slot}}}{who}")).collect();
    if who.is_multiple_of(2) {
        keys.reverse();
    }
    session.timeout = Duration::from_secs(60);
    let mut run = async |own_rounds: u64| {
        let own_rounds = own_rounds.to_string();
        let mut args = vec!["EVAL", INCREMENT, "0", &own_rounds];
        args.extend(keys.iter().map(String::as_str));
        let Response::Reply(Reply::Array(replies)) = session.request(&keys[0], &args).await else {
            return false;
        };
        let count = |reply: &Reply| if let Reply::Integer(count) = reply { count.unsigned_abs() } else { 0 };
        lock(&oracle)
            .observe(who, Observed::CountersRead { rounds, counts: replies.iter().map(count).collect() });
        true
    };
    if rounds > 1 {
        tokio::time::sleep(LONG_START).await;
    }
    while !lock(&oracle).should_stop() {
        // Each long script delays a stop, so the first that completes is the last.
        if run(rounds).await && rounds > 1 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    read_back(&oracle, ["counters"], async |_| run(1).await).await;
}
