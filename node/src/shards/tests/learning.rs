//! Shadows and changes of policy.

use super::*;
use predis_types::Rng;

#[test]
fn shadows_say_what_others_would_have_scored() {
    let rig = Rig::with_memory(4, 44_000);
    let memory = &rig.shards.memory;
    memory.configure_tenant(TENANT, PolicyKind::Learned, None, false);
    let mut rng = SplitMix64::new(8);
    for round in 0..40_000u32 {
        if round.is_multiple_of(50) {
            memory.learn(Default::default());
        }
        let key = format!("k{}", rng.below(1_500));
        if rig.call(&format!("GET {key}")) == Came::Reply(Reply::Null) {
            rig.call(&format!("SET {key} value"));
        }
    }
    let judged = memory.judged(TENANT).unwrap();
    assert_eq!((judged.stand_in, judged.dropped), (None, 0));
    let names: Vec<&str> = judged.scores.iter().map(|(score, _)| score.who.name()).collect();
    assert_eq!(names, ["lru", "lfu", "s3fifo", "learned"]);
    // All keys are alike: nobody does much better than another.
    for (score, ratio) in &judged.scores {
        assert!((ratio - judged.hit_ratio).abs() < 0.01 && score.requests > 39_000, "{score:?}");
    }
    memory.reset_counters(TENANT);
    assert!(memory.judged(TENANT).unwrap().scores.iter().all(|(_, ratio)| *ratio == 0.0));
    memory.configure_tenant(TENANT, PolicyKind::Noeviction, None, false);
    memory.learn(Default::default());
    assert!(memory.judged(TENANT).is_none());
}

#[test]
fn many_keys_come_under_another_policy_in_steps_and_are_served_meanwhile() {
    let rig = Rig::with_memory(8, 1 << 30);
    (0..40_000).for_each(|key| drop(rig.call(&format!("SET k{key} value"))));
    let used = rig.used();
    rig.shards.memory.configure_tenant(TENANT, PolicyKind::Learned, None, false);
    assert_eq!(rig.shards.memory.expire(0).next_due_ms, Some(0), "there is more to do");
    assert!((0..100).all(|key| rig.call(&format!("SET k{key} other")) == Came::Reply(Reply::ok())));
    assert!(rig.used() < used * 3 / 4, "requests do not move them");
    while rig.shards.memory.expire(0).next_due_ms.is_some() {}
    assert_eq!(rig.used(), used);
}
