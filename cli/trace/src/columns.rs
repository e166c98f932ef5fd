//! Maps the names in a text trace's header to the columns that hold the key, time, size, miss cost and operation.
//!
//! Names are compared ignoring case, spaces, hyphens, underscores and brackets. The names `time`, `key` and `size` take
//! precedence over their synonyms. Finding the header line is the job of `layout`.

use super::numbers::{SECONDS, size};
use super::operations::is_read;

/// What a time may be called.
const TIMES: &str = "time timestamp ts t optime clocktime unixtime epoch datetime date seconds";
/// What a key may be called.
const KEYS: &str =
    "key objectid objid object obj id itemid item cachekey anonymizedkey keyhash url blockid block lbn lba";
/// What a size may be called. That of a key is none: it is what the value takes that counts.
const SIZES: &str =
    "size valuesize valsize objectsize objsize itemsize bytes length valuelength sizebytes sizeinbytes";
/// The names of the column that has the cost of a miss. Without a unit, it is in milliseconds.
const COSTS: &str = "cost costs misscost misscosts origintime origintimes";
/// What the column may be called that tells reads from writes.
const OPERATIONS: &str = "op operation optype opname command cmd";
/// What the column is called that says how often a request was made in a row.
const REPEATS: &str = "opcount";
/// The units that may follow the name of a time or of a cost, and the power of ten that makes milliseconds of each.
const UNITS: [(&str, i64); 4] = [
    ("s sec secs second seconds", SECONDS),
    ("ms msec msecs milli millis millisecond milliseconds", 0),
    ("us \u{b5}s \u{3bc}s usec usecs micro micros microsecond microseconds", -3),
    ("ns nsec nsecs nano nanos nanosecond nanoseconds", -6),
];

/// Where in a row the parts of a request are, counted from 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Columns {
    /// How many fields a row has.
    pub(super) width: usize,
    /// The key.
    pub(super) key: usize,
    /// The time, and the power of ten that makes milliseconds of it.
    pub(super) time: Option<(usize, i64)>,
    /// The size in bytes.
    pub(super) size: Option<usize>,
    /// The cost of a miss, and the power of ten that makes microseconds of it.
    pub(super) cost: Option<(usize, i64)>,
    /// What was done: reads are requests.
    pub(super) operation: Option<usize>,
    /// How often.
    pub(super) repeats: Option<usize>,
    /// The columns of an access log, if the trace is one.
    pub(super) log: Option<LogColumns>,
    /// Whether fields are never quoted, and surplus ones are parts of the key.
    pub(super) is_raw: bool,
}

/// The positions of the fields that every row of an access log has, besides its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogColumns {
    /// The time, and the power of ten that makes milliseconds of it.
    pub(super) time: (usize, i64),
    pub(super) size: usize,
    pub(super) command: usize,
    pub(super) hit: usize,
    pub(super) tenant: usize,
    /// The sampling rate, which the logs of older releases lack.
    pub(super) keys_one_in: Option<usize>,
}

impl LogColumns {
    fn of(names: &[&str], time: Option<(usize, i64)>) -> Option<LogColumns> {
        let [size, command, hit, tenant, keys_one_in] = ["size", "command", "hit", "tenant", "keysonein"]
            .map(|wanted| names.iter().position(|name| *name == wanted));
        Some(LogColumns {
            time: time?,
            size: size?,
            command: command?,
            hit: hit?,
            tenant: tenant?,
            keys_one_in,
        })
    }
}

impl Columns {
    /// The columns of a header. Nothing if it names no key, and the rule that it breaks if it leaves a doubt.
    pub(super) fn of_header(fields: &[&[u8]]) -> Result<Option<Columns>, String> {
        let names: Vec<String> = fields.iter().map(|field| simple(field)).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        // That is a row: it has a number.
        if names.iter().any(|name| name.starts_with(|first: char| first.is_ascii_digit())) {
            return Ok(None);
        }
        let Some(key) = only(&names, KEYS)? else { return Ok(None) };
        let (times, units): (Vec<&str>, Vec<i64>) = names.iter().map(|name| without_unit(name)).unzip();
        let time = only(&times, TIMES)?.map(|at| (at, units[at]));
        let (size, operation, repeats) =
            (only(&names, SIZES)?, only(&names, OPERATIONS)?, only(&names, REPEATS)?);
        let (costs, units): (Vec<&str>, Vec<i64>) =
            names.iter().zip(fields).map(|(name, field)| cost_without_unit(name, field)).unzip();
        let cost = only(&costs, COSTS)?.map(|at| (at, units[at]));
        let known = [Some(key), time.map(|(at, _)| at), cost.map(|(at, _)| at), operation, repeats];
        let is_unknown = |at: usize| !names[at].is_empty() && !known.contains(&Some(at));
        if size.is_none() && (0..names.len()).any(is_unknown) {
            return Err("must have a column named size".to_owned());
        }
        // A separator at the end of each row makes a column without a name.
        let width = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        let log = LogColumns::of(&names, time);
        Ok(Some(Columns { width, key, time, size, cost, operation, repeats, log, is_raw: false }))
    }

    /// The columns of Twitter's traces (<https://github.com/twitter/cache-trace>), if this is a line of one: they have
    /// no header, and keys with separators in them.
    pub(super) fn of_twitter(line: &[u8], separator: u8) -> Option<Columns> {
        let fields: Vec<&[u8]> = line.split(|byte| *byte == separator).map(<[u8]>::trim_ascii).collect();
        let [time, _, .., key_size, value_size, client, operation, ttl] = fields[..] else { return None };
        let has_numbers =
            [time, key_size, value_size, client, ttl].into_iter().all(|field| size(field, false).is_some());
        (has_numbers && is_read(operation).is_some()).then_some(Columns {
            width: 7,
            key: 1,
            time: Some((0, SECONDS)),
            size: Some(3),
            cost: None,
            operation: Some(5),
            repeats: None,
            log: None,
            is_raw: true,
        })
    }
}

/// A name as it is compared.
pub(super) fn simple(name: &[u8]) -> String {
    let name = String::from_utf8_lossy(name).to_lowercase();
    name.chars()
        .filter(|letter| !letter.is_whitespace() && !"-_.#\"'()[]\u{feff}".contains(*letter))
        .collect()
}

/// The column with the first of these names, else the one with another of them.
fn only(names: &[&str], known: &str) -> Result<Option<usize>, String> {
    let first = known.split(' ').next().unwrap_or(known);
    let is_first = |at: &usize| names[*at] == first;
    let is_other = |at: &usize| known.split(' ').any(|name| name == names[*at]);
    let mut found: Vec<usize> = (0..names.len()).filter(is_first).collect();
    if found.is_empty() {
        found = (0..names.len()).filter(is_other).collect();
    }
    match found[..] {
        [] => Ok(None),
        [at] => Ok(Some(at)),
        _ => Err(format!("has several columns that could be the {first}: name exactly one of them {first}")),
    }
}

/// Returns true if a simplified name without a unit is one of those for a time.
pub(super) fn is_time(name: &str) -> bool {
    TIMES.split(' ').any(|time| time == name)
}

/// Splits a simplified name into one of the `known` names and the power of ten of its unit, as `timems` and `timeinms` can be.
fn split_unit<'n>(name: &'n str, known: &str) -> Option<(&'n str, i64)> {
    let units = UNITS.iter().flat_map(|(units, tens)| units.split(' ').map(move |unit| (unit, *tens)));
    let mut splits = units.filter_map(|(unit, tens)| Some((name.strip_suffix(unit)?, tens)));
    splits.find_map(|(name, tens)| {
        let name = name.strip_suffix("in").unwrap_or(name);
        known.split(' ').any(|known| known == name).then_some((name, tens))
    })
}

/// Returns `time` and its unit for `timems`. Times without a unit are in seconds.
pub(super) fn without_unit(name: &str) -> (&str, i64) {
    split_unit(name, TIMES).unwrap_or((name, SECONDS))
}

/// Splits a name such as `costus` into `cost` and the power of ten that makes microseconds of its unit.
///
/// `cost_s` and the plural `costs` have the same simplified name, so the header's `field` decides between them.
fn cost_without_unit<'n>(name: &'n str, field: &[u8]) -> (&'n str, i64) {
    let is_plural =
        name.strip_suffix('s').is_some_and(|singular| COSTS.split(' ').any(|cost| cost == singular))
            && field.windows(2).rfind(|pair| pair[1].eq_ignore_ascii_case(&b's')).is_some_and(|pair| {
                pair[0].is_ascii_alphabetic() && pair[0].is_ascii_uppercase() == pair[1].is_ascii_uppercase()
            });
    let (name, tens) =
        split_unit(name, COSTS).map_or((name, 0), |(name, tens)| (name, if is_plural { 0 } else { tens }));
    (name, tens + 3)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_header(header: &str) -> Result<Option<Columns>, String> {
        Columns::of_header(&header.split(',').map(str::as_bytes).collect::<Vec<_>>())
    }

    /// Where time, key and size are.
    fn places(header: &str) -> (Option<usize>, usize, Option<usize>) {
        let columns = of_header(header).unwrap().unwrap();
        (columns.time.map(|(at, _)| at), columns.key, columns.size)
    }

    #[test]
    fn columns_are_found_by_many_names() {
        for header in [
            "time,key,size",
            "Time,KEY,Size ",
            "timestamp,object_id,obj_size",
            "\"ts\",\"Obj-ID\",\"Value Size\"",
            "# time,key,size (bytes)",
            "op_time,cacheKey,objectSize,responseSize",
            "time,key,size,bytes,id,ts",
        ] {
            assert_eq!(places(header), (Some(0), 1, Some(2)), "{header}");
        }
        assert_eq!(places("size,,key,time,,"), (Some(3), 2, Some(0)));
        assert_eq!(of_header("size,,key,time,,").unwrap().unwrap().width, 4);
        assert_eq!(places("timestamp,key,key_size,value_size"), (Some(0), 1, Some(3)));
    }

    #[test]
    fn the_headers_of_kvcache_traces_are_known() {
        let old = of_header("key,op,size,op_count,key_size").unwrap().unwrap();
        assert_eq!((old.time, old.key, old.size), (None, 0, Some(2)));
        assert_eq!((old.operation, old.repeats), (Some(1), Some(3)));
        let new = "op_time,key,key_size,op,op_count,size,cache_hits,ttl,usecase,sub_usecase";
        let new = of_header(new).unwrap().unwrap();
        assert_eq!((new.time, new.key, new.size), (Some((0, SECONDS)), 1, Some(5)));
        assert_eq!((new.operation, new.repeats, new.width), (Some(3), Some(4), 10));
    }

    /// Returns the ways to write a name with each unit, and the power of ten that makes milliseconds of that.
    fn with_units(name: &str) -> Vec<(String, i64)> {
        let units = [
            ("s", 3),
            ("sec", 3),
            ("seconds", 3),
            ("ms", 0),
            ("millis", 0),
            ("us", -3),
            ("\u{b5}s", -3),
            ("ns", -6),
        ];
        let spell = |(unit, tens): (&str, i64)| {
            let forms = [
                format!("{name}_{unit}"),
                format!("{name} ({unit})"),
                format!("\"{name} [{unit}]\""),
                format!("{name} in {unit}"),
            ];
            forms.into_iter().flat_map(move |form| [(form.to_ascii_uppercase(), tens), (form, tens)])
        };
        units.into_iter().flat_map(spell).collect()
    }

    #[test]
    fn a_time_is_in_seconds_unless_it_has_a_unit() {
        for name in ["time", "timestamp", "ts", "op_time"] {
            for (name, tens) in with_units(name).into_iter().chain([(name.to_owned(), 3)]) {
                assert_eq!(
                    of_header(&format!("{name},key")).unwrap().unwrap().time,
                    Some((0, tens)),
                    "{name}"
                );
            }
        }
    }

    #[test]
    fn a_cost_is_in_milliseconds_unless_it_has_a_unit() {
        for name in ["cost", "miss_cost", "origin_time", "costs", "Miss Costs", "ORIGIN_TIMES"] {
            for (name, tens) in with_units(name).into_iter().chain([(name.to_owned(), 0)]) {
                assert_eq!(
                    of_header(&format!("key,{name}")).unwrap().unwrap().cost,
                    Some((1, tens + 3)),
                    "{name}"
                );
            }
        }
        assert_eq!(of_header("key,costS").unwrap().unwrap().cost, Some((1, 6)));
    }

    #[test]
    fn every_name_in_the_manual_is_known() {
        for key in ["key", "id", "object_id", "obj_id", "url"] {
            for size in ["size", "value_size", "obj_size", "bytes"] {
                for operation in ["op", "operation", "command"] {
                    let columns =
                        of_header(&format!("key_size,{key},{size},{operation},op_count")).unwrap().unwrap();
                    assert_eq!(
                        (columns.key, columns.size, columns.operation, columns.repeats),
                        (1, Some(2), Some(3), Some(4))
                    );
                }
            }
        }
    }

    #[test]
    fn a_size_may_be_missing_but_not_be_misunderstood() {
        assert_eq!(places("key"), (None, 0, None));
        assert_eq!(places("time,key"), (Some(0), 1, None));
        assert_eq!(of_header("time,key,weight"), Err("must have a column named size".to_owned()));
        let rule = "has several columns that could be the size: name exactly one of them size";
        assert_eq!(of_header("time,key,bytes,value_size"), Err(rule.to_owned()));
        assert_eq!(of_header("time,key,size,Size"), Err(rule.to_owned()));
    }

    #[test]
    fn rows_and_titles_are_no_headers() {
        for line in ["0,key,1", "0,a,1", "", "My report,,", "time,size", "t\0i\0m\0e\0,\0k\0e\0y\0"] {
            assert_eq!(of_header(line), Ok(None), "{line}");
        }
    }

    #[test]
    fn twitters_lines_are_known_without_a_header() {
        let columns = Columns::of_twitter(b"0,q:q:1:8WTwl7huJeQ,17,0,1,get,0", b',').unwrap();
        assert_eq!((columns.time, columns.key, columns.size), (Some((0, SECONDS)), 1, Some(3)));
        for (line, separator) in [
            ("0,a,b,3,0,1,get,0\r", b','),
            ("0\ta,b\t3\t0\t1\tget\t0", b'\t'),
            ("0.0,a,1.0,1e3,1,get,0", b','),
        ] {
            assert_eq!(Columns::of_twitter(line.as_bytes(), separator), Some(columns.clone()), "{line}");
        }
        for line in ["0,a,1", "0,a,1,2,3,hit,0", "x,a,1,2,3,get,0", "0,1,2,3,get,0"] {
            assert_eq!(Columns::of_twitter(line.as_bytes(), b','), None, "{line}");
        }
    }
}
