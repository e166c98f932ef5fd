//! The workloads on collections and scripts. They follow `redis-benchmark -r 100000`, and all their random choices are seeded.

use predis_resp::Reply;
use predis_types::{Rng, SplitMix64};

/// A command's name and arguments.
pub(crate) type Command = Vec<String>;

/// The number of elements in a collection, and of keys that the script uses.
const ELEMENTS: u64 = 100_000;

/// The number of elements that one command adds while a collection is filled.
const FILL_BATCH: usize = 100;

/// The value of a field or list element. It has the default size of `redis-benchmark`.
const VALUE: &str = "xxx";

/// A rate limiter's script, with three calls.
pub(crate) const SCRIPT: &str = "local n = redis.call('INCR', KEYS[1]); \
                                 redis.call('PEXPIRE', KEYS[1], ARGV[1]); \
                                 return redis.call('GET', KEYS[1])";
const SCRIPT_SHA1: &str = "8527eac930f005fb69c78e8b788236e6ed770db7";

/// A time to live that no measurement reaches.
const DAY_MS: &str = "86400000";

/// A kind of command, and the data that it runs against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Workload {
    /// Overwrites a field.
    Hset,
    Hget,
    /// Adds a member that the set has already.
    Sadd,
    /// Adds a member that is new.
    SaddNew,
    Lpush,
    Rpop,
    /// Gives a member a new score.
    Zadd,
    /// Appends to a stream that is trimmed to about 1000 entries.
    Xadd,
    Evalsha,
}

impl Workload {
    pub(crate) const ALL: [Workload; 9] = [
        Workload::Hset,
        Workload::Hget,
        Workload::Sadd,
        Workload::SaddNew,
        Workload::Lpush,
        Workload::Rpop,
        Workload::Zadd,
        Workload::Xadd,
        Workload::Evalsha,
    ];

    /// Returns the name that the workload has in `figures.txt`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Workload::Hset => "hset",
            Workload::Hget => "hget",
            Workload::Sadd => "sadd",
            Workload::SaddNew => "sadd_new",
            Workload::Lpush => "lpush",
            Workload::Rpop => "rpop",
            Workload::Zadd => "zadd",
            Workload::Xadd => "xadd",
            Workload::Evalsha => "evalsha",
        }
    }

    /// Returns the commands that create the workload's keys. Elements are added in random order, as under real traffic.
    pub(crate) fn fill(self, rng: &mut SplitMix64) -> Vec<Command> {
        let mut numbers: Vec<u64> = (0..ELEMENTS).collect();
        for index in 1..numbers.len() {
            numbers.swap(index, rng.below(index as u64 + 1) as usize);
        }
        let in_batches = |name: &str, key: &str, args_of: &mut dyn FnMut(u64) -> Command| {
            let batches = numbers.chunks(FILL_BATCH).map(|batch| {
                let mut fill = command(&[name, key]);
                fill.extend(batch.iter().flat_map(|&number| args_of(number)));
                fill
            });
            batches.collect()
        };
        match self {
            Workload::Hset | Workload::Hget => {
                in_batches("HSET", "myhash", &mut |number| command(&[&element(number), VALUE]))
            }
            Workload::Sadd | Workload::SaddNew => {
                in_batches("SADD", "myset", &mut |number| vec![element(number)])
            }
            Workload::Lpush | Workload::Rpop => in_batches("LPUSH", "mylist", &mut |_| command(&[VALUE])),
            Workload::Zadd => in_batches("ZADD", "myzset", &mut |number| vec![score(rng), element(number)]),
            Workload::Xadd => (0..2000).map(|_| self.draw(rng)).collect(),
            Workload::Evalsha => {
                numbers.iter().map(|&number| command(&["SET", &key(number), "1", "PX", DAY_MS])).collect()
            }
        }
    }

    /// Returns the next command to count.
    pub(crate) fn draw(self, rng: &mut SplitMix64) -> Command {
        let number = rng.below(ELEMENTS);
        match self {
            Workload::Hset => command(&["HSET", "myhash", &element(number), VALUE]),
            Workload::Hget => command(&["HGET", "myhash", &element(number)]),
            Workload::Sadd => command(&["SADD", "myset", &element(number)]),
            // The suffix makes the member unique, and leaves it among the others in any order.
            Workload::SaddNew => {
                command(&["SADD", "myset", &format!("{}:{:010x}", element(number), rng.below(1 << 40))])
            }
            Workload::Lpush => command(&["LPUSH", "mylist", VALUE]),
            Workload::Rpop => command(&["RPOP", "mylist"]),
            Workload::Zadd => command(&["ZADD", "myzset", &score(rng), &element(number)]),
            Workload::Xadd => command(&["XADD", "s", "MAXLEN", "~", "1000", "*", "f", "v"]),
            Workload::Evalsha => command(&["EVALSHA", SCRIPT_SHA1, "1", &key(number), "60000"]),
        }
    }

    /// Returns the command that reverses `counted`, if the next round would otherwise find different data.
    pub(crate) fn undo(self, counted: &[String]) -> Option<Command> {
        match self {
            Workload::SaddNew => Some(command(&["SREM", "myset", &counted[2]])),
            Workload::Lpush => Some(command(&["RPOP", "mylist"])),
            Workload::Rpop => Some(command(&["LPUSH", "mylist", VALUE])),
            Workload::Evalsha => Some(command(&["PEXPIRE", &counted[3], DAY_MS])),
            Workload::Hset | Workload::Hget | Workload::Sadd | Workload::Zadd | Workload::Xadd => None,
        }
    }

    /// Returns true if `reply` shows that a command from [`Workload::draw`] did the intended work.
    pub(crate) fn expects(self, reply: &Reply) -> bool {
        match (self, reply) {
            (Workload::Hset | Workload::Sadd | Workload::Zadd, Reply::Integer(added)) => *added == 0,
            (Workload::SaddNew, Reply::Integer(added)) => *added == 1,
            (Workload::Lpush, Reply::Integer(length)) => *length > ELEMENTS as i64,
            (Workload::Hget | Workload::Rpop, Reply::Bulk(value)) => value == VALUE,
            (Workload::Xadd, Reply::Bulk(id)) => id.contains(&b'-'),
            (Workload::Evalsha, Reply::Bulk(count)) => count != "1" && count.iter().all(u8::is_ascii_digit),
            _ => false,
        }
    }
}

pub(crate) fn command(words: &[&str]) -> Command {
    words.iter().map(|&word| word.to_owned()).collect()
}

fn element(number: u64) -> String {
    format!("element:{number:012}")
}

fn key(number: u64) -> String {
    format!("key:{number:012}")
}

fn score(rng: &mut SplitMix64) -> String {
    format!("{:012}", rng.below(ELEMENTS))
}
