//! Each type against a simple model under random commands with expiry; then its effects are replayed, and it is dumped and restored.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use predis_resp::Reply;
use predis_types::{Rng, SplitMix64};

use super::rig::{Rig, cx, show};

/// The words of a reply, however they nest.
fn words(reply: Reply) -> Vec<String> {
    match reply {
        Reply::Array(items) | Reply::Set(items) => items.into_iter().flat_map(words).collect(),
        Reply::Map(pairs) => pairs.into_iter().flat_map(<[Reply; 2]>::from).flat_map(words).collect(),
        Reply::Double(number) => vec![number.to_string()],
        Reply::Null => Vec::new(),
        other => vec![show(&other).trim_matches([':', '"']).to_owned()],
    }
}

/// A command on the key `k`, and the words that it must answer.
type Asked = (String, Vec<String>);

fn asked<T: ToString>(line: String, said: impl IntoIterator<Item = T>) -> Asked {
    (line, said.into_iter().map(|word| word.to_string()).collect())
}

/// `step` gets three random numbers and the time; `whole` reads all there is.
fn check<M: Default>(step: fn(&mut M, [usize; 3], u64) -> Asked, whole: fn(&M) -> Asked) {
    for seed in 0..9 {
        let (mut rig, mut replica, mut model, mut rng) =
            (Rig::new(), Rig::new(), M::default(), SplitMix64::new(seed));
        let size = [8, 300, 5_000][seed as usize % 3];
        for round in 0..6_000 {
            if rng.below(4 * size) == 0 {
                rig.call("PEXPIRE k 1");
                model = M::default();
            }
            rig.now_ms += 2;
            // The lower numbers add: it grows, and shrinks in the end.
            let choice = if round < 4_500 { rng.below(16) } else { 6 + rng.below(10) };
            let (line, said) = step(
                &mut model,
                [choice, rng.below(size), rng.below(size)].map(|number| number as usize),
                rig.now_ms,
            );
            assert_eq!(words(rig.call(&line)), said, "seed {seed}: {line}");
        }
        rig.expire(usize::MAX);
        rig.take_effects()
            .iter()
            .for_each(|effect| replica.shard.apply(&cx!(replica), &effect.borrowed(), None));
        assert_eq!(rig.pool.used(), replica.pool.used());
        if let Reply::Bulk(payload) = rig.call("DUMP k") {
            assert_eq!(
                rig.run(&["RESTORE".into(), "k".into(), "0".into(), payload, "REPLACE".into()]),
                Reply::ok()
            );
        }
        let (line, said) = whole(&model);
        for mut copy in [rig, replica] {
            assert_eq!(words(copy.call(&line)), said, "seed {seed}");
            copy.call("DEL k");
            assert_eq!(copy.pool.used(), 0);
        }
    }
}

#[test]
fn lists() {
    let step = |list: &mut Vec<String>, [choice, a, b]: [usize; 3], _| {
        let new = if b % 97 == 5 { "long".repeat(700) } else { b.to_string() };
        let old = list.get(a % list.len().max(1)).cloned().unwrap_or("none".into());
        let at = list.iter().position(|element| *element == old);
        let (line, place) = match (choice, at) {
            (4..7, Some(at)) => (format!("LINSERT k BEFORE {old} {new}"), at),
            (..2, _) => (format!("LPUSH k {new}"), 0),
            (..9, _) => (format!("RPUSH k {new}"), list.len()),
            (9, _) => return asked("RPOP k".into(), list.pop()),
            (10, _) => return asked("LPOP k 2".into(), list.drain(..list.len().min(2))),
            (11 | 12, _) => {
                return asked(format!("LREM k 1 {old}"), [at.map(|at| list.remove(at)).iter().count()]);
            }
            (13, _) => {
                return asked(
                    format!("LPOS k {old} RANK -1"),
                    list.iter().rposition(|element| *element == old),
                );
            }
            _ => return asked(format!("LRANGE k {a} {}", a + 39), list.iter().skip(a).take(40)),
        };
        list.insert(place, new);
        asked(line, [list.len()])
    };
    check(step, |list| asked("LRANGE k 0 -1".into(), list));
}

#[test]
fn lists_that_are_used_at_their_ends() {
    let step = |list: &mut VecDeque<String>, [choice, a, b]: [usize; 3], _| {
        // Long elements make short leaves, so the outer leaves often fill up and run empty.
        let new = format!("{b}{}", "-".repeat([0, 0, 300, 900][b % 4]));
        let count = (a % 7).min(list.len());
        match choice {
            ..4 => {
                list.extend([new.clone(), a.to_string()]);
                asked(format!("RPUSH k {new} {a}"), [list.len()])
            }
            4..8 => {
                list.push_front(new.clone());
                asked(format!("LPUSH k {new}"), [list.len()])
            }
            8 => asked("LPOP k".into(), list.pop_front()),
            9 => asked("RPOP k".into(), list.pop_back()),
            10 => asked(format!("LPOP k {count}"), list.drain(..count)),
            11 => {
                list.truncate(list.len() - count);
                asked(format!("LTRIM k 0 -{}", count + 1), ["OK"])
            }
            12 | 13 => {
                list.rotate_right(list.len().min(1));
                asked("LMOVE k k RIGHT LEFT".into(), list.front())
            }
            14 => asked("LINDEX k -1".into(), list.back()),
            _ => asked(format!("LINDEX k {a}"), list.get(a)),
        }
    };
    check(step, |list| asked("LRANGE k 0 -1".into(), list));
}

#[test]
fn a_key_is_found_again_after_its_record_has_moved_or_gone() {
    let mut rig = Rig::new();
    let mut rng = SplitMix64::new(1);
    let mut lengths: BTreeMap<u64, i64> = BTreeMap::new();
    for _ in 0..3_000 {
        // Each command names the key of the one before it. Growing records leave dead ones, so the arena is compacted too.
        let key = rng.below(200);
        for _ in 0..6 {
            match rng.below(2_000) {
                0 => {
                    drop(rig.shard.flush(&cx!(rig), &mut rig.effects));
                    lengths.clear();
                }
                1..40 => {
                    let deleted = i64::from(lengths.remove(&key).is_some());
                    assert_eq!(rig.call(&format!("DEL {key}")), Reply::Integer(deleted));
                }
                40..300 => {
                    let exists = i64::from(lengths.contains_key(&key));
                    assert_eq!(rig.call(&format!("EXPIRE {key} 9999")), Reply::Integer(exists));
                }
                _ => {
                    let length = lengths.entry(key).or_default();
                    *length += 1;
                    assert_eq!(rig.call(&format!("RPUSH {key} {length:040}")), Reply::Integer(*length));
                }
            }
        }
    }
}

#[test]
fn insertions_at_one_place_of_a_list_never_run_out_of_positions() {
    let mut rig = Rig::new();
    rig.call("RPUSH k 0 400");
    (1..400).for_each(|number| drop(rig.call(&format!("LINSERT k BEFORE 400 {number}"))));
    assert_eq!(words(rig.call("LRANGE k 0 -1")), asked(String::new(), 0..=400).1);
}

#[test]
fn sorted_sets() {
    let step = |set: &mut BTreeSet<(i64, String)>, [choice, a, b]: [usize; 3], _| {
        let (member, score) = (a.to_string(), b as i64 % 600 - 4);
        let (rank, len) = (set.iter().position(|(_, known)| *known == member), set.len());
        if choice < 11 {
            set.retain(|(_, known)| *known != member);
            set.extend((choice < 8).then(|| (score, member.clone())));
        }
        match choice {
            ..8 => asked(format!("ZADD k {score} {member}"), [set.len() - len]),
            8..11 => asked(format!("ZREM k {member}"), [len - set.len()]),
            11 => asked(
                "ZPOPMAX k".into(),
                set.pop_last().into_iter().flat_map(|(score, member)| [member, score.to_string()]),
            ),
            12 => asked(format!("ZRANK k {member}"), rank),
            13 => {
                set.retain(|(known, _)| *known != score);
                asked(format!("ZREMRANGEBYSCORE k {score} ({}", score + 1), [len - set.len()])
            }
            _ => asked(
                format!("ZRANGE k ({score} -inf BYSCORE REV LIMIT 1 9"),
                set.range(..(score, String::new())).rev().skip(1).take(9).map(|(_, member)| member),
            ),
        }
    };
    check(step, |set| {
        asked(
            "ZRANGE k 0 -1 WITHSCORES".into(),
            set.iter().flat_map(|(score, member)| [member.clone(), score.to_string()]),
        )
    });
}

#[test]
fn sets() {
    let step = |set: &mut BTreeSet<usize>, [choice, a, _]: [usize; 3], _| match choice {
        ..8 => asked(format!("SADD k {a}"), [u8::from(set.insert(a))]),
        8..13 => asked(format!("SREM k {a}"), [u8::from(set.remove(&a))]),
        _ => asked(format!("SISMEMBER k {a}"), [u8::from(set.contains(&a))]),
    };
    check(step, |set| asked("SORT k".into(), set));
}

#[test]
fn a_small_set_of_integers_is_scanned_in_order() {
    let mut rig = Rig::new();
    rig.call("SADD k 10 -3 9");
    assert_eq!(words(rig.call("SSCAN k 0")), ["0", "-3", "9", "10"]);
}

#[test]
fn a_long_value_does_not_reorder_a_hash_of_few_fields() {
    let mut rig = Rig::new();
    rig.call("HSET k c 1 a 2 d 3");
    rig.call(&format!("HSET k b {}", "x".repeat(8191)));
    assert_eq!(words(rig.call("HKEYS k")), ["c", "a", "d", "b"]);
}

#[test]
fn sort_without_sorting_selects_in_the_order_of_the_key() {
    let mut rig = Rig::new();
    rig.script(&[("RPUSH list c a d b", ":4"), ("ZADD ranked 4 b 3 d 2 a 1 c", ":4")]);
    let cases = [
        ("", "c a d b"),
        (" DESC", "b d a c"),
        (" LIMIT 1 2", "a d"),
        (" LIMIT 1 2 DESC", "d a"),
        (" LIMIT -5 1 DESC", "b"),
        (" LIMIT 3 9 DESC", "c"),
        (" LIMIT 2 -2", "d b"),
        (" LIMIT 9 1 DESC", ""),
    ];
    for key in ["list", "ranked"] {
        for (options, expected) in cases {
            assert_eq!(
                words(rig.call(&format!("SORT {key} BY nosort{options}"))).join(" "),
                expected,
                "{options}"
            );
        }
    }
}

#[test]
fn consumers_are_counted_per_group_and_without_the_owner_of_released_entries() {
    let mut rig = Rig::new();
    for line in ["XADD k 1 f v", "XGROUP CREATE k a 0", "XGROUP CREATE k b 0", "XGROUP CREATE k c 0"] {
        rig.call(line);
    }
    for (group, consumer) in [("a", "x"), ("a", "y"), ("a", "z"), ("b", "x")] {
        rig.call(&format!("XREADGROUP GROUP {group} {consumer} STREAMS k >"));
    }
    rig.script(&[("XNACK k b FAIL IDS 1 1", ":1"), ("XGROUP DELCONSUMER k a y", ":0")]);
    let info = words(rig.call("XINFO GROUPS k"));
    let counts: Vec<&str> =
        info.windows(2).filter(|pair| pair[0] == "consumers").map(|pair| &*pair[1]).collect();
    assert_eq!(counts, ["2", "1", "0"]);
}

#[test]
fn bits() {
    let step = |set: &mut BTreeSet<usize>, [choice, a, b]: [usize; 3], _| match choice {
        ..8 => asked(format!("SETBIT k {a} 1"), [u8::from(!set.insert(a))]),
        8 => asked(
            format!("BITFIELD k SET u11 {a} 0"),
            [(a..a + 11).fold(0, |old, bit| 2 * old + u32::from(set.remove(&bit)))],
        ),
        9..12 => asked(
            format!("BITPOS k 1 {a} {} BIT", a + b),
            [set.range(a..=a + b).next().map_or(-1, |bit| *bit as i64)],
        ),
        _ => asked(format!("BITCOUNT k {a} {} BIT", a + b), [set.range(a..=a + b).count()]),
    };
    check(step, |set| asked("BITCOUNT k".into(), [set.len()]));
}

#[test]
fn hashes_whose_fields_expire() {
    let step = |hash: &mut BTreeMap<usize, (usize, Option<u64>)>, [choice, a, b]: [usize; 3], now_ms| {
        hash.retain(|_, (_, at_ms)| at_ms.is_none_or(|at_ms| at_ms >= now_ms));
        match (choice, hash.get_mut(&a)) {
            (..7, _) => asked(format!("HSET k {a} {b}"), [u8::from(hash.insert(a, (b, None)).is_none())]),
            (7..12, Some((_, at_ms))) => {
                asked(format!("HPEXPIREAT k {} FIELDS 1 {a}", at_ms.insert(now_ms + 1 + b as u64)), [1])
            }
            (12, Some((value, _))) => {
                asked(format!("HINCRBY k {a} 1"), [std::mem::replace(value, *value + 1) + 1])
            }
            (13, Some((_, at_ms))) => {
                asked(format!("HPERSIST k FIELDS 1 {a}"), [at_ms.take().map_or(-1, |_| 1)])
            }
            (14, found) => asked(
                format!("HPTTL k FIELDS 1 {a}"),
                [found.map_or(-2, |(_, at_ms)| at_ms.map_or(-1, |at_ms| (at_ms - now_ms) as i64))],
            ),
            _ => asked("HLEN k".into(), [hash.len()]),
        }
    };
    check(step, |hash| {
        asked(
            (0..5_000).fold("HMGET k".into(), |line, name| format!("{line} {name}")),
            hash.values().map(|(value, _)| value),
        )
    });
}

#[test]
fn hashes_under_hsetex_hgetex_and_hgetdel() {
    type Hash = BTreeMap<usize, (usize, Option<u64>)>;
    let step = |hash: &mut Hash, [choice, a, b]: [usize; 3], now_ms: u64| {
        hash.retain(|_, (_, at_ms)| at_ms.is_none_or(|at_ms| at_ms >= now_ms));
        // The two names are sometimes the same, and a time to live of 0 deletes.
        let names = [a, b];
        let ttl_ms = (a * b % 1_500) as u64;
        let values =
            |hash: &Hash| names.map(|name| hash.get(&name).map(|(value, _)| *value)).into_iter().flatten();
        match choice {
            ..9 => {
                let existing = names.iter().filter(|name| hash.contains_key(name)).count();
                let (condition, is_allowed) =
                    [("", true), ("", true), (" FNX", existing == 0), (" FXX", existing == 2)][(a + b) % 4];
                let expiry = [String::new(), " KEEPTTL".into(), format!(" PX {ttl_ms}")];
                for (name, value) in [(a, choice), (b, a)].into_iter().filter(|_| is_allowed) {
                    let old_ms = hash.get(&name).and_then(|(_, at_ms)| *at_ms);
                    hash.insert(name, (value, [None, old_ms, Some(now_ms + ttl_ms)][choice % 3]));
                    if choice % 3 == 2 && ttl_ms == 0 {
                        hash.remove(&name);
                    }
                }
                let line = format!("HSETEX k{condition}{} FIELDS 2 {a} {choice} {b} {a}", expiry[choice % 3]);
                asked(line, [u8::from(is_allowed)])
            }
            9 | 10 if ttl_ms > 0 => {
                let at_ms = (choice == 9).then_some(now_ms + ttl_ms);
                for name in names {
                    hash.entry(name).and_modify(|field| field.1 = at_ms);
                }
                let expiry = at_ms.map_or("PERSIST".into(), |at_ms| format!("PXAT {at_ms}"));
                asked(format!("HGETEX k {expiry} FIELDS 2 {a} {b}"), values(hash))
            }
            9..13 => {
                let command = if choice < 12 { "HGETDEL k" } else { "HGETEX k EXAT 1" };
                let taken = names.iter().filter_map(|name| hash.remove(name)).map(|(value, _)| value);
                asked(format!("{command} FIELDS 2 {a} {b}"), taken)
            }
            13 => asked(format!("HGETEX k FIELDS 2 {a} {b}"), values(hash)),
            _ => asked(
                format!("HPEXPIRETIME k FIELDS 1 {a}"),
                [hash.get(&a).map_or(-2, |(_, at_ms)| at_ms.map_or(-1, |at_ms| at_ms as i64))],
            ),
        }
    };
    check(step, |hash| {
        asked(
            (0..5_000).fold("HMGET k".into(), |line, name| format!("{line} {name}")),
            hash.values().map(|(value, _)| value),
        )
    });
}

#[test]
fn a_hash_goes_with_its_last_field_though_nobody_asks() {
    let mut rig = Rig::new();
    rig.script(&[("HSET k a 1", ":1"), ("HPEXPIRE k 5 FIELDS 1 a", "[:1]"), ("SLEEP 6", "")]);
    assert_eq!(rig.shard.first_expiry_ms(), Some(rig.now_ms - 1));
    rig.expire(9);
    assert_eq!(rig.pool.used(), 0);
}

/// Entries by their milliseconds; how far the one group has read, once there is one; what is pending.
#[derive(Default)]
struct Stream(BTreeSet<u64>, Option<u64>, BTreeSet<u64>);

fn entry(ms: &u64) -> [String; 3] {
    [format!("{ms}-0"), format!("name{}", ms % 3), ms.to_string()]
}

#[test]
fn streams() {
    let step = |Stream(entries, read, pending): &mut Stream, [choice, a, _]: [usize; 3], now_ms: u64| {
        let Some(read) = read else {
            return asked(format!("XGROUP CREATE k g {} MKSTREAM", read.insert(0)), ["OK"]);
        };
        let ms = now_ms - 2 * a as u64;
        match choice {
            ..8 => asked(
                format!("XADD k * {}", entry(&now_ms)[1..].join(" ")),
                entries.insert(now_ms).then(|| format!("{now_ms}-0")),
            ),
            8 | 9 => asked(format!("XDEL k {ms}"), [u8::from(entries.remove(&ms))]),
            10 | 11 => asked(format!("XACK k g {ms}"), [u8::from(pending.remove(&ms))]),
            12 => asked(
                format!("XTRIM k MAXLEN {}", 20 * a),
                [(20 * a..entries.len()).filter_map(|_| entries.pop_first()).count()],
            ),
            13 => asked(
                format!("XREVRANGE k ({ms}-0 - COUNT 5"),
                entries.range(..ms).rev().take(5).flat_map(entry),
            ),
            _ => {
                let new: Vec<u64> = entries.range(*read + 1..).take(4).copied().collect();
                pending.extend(new.iter().inspect(|ms| *read = **ms));
                asked(
                    "XREADGROUP GROUP g c COUNT 4 STREAMS k >".into(),
                    new.first().map(|_| "k".to_owned()).into_iter().chain(new.iter().flat_map(entry)),
                )
            }
        }
    };
    check(step, |Stream(entries, _, pending)| {
        let said = pending
            .iter()
            .flat_map(|ms| entry(ms).into_iter().take(if entries.contains(ms) { 3 } else { 1 }));
        asked("XREADGROUP GROUP g c STREAMS k 0".into(), ["k".to_owned()].into_iter().chain(said))
    });
}

#[test]
fn a_hyperloglog_counts_within_three_standard_errors_sparse_and_dense() {
    let mut rig = Rig::new();
    for count in 1..=20_000 {
        rig.call(&format!("PFADD k{} {count} 1", count % 2));
        if count % 1_000 == 10 {
            let Reply::Integer(said) = rig.call("PFCOUNT k0 k1") else { panic!("no count") };
            assert!((said - count).abs() <= count / 40, "{said} of {count}");
        }
    }
}

#[test]
fn a_search_finds_the_places_that_are_near_enough_also_across_the_date_line() {
    let (mut rig, mut rng) = (Rig::new(), SplitMix64::new(1));
    for place in 0..300 {
        rig.call(&format!("GEOADD k {} {} {place}", rng.below(361) as i64 - 180, rng.below(171) as i64 - 85));
    }
    for centre in 0..100 {
        let radius = 100 << rng.below(8);
        let mut is_near = |place: &u32| {
            words(rig.call(&format!("GEODIST k {centre} {place} km")))[0].parse::<f64>().unwrap()
                <= radius.into()
        };
        let near = asked(String::new(), (0..300).filter(&mut is_near)).1;
        rig.call(&format!("GEOSEARCHSTORE found k FROMMEMBER {centre} BYRADIUS {radius} km"));
        assert_eq!(words(rig.call("SORT found")), near);
    }
}

#[test]
fn no_arguments_make_a_command_panic() {
    let given = "l z s h x t 0 1 -1 2 9223372036854775807 -9223372036854775808 inf (1 - + $ > * 1-1 g COUNT LIMIT LEFT MIN STREAMS \
                 GROUP FIELDS BYSCORE REV GET SET u8 i64 BIT STORE MAXLEN ~ km FORCE FULL NX \"\"";
    let (given, mut rng): (Vec<&str>, _) = (given.split(' ').collect(), SplitMix64::new(1));
    let all = predis_resp::commands().flat_map(|spec| spec.subcommands.iter().chain([spec]));
    for spec in all.filter(|spec| crate::Shard::executes(spec.id)) {
        let mut rig = Rig::new();
        for round in 0..2_000 {
            let filled = [
                "RPUSH l 1 2",
                "ZADD z 1 1 inf 2",
                "SADD s 1",
                "HSET h 1 1",
                "XADD x * a b",
                "XGROUP CREATE x g 0",
                "SET t 1",
            ];
            rig.call(filled[round % filled.len()]);
            let count = u64::from(spec.arity.unsigned_abs()) + if spec.arity < 0 { rng.below(5) } else { 0 };
            let args = (spec.name.split('|').count() as u64..count)
                .map(|at| given[rng.below(if at == 1 { 10 } else { [12, 43][round % 2] }) as usize]);
            rig.call(&spec.name.split('|').chain(args).collect::<Vec<_>>().join(" "));
        }
        assert!(
            rig.shard
                .iterate(rig.tenant, crate::HashPosition::START, 999, u64::MAX)
                .unwrap()
                .entries
                .iter()
                .all(|entry| entry.value.is_sound()),
            "{}",
            spec.name
        );
    }
}

#[test]
fn zscan_prints_scores_as_redis_does_for_each_encoding() {
    for (score, small, large) in [
        ("-9223372036854775808", "-9223372036854776000", "-9.2233720368547758e+18"),
        ("4e18", "4000000000000000000", "4e+18"),
        ("1e16", "10000000000000000", "10000000000000000"),
        ("100", "100", "100"),
        ("0", "0", "0"),
        ("0.1", "0.1", "0.10000000000000001"),
        ("1e-7", "1e-7", "9.9999999999999995e-08"),
        ("-inf", "-inf", "-inf"),
    ] {
        let reply = |text| format!(r#"["0" ["a" "{text}"]]"#);
        Rig::new().script(&[
            (&format!("ZADD k {score} a"), ":1"),
            ("ZSCAN k 0 MATCH a", &reply(small)),
            (&format!("ZADD k 1 {}", "b".repeat(65)), ":1"),
            ("ZSCAN k 0 MATCH a", &reply(large)),
        ]);
    }
}
