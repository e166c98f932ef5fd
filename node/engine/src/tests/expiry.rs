//! Keys that expire though nobody asks for them.

use super::*;
use crate::ExpiryOutcome;

#[test]
fn a_step_removes_what_is_due_and_says_when_to_come_back() {
    let rig = Rig::new(4);
    assert_eq!(rig.engine.memory.expire(10), ExpiryOutcome { removed: 0, next_due_ms: None });
    for i in 0..10 {
        rig.call(&format!("SET soon{i} v PX 50"));
        rig.call(&format!("SET later{i} v PX 500"));
        rig.call(&format!("SET never{i} v"));
    }
    assert_eq!(rig.engine.memory.expire(10), ExpiryOutcome { removed: 0, next_due_ms: Some(START_MS + 50) });
    rig.clock.advance_ms(51);
    assert_eq!(
        rig.engine.memory.expire(10),
        ExpiryOutcome { removed: 10, next_due_ms: Some(START_MS + 500) }
    );
    let stats = rig.engine.memory.stats(TENANT);
    assert_eq!((stats.keys, stats.expiring, stats.counters.expired), (20, 10, 10));
    assert_eq!(stats.mean_expire_at_ms, Some(START_MS + 500));
    assert_eq!(rig.engine.replication.effect_counts().by_kind()[4], ("expired", 10));
}

#[test]
fn a_step_is_bounded() {
    let rig = Rig::new(1);
    for i in 0..10 {
        rig.call(&format!("SET k{i} v PX 50"));
    }
    rig.clock.advance_ms(51);
    let removed: Vec<usize> = (0..4).map(|_| rig.engine.memory.expire(4).removed).collect();
    assert_eq!(removed, [4, 4, 2, 0]);
    assert_eq!(rig.used(), 0);
}

#[test]
fn a_wall_clock_that_jumps_changes_no_time_to_live() {
    const HOUR_MS: i64 = 3_600_000;
    for jump in [HOUR_MS, -HOUR_MS] {
        let rig = Rig::new(1);
        rig.call("SET before v PX 500");
        rig.clock.jump_ms(jump);
        rig.call("SET meanwhile v PX 500");
        rig.call(&format!("SET at v PXAT {}", START_MS + 500));
        rig.clock.jump_ms(-jump);
        rig.call("SET after v PX 500");
        let there = |keys| Came::Reply(Reply::Integer(keys));
        assert_eq!(rig.call("EXISTS before meanwhile at after"), there(4), "{jump}");
        rig.clock.advance_ms(500);
        assert_eq!(rig.call("EXISTS before meanwhile at after"), there(4), "{jump}");
        rig.clock.advance_ms(1);
        assert_eq!(rig.call("EXISTS before meanwhile at after"), there(0), "{jump}");
    }
}

/// Writes `keys` keys to each of the first `partitions` partitions, and lets them expire.
fn rig_with_expired_keys(partitions: u16, keys: usize) -> Rig {
    let rig = Rig::new(256);
    for partition in 0..partitions {
        (0..keys).for_each(|key| drop(rig.ask(partition, commands(&[&format!("SET k{key} v PX 50")]))));
    }
    rig.clock.advance_ms(51);
    rig
}

#[test]
fn a_cycle_removes_about_as_many_keys_from_one_partition_as_from_many() {
    for (partitions, keys) in [(1, 6_000), (8, 750), (100, 60)] {
        let rig = rig_with_expired_keys(partitions, keys);
        let first = finished(rig.engine.memory.run_expiry_cycle());
        assert!((2_000..=4_000).contains(&first.removed), "{partitions} partitions: {first:?}");
        assert!(first.next_due_ms.is_some_and(|due_ms| due_ms <= START_MS + 50), "work remains");
        let later: Vec<_> = (0..2).map(|_| finished(rig.engine.memory.run_expiry_cycle())).collect();
        assert_eq!((rig.engine.memory.stats(TENANT).keys, later[1].next_due_ms), (0, None));
    }
}

#[test]
fn a_cycle_releases_the_partition_after_a_few_hundred_keys() {
    let rig = rig_with_expired_keys(1, 2_000);
    let mut cycle = Box::pin(rig.engine.memory.run_expiry_cycle());
    let mut keys = vec![2_000];
    while (&mut cycle).now_or_never().is_none() {
        keys.push(rig.engine.memory.stats(TENANT).keys);
    }
    assert!(keys.len() > 7 && keys.windows(2).all(|pair| pair[0] - pair[1] <= 256), "{keys:?}");
}

#[test]
fn an_idle_cycle_is_one_step_and_nothing_expires_without_a_lease() {
    let rig = rig_with_expired_keys(1, 100);
    rig.lease.set(0);
    assert_eq!(rig.engine.memory.run_expiry_cycle().now_or_never(), Some(ExpiryOutcome::default()));
    rig.lease.set(FOREVER);
    assert_eq!(finished(rig.engine.memory.run_expiry_cycle()).removed, 100);
    assert_eq!(rig.engine.memory.run_expiry_cycle().now_or_never(), Some(ExpiryOutcome::default()));
}

#[test]
fn hash_fields_expire_as_fast_as_keys() {
    let rig = Rig::new(1);
    for hash in 0..400 {
        rig.call(&format!("HSET h{hash} a 1 b 2 c 3 d 4 e 5"));
        rig.call(&format!("HPEXPIRE h{hash} 50 FIELDS 5 a b c d e"));
    }
    rig.clock.advance_ms(51);
    finished(rig.engine.memory.run_expiry_cycle());
    assert_eq!(rig.engine.memory.stats(TENANT).keys, 0);
}

#[test]
fn extended_expiry_times_cost_a_step_only_bounded_work() {
    let rig = Rig::new(1);
    // The keys fill about 125 blocks, each of which still announces the first expiry time. The bytes are in the keys,
    // because values may be stored on a device.
    for key in 0..2_000 {
        rig.call(&format!("SET {key:01000} v PX 50"));
        rig.call(&format!("PEXPIRE {key:01000} 5000"));
    }
    rig.clock.advance_ms(51);
    let is_behind = |outcome: ExpiryOutcome| outcome.next_due_ms == Some(START_MS + 50);
    let steps = (0..100).take_while(|_| is_behind(rig.engine.memory.expire(20))).count();
    assert!((2..10).contains(&steps), "{steps} steps");
    assert_eq!(
        rig.engine.memory.expire(20),
        ExpiryOutcome { removed: 0, next_due_ms: Some(START_MS + 5000) }
    );
}
