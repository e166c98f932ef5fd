//! The steps that are counted without a server. Each runs on one thread with fixed seeds, so its count is reproducible.

use crate::{
    callgrind, counted,
    workloads::{Command, Workload},
};
use bytes::BytesMut;
use predis_instructions::Store;
use predis_policy::PolicyKind;
use predis_resp::{Limits, ReplyDecoder, ReplyLimits, RequestDecoder, encode_command, lookup};
use predis_types::{Rng, SplitMix64};

/// The number of operations in a step.
pub(crate) const OPERATIONS: usize = 20_000;

/// Returns the names of all steps.
pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    let collections = Workload::ALL.into_iter().filter(|workload| *workload != Workload::Evalsha);
    ["parse", "set_new", "get", "set"].into_iter().chain(collections.map(Workload::name))
}

/// Prepares a step, calls [`begin`], and then calls one function of `counted`.
pub(crate) fn run(name: &str) {
    let mut store = Store::new(PolicyKind::S3fifo, u64::MAX);
    let mut rng = SplitMix64::new(1);
    if let Some(workload) = Workload::ALL.into_iter().find(|workload| workload.name() == name) {
        return run_workload(workload, &mut store, &mut rng);
    }

    let keys: Vec<String> = (0..OPERATIONS).map(|number| format!("key:{number:012}")).collect();
    let keys: Vec<&[u8]> = keys.iter().map(String::as_bytes).collect();
    let drawn: Vec<&[u8]> = (0..OPERATIONS).map(|_| keys[rng.below(OPERATIONS as u64) as usize]).collect();
    if matches!(name, "get" | "set") {
        keys.iter().for_each(|key| store.set(key, &[b'v'; 64]));
    }
    match name {
        "parse" => parse(&drawn),
        "set_new" => {
            begin();
            counted::set_new(&mut store, &keys);
            assert_eq!(store.answer, "+OK\r\n");
        }
        "get" => {
            begin();
            counted::get(&mut store, &drawn);
            assert!(store.answer.starts_with(b"$64\r\nv"), "the keys exist");
        }
        "set" => {
            begin();
            counted::set(&mut store, &drawn);
            assert_eq!(store.answer, "+OK\r\n");
        }
        _ => panic!("there is no step {name}"),
    }
}

/// Ends the preparation of a step.
fn begin() {
    callgrind::instrument_self().expect("steps run under callgrind");
    counted::begin();
}

fn parse(keys: &[&[u8]]) {
    let mut requests = BytesMut::new();
    for pair in keys.chunks(2) {
        encode_command(&[b"GET", pair[0]], &mut requests);
        encode_command(&[b"SET", pair[1], &[b'v'; 64]], &mut requests);
    }
    let mut decoder = RequestDecoder::new(Limits::default());
    begin();
    let arities = counted::parse(&mut decoder, &requests);
    assert_eq!(arities, OPERATIONS / 2 * (2 + 3), "each is a GET or a SET");
}

fn run_workload(workload: Workload, store: &mut Store, rng: &mut SplitMix64) {
    for fill in workload.fill(rng) {
        store.execute(lookup(&fill).expect("a command"), &borrowed(&fill));
        assert!(!store.answer.starts_with(b"-"), "{} failed: {:?}", fill[0], store.answer);
    }
    let commands: Vec<Command> = (0..OPERATIONS).map(|_| workload.draw(rng)).collect();
    let commands: Vec<Vec<&[u8]>> = commands.iter().map(|command| borrowed(command)).collect();
    let spec = lookup(&commands[0]).expect("a command");
    begin();
    counted::execute(store, spec, &commands);
    let reply = ReplyDecoder::new(ReplyLimits::default()).decode(&mut store.answer);
    assert!(matches!(&reply, Ok(Some(reply)) if workload.expects(reply)), "unexpected reply {reply:?}");
}

fn borrowed(command: &[String]) -> Vec<&[u8]> {
    command.iter().map(String::as_bytes).collect()
}
