//! A client that writes keys under `quorum`, and reads them from primaries and replicas to check staleness.
//!
//! ```text
//! write a version --> read it from the primary, or from any node together with its reported staleness
//! ```
//! Every key has one writer and its versions grow. After a write whose outcome is unknown it is not written again: that
//! write may be on its way still.

use super::{
    common::{now, read_back},
    session::{Response, Session, exchange_all, expect_ok, open},
    tenant,
};
use crate::{
    address::{Names, RESP_PORT},
    oracle::{Observed, Oracle},
};
use predis_resp::Reply;
use predis_types::{Rng, SplitMix64, lock, mix64};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    io,
    sync::{Arc, Mutex},
    time::Duration,
};
use turmoil::net::TcpStream;

/// How many keys are written.
const WRITTEN: usize = 6;

/// How many are read: those, and others that were written before.
const READ: usize = 16;

/// How long a node may take to answer.
const TIMEOUT: Duration = Duration::from_millis(600);

/// A key, and its last version.
type Key = (String, u64);

/// Runs until the workloads stop, then reads the latest of every key once more.
pub(super) async fn replica_reads(
    who: u64,
    session: Session,
    names: Names,
    seed: u64,
    oracle: Arc<Mutex<Oracle>>,
) {
    let known = Mutex::new(Vec::new());
    let writer = Writer { who, session, oracle: oracle.clone(), known: &known, count: 0 };
    let reader = Reader { who, names, connections: BTreeMap::new(), oracle, known: &known };
    let (writes, reads) = (SplitMix64::new(seed), SplitMix64::new(mix64(seed)));
    tokio::join!(writer.run(writes), reader.run(reads));
}

struct Writer<'a> {
    who: u64,
    session: Session,
    oracle: Arc<Mutex<Oracle>>,
    known: &'a Mutex<Vec<String>>,
    count: u64,
}

impl Writer<'_> {
    async fn run(mut self, mut rng: SplitMix64) {
        let mut keys: Vec<Key> = (0..WRITTEN).map(|_| self.fresh()).collect();
        while !lock(&self.oracle).should_stop() {
            tokio::time::sleep(Duration::from_millis(2 + rng.below(15))).await;
            let at = rng.below(WRITTEN as u64) as usize;
            if rng.below(3) > 0 {
                keys[at].1 += 1;
                if !self.write(&keys[at]).await {
                    keys[at] = self.fresh();
                }
            } else if let Some(key) = any(self.known, &mut rng) {
                self.read(&key).await;
            }
        }
        let known = lock(self.known).clone();
        let oracle = self.oracle.clone();
        read_back(&oracle, known, async |key| self.read(key).await).await;
    }

    fn fresh(&mut self) -> Key {
        self.count += 1;
        let key = format!("copied-{}-{}", self.who, self.count);
        let mut known = lock(self.known);
        known.push(key.clone());
        if known.len() > READ {
            known.remove(0);
        }
        (key, 0)
    }

    /// Writes; false when the key must not be written again.
    async fn write(&mut self, (key, version): &Key) -> bool {
        let (key, version) = (key.clone(), *version);
        let started = now();
        lock(&self.oracle).observe(self.who, Observed::CopiedTried { key: key.clone(), version });
        match self.session.request(&key, &["SET", &key, &version.to_string()]).await {
            Response::Reply(Reply::Simple(_)) => {
                lock(&self.oracle).observe(self.who, Observed::CopiedWritten { started, key, version });
                true
            }
            Response::Rejected => true,
            Response::Reply(_) | Response::Unknown => false,
        }
    }

    /// Reads from the primary. Returns false if there was no reply.
    async fn read(&mut self, key: &str) -> bool {
        let started = now();
        let Response::Reply(reply) = self.session.request(key, &["GET", key]).await else { return false };
        let Some(version) = version(&reply) else { return false };
        let key = key.to_owned();
        lock(&self.oracle).observe(self.who, Observed::LatestRead { started, key, version });
        true
    }
}

struct Reader<'a> {
    who: u64,
    names: Names,
    connections: BTreeMap<u64, TcpStream>,
    oracle: Arc<Mutex<Oracle>>,
    known: &'a Mutex<Vec<String>>,
}

impl Reader<'_> {
    async fn run(mut self, mut rng: SplitMix64) {
        while !lock(&self.oracle).should_stop() {
            tokio::time::sleep(Duration::from_millis(1 + rng.below(8))).await;
            let Some(node) = any(&self.names, &mut rng) else { continue };
            let Some(key) = any(self.known, &mut rng) else { continue };
            let started = now();
            let Ok(Ok(replies)) = tokio::time::timeout(TIMEOUT, self.ask(node, &key)).await else {
                self.connections.remove(&node);
                continue;
            };
            if let [Reply::Bulk(info), reply] = replies.as_slice()
                && let Some(version) = version(reply)
            {
                let stale = staleness(&String::from_utf8_lossy(info));
                let read = Observed::CopyRead { started, node, key, version, stale };
                lock(&self.oracle).observe(self.who, read);
            }
        }
    }

    /// Reads the node's replication status and the key in one pipeline.
    async fn ask(&mut self, node: u64, key: &str) -> io::Result<Vec<Reply>> {
        let stream = match self.connections.entry(node) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(none) => {
                let mut stream = open(node, RESP_PORT, Some(tenant::QUORUM)).await?;
                expect_ok(&mut stream, &["READONLY"]).await?;
                none.insert(stream)
            }
        };
        exchange_all(stream, &[&["INFO", "replication"], &["GET", key]]).await
    }
}

/// One of several.
fn any<T: Clone>(of: &Mutex<Vec<T>>, rng: &mut SplitMix64) -> Option<T> {
    let of = lock(of);
    of.get(rng.below(of.len().max(1) as u64) as usize).cloned()
}

/// Parses a reply to GET. Returns `Some(None)` for an absent key, and `None` for an unexpected reply.
fn version(reply: &Reply) -> Option<Option<u64>> {
    match reply {
        Reply::Null => Some(None),
        Reply::Bulk(value) => std::str::from_utf8(value).ok()?.parse().ok().map(Some),
        _ => None,
    }
}

/// Parses the staleness of a node's replicas from INFO.
fn staleness(info: &str) -> Option<Duration> {
    let value = info.lines().find_map(|line| line.strip_prefix("replica_staleness_ms:"))?;
    value.trim().parse().ok().map(Duration::from_millis)
}
