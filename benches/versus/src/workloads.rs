//! The rows of the table `cpu`: what each server holds, and what `redis-benchmark` sends to it.

use crate::{
    client::Client,
    load::{self, Clients},
    requests::{KEYS, Keys, Protocol, VALUE_BYTES},
};
use anyhow::{bail, ensure};
use predis_resp::Reply;
use predis_types::{Rng, SplitMix64};

/// The number of elements in a collection, and of keys that the script uses.
const ELEMENTS: usize = 100_000;

/// The number of elements that one command adds while a collection is filled.
const FILL_BATCH: usize = 100;

/// The value of a field or list element. It has the default size of `redis-benchmark`.
const ELEMENT_VALUE: &str = "xxx";

/// The number of keys in one MGET.
const MGET_KEYS: usize = 100;

/// A rate limiter's script, with three calls.
const SCRIPT: &str = "local n = redis.call('INCR', KEYS[1]); \
                      redis.call('PEXPIRE', KEYS[1], ARGV[1]); \
                      return redis.call('GET', KEYS[1])";
const SCRIPT_SHA1: &str = "8527eac930f005fb69c78e8b788236e6ed770db7";
const SCRIPT_TTL_MS: &str = "60000";

/// What a server holds. Each data set gets new servers, so that no row pays for the background work of another's keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Data {
    Strings {
        keys: usize,
        value_bytes: usize,
    },
    /// Strings in one hash slot, as MGET needs them in a cluster.
    TaggedStrings,
    Collections,
    /// The script and its counters.
    Counters,
}

const SMALL: Data = Data::Strings { keys: KEYS, value_bytes: VALUE_BYTES };
const LARGE: Data = Data::Strings { keys: 1_000, value_bytes: 256 << 10 };
const HUGE: Data = Data::Strings { keys: 30, value_bytes: 8 << 20 };

impl Data {
    /// Returns the range of `__rand_int__`: the number of keys or elements.
    fn range(self, part: usize) -> usize {
        let full = match self {
            Data::Strings { keys, .. } => keys,
            Data::TaggedStrings => KEYS,
            Data::Collections | Data::Counters => ELEMENTS,
        };
        full / part
    }

    /// Writes every key or element that `redis-benchmark` may ask for.
    pub(crate) fn fill(self, port: u16, part: usize) -> anyhow::Result<()> {
        let count = self.range(part);
        let strings = |keys, value_bytes| {
            load::fill(&mut Clients::connect(port, 1)?, Protocol::Resp, keys, count, value_bytes)
        };
        match self {
            Data::Strings { value_bytes, .. } => strings(Keys::Spread, value_bytes),
            Data::TaggedStrings => strings(Keys::Together, VALUE_BYTES),
            Data::Collections => fill_collections(&mut Client::connect(port)?, count),
            Data::Counters => fill_counters(&mut Client::connect(port)?, count),
        }
    }
}

/// Fills the hash, set and sorted set of `redis-benchmark`'s tests in random order, as the tests themselves would.
fn fill_collections(client: &mut Client, count: usize) -> anyhow::Result<()> {
    let mut rng = SplitMix64::new(1);
    let mut elements: Vec<String> = (0..count).map(|number| format!("element:{number:012}")).collect();
    for index in 1..count {
        elements.swap(index, rng.below(index as u64 + 1) as usize);
    }
    for batch in elements.chunks(FILL_BATCH) {
        for element in batch {
            client.queue(&["HSET", "myhash", element, ELEMENT_VALUE]);
            client.queue(&["SADD", "myset", element]);
            client.queue(&["ZADD", "myzset", &rng.below(count as u64).to_string(), element]);
        }
        client.flush()?;
    }
    Ok(())
}

fn fill_counters(client: &mut Client, count: usize) -> anyhow::Result<()> {
    client.call(&["SCRIPT", "LOAD", SCRIPT])?;
    for first in (0..count).step_by(FILL_BATCH) {
        for number in first..count.min(first + FILL_BATCH) {
            client.queue(&["EVALSHA", SCRIPT_SHA1, "1", &Keys::Spread.key(number), SCRIPT_TTL_MS]);
        }
        client.flush()?;
    }
    Ok(())
}

/// The command that a row measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Command {
    Get,
    Set,
    Mget,
    Hset,
    Hget,
    Sadd,
    Lpush,
    Rpop,
    Zadd,
    Xadd,
    Evalsha,
}

impl Command {
    fn name(self) -> &'static str {
        match self {
            Command::Get => "get",
            Command::Set => "set",
            Command::Mget => "mget",
            Command::Hset => "hset",
            Command::Hget => "hget",
            Command::Sadd => "sadd",
            Command::Lpush => "lpush",
            Command::Rpop => "rpop",
            Command::Zadd => "zadd",
            Command::Xadd => "xadd",
            Command::Evalsha => "evalsha",
        }
    }

    /// Returns the arguments that make `redis-benchmark` send the command: one of its own tests, if it has one.
    fn args(self) -> Vec<&'static str> {
        match self {
            Command::Hget => vec!["HGET", "myhash", "element:__rand_int__"],
            Command::Xadd => vec!["XADD", "s", "MAXLEN", "~", "1000", "*", "f", "v"],
            Command::Evalsha => vec!["EVALSHA", SCRIPT_SHA1, "1", "key:__rand_int__", SCRIPT_TTL_MS],
            Command::Mget => ["MGET"].into_iter().chain(["{k}:__rand_int__"; MGET_KEYS]).collect(),
            _ => vec!["-t", self.name()],
        }
    }
}

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Workload {
    command: Command,
    pub(crate) data: Data,
    pub(crate) depth: usize,
    /// The number of commands in one round, chosen so that a round takes about a second.
    commands: usize,
}

/// Returns all rows. Rows with the same data are adjacent.
pub(crate) fn all() -> Vec<Workload> {
    let row = |command, data, depth, commands| Workload { command, data, depth, commands };
    vec![
        row(Command::Get, SMALL, 1, 60_000),
        row(Command::Set, SMALL, 1, 60_000),
        row(Command::Get, SMALL, 16, 400_000),
        row(Command::Set, SMALL, 16, 400_000),
        row(Command::Get, SMALL, 64, 640_000),
        row(Command::Set, SMALL, 64, 640_000),
        row(Command::Hset, Data::Collections, 16, 400_000),
        row(Command::Hget, Data::Collections, 16, 400_000),
        row(Command::Sadd, Data::Collections, 16, 400_000),
        row(Command::Lpush, Data::Collections, 16, 400_000),
        row(Command::Rpop, Data::Collections, 16, 400_000),
        row(Command::Zadd, Data::Collections, 16, 160_000),
        row(Command::Xadd, Data::Collections, 16, 240_000),
        row(Command::Evalsha, Data::Counters, 1, 40_000),
        row(Command::Evalsha, Data::Counters, 16, 120_000),
        row(Command::Mget, Data::TaggedStrings, 1, 6_000),
        row(Command::Get, LARGE, 1, 3_000),
        row(Command::Set, LARGE, 1, 3_000),
        row(Command::Get, HUGE, 1, 150),
        row(Command::Set, HUGE, 1, 150),
    ]
}

impl Workload {
    /// Returns the name that `--rows` takes: the command, and the depth or the size of a large value.
    pub(crate) fn name(&self) -> String {
        match self.data {
            LARGE => format!("{}-256kib", self.command.name()),
            HUGE => format!("{}-8mib", self.command.name()),
            _ => format!("{}-{}", self.command.name(), self.depth),
        }
    }

    /// Returns the text of the row's first column.
    pub(crate) fn label(&self) -> String {
        let detail = match (self.command, self.data) {
            (_, LARGE) => ", 256 KiB",
            (_, HUGE) => ", 8 MiB",
            (Command::Mget, _) => " of 100 keys",
            (Command::Xadd, _) => " with MAXLEN",
            (Command::Evalsha, _) => " of three calls",
            _ => "",
        };
        self.command.name().to_ascii_uppercase() + detail
    }

    /// Returns the number of commands in a round: the same number of full pipelines for each connection.
    pub(crate) fn commands(&self, connections: usize, part: usize) -> usize {
        (self.commands / part).next_multiple_of(connections * self.depth)
    }

    /// Returns the arguments of `redis-benchmark` for a run of `commands` commands.
    pub(crate) fn args(&self, connections: usize, commands: usize, part: usize) -> Vec<String> {
        let mut numbers =
            vec![("-c", connections), ("-n", commands), ("-P", self.depth), ("-r", self.data.range(part))];
        if let Data::Strings { value_bytes, .. } = self.data {
            numbers.push(("-d", value_bytes));
        }
        let options = numbers.into_iter().flat_map(|(flag, number)| [flag.to_owned(), number.to_string()]);
        options.chain(self.command.args().into_iter().map(str::to_owned)).collect()
    }

    /// Brings the list to the length that a run of `commands` commands needs. Other data is the same after every run.
    pub(crate) fn prepare(&self, client: &mut Client, commands: usize) -> anyhow::Result<()> {
        let length = match self.command {
            Command::Lpush => 0,
            // The surplus is for pipelines that `redis-benchmark` sends beyond its count.
            Command::Rpop => commands + 10_000,
            _ => return Ok(()),
        };
        client.call(&["DEL", "mylist"])?;
        let push: Vec<&str> = ["LPUSH", "mylist"].into_iter().chain([ELEMENT_VALUE; FILL_BATCH]).collect();
        for _ in 0..length.div_ceil(FILL_BATCH) {
            client.call(&push)?;
        }
        Ok(())
    }

    /// Checks that a run found its data. `redis-benchmark` accepts any reply but an error, and a miss is cheaper than a hit.
    pub(crate) fn verify(&self, client: &mut Client, part: usize) -> anyhow::Result<()> {
        let range = self.data.range(part) as i64;
        let (query, expected): (&[&str], _) = match self.command {
            Command::Get | Command::Set | Command::Mget => (&["DBSIZE"], range..=range),
            Command::Evalsha => (&["DBSIZE"], 1..=range),
            Command::Hset | Command::Hget => (&["HLEN", "myhash"], range..=range),
            Command::Sadd => (&["SCARD", "myset"], range..=range),
            Command::Zadd => (&["ZCARD", "myzset"], range..=range),
            Command::Lpush | Command::Rpop => (&["LLEN", "mylist"], 1..=i64::MAX),
            Command::Xadd => (&["XLEN", "s"], 1..=2000),
        };
        let Reply::Integer(found) = client.call(query)? else { bail!("{} returned no number", query[0]) };
        ensure!(expected.contains(&found), "{} returned {found}, which is not in {expected:?}", query[0]);
        if matches!(self.command, Command::Get | Command::Mget) {
            let misses = client.info("stats", "keyspace_misses")?;
            ensure!(misses == 0, "{misses} reads found no key");
        }
        Ok(())
    }
}
