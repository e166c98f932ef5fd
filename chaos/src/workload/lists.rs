//! A client that appends unique numbers to lists of its own. No write hides an earlier one, so a read shows every write that
//! was lost or applied twice. Each transaction or script also appends its number to a string, which must match the list.

use super::{
    common::{now, read_back},
    session::{Login, Response, Session, exchange_all, expect_ok, open},
};
use crate::{
    address::{Names, RESP_PORT},
    layout::Lists,
    oracle::{Observed, Oracle},
};
use predis_resp::Reply;
use predis_types::{Rng, SplitMix64, lock};
use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

const LISTS: u64 = 8;

const LARGE_ELEMENT_BYTES: usize = 400;

/// The client that uses the default tenant.
const ASYNC_CLIENT: u64 = 1019;

/// The list is renamed and renamed back, so that a full sync or a compaction that has passed only one of the names meets a rename.
const APPEND: &str = "redis.call('RPUSH', KEYS[1], ARGV[1]) redis.call('RENAME', KEYS[1], KEYS[3]) \
    redis.call('RENAME', KEYS[3], KEYS[1]) return redis.call('APPEND', KEYS[2], ARGV[1])";

/// How long a node may take to reply to a READONLY read.
const TIMEOUT: Duration = Duration::from_millis(600);

/// How long replicas may differ at rest. They learn of the last commit a moment after their primary.
const CONVERGE_WITHIN: Duration = Duration::from_secs(2);

struct Client {
    who: u64,
    session: Session,
    /// `None` for the default tenant, which is async.
    login: Option<Login>,
    /// Elements are padded with spaces to this length.
    element_bytes: usize,
    oracle: Arc<Mutex<Oracle>>,
}

/// Runs until the workloads stop, and then reads every list from its primary and from its replicas.
pub(super) async fn lists(
    who: u64,
    session: Session,
    login: Option<Login>,
    size: Lists,
    names: Names,
    seed: u64,
    oracle: Arc<Mutex<Oracle>>,
) {
    let mut rng = SplitMix64::new(seed);
    let element_bytes = if size == Lists::Large { LARGE_ELEMENT_BYTES } else { 0 };
    let mut client = Client { who, session, login, element_bytes, oracle: oracle.clone() };
    let keys: Vec<String> = hash_tags(who).collect();
    let mut number = 0;
    while !lock(&oracle).should_stop() {
        tokio::time::sleep(Duration::from_millis(1 + rng.below(12))).await;
        let key = &keys[rng.below(LISTS) as usize];
        if rng.below(8) == 0 {
            client.read(key).await;
        } else {
            number += 1;
            client.append(key, number).await;
        }
    }
    read_back(&oracle, &keys, async |key| client.read(key).await).await;
    let nodes = lock(&names).clone();
    for key in &keys {
        client.compare_replicas(key, &nodes).await;
    }
}

fn hash_tags(who: u64) -> impl Iterator<Item = String> {
    (0..LISTS).map(move |index| format!("{{list-{who}-{index}}}"))
}

/// The names of the default tenant's lists.
pub(crate) fn async_lists() -> impl Iterator<Item = String> {
    hash_tags(ASYNC_CLIENT).map(|tag| pair(&tag).0)
}

/// The names of the list and of the string that is written with it.
fn pair(key: &str) -> (String, String) {
    (format!("{key}a"), format!("{key}b"))
}

/// A string, or the concatenated elements of a list.
fn text(reply: &Reply) -> String {
    match reply {
        Reply::Bulk(value) => String::from_utf8_lossy(value).into_owned(),
        Reply::Array(elements) => elements.iter().map(text).collect(),
        _ => String::new(),
    }
}

impl Client {
    async fn append(&mut self, key: &str, number: u64) {
        let (list, string) = pair(key);
        let element = format!("{:1$}", format!("{number} "), self.element_bytes);
        let started = now();
        let response = if number.is_multiple_of(4) {
            let spare = format!("{key}c");
            self.session.request(key, &["EVAL", APPEND, "3", &list, &string, &spare, &element]).await
        } else {
            let commands: [&[&str]; 4] =
                [&["MULTI"], &["RPUSH", &list, &element], &["APPEND", &string, &element], &["EXEC"]];
            self.session.pipeline(key, &commands, true).await
        };
        let is_acknowledged = match &response {
            Response::Reply(Reply::Integer(_)) => true,
            Response::Reply(Reply::Array(replies)) => matches!(replies.first(), Some(Reply::Integer(_))),
            _ => false,
        };
        if is_acknowledged {
            let is_quorum = self.login.is_some();
            let appended = Observed::ListAppended { started, key: key.to_owned(), number, is_quorum };
            lock(&self.oracle).observe(self.who, appended);
        }
    }

    /// Reads a list and its string from their primary. Returns false if there was no reply.
    async fn read(&mut self, key: &str) -> bool {
        let (list, string) = pair(key);
        let commands: [&[&str]; 4] =
            [&["MULTI"], &["LRANGE", &list, "0", "-1"], &["GET", &string], &["EXEC"]];
        let Response::Reply(Reply::Array(replies)) = self.session.pipeline(key, &commands, true).await else {
            return false;
        };
        let [elements @ Reply::Array(_), value] = replies.as_slice() else { return false };
        let elements = text(elements);
        let numbers = elements.split_whitespace().filter_map(|number| number.parse::<u64>().ok()).collect();
        let values = [Some(elements), Some(text(value))];
        let mut oracle = lock(&self.oracle);
        oracle.observe(self.who, Observed::ListRead { key: key.to_owned(), numbers });
        oracle.observe(self.who, Observed::PairRead { name: key.to_owned(), values });
        true
    }

    /// Reads a list and its string on all nodes that have them, until they agree or the time is up.
    async fn compare_replicas(&self, key: &str, nodes: &[u64]) {
        let deadline = now() + CONVERGE_WITHIN;
        loop {
            let mut values: Vec<(u64, String)> = Vec::new();
            for &node in nodes {
                if let Ok(Ok(Some(value))) = tokio::time::timeout(TIMEOUT, self.read_on(node, key)).await {
                    values.push((node, value));
                }
            }
            if values.windows(2).all(|two| two[0].1 == two[1].1) || now() >= deadline {
                lock(&self.oracle).observe(self.who, Observed::ReplicasRead { key: key.to_owned(), values });
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Returns `None` if the node has no replica to read from.
    async fn read_on(&self, node: u64, key: &str) -> io::Result<Option<String>> {
        let (list, string) = pair(key);
        let mut stream = open(node, RESP_PORT, self.login).await?;
        expect_ok(&mut stream, &["READONLY"]).await?;
        let commands: [&[&str]; 2] = [&["LRANGE", &list, "0", "-1"], &["GET", &string]];
        let replies = exchange_all(&mut stream, &commands).await?;
        let is_served = !replies.iter().any(|reply| matches!(reply, Reply::Error(_)));
        Ok(is_served.then(|| format!("list [{}], string [{}]", text(&replies[0]), text(&replies[1]))))
    }
}
