//! Shadows, hints and changes of policy.

use super::*;
use crate::{Models, NamedModel};
use predis_types::Rng;

#[test]
fn shadows_say_what_others_would_have_scored() {
    let rig = Rig::with_memory(4, 44_000);
    let memory = &rig.engine.memory;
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
    let judged = memory.shadow_report(TENANT).unwrap();
    assert_eq!((judged.fallback, judged.dropped), (None, 0));
    let names: Vec<&str> = judged.scores.iter().map(|(score, _)| score.kind.name()).collect();
    assert_eq!(names, ["lru", "lfu", "s3fifo", "learned"]);
    // All keys are alike: nobody does much better than another.
    for (score, ratio) in &judged.scores {
        assert!((ratio - judged.hit_ratio).abs() < 0.01 && score.requests > 39_000, "{score:?}");
    }
    memory.reset_counters(TENANT);
    assert!(memory.shadow_report(TENANT).unwrap().scores.iter().all(|(_, ratio)| *ratio == 0.0));
    memory.configure_tenant(TENANT, PolicyKind::Noeviction, None, false);
    memory.learn(Default::default());
    assert!(memory.shadow_report(TENANT).is_none());
}

#[test]
fn a_promotion_starts_a_probation_and_a_rollback_ends_it() {
    let rig = Rig::with_memory(4, 44_000);
    let memory = &rig.engine.memory;
    memory.configure_tenant(TENANT, PolicyKind::Learned, None, false);
    let named = |id: &str| Some(NamedModel { id: id.to_owned(), model: predis_policy::Model::start() });
    let probation_with = |production: Option<NamedModel>, candidate: Option<NamedModel>| {
        memory.set_models(TENANT, Models { production, candidate, ..Models::default() });
        memory.learn(Default::default());
        (0..100).for_each(|key| drop(rig.call(&format!("GET k{key}"))));
        memory.learn(Default::default());
        memory.shadow_report(TENANT).unwrap().probation.map(|(id, score)| (id, score.reads.count))
    };
    assert_eq!(probation_with(named("a"), named("b")), None, "this node has not seen the promotion of a");
    assert_eq!(probation_with(named("b"), None), Some(("b".to_owned(), 100)));
    assert_eq!(probation_with(named("b"), named("c")), Some(("b".to_owned(), 200)));
    assert_eq!(probation_with(named("c"), None), Some(("c".to_owned(), 100)));
    assert_eq!(probation_with(named("b"), None), None);
}

#[test]
fn many_keys_come_under_another_policy_in_steps_and_are_served_meanwhile() {
    let rig = Rig::with_memory(8, 1 << 30);
    (0..40_000).for_each(|key| drop(rig.call(&format!("SET k{key} value"))));
    let used = rig.used();
    rig.engine.memory.configure_tenant(TENANT, PolicyKind::Learned, None, false);
    assert_eq!(rig.engine.memory.expire(0).next_due_ms, Some(0), "there is more to do");
    assert!((0..100).all(|key| rig.call(&format!("SET k{key} other")) == Came::Reply(Reply::ok())));
    let moved = || rig.engine.memory.tenants.load().pool(TENANT).unwrap().items();
    assert!(moved() < 30_000, "requests do not move them");
    assert_eq!(rig.used(), used, "all count against the budget");
    while rig.engine.memory.expire(0).next_due_ms.is_some() {}
    assert_eq!((moved(), rig.used()), (40_000, used));
}

#[test]
fn hints_decide_who_goes_for_as_long_as_they_hold() {
    let rig = Rig::with_memory(1, 100_000);
    let says = |command: &str, words: &'static str| {
        assert_eq!(rig.call(command), Came::Reply(Reply::text(words)), "{command}")
    };
    let there = || {
        ["keep", "soon", "used", "drop", "plain"]
            .map(|key| rig.call(&format!("EXISTS {key}")) == Came::Reply(Reply::Integer(1)))
    };
    let flood = |keys: std::ops::Range<u32>| keys.for_each(|key| drop(rig.call(&format!("SET k{key} v"))));
    says("PREDIS.HINT keep keep", "missing");
    rig.call("SET keep v");
    says("PREDIS.HINT keep keep", "ignored");
    rig.engine.memory.configure_tenant(TENANT, PolicyKind::Learned, None, false);
    rig.engine.memory.suspend_models(true);
    flood(0..3_000);
    ["keep", "soon", "used", "plain", "drop"].iter().for_each(|key| drop(rig.call(&format!("SET {key} v"))));
    says("PREDIS.HINT keep KEEP 1", "kept");
    says("PREDIS.HINT soon soon", "expected");
    says("PREDIS.HINT used soon", "expected");
    says("PREDIS.HINT drop drop", "demoted");
    rig.call("GET used");
    flood(3_000..3_500);
    assert_eq!(there(), [true, true, true, false, true]);
    flood(3_500..20_000);
    assert_eq!(there(), [true, true, false, false, false]);
    rig.clock.advance_ms(1_001);
    rig.lease.set(u64::MAX);
    flood(20_000..21_000);
    assert_eq!(there(), [false, true, false, false, false]);
    (20_000..20_999).for_each(|key| drop(rig.call(&format!("PREDIS.HINT k{key} keep"))));
    says("PREDIS.HINT k20999 keep", "full");
    rig.engine.memory.set_limit_bytes(Some(1_200));
    assert!(rig.used() <= 1_200, "the budget holds whatever is to be kept");
    for wrong in ["forever", "keep 0", "keep 86401", "keep x", "keep 1 2"] {
        assert!(
            matches!(rig.call(&format!("PREDIS.HINT soon {wrong}")), Came::Reply(Reply::Error(_))),
            "{wrong}"
        );
    }
}
