//! `copies`: what a copy costs a primary and its replica for each SET, without the network between them.
//!
//! ```text
//! cargo run --release -p predis-benches --bin copies [-- ROUNDS]
//! valgrind --tool=callgrind --toggle-collect='*Turn*command*' target/release/copies 3
//! ```
//! One thread drives the shards of two nodes: so many SETs of a primary, then one message with all of them, taken in by
//! the replica, and its answer. Each row is the median of the rounds, in nanoseconds of a processor for each SET; the
//! first is a primary without a replica. Prints; decides nothing.

use bytes::BytesMut;
use mimalloc::MiMalloc;
use predis_benches::{
    node::{Node, PRIMARY, REPLICA},
    processor_ns,
};
use predis_resp::{CommandSpec, Protocol, find};
use predis_types::{PartitionId, Rng, SplitMix64, key_slot};
use std::collections::BTreeSet;

/// The server's.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

const KEYS: u64 = 100_000;
const VALUE: [u8; 64] = [b'v'; 64];
/// How many SETs come between two messages.
const BETWEEN: [usize; 3] = [16, 128, 1024];
/// How many SETs a round has.
const ROUND: usize = 65_536;

type Request = (PartitionId, Vec<u8>);

/// Requests as they come from a connection, drawn beforehand.
fn draw(node: &Node, rng: &mut SplitMix64, count: usize) -> Vec<Request> {
    let draw = |_| {
        let key = format!("key:{:012}", rng.below(KEYS)).into_bytes();
        (node.count.partition_of(key_slot(&key)), key)
    };
    (0..count).map(draw).collect()
}

fn carry_out(node: &Node, set: &'static CommandSpec, requests: &[Request], out: &mut BytesMut) {
    for ahead in requests.chunks(16) {
        out.clear();
        node.turn(Protocol::Resp2, set, ahead.iter().map(|(id, key)| (*id, &key[..])), &VALUE, out);
    }
}

/// Nanoseconds of each step in one round, for each SET.
#[derive(Clone, Copy, Default)]
struct Spent {
    submit: f64,
    tell: f64,
    receive: f64,
    acknowledge: f64,
}

fn round(primary: &Node, replica: Option<&Node>, between: usize, rng: &mut SplitMix64) -> Spent {
    let (mut spent, mut out) = (Spent::default(), BytesMut::new());
    let set = find(b"set").expect("SET is a command");
    for _ in 0..ROUND / between {
        let requests = draw(primary, rng, between);
        let touched: BTreeSet<PartitionId> = requests.iter().map(|(partition, _)| *partition).collect();
        let due: Vec<(PartitionId, bool)> = touched.into_iter().map(|id| (id, false)).collect();
        time(&mut spent.submit, || carry_out(primary, set, &requests, &mut out));
        let Some(replica) = replica else { continue };
        let queue = primary.shards.replication.queue_to(REPLICA).expect("it is seated");
        let (told, _) =
            time(&mut spent.tell, || primary.shards.replication.build_message(&queue, &due, usize::MAX));
        let answers = time(&mut spent.receive, || replica.hear(told));
        time(&mut spent.acknowledge, || primary.shards.replication.handle_replies(&queue, answers));
    }
    spent
}

fn time<T>(sum: &mut f64, work: impl FnOnce() -> T) -> T {
    let begun = processor_ns();
    let result = work();
    *sum += (processor_ns() - begun) / ROUND as f64;
    result
}

fn median(rounds: &[Spent], of: impl Fn(&Spent) -> f64) -> f64 {
    let mut sorted: Vec<f64> = rounds.iter().map(of).collect();
    sorted.sort_by(f64::total_cmp);
    sorted[sorted.len() / 2]
}

fn main() {
    let rounds = std::env::args().nth(1).and_then(|word| word.parse().ok()).unwrap_or(15);
    println!(
        "| copies | SETs a message | submit | tell | acknowledge | replica: receive |\n|---|---:|---:|---:|---:|---:|"
    );
    let alone = Node::alone();
    let both = [PRIMARY, REPLICA];
    let [primary, replica] = both.map(|life| Node::new(life, &both, &both));
    let mut rng = SplitMix64::new(1);
    for (between, copies) in BETWEEN.iter().flat_map(|between| [(*between, 1), (*between, 2)]) {
        let (primary, replica) = if copies == 1 { (&alone, None) } else { (&primary, Some(&replica)) };
        let spent: Vec<Spent> = (0..=rounds).map(|_| round(primary, replica, between, &mut rng)).collect();
        // The first warms up.
        let of = |step: fn(&Spent) -> f64| median(&spent[1..], step);
        println!(
            "| {copies} | {between} | {:.0} | {:.0} | {:.0} | {:.0} |",
            of(|spent| spent.submit),
            of(|spent| spent.tell),
            of(|spent| spent.acknowledge),
            of(|spent| spent.receive),
        );
    }
}
