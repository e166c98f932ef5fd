//! Predicts which commands will run long, before they start, so that a node can run them without blocking other partitions.
//!
//! The estimate is cheap and need not be exact. A wrong guess costs time, never correctness.

use std::ptr;

use predis_resp::{CommandId, Group, parse_integer};
use predis_types::TenantId;

use crate::collection::{self, Fields};
use crate::effect::Journal;
use crate::entry::Entry;
use crate::keyspace::Keyspace;
use crate::request::Request;
use crate::shard::Shard;
use crate::types::{Kind, hash_combined, json, list, set, sort, visited_entries};

/// A command runs long if it visits this many elements, which takes a few milliseconds.
pub const LONG_WORK: usize = 1 << 15;

/// No element takes less memory than this, in bytes.
const MIN_ELEMENT_BYTES: u64 = 4;

/// LCS computes this many cells in the time that visiting one element takes.
const CELLS_PER_ELEMENT: usize = 64;

/// A range between two values is taken to be this fraction of its key. Most are small, so they run long only in keys where the
/// worst case would hold the lock for a sizeable part of a second.
const UNKNOWN_FRACTION: usize = 8;

impl Shard {
    /// Returns about how many elements a command will visit, if its effects go to `journal`. Small amounts may be reported as zero.
    pub fn estimate(&self, tenant: TenantId, request: &Request<'_>, journal: &impl Journal) -> usize {
        if request.command.id == CommandId::Restore {
            return request.args.get(3).map_or(0, |payload| payload.len() / MIN_ELEMENT_BYTES as usize);
        }
        if request.command.id == CommandId::Lcs {
            return self.lcs_work(tenant, request);
        }
        if request.command.group == Group::Json {
            return json::estimate(request, || self.document_bytes(tenant, request));
        }
        let are_values_read = || journal.reads_values() || self.has_exports();
        let reach = reach(request, self.tuning.allows_relative_effects(), are_values_read);
        let Some(reach) = reach else { return request.args.len() };
        if let Reach::Exactly(count) = reach {
            return count;
        }
        let is_large = |keyspace: &&Keyspace| keyspace.cost() >= LONG_WORK as u64 * MIN_ELEMENT_BYTES;
        let Some(keyspace) = self.tenants.get(tenant).filter(is_large) else { return request.args.len() };
        let visited_in = |position: usize, key: &[u8]| {
            let entry = named_entry(keyspace, request, key)?;
            Some(match entry.form().kind() {
                Some(kind) => reach.in_collection(kind, entry.fields_unchecked(), request, position),
                None if matches!(reach, Reach::All | Reach::Leaves) => {
                    collection::work(entry.string_len().ok()?)
                }
                None => 0,
            })
        };
        let visited =
            request.keys().enumerate().map(|(position, key)| visited_in(position, key).unwrap_or(0));
        request.args.len() + total(request, visited)
    }

    /// Returns the total size of the JSON documents that a command names.
    fn document_bytes(&self, tenant: TenantId, request: &Request<'_>) -> usize {
        let Some(keyspace) = self.tenants.get(tenant) else { return 0 };
        let size = |key| Some(named_entry(keyspace, request, key)?.fields(Kind::JSON).ok()?.cost() as usize);
        request.keys().filter_map(size).sum()
    }

    /// LCS fills a table with one cell for each pair of bytes.
    fn lcs_work(&self, tenant: TenantId, request: &Request<'_>) -> usize {
        let len = |key: &[u8]| self.entry(tenant, key)?.string_len().ok();
        request.keys().map(|key| len(key).unwrap_or(0)).fold(1, usize::saturating_mul) / CELLS_PER_ELEMENT
    }
}

/// Returns the entry of one of a request's keys. The request already has the hash of its first key.
fn named_entry<'k>(keyspace: &'k Keyspace, request: &Request<'_>, key: &[u8]) -> Option<Entry<'k>> {
    let is_first = request.args.get(request.command.keys.first).is_some_and(|first| ptr::eq(*first, key));
    let hash = if is_first { keyspace.rehash(request).hash } else { keyspace.hash(key) };
    keyspace.seek(hash, key).map(|(_, entry)| entry)
}

/// Adds up the elements that a command visits, given how many it may visit in each of its keys. An intersection looks up the
/// members of its smallest input in each input, and a difference those of its first input.
fn total(request: &Request<'_>, mut visited: impl Iterator<Item = usize>) -> usize {
    use CommandId::*;
    let id = request.command.id;
    let stores = matches!(id, Sinterstore | Zinterstore | Sdiffstore | Zdiffstore);
    let replaced = if stores { visited.next().unwrap_or(0) } else { 0 };
    let per_input = match id {
        Sinter | Sinterstore | Sintercard | Zinter | Zinterstore | Zintercard => visited.min(),
        Sdiff | Sdiffstore | Zdiff | Zdiffstore => {
            visited.next().filter(|_| !set::repeats_first(request.keys().skip(usize::from(stores))))
        }
        // Without options, COPY does nothing if its destination exists.
        Copy if request.args.len() == 3 => {
            return visited.next().filter(|_| visited.next() == Some(0)).unwrap_or(0);
        }
        _ => return visited.sum(),
    };
    replaced + per_input.unwrap_or(0) * (request.keys().count() - usize::from(stores))
}

/// Which elements of each key a command visits.
#[derive(Clone, Copy)]
enum Reach {
    All,
    /// All elements of a collection with a hash index. Any other is copied or freed a leaf at a time.
    Leaves,
    AtMost(usize),
    /// Elements may repeat, so the key's size does not matter.
    Exactly(usize),
    /// The stream module counts them.
    Stream,
    /// The list module finds out where the search ends.
    ListSearch,
    /// At most this many elements of a list or sorted set. SORT reads all of a set, which is unordered.
    Sorted(usize),
    /// All fields of a hash in which no field has had an expiry time, because the first one rewrites the hash.
    PlainHash,
    /// Inclusive ranks; negative ones count from the end.
    Ranks(i64, i64),
    /// All but those ranks.
    AllBut(i64, i64),
    /// An amount that only running the command would tell, up to this limit.
    Unknown(usize),
}

impl Reach {
    /// Returns how many fields a request visits in the collection that is its key number `position`.
    fn in_collection(self, kind: Kind, fields: Fields<'_>, request: &Request<'_>, position: usize) -> usize {
        let len = fields.len();
        match (self, kind) {
            (Reach::Stream, Kind::STREAM) => visited_entries(fields, request, position),
            (Reach::ListSearch, Kind::LIST) => list::searched_len(fields, request),
            (Reach::Leaves, _) if !fields.is_indexed() => collection::work(fields.cost() as usize),
            (Reach::All | Reach::Leaves, Kind::JSON) => fields.work(),
            (Reach::All | Reach::Leaves, _)
            | (Reach::PlainHash, Kind::HASH)
            | (Reach::Sorted(_), Kind::SET) => len,
            (Reach::Stream | Reach::ListSearch | Reach::PlainHash, _) => 0,
            (Reach::Exactly(count), _) => count,
            (Reach::AtMost(count) | Reach::Sorted(count), _) => count.min(len),
            (Reach::Ranks(start, stop), _) => count_ranks(start, stop, len),
            (Reach::AllBut(start, stop), _) => len - count_ranks(start, stop, len),
            (Reach::Unknown(count), _) => count.min(len / UNKNOWN_FRACTION),
        }
    }
}

fn count_ranks(start: i64, stop: i64, len: usize) -> usize {
    let len = len as i64;
    let [start, stop] = [start, stop].map(|rank| if rank < 0 { rank.saturating_add(len) } else { rank });
    (stop.min(len - 1).saturating_sub(start.max(0)).saturating_add(1)).max(0) as usize
}

/// `None` for commands whose work depends on their arguments alone, or cannot be told without running them. Without
/// `has_relative_effects`, renames and conversions copy their values. `are_values_read` tells whether a journal or an export
/// encodes the values that the command writes.
fn reach(
    request: &Request<'_>,
    has_relative_effects: bool,
    are_values_read: impl FnOnce() -> bool,
) -> Option<Reach> {
    use CommandId::*;
    let args = request.args;
    let integer = |at: usize| parse_integer(args.get(at)?);
    let count = |at: usize| integer(at).map(|count| Reach::AtMost(count.unsigned_abs() as usize));
    let option = |name: &[u8]| (3..args.len()).find(|at| args[*at].eq_ignore_ascii_case(name));
    let limit = || integer(option(b"COUNT").map(|at| at + 1).or_else(|| Some(option(b"LIMIT")? + 2))?);
    let at_most = || limit().and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
    let values = |first: usize| {
        let is_open = |end: &&[u8]| matches!(*end, b"-" | b"+" | b"-inf" | b"+inf" | b"inf");
        let reach =
            if args.get(first..first + 2)?.iter().all(is_open) { Reach::AtMost } else { Reach::Unknown };
        Some(reach(at_most()))
    };
    let ranks = |first: usize| Some(Reach::Ranks(integer(first)?, integer(first + 1)?));
    let has_limit =
        || matches!(args, [.., name, count] if name.eq_ignore_ascii_case(b"LIMIT") && *count != b"0");
    match request.command.id {
        Sintercard | Zintercard if has_limit() => Some(Reach::Unknown(usize::MAX)),
        Sort | SortRo => Some(Reach::Sorted(sort::visited_elements(request))),
        Lpos | Lrem | Linsert => Some(Reach::ListSearch),
        Copy => Some(if are_values_read() { Reach::All } else { Reach::Leaves }),
        Rename | Renamenx | Move | Hexpire | Hpexpire | Hexpireat | Hpexpireat | Hgetex | Hsetex
            if has_relative_effects =>
        {
            None
        }
        Hgetall | Hkeys | Hvals | Smembers | Sinter | Sunion | Sdiff | Sinterstore | Sunionstore
        | Sdiffstore | Sintercard | Zunion | Zinter | Zdiff | Zunionstore | Zinterstore | Zdiffstore
        | Zintercard | Del | Dump | Rename | Renamenx | Move | Bitcount | Bitpos | Bitop | Digest => {
            Some(Reach::All)
        }
        Hexpire | Hpexpire | Hexpireat | Hpexpireat => Some(Reach::PlainHash),
        Hgetex | Hsetex if hash_combined::has_expiry_time(request) => Some(Reach::PlainHash),
        Srandmember | Hrandfield | Zrandmember if integer(2)? < 0 => {
            Some(Reach::Exactly(integer(2)?.unsigned_abs() as usize))
        }
        Lpop | Rpop | Spop | Zpopmin | Zpopmax | Srandmember | Hrandfield | Zrandmember => count(2),
        Lrange | Zrevrange | Zremrangebyrank => ranks(2),
        Zrange => ranks(2).filter(|_| option(b"BYSCORE").is_none()).or_else(|| values(2)),
        Zrangestore => ranks(3).filter(|_| option(b"BYSCORE").is_none()).or_else(|| values(3)),
        Ltrim => Some(Reach::AllBut(integer(2)?, integer(3)?)),
        Lmpop | Zmpop | Blmpop | Bzmpop | Hscan | Sscan | Zscan => limit().map(|_| Reach::AtMost(at_most())),
        Xadd if !args.get(2)?.first()?.is_ascii_alphabetic() => None,
        Xadd | Xtrim | Xread | Xreadgroup | Xrange | Xrevrange | Xpending | Xautoclaim | XgroupDestroy
        | XgroupDelconsumer | XinfoStream => Some(Reach::Stream),
        Geosearch | Geosearchstore | Georadius | GeoradiusRo | Georadiusbymember | GeoradiusbymemberRo => {
            Some(Reach::Unknown(usize::MAX))
        }
        Zrangebyscore | Zrevrangebyscore | Zrangebylex | Zrevrangebylex | Zremrangebyscore
        | Zremrangebylex => values(2),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::rig::Rig;

    #[test]
    fn only_commands_that_visit_many_elements_run_long() {
        let mut rig = Rig::new();
        let members: String = (0..LONG_WORK).map(|number| format!(" {number} {number}")).collect();
        rig.script(&[
            (&format!("RPUSH big{members}"), ":65536"),
            (&format!("ZADD ranked{members}"), ":32768"),
            ("RPUSH small a b", ":2"),
        ]);
        let long = [
            "SORT_RO big ALPHA LIMIT 0 10",
            "LRANGE big 0 -1",
            "LPOP big 50000",
            "DEL small big",
            "LTRIM big 0 9",
            "LMPOP 1 big LEFT COUNT 50000",
            "BLMPOP 0 1 big LEFT COUNT 50000",
            "ZSCAN ranked 0 COUNT 50000",
            "SRANDMEMBER small -50000",
            "ZUNIONSTORE to 1 ranked",
            "ZINTERCARD 1 ranked LIMIT 0",
            "ZINTER 2 ranked ranked",
            "ZDIFFSTORE to 2 ranked missing",
            "COPY big new",
            "COPY big big DB 1",
            "SORT_RO big BY nosort",
            "LPOS big a MAXLEN 0",
            "LPOS big 1 RANK -1",
            "LPOS big 1 COUNT 3",
            "LREM big 0 1",
            "LINSERT big BEFORE 30000 a",
            "ZRANGE ranked -inf +inf BYSCORE",
        ];
        let short = [
            "SORT_RO small",
            "SORT_RO missing",
            "LRANGE big 0 9",
            "LRANGE big -10 -1",
            "LRANGE big 9223372036854775807 -9223372036854775808",
            "LPOP big",
            "ZSCAN ranked 0",
            "LTRIM big 10 -1",
            "RPUSH big a",
            "RENAME big other",
            "ZINTERCARD 1 ranked LIMIT 10",
            "ZINTERSTORE to 2 ranked missing",
            "ZDIFF 2 missing ranked",
            "ZDIFFSTORE to 3 ranked missing ranked",
            "COPY big small",
            "SORT_RO big BY nosort LIMIT 50000 10",
            "LPOS big a MAXLEN 100",
            "LPOS big 1 RANK 2",
            "LREM big 2 1",
            "LREM big -1 32767",
            "LINSERT big AFTER 100 a",
            "ZRANGE ranked -inf +inf BYSCORE LIMIT 0 10",
            "ZRANGEBYSCORE ranked -inf 5",
        ];
        long.iter().for_each(|line| assert!(rig.runs_long(line), "{line}"));
        short.iter().for_each(|line| assert!(!rig.runs_long(line), "{line}"));
        for part in 1..UNKNOWN_FRACTION {
            rig.call(
                &(0..LONG_WORK)
                    .fold("ZADD ranked".to_owned(), |line, number| line + &format!(" 1 {part}-{number}")),
            );
        }
        assert!(rig.runs_long("ZREMRANGEBYSCORE ranked -inf 5"));
        assert!(!rig.runs_long("ZRANGEBYSCORE ranked -inf 5 LIMIT 0 10"));
    }

    #[test]
    fn the_first_expiry_time_in_a_large_hash_runs_long_only_beside_old_members() {
        let mut rig = Rig::new();
        let fields: String = (0..LONG_WORK).map(|number| format!(" {number} {number}")).collect();
        rig.script(&[(&format!("HSET big{fields}"), ":32768")]);
        let converting =
            ["HSETEX big EX 9 FIELDS 1 0 v", "HGETEX big FIELDS 1 0 PX 9", "HEXPIRE big 9 FIELDS 1 0"];
        let short = [
            "HSETEX big KEEPTTL FIELDS 1 EX 9",
            "HSETEX missing EX 9 FIELDS 1 0 v",
            "HGETEX big PERSIST FIELDS 1 0",
            "HGETEX",
            "HGETDEL big FIELDS 1 0",
            "MSETEX 1 big v EX 9",
        ];
        converting.iter().for_each(|line| assert!(!rig.runs_long(line), "{line}"));
        rig.set_metadata_version(8);
        converting.iter().for_each(|line| assert!(rig.runs_long(line), "{line}"));
        short.iter().for_each(|line| assert!(!rig.runs_long(line), "{line}"));
        rig.script(&[(converting[0], ":1")]);
        converting.iter().for_each(|line| assert!(!rig.runs_long(line), "{line}"));
        assert!(rig.runs_long(&format!("MSETEX {LONG_WORK}{fields}")));
    }

    #[test]
    fn stream_commands_run_long_by_the_entries_in_their_range() {
        let mut rig = Rig::new();
        for number in 1..=2 * LONG_WORK {
            rig.call(&format!("XADD log {number} field value"));
        }
        rig.script(&[("XGROUP CREATE log fresh 0", "OK"), ("XGROUP CREATE log busy 0", "OK")]);
        rig.call("XREADGROUP GROUP busy worker STREAMS log >");
        let long = [
            "XREAD STREAMS log 0",
            "XREAD BLOCK 0 STREAMS missing log $ 100",
            "XREADGROUP GROUP fresh worker STREAMS log >",
            "XREADGROUP GROUP busy worker STREAMS log 0",
            "XRANGE log 1 40000",
            "XREVRANGE log + -",
            "XADD log MAXLEN 10 * field value",
            "XTRIM log MINID 60000",
            "XTRIM log MAXLEN ~ 10 LIMIT 0",
            "XPENDING log busy - + 50000",
            "XPENDING log busy IDLE 1000 - + 10",
            "XAUTOCLAIM log busy other 0 0 COUNT 50000",
            "XGROUP DESTROY log busy",
            "XGROUP DELCONSUMER log busy worker",
            "XINFO STREAM log FULL COUNT 0",
        ];
        let short = [
            "XREAD STREAMS log $",
            "XREAD STREAMS log missing 65000 0",
            "XREAD COUNT 10 STREAMS log 0",
            "XREAD STREAMS log bad-id",
            "XREADGROUP GROUP busy worker STREAMS log >",
            "XREADGROUP GROUP busy other STREAMS log 0",
            "XREADGROUP GROUP missing worker STREAMS log >",
            "XRANGE log 1 400",
            "XRANGE log - + COUNT 10",
            "XADD log * field value",
            "XADD log MAXLEN 65000 * field value",
            "XTRIM log MAXLEN ~ 10",
            "XPENDING log busy",
            "XPENDING log busy - + 10",
            "XAUTOCLAIM log busy other 0 0",
            "XGROUP DESTROY log fresh",
            "XINFO STREAM log FULL",
        ];
        long.iter().for_each(|line| assert!(rig.runs_long(line), "{line}"));
        short.iter().for_each(|line| assert!(!rig.runs_long(line), "{line}"));
    }
}
