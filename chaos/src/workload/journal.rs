//! A client that writes keys under `quorum`, each once, and reads them in the end: none may be missing but what was evicted.

use super::{
    common::{now, read_back},
    session::{Response, Session},
};
use crate::oracle::{Observed, Oracle};
use predis_resp::Reply;
use predis_types::{Rng, SplitMix64, lock};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

/// The size of the uniform sample of keys that is read back.
const READ: usize = 300;

/// What is written.
pub(super) struct Lines {
    name: &'static str,
    /// How long a value is, at the least.
    size_bytes: usize,
    /// Whether keys are also read during the run, to check that an evicted key does not reappear.
    reread: bool,
}

/// For a tenant with enough memory for all keys.
pub(super) const KEPT: Lines = Lines { name: "journal", size_bytes: 0, reread: false };

/// For a tenant that must evict.
pub(super) const EVICTED: Lines = Lines { name: "cached", size_bytes: 1000, reread: true };

/// The same, with all keys in the queue's partition.
pub(super) const SKEWED: Lines = Lines { name: "{queue}cached", ..EVICTED };

/// Enough data in one partition that its snapshot has several pages.
pub(super) const LARGE: Lines = Lines { name: "{large}", size_bytes: 1500, reread: false };

/// Runs until the workloads stop, then reads.
pub(super) async fn journal(
    who: u64,
    mut session: Session,
    lines: Lines,
    seed: u64,
    oracle: Arc<Mutex<Oracle>>,
) {
    let mut rng = SplitMix64::new(seed);
    let (mut written, mut acknowledged) = (Vec::new(), 0);
    for count in 0_u64.. {
        if lock(&oracle).should_stop() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(5 + rng.below(25))).await;
        let (key, value) = (format!("{}-{who}-{count}", lines.name), format!("line {count}"));
        let value = format!("{value:0$}", lines.size_bytes);
        let started = now();
        if let Response::Reply(Reply::Simple(_)) = session.request(&key, &["SET", &key, &value]).await {
            acknowledged += 1;
            // Vitter's algorithm R.
            match usize::try_from(rng.below(acknowledged)) {
                _ if written.len() < READ => written.push(key.clone()),
                Ok(place) if place < READ => written[place].clone_from(&key),
                _ => {}
            }
            lock(&oracle).observe(who, Observed::LineWritten { started, key, value });
        }
        if lines.reread && !written.is_empty() {
            let key = &written[rng.below(written.len() as u64) as usize];
            read(who, &mut session, key, &oracle).await;
        }
    }
    read_back(&oracle, written.iter().rev(), async |key| read(who, &mut session, key, &oracle).await).await;
}

/// Reads a key; false when there was no answer.
async fn read(who: u64, session: &mut Session, key: &str, oracle: &Mutex<Oracle>) -> bool {
    let value = match session.request(key, &["GET", key]).await {
        Response::Reply(Reply::Bulk(value)) => Some(String::from_utf8_lossy(&value).into_owned()),
        Response::Reply(Reply::Null) => None,
        _ => return false,
    };
    lock(oracle).observe(who, Observed::LineRead { key: key.to_owned(), value });
    true
}
