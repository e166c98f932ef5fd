//! How long single commands take, above all those that have an index grow or shrink, or a block emptied.
//!
//! ```sh
//! cargo run --release -p predis-benches --bin pauses [KEYS]
//! ```
//! All keys are in one partition, which has many times as many as it would on a node. Processor time of each command, so
//! that what else the machine does is not in it; to read it takes some hundred nanoseconds, which are. The last row is of a
//! primary that sends a copy, page by page; the partition is locked for only a part of that time.

use bytes::BytesMut;
use hdrhistogram::Histogram;
use predis_benches::{
    node::{Node, PRIMARY, REPLICA},
    processor_ns,
};
use predis_instructions::Store;
use predis_policy::PolicyKind;
use predis_resp::{Protocol, find};
use predis_types::{Rng, SplitMix64, key_slot};

const KEYS: u64 = 2_000_000;

/// How many steps took longer than each of these is printed, in microseconds.
const LONGER_US: [u64; 4] = [10, 100, 1_000, 10_000];

/// Nothing takes longer, or it counts as this.
const LONGEST_NS: u64 = 60_000_000_000;

/// A page of a copy goes out in a message of about so many bytes, as a node has it.
const ROOM_BYTES: usize = 256 << 10;

/// One key in so many has a long value, where a copy is made.
const LONG_EVERY: usize = 1000;

/// How long steps took, in nanoseconds.
struct Took(Histogram<u64>);

impl Took {
    fn new() -> Took {
        Took(Histogram::new_with_max(LONGEST_NS, 3).expect("a bound that is allowed"))
    }

    /// Counts a step that ends now and began at this time of the thread's processor.
    fn since(&mut self, begun_ns: f64) {
        self.0.saturating_record((processor_ns() - begun_ns) as u64);
    }

    fn print(&self, name: &str) {
        let Took(took) = self;
        let us = |ns: u64| ns as f64 / 1e3;
        let [ten, hundred, one_ms, ten_ms] =
            LONGER_US.map(|limit| took.len() - took.count_between(0, limit * 1_000));
        println!(
            "| {name} | {} | {:.1} | {:.1} | {:.1} | {:.0} | {ten} | {hundred} | {one_ms} | {ten_ms} |",
            took.len(),
            us(took.value_at_quantile(0.5)),
            us(took.value_at_quantile(0.999)),
            us(took.value_at_quantile(0.999_99)),
            us(took.max()),
        );
    }
}

/// Carries out so many commands and prints how long they took.
fn measure(name: &str, count: u64, mut command: impl FnMut(u64)) {
    let mut took = Took::new();
    for number in 0..count {
        let begun_ns = processor_ns();
        command(number);
        took.since(begun_ns);
    }
    took.print(name);
}

/// Has a partition with so many keys copied to a node that has nothing, and prints how long its pages took.
fn copy(keys: u64) {
    let [primary, replica] = [PRIMARY, REPLICA].map(|life| Node::new(life, &[PRIMARY, REPLICA], &[PRIMARY]));
    let partition = primary.count.partition_of(key_slot(b"{one}"));
    let (set, mut out) = (find(b"set").expect("SET is a command"), BytesMut::new());
    let keys: Vec<Vec<u8>> = (0..keys).map(|number| format!("{{one}}:{number:012}").into_bytes()).collect();
    for keys in keys.chunks(LONG_EVERY) {
        for (keys, len) in [(&keys[1..], 64), (&keys[..1], 100_000)] {
            out.clear();
            let keys = keys.iter().map(|key| (partition, &key[..]));
            primary.turn(Protocol::Resp2, set, keys, &vec![b'v'; len], &mut out);
        }
    }
    let queue = primary.shards.replication.queue_to(REPLICA).expect("it is seated");
    let mut took = Took::new();
    loop {
        let begun_ns = processor_ns();
        let (told, _) = primary.shards.replication.build_message(&queue, &[(partition, false)], ROOM_BYTES);
        let Some(part) = told.first() else { break };
        if part.page.is_some() {
            took.since(begun_ns);
        }
        primary.shards.replication.handle_replies(&queue, replica.hear(told));
    }
    took.print("pages of a copy, of 128 keys at most");
}

fn main() {
    let keys = std::env::args().nth(1).and_then(|word| word.parse().ok()).unwrap_or(KEYS);
    let key = |number: u64| format!("key:{number:012}").into_bytes();
    println!(
        "| steps | | p50 us | p99.9 | p99.999 | max | > 10 us | > 100 us | > 1 ms | > 10 ms |\n\
         |---|---:|---:|---:|---:|---:|---:|---:|---:|---:|"
    );
    let mut store = Store::new(PolicyKind::S3fifo, u64::MAX);
    measure("SET of new keys", keys, |number| store.set(&key(number), &[b'v'; 64]));
    let mut rng = SplitMix64::new(1);
    measure("SET of other lengths", keys * 3 / 2, |_| {
        let length = rng.below(128) as usize;
        store.set(&key(rng.below(keys)), &[b'w'; 128][..length]);
    });
    measure("DEL", keys, |number| assert!(store.delete(&key(number))));
    let mut cache = Store::new(PolicyKind::S3fifo, keys / 4);
    (0..keys / 4).for_each(|number| cache.ask(&key(number)));
    let mut next = keys;
    measure("SET of new keys, and evictions for them", 2 * keys, |_| {
        if !cache.evict() {
            cache.set(&key(next), b"v");
            next += 1;
        }
    });
    copy(keys);
}
