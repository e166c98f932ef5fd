//! A client that shares a few keys with others under `quorum`: their histories must be linearizable.
//!
//! Every written value is unique. Some keys hold strings, and others integers. All clients regularly switch to new
//! keys, so that unknown outcomes do not accumulate on one.

use super::{
    common::{now, read_back},
    session::{Response, Session},
};
use crate::{
    checker::{Input, Operation, Output, Time},
    oracle::{Observed, Oracle},
};
use bytes::Bytes;
use predis_resp::{Reply, Retry, lookup};
use predis_types::{Rng, SplitMix64, lock};
use std::{
    iter, str,
    sync::{Arc, Mutex},
    time::Duration,
};

/// How many keys are in use at a time.
const KEYS: u64 = 4;

/// How long a set of keys is used.
const GENERATION: Duration = Duration::from_secs(4);

/// The maximum number of attempts for a command that is safe to retry.
const ATTEMPTS: u64 = 2;

struct Client {
    who: u64,
    session: Session,
    oracle: Arc<Mutex<Oracle>>,
    rng: SplitMix64,
    count: u64,
}

/// Runs until the workloads stop. With `reads_back`, it then reads the keys of all generations.
pub(super) async fn registers(
    who: u64,
    reads_back: bool,
    session: Session,
    seed: u64,
    oracle: Arc<Mutex<Oracle>>,
) {
    let mut client = Client { who, session, oracle, rng: SplitMix64::new(seed), count: 0 };
    while !lock(&client.oracle).should_stop() {
        tokio::time::sleep(Duration::from_millis(client.rng.below(8))).await;
        let (generation, at) = (generation(), client.rng.below(KEYS));
        let input = client.draw(at);
        client.ask(&name(generation, at), input).await;
    }
    if reads_back {
        // How many generations there were is known by then.
        let generations = iter::once_with(generation).flat_map(|last| 0..=last);
        let keys = generations.flat_map(|generation| (0..KEYS).map(move |at| name(generation, at)));
        let oracle = client.oracle.clone();
        read_back(&oracle, keys, async |key| client.ask(key, Input::Get).await).await;
    }
}

fn generation() -> u64 {
    now().as_secs() / GENERATION.as_secs()
}

fn name(generation: u64, at: u64) -> String {
    format!("register-{generation}-{at}")
}

fn now_us() -> Time {
    now().as_micros() as Time
}

impl Client {
    /// Draws an operation. The keys with odd numbers are counters.
    fn draw(&mut self, at: u64) -> Input {
        self.count += 1;
        let counts = at % 2 == 1;
        let value: Bytes = match counts {
            true => (self.who * 1_000_000_000 + self.count * 1_000).to_string().into(),
            false => format!("{}-{}", self.who, self.count).into(),
        };
        match self.rng.below(20) {
            0..7 => Input::Get,
            7..11 => Input::Set(value),
            11..13 => Input::GetSet(value),
            13..15 => Input::SetNx(value),
            15..17 => Input::Del,
            _ if counts => Input::Incr,
            _ => Input::Append(format!("+{}-{}", self.who, self.count).into()),
        }
    }

    /// Sends a command, more than once if it may be; false when there was no answer. Every attempt is an operation
    /// of its own, and one whose outcome is unknown may yet take effect.
    async fn ask(&mut self, key: &str, input: Input) -> bool {
        for attempt in 0..ATTEMPTS {
            if attempt > 0 {
                let at = now();
                lock(&self.oracle).fault(at, format!("retry {key}"));
            }
            let (call, args) = (now_us(), args(key, &input));
            let response = self.session.request(key, &args).await;
            let operation = match response {
                Response::Rejected => return false,
                Response::Unknown => Operation::open(call, input.clone()),
                Response::Reply(reply) => match output(&input, &reply) {
                    Some(output) => Operation::ended(call, now_us(), input.clone(), output),
                    None => Operation::open(call, input.clone()),
                },
            };
            let ended = operation.ret.is_some();
            let observed = Observed::Operation { key: key.to_owned(), operation };
            lock(&self.oracle).observe(self.who, observed);
            let may_repeat = lookup(&args).is_ok_and(|spec| spec.retry_of(&args) == Retry::Safe);
            if ended || !may_repeat {
                return ended;
            }
        }
        false
    }
}

fn args<'a>(key: &'a str, input: &'a Input) -> Vec<&'a str> {
    let (command, value) = match input {
        Input::Get => ("GET", None),
        Input::Set(value) => ("SET", Some(value)),
        Input::SetNx(value) => ("SETNX", Some(value)),
        Input::GetSet(value) => ("GETSET", Some(value)),
        Input::Append(value) => ("APPEND", Some(value)),
        Input::Incr => ("INCR", None),
        Input::Del | Input::Vanish => ("DEL", None),
    };
    let value = value.and_then(|value| str::from_utf8(value).ok());
    [command, key].into_iter().chain(value).collect()
}

/// Converts a reply for the checker. Returns `None` if it does not fit the command.
fn output(input: &Input, reply: &Reply) -> Option<Output> {
    match (input, reply) {
        (Input::Set(_), Reply::Simple(_)) => Some(Output::Done),
        (Input::Get | Input::GetSet(_), Reply::Null) => Some(Output::Value(None)),
        (Input::Get | Input::GetSet(_), Reply::Bulk(value)) => Some(Output::Value(Some(value.clone()))),
        (Input::SetNx(_) | Input::Append(_) | Input::Incr | Input::Del, Reply::Integer(number)) => {
            Some(Output::Number(*number))
        }
        (Input::Incr, Reply::Error(_)) => Some(Output::NotAnInteger),
        _ => None,
    }
}
