//! Finds the longest single operations in a shard, such as those that resize an index or compact a block.
//!
//! The shard runs in this process. The times are the thread's CPU time, so they exclude whatever else the machine does.

use crate::{
    arguments::Arguments,
    report::{Cell, Table, quantiles},
    requests::Keys,
};
use predis_instructions::Store;
use predis_policy::PolicyKind;
use predis_types::{Rng, SplitMix64};
use rustix::time::{ClockId, clock_gettime};

/// This is several hundred times more than a partition usually holds.
const KEYS: usize = 2_000_000;

/// The number of keys on a page of a full sync.
const PAGE_KEYS: usize = 128;

/// Fills a shard, overwrites, reads and deletes its keys, and then overfills a second one.
pub(crate) fn in_one_shard(arguments: &Arguments) -> Table {
    let keys = KEYS / arguments.part;
    let key = |number| Keys::Spread.key(number).into_bytes();
    let mut store = Store::new(PolicyKind::Learned, u64::MAX);
    let mut rows =
        vec![row("SET of a new key", (0..keys).map(|number| store.set(&key(number), &[b'v'; 64])))];

    let mut rng = SplitMix64::new(1);
    let mut below = |limit: usize| rng.below(limit as u64) as usize;
    let overwrite = |_| store.set(&key(below(keys)), &[b'w'; 128][..below(128)]);
    rows.push(row("SET that changes a value's length", (0..keys * 3 / 2).map(overwrite)));
    rows.push(row("Reading one page of a full sync", store.pages(PAGE_KEYS)));
    rows.push(row("DEL", (0..keys).map(|number| assert!(store.delete(&key(number))))));

    let mut cache = Store::new(PolicyKind::Learned, keys as u64 / 4);
    (0..keys / 4).for_each(|number| cache.ask(&key(number)));
    let evict_or_set = |number| {
        if !cache.evict() {
            cache.set(&key(number), b"v");
        }
    };
    rows.push(row("SET or eviction in a full cache", (keys..3 * keys).map(evict_or_set)));
    Table {
        about: format!("CPU time of each operation on one partition with {keys} keys."),
        columns: vec!["operation", "count", "p50 us", "p99.9 us", "max us", "above 1 ms"],
        rows,
    }
}

/// Measures how long each item of `operations` takes to produce.
fn row(name: &str, mut operations: impl Iterator) -> Vec<Cell> {
    let next = || {
        let start_ns = cpu_ns();
        operations.next().map(|_| cpu_ns() - start_ns)
    };
    let mut times_ns: Vec<u64> = std::iter::from_fn(next).collect();
    let mut row = vec![name.into(), times_ns.len().into()];
    row.extend(quantiles(&mut times_ns, [0.5, 0.999, 1.0]).map(|ns| Cell::Number(ns / 1e3, 1)));
    row.push(times_ns.iter().filter(|ns| **ns > 1_000_000).count().into());
    row
}

fn cpu_ns() -> u64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}
