//! Clients that write two keys in one transaction under `quorum`, so that reads must find them equal. They also
//! increment a shared counter under WATCH, which must never give a number twice.

use super::{
    common::{now, text},
    session::{Response, Session},
};
use crate::oracle::{Observed, Oracle};
use predis_resp::Reply;
use predis_types::{Rng, SplitMix64, lock};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

/// How many pairs there are.
pub(super) const PAIRS: u64 = 3;

struct Client {
    who: u64,
    session: Session,
    oracle: Arc<Mutex<Oracle>>,
}

/// Runs until the workloads stop.
pub(super) async fn pairs(who: u64, session: Session, seed: u64, oracle: Arc<Mutex<Oracle>>) {
    let (mut client, mut rng) = (Client { who, session, oracle }, SplitMix64::new(seed));
    for count in 0_u64.. {
        if lock(&client.oracle).should_stop() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(1 + rng.below(12))).await;
        let name = format!("{{pair-{}}}", rng.below(PAIRS));
        match rng.below(10) {
            0..4 => client.write(&name, &format!("{who}-{count}")).await,
            4..8 => client.read(&name).await,
            _ => client.count(&name).await,
        }
    }
}

impl Client {
    async fn write(&mut self, name: &str, value: &str) {
        let (one, other) = (format!("{name}a"), format!("{name}b"));
        let commands: [&[&str]; 4] = [&["MULTI"], &["SET", &one, value], &["SET", &other, value], &["EXEC"]];
        self.session.pipeline(name, &commands, true).await;
    }

    async fn read(&mut self, name: &str) {
        let (one, other) = (format!("{name}a"), format!("{name}b"));
        let Response::Reply(reply) = self.session.request(name, &["MGET", &one, &other]).await else {
            return;
        };
        if let Reply::Array(values) = &reply
            && let [one, other] = values.as_slice()
        {
            let read = Observed::PairRead { name: name.to_owned(), values: [text(one), text(other)] };
            lock(&self.oracle).observe(self.who, read);
        }
    }

    async fn count(&mut self, name: &str) {
        let key = format!("{name}n");
        let started = now();
        let looked = self.session.pipeline(name, &[&["WATCH", &key], &["GET", &key]], true).await;
        let Response::Reply(reply) = looked else { return };
        let number = text(&reply).and_then(|number| number.parse().ok()).unwrap_or(0_u64) + 1;
        let commands: [&[&str]; 3] = [&["MULTI"], &["SET", &key, &number.to_string()], &["EXEC"]];
        // A redirection is not followed, because another connection would not have the WATCH.
        if let Response::Reply(Reply::Array(_)) = self.session.pipeline(name, &commands, false).await {
            lock(&self.oracle).observe(self.who, Observed::Counted { started, key, number });
        }
    }
}
