//! A client that writes keys with a time to live under `quorum`, and looks whether they are still there.

use super::{
    common::now,
    session::{Response, Session},
};
use crate::oracle::{Observed, Oracle};
use predis_resp::Reply;
use predis_types::{Rng, SplitMix64, lock};
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::Duration,
};

/// How many of the latest keys are read. They span several seconds, so that most are still read well after they expire.
const RECENT_KEYS: usize = 64;

/// Runs until the workloads stop. Times to live are spread over `ttl_range_ms`.
pub(super) async fn deadlines(
    who: u64,
    mut session: Session,
    ttl_range_ms: u64,
    seed: u64,
    oracle: Arc<Mutex<Oracle>>,
) {
    let mut rng = SplitMix64::new(seed);
    let mut keys: VecDeque<String> = VecDeque::new();
    let mut count = 0;
    while !lock(&oracle).should_stop() {
        tokio::time::sleep(Duration::from_millis(5 + rng.below(15))).await;
        let started = now();
        if rng.below(4) == 0 {
            count += 1;
            let (key, ttl_ms) = (format!("deadline-{who}-{count}"), 50 + rng.below(ttl_range_ms));
            let set = ["SET", &key, "x", "PX", &ttl_ms.to_string()];
            if let Response::Reply(Reply::Simple(_)) = session.request(&key, &set).await {
                keys.push_back(key.clone());
                let ttl = Duration::from_millis(ttl_ms);
                lock(&oracle).observe(who, Observed::DeadlineSet { started, key, ttl });
            }
            if keys.len() > RECENT_KEYS {
                keys.pop_front();
            }
        } else if !keys.is_empty() {
            let key = keys[rng.below(keys.len() as u64) as usize].clone();
            if let Response::Reply(Reply::Integer(found)) = session.request(&key, &["EXISTS", &key]).await {
                let there = found > 0;
                lock(&oracle).observe(who, Observed::DeadlineRead { started, key, there });
            }
        }
    }
}
