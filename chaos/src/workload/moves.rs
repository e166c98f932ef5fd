//! Clients that move numbers between lists in different slots, and that pass jobs through a blocking pop on several queues.

use super::{
    common::read_back,
    session::{Response, Session},
};
use crate::oracle::{Observed, Oracle};
use predis_resp::{Reply, parse_integer};
use predis_types::{Rng, SplitMix64, lock};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

/// The lists between which numbers move for ever. There are many, so that the clients seldom wait for each other.
const LISTS: [&str; 8] = ["ring:0", "ring:1", "ring:2", "ring:3", "ring:4", "ring:5", "ring:6", "ring:7"];

const QUEUES: [&str; 3] = ["jobs:high", "jobs:normal", "jobs:low"];

/// The numbers that are moved are below this one, and those of jobs begin with it.
const FIRST_JOB: u64 = 1_000;

const NUMBERS_PER_LIST: u64 = 3;

fn number_in(reply: &Reply) -> Option<u64> {
    if let Reply::Bulk(text) = reply { parse_integer(text)?.try_into().ok() } else { None }
}

/// Fills the lists with numbers that a replica has too, and at the end reports every number that is left in any key.
pub(super) async fn seed_and_count(who: u64, mut session: Session, oracle: Arc<Mutex<Oracle>>) {
    let mut wanted = LISTS.len() as u64 * NUMBERS_PER_LIST;
    for number in 0..FIRST_JOB {
        if wanted == 0 || lock(&oracle).should_stop() {
            break;
        }
        let list = LISTS[number as usize % LISTS.len()];
        let commands: [&[&str]; 2] = [&["RPUSH", list, &number.to_string()], &["WAIT", "1", "300"]];
        if let Response::Reply(Reply::Integer(1..)) = session.pipeline(list, &commands, true).await {
            lock(&oracle).observe(who, Observed::ElementAdded { number });
            wanted -= 1;
        } else {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    let reads: Vec<[&str; 4]> = LISTS.iter().chain(&QUEUES).map(|key| ["LRANGE", key, "0", "-1"]).collect();
    let mut commands: Vec<&[&str]> = vec![&["MULTI"]];
    commands.extend(reads.iter().map(|read| &read[..]));
    commands.push(&["EXEC"]);
    let count = async |key: &str| {
        let Response::Reply(Reply::Array(lists)) = session.pipeline(key, &commands, true).await else {
            return false;
        };
        for list in lists {
            let Reply::Array(elements) = list else { continue };
            for number in elements.iter().filter_map(number_in) {
                lock(&oracle).observe(who, Observed::ElementFound { number });
            }
        }
        true
    };
    read_back(&oracle, [LISTS[0]], count).await;
}

/// Moves numbers from one list to another until the simulation stops its workload.
pub(super) async fn move_elements(mut session: Session, seed: u64, oracle: Arc<Mutex<Oracle>>) {
    let mut rng = SplitMix64::new(seed);
    while !lock(&oracle).should_stop() {
        tokio::time::sleep(Duration::from_millis(1)).await;
        let [from, to] = [(); 2].map(|()| LISTS[rng.below(LISTS.len() as u64) as usize]);
        let lmove = ["LMOVE", from, to, "LEFT", "RIGHT"];
        let blmove = ["BLMOVE", from, to, "RIGHT", "LEFT", "0.01"];
        session.request(from, if rng.below(4) == 0 { &blmove } else { &lmove }).await;
    }
}

/// Pushes jobs to two queues at once, until the simulation stops its workload.
pub(super) async fn push_jobs(who: u64, mut session: Session, seed: u64, oracle: Arc<Mutex<Oracle>>) {
    let mut rng = SplitMix64::new(seed);
    for first in (FIRST_JOB..).step_by(2) {
        tokio::time::sleep(Duration::from_millis(5 + rng.below(80))).await;
        if lock(&oracle).should_stop() {
            return;
        }
        let [one, other] = [(); 2].map(|()| QUEUES[rng.below(QUEUES.len() as u64) as usize]);
        let jobs = [first, first + 1].map(|number| number.to_string());
        let commands: [&[&str]; 4] =
            [&["MULTI"], &["RPUSH", one, &jobs[0]], &["RPUSH", other, &jobs[1]], &["EXEC"]];
        if let Response::Reply(_) = session.pipeline(one, &commands, true).await {
            (first..first + 2)
                .for_each(|number| lock(&oracle).observe(who, Observed::ElementAdded { number }));
        }
    }
}

/// Waits for jobs on all queues, until the simulation stops its workload.
pub(super) async fn pop_jobs(who: u64, mut session: Session, oracle: Arc<Mutex<Oracle>>) {
    while !lock(&oracle).should_stop() {
        match session.request(QUEUES[0], &["BLPOP", QUEUES[0], QUEUES[1], QUEUES[2], "0.1"]).await {
            Response::Reply(Reply::Array(popped)) => {
                if let Some(number) = popped.last().and_then(number_in) {
                    lock(&oracle).observe(who, Observed::ElementFound { number });
                }
            }
            Response::Reply(_) => {}
            Response::Unknown => lock(&oracle).observe(who, Observed::PopInDoubt),
            Response::Rejected => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
}
