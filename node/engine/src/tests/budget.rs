//! Budgets and policies over many partitions.

use super::*;
use predis_types::{Rng, mix64};
use std::thread;

const BUDGET: u64 = 100_000;

/// What the keys of a partition take besides their own.
fn keyspaces(partitions: u64) -> u64 {
    partitions * predis_shard::Cost::Memory.of_keyspace()
}

/// Writes, overwrites, appends and deletes at random from several threads. Only where shards come and go meanwhile
/// may a request be refused.
fn hammer(rig: &Rig, seed: u64, is_stable: bool) {
    let worker = |number: u64| {
        let mut rng = SplitMix64::new(mix64(seed ^ number));
        for _ in 0..3_000 {
            let key = format!("k{}", rng.below(2_000));
            let line = match rng.below(8) {
                0 => format!("DEL {key}"),
                1 => format!("APPEND {key} {}", "a".repeat(rng.below(100) as usize)),
                2 | 3 => format!("GET {key}"),
                _ => format!("SET {key} {}", "v".repeat(rng.below(300) as usize + 1)),
            };
            let answer = rig.call(&line);
            let fine = match &answer {
                Came::Reply(reply) => !reply.is_error(),
                refused => {
                    !is_stable
                        && matches!(
                            refused,
                            Came::Refused(Rejection::TryAgain)
                                | Came::Refused(Rejection::ClusterDown)
                                | Came::Refused(Rejection::Suppressed)
                        )
                }
            };
            assert!(fine, "{line}: {answer:?}");
        }
    };
    thread::scope(|scope| {
        for number in 0..4 {
            scope.spawn(move || worker(number));
        }
    });
}

/// What the pool believes is what the shards hold.
fn assert_accounted(rig: &Rig) {
    assert_eq!(rig.used(), rig.engine.memory.stats(TENANT).cost);
}

#[test]
fn many_partitions_and_threads_keep_one_budget() {
    for kind in PolicyKind::ALL {
        let rig = Rig::with_memory(256, BUDGET);
        rig.engine.memory.configure_tenant(TENANT, kind, None, false);
        hammer(&rig, 1, true);
        assert!(rig.used() <= BUDGET, "{kind} uses {}", rig.used());
        assert!(rig.used() > BUDGET / 2, "{kind} evicted too much: {}", rig.used());
        assert!(rig.engine.memory.stats(TENANT).counters.evicted > 1_000);
        assert_accounted(&rig);
    }
}

#[test]
fn where_nothing_may_go_whoever_adds_is_refused() {
    let rig = Rig::with_memory(4, keyspaces(4) + 5_000);
    let oom = || Came::Refused(Rejection::OutOfMemory);
    rig.engine.memory.configure_tenant(TENANT, PolicyKind::Noeviction, None, false);
    let value = "v".repeat(300);
    let written = (0..100).take_while(|i| rig.call(&format!("SET k{i} {value}")) == ok()).count();
    assert!((10..20).contains(&written), "{written}");
    assert!((5_000..5_500).contains(&(rig.used() - keyspaces(4))), "{}", rig.used());
    for line in ["SET k0 v", "INCR n", "APPEND k0 v", "SETRANGE k0 0 v", "SETEX e 9 v"] {
        assert_eq!(rig.call(line), oom(), "{line}");
    }
    assert_eq!((rig.call("STRLEN k0"), rig.call("DEL k1")), (number(300), number(1)));
    assert_eq!(rig.call("SET k0 v"), ok());
    assert_eq!(
        (rig.engine.memory.stats(TENANT).keys, rig.engine.memory.stats(TENANT).counters.evicted),
        (written as u64 - 1, 0)
    );
    // Those that may go make room for the others, for as long as there are any.
    rig.engine.memory.configure_tenant(TENANT, PolicyKind::VolatileLru, None, false);
    rig.engine.memory.expire(0);
    assert_eq!(rig.call(&format!("SETEX e 9 {value}")), ok());
    (100..103).for_each(|i| assert_eq!(rig.call(&format!("SETEX e{i} 9 {value}")), ok()));
    assert!(rig.used() <= keyspaces(4) + 5_000 && rig.call("EXISTS e") == number(0));
    let kept = (200..300).take_while(|i| rig.call(&format!("SET k{i} {value}")) == ok()).count();
    assert!((1..5).contains(&kept) && rig.call("EXISTS e102") == number(0), "{kept}");
    assert_accounted(&rig);
}

#[test]
fn each_write_keeps_the_budget_when_it_returns() {
    let rig = Rig::with_memory(16, 5_000);
    for i in 0..500u64 {
        rig.clock.advance_ms(1);
        assert_eq!(rig.call(&format!("SET k{i} {}", "v".repeat((mix64(i) % 900) as usize))), ok());
        assert!(rig.used() <= 5_000);
        let newest = rig.call(&format!("EXISTS k{i}"));
        assert_eq!(newest, number(1), "what was written last is the last to go");
    }
}

#[test]
fn what_is_larger_than_the_whole_budget_is_refused_and_costs_nobody_anything() {
    let rig = Rig::with_memory(1, keyspaces(1) + 2_000);
    rig.call("SET k v");
    let large = "v".repeat(2_000);
    for line in [
        format!("SET big {large}"),
        format!("SETNX big {large}"),
        format!("SETEX big 10 {large}"),
        format!("GETSET big {large}"),
        format!("APPEND k {large}"),
        format!("APPEND big {large}"),
        "SETRANGE big 2000 v".to_owned(),
        format!("MSET a v big {large}"),
    ] {
        assert_eq!(rig.call(&line), Came::Refused(Rejection::OutOfMemory), "{line}");
    }
    assert_eq!(rig.call("GET k"), text("v"));
    assert_eq!(rig.engine.memory.stats(TENANT).counters.evicted, 0);
    assert_eq!(rig.call(&format!("SET grown {}", "v".repeat(1_000))), ok());
    assert_eq!(rig.call(&format!("APPEND grown {}", "v".repeat(900))), Came::Refused(Rejection::OutOfMemory));
    assert_eq!(rig.call("STRLEN grown"), number(1_000));
    assert!(rig.used() <= keyspaces(1) + 2_000);
    let far = rig.call("SETRANGE k 9223372036854775807 v");
    assert!(matches!(far, Came::Reply(Reply::Error(text)) if text.starts_with("ERR string exceeds")));
    let wrong = rig.call("SETRANGE k -1 v");
    assert!(matches!(wrong, Came::Reply(Reply::Error(text)) if text.starts_with("ERR offset")));
}

#[test]
fn a_smaller_budget_is_kept_at_once_and_a_larger_one_leaves_room() {
    let rig = Rig::with_memory(16, BUDGET);
    for i in 0..200 {
        rig.call(&format!("SET k{i} v"));
    }
    let used = rig.used();
    rig.engine.memory.set_limit_bytes(Some(used / 2));
    assert!(rig.used() <= used / 2 && rig.used() > used / 3);
    assert_accounted(&rig);
    rig.engine.memory.configure_tenant(TENANT, PolicyKind::Lru, Some(used / 4), false);
    assert!(rig.used() <= used / 4);
    assert_eq!(rig.engine.memory.budget(TENANT).unwrap().limit_bytes, Some(used / 4));
    rig.engine.memory.set_limit_bytes(None);
    assert_eq!(rig.engine.memory.budget(TENANT).unwrap().limit_bytes, Some(used / 4), "it has its own");
    rig.engine.memory.configure_tenant(TENANT, PolicyKind::Lru, None, false);
    assert_eq!(rig.engine.memory.budget(TENANT).unwrap().limit_bytes, None);
    assert_eq!(rig.engine.memory.limit_bytes(), None);
}

#[test]
fn another_policy_keeps_the_keys() {
    let rig = Rig::with_memory(16, BUDGET);
    for i in 0..100 {
        rig.call(&format!("SET k{i} {i}"));
    }
    let used = rig.used();
    for kind in [PolicyKind::S3fifo, PolicyKind::Fifo, PolicyKind::Lru] {
        rig.engine.memory.configure_tenant(TENANT, kind, None, false);
        assert_eq!(rig.engine.memory.budget(TENANT).unwrap().policy, kind);
        rig.engine.memory.expire(0);
        assert_eq!((rig.used(), rig.engine.memory.stats(TENANT).keys), (used, 100));
    }
    assert_eq!(rig.call("GET k42"), text("42"));
    rig.engine.memory.set_limit_bytes(Some(used / 2));
    assert!(rig.used() <= used / 2, "the new policy evicts what the old one kept");
    assert_accounted(&rig);
}

#[test]
fn policies_shards_and_budgets_may_change_under_load() {
    let rig = Rig::with_memory(64, BUDGET);
    thread::scope(|scope| {
        scope.spawn(|| hammer(&rig, 2, false));
        scope.spawn(|| {
            for round in 0..30u64 {
                let kind = PolicyKind::ALL[round as usize % PolicyKind::ALL.len()];
                rig.engine.memory.configure_tenant(TENANT, kind, None, false);
                rig.own(round as u16, Some(ME), 2 + round);
                rig.engine.memory.set_limit_bytes(Some(BUDGET / (1 + round % 3)));
                rig.engine.memory.expire(10);
            }
        });
    });
    rig.engine.memory.set_limit_bytes(Some(BUDGET));
    rig.call("SET last v");
    assert!(rig.used() <= BUDGET);
    assert_accounted(&rig);
}

#[test]
fn a_budget_that_shrank_by_much_is_reached_step_by_step() {
    let rig = Rig::with_memory(4, u64::MAX);
    for partition in 0..4 {
        let lines: Vec<String> = (0..10_000).map(|i| format!("SET k{i} v")).collect();
        let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
        rig.ask(partition, commands(&lines));
    }
    rig.engine.memory.set_limit_bytes(Some(BUDGET));
    assert!(rig.used() > BUDGET, "one call does not stop the node for as long as that takes");
    let steps = (0..100).take_while(|_| rig.engine.memory.expire(10).next_due_ms == Some(0)).count();
    assert!((2..100).contains(&steps), "{steps} short steps, each of which asks for the next at once");
    assert!(rig.used() <= BUDGET);
    assert_accounted(&rig);
}

#[test]
fn a_tail_without_a_shard_behind_it_does_not_stop_eviction() {
    let rig = Rig::with_memory(4, BUDGET);
    rig.clock.advance_ms(1);
    rig.ask(0, commands(&["SET a v", "SET b v"]));
    rig.own(1, Some(OTHER), 2);
    {
        let tenants = rig.engine.memory.tenants.load();
        let pool = tenants.pool(TENANT).unwrap();
        let elsewhere = predis_policy::Pool::new(PolicyKind::Lru, 4, u64::MAX);
        let mut evictor = predis_policy::Evictor::new(PolicyKind::Lru);
        evictor.insert(
            &elsewhere,
            predis_policy::Key { hash: 0, cost: 1, expire_at_ms: None },
            Default::default(),
            0,
        );
        pool.publish(1, &mut evictor);
        assert_eq!(pool.victim(), Some((1, 0)), "the oldest of all");
    }
    rig.engine.memory.set_limit_bytes(Some(rig.used() - 1));
    assert_eq!(rig.engine.memory.stats(TENANT).keys, 1);
}
