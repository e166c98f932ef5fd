//! Tests of the shadow caches beside a whole simulated cache.

use super::*;
use predis_types::{Rng, SplitMix64, mix64};

/// A whole cache with its shadows.
struct Rig {
    cache: Miniature,
    shadows: Shadows,
    allowance: usize,
    hits: u64,
    /// Returns the miss cost of the key with a hash.
    cost_of: fn(u64) -> MissCost,
}

impl Rig {
    fn new(policy: PolicyKind, budget: u64) -> Rig {
        let cache = Miniature::new(policy, budget);
        Rig {
            shadows: Shadows::new(policy, cache.pool()),
            cache,
            allowance: 1_000,
            hits: 0,
            cost_of: |_| MissCost::UNKNOWN,
        }
    }

    /// Reads keys, and stores those that are missed.
    fn ask(&mut self, keys: impl Iterator<Item = u64>) {
        let mut seen = Vec::new();
        for hash in keys.map(mix64) {
            let hit = self.cache.see(hash, &SampledAccess::new(hash, AccessKind::Hit, 1, None), 0).is_some();
            self.hits += u64::from(hit);
            let kinds =
                if hit { &[AccessKind::Hit][..] } else { &[AccessKind::Missed, AccessKind::Inserted] };
            let cost =
                |kind| if kind == AccessKind::Missed { MissCost::UNKNOWN } else { (self.cost_of)(hash) };
            seen.extend(
                kinds.iter().map(|kind| SampledAccess::new(hash, *kind, 1, None).with_miss_cost(cost(*kind))),
            );
        }
        for seen in seen.chunks(100) {
            let count = self.shadows.see(seen, self.allowance, 0);
            self.shadows.pace(count, self.allowance);
        }
    }

    fn score(&self, kind: ShadowKind) -> Score {
        self.shadows.scores().into_iter().find(|score| score.kind == kind).unwrap()
    }
}

/// Keys below a bound, the lower the more often.
fn skewed(count: u64, bound: u64) -> impl Iterator<Item = u64> {
    let mut rng = SplitMix64::new(3);
    (0..count).map(move |_| (0..2).fold(bound, |bound, _| 1 + rng.below(bound)))
}

#[test]
fn lru_never_hits_in_a_long_loop() {
    let mut rig = Rig::new(PolicyKind::Learned, 1_000);
    rig.ask((0..60_000).map(|request| request % 1_500));
    assert_eq!(rig.score(ShadowKind::Policy(PolicyKind::Lru)).hits, 0);
    assert!(rig.score(ShadowKind::Policy(PolicyKind::Learned)).hits > 18_000);
    assert_eq!((rig.shadows.fallback(), rig.shadows.share()), (None, 1.0));
}

#[test]
fn the_shadows_of_a_cache_that_is_far_from_full_stay_small() {
    let mut rig = Rig::new(PolicyKind::Lru, 10_000_000);
    rig.ask(0..50_000);
    assert!((MAX_EARLY_ENTRIES / 3..=MAX_EARLY_ENTRIES).contains(&rig.shadows.entries()));
}

#[test]
fn a_sample_of_the_keys_estimates_the_score_of_a_whole_cache() {
    const READS: u64 = 600_000;
    let [mut runs, mut other] = [PolicyKind::S3fifo, PolicyKind::Lru].map(|kind| Rig::new(kind, 40_000));
    [&mut runs, &mut other].into_iter().for_each(|rig| rig.ask(skewed(READS, 200_000)));
    assert_eq!(runs.shadows.share(), 0.125);
    let more = other.hits as f64 - runs.hits as f64;
    let off = runs.score(ShadowKind::Policy(PolicyKind::Lru)).more_hits - more;
    assert!(more.abs() > 0.015 * READS as f64 && off.abs() < 0.005 * READS as f64, "{more} {off}");
}

#[test]
fn many_small_keys_neither_delay_the_trainer_nor_grow_without_bound() {
    let pool = Pool::new(PolicyKind::Learned, 1, 20_000_000);
    let mut shadows = Shadows::new(PolicyKind::Learned, &pool);
    for hash in (0..200_000).map(mix64) {
        let size = if hash % 2 == 0 { 20 } else { 20_000 };
        shadows.see(&[SampledAccess::new(hash, AccessKind::Hit, size, None)], usize::MAX, 0);
    }
    let learned_entries = shadows.runners[shadows.own()].cache.len();
    assert!((4 * shadows.entries()..=MAX_OWN_ENTRIES).contains(&learned_entries), "{learned_entries}");
    assert!(
        shadows.share() < 1.0 && shadows.sample().summary().entries.abs_diff(shadows.entries() as u64) < 50
    );
}

#[test]
fn writes_are_no_hits() {
    let mut rig = Rig::new(PolicyKind::Lru, 10);
    let seen = [AccessKind::Inserted, AccessKind::Written, AccessKind::Written, AccessKind::Hit]
        .map(|kind| SampledAccess::new(7, kind, 1, None));
    rig.shadows.see(&seen, 100, 0);
    let score = rig.score(ShadowKind::Policy(PolicyKind::Lru));
    assert_eq!((score.requests, score.hits), (1, 1));
}

#[test]
fn a_conventional_policy_takes_over_from_a_model_that_is_wrong() {
    let mut rig = Rig::new(PolicyKind::Learned, 1_000);
    rig.shadows.pool().reset_to_model(Arc::new(Model::wrong()), true);
    rig.ask(skewed(40_000, 5_000));
    assert!(rig.shadows.fallback().is_some());
}

#[test]
fn both_arms_of_an_experiment_begin_equal() {
    let mut rig = Rig::new(PolicyKind::Learned, 1_000);
    let mut rng = SplitMix64::new(4);
    rig.ask((0..20_000).map(|_| rng.below(2_000)));
    rig.shadows.set_candidate(Some(&Model::start()));
    rig.ask((0..22_000).map(|_| rng.below(2_000)));
    let [control, candidate] = [ShadowKind::Control, ShadowKind::Candidate].map(|kind| rig.score(kind));
    assert_eq!((control.requests, candidate.requests), (20_000, 20_000), "both settle first");
    assert!(control.hits > 9_000 && control.hits.abs_diff(candidate.hits) < 400, "{control:?} {candidate:?}");
    rig.shadows.promote_candidate();
    let names: Vec<&str> = rig.shadows.scores().iter().map(|score| score.kind.name()).collect();
    assert_eq!(names, ["lru", "lfu", "s3fifo", "learned"]);
}

#[test]
fn a_new_primary_counts_no_reads_of_an_experiment_until_its_shadows_are_full() {
    let mut rig = Rig::new(PolicyKind::Learned, 1_000);
    rig.shadows.set_candidate(Some(&Model::start()));
    (10_000..12_000).for_each(|key| _ = rig.cache.read(mix64(key), 1));
    for first in (0..4_000).step_by(100) {
        rig.shadows.follow(rig.cache.pool(), 1_000, 0);
        rig.ask(first..first + 100);
        assert_eq!(rig.score(ShadowKind::Candidate).requests > 0, first >= 3_000, "{first}");
    }
}

#[test]
fn the_replaced_model_is_simulated_until_the_probation_ends() {
    let mut rig = Rig::new(PolicyKind::Learned, 1_000);
    rig.ask(skewed(10_000, 5_000));
    rig.shadows.set_candidate(Some(&Model::start()));
    assert_eq!(rig.shadows.probation_score(), None);
    rig.shadows.follow(rig.cache.pool(), 1_000, 1_000);
    rig.shadows.promote_candidate();
    rig.shadows.pool().reset_to_model(Arc::new(Model::wrong()), true);

    // The next experiment must not disturb the probation.
    rig.shadows.set_candidate(Some(&Model::start()));
    let before = rig.score(ShadowKind::Policy(PolicyKind::Learned));
    rig.ask(skewed(10_000, 5_000));
    let score = rig.shadows.probation_score().unwrap();
    assert_eq!(score.reads.count, 10_000);
    assert_eq!(score.hits.count, rig.score(ShadowKind::Policy(PolicyKind::Learned)).hits - before.hits);
    assert!(score.previous_hits.count > score.hits.count + 500, "{score:?}");

    rig.shadows.set_share(0.25);
    let previous = &rig.shadows.probation.as_ref().unwrap().previous;
    assert_eq!(previous.pool().budget(), 250, "it follows the sampling rate");

    rig.shadows.follow(rig.cache.pool(), 1_000, PROBATION_SHADOW_MS + 999);
    assert!(rig.shadows.probation_score().is_some());
    rig.shadows.follow(rig.cache.pool(), 1_000, PROBATION_SHADOW_MS + 1_000);
    assert_eq!(rig.shadows.probation_score(), None);
}

#[test]
fn the_share_shrinks_under_load_and_comes_back() {
    let mut rig = Rig { allowance: 30, ..Rig::new(PolicyKind::Lru, 1_000) };
    rig.ask(skewed(20_000, 5_000));
    assert_eq!(rig.shadows.share(), 0.25);
    rig.allowance = 1_000;
    rig.ask(skewed(150_000, 5_000));
    assert_eq!(rig.shadows.share(), 1.0);
    assert!(rig.score(ShadowKind::Policy(PolicyKind::Lru)).recent_gain.abs() < 0.01);
}

#[test]
fn what_was_flushed_is_no_hit_in_a_shadow() {
    let mut rig = Rig::new(PolicyKind::Lru, 1_000);
    rig.ask(0..500);
    rig.cache.resize(0, 1_000);
    rig.shadows.follow(rig.cache.pool(), 1_000, 0);
    rig.ask(0..500);
    assert_eq!(rig.score(ShadowKind::Policy(PolicyKind::Lru)).more_hits, 0.0);
}

#[test]
fn a_model_that_weighs_costs_saves_time_unless_costs_are_equal_or_unwanted() {
    let unequal: fn(u64) -> MissCost =
        |hash| MissCost::from_micros(if hash % 10 == 0 { 200_000 } else { 2_000 });
    let equal: fn(u64) -> MissCost = |_| MissCost::from_micros(2_000);
    for (cost_of, wanted, expected) in [
        (unequal, Objective::OriginTime, Objective::OriginTime),
        (equal, Objective::OriginTime, Objective::Hits),
        (unequal, Objective::Hits, Objective::Hits),
    ] {
        let mut rig = Rig { cost_of, ..Rig::new(PolicyKind::Learned, 1_000) };
        rig.shadows.set_objective(wanted);
        rig.ask(skewed(20_000, 8_000));
        assert_eq!(rig.shadows.objective(), expected);
        assert_eq!(rig.shadows.drift().1, u64::from(expected == Objective::OriginTime));

        let settings = predis_policy::Settings { cost_exponent_percent: 100, ..Default::default() };
        rig.shadows.set_candidate(Some(&Arc::new(Model::start().with_settings(settings))));
        rig.shadows.follow(&Pool::new(PolicyKind::Learned, 1, 1_000), 1_000, 0);
        rig.ask(skewed(40_000, 8_000).skip(20_000));
        rig.ask(skewed(80_000, 8_000).skip(40_000));
        let [control, candidate] = [ShadowKind::Control, ShadowKind::Candidate].map(|kind| rig.score(kind));
        let spent = |score: Score| (score.cost_us - score.saved_us) as f64;
        let ratio = spent(candidate) / spent(control);
        let is_as_expected =
            if expected == Objective::Hits { (0.95..1.05).contains(&ratio) } else { ratio < 0.7 };
        assert!(is_as_expected, "{ratio} for {expected:?}");
    }
}

#[test]
fn a_real_cache_that_loses_sessions_falls_back_to_lru() {
    for (keeps_sessions, expected) in [(true, None), (false, Some(PolicyKind::Lru))] {
        let mut rig = Rig::new(PolicyKind::Learned, 1_000);
        for round in 1..=1_200 {
            // LRU has no hit in this loop, so no total speaks for it.
            rig.ask((round * 50..(round + 1) * 50).map(|request| request % 1_500));
            let session = |number: u64, kind| SampledAccess::new(mix64(1 << 40 | number), kind, 1, None);
            let protected = |mut access: SampledAccess| {
                access.is_protected = true;
                access
            };
            let read = if keeps_sessions {
                protected(session(round - 1, AccessKind::Hit))
            } else {
                session(round - 1, AccessKind::Missed)
            };
            rig.shadows.see(&[protected(session(round, AccessKind::Inserted)), read], 1_000, 0);
        }
        assert_eq!(rig.shadows.fallback(), expected);
        let learned = rig.score(ShadowKind::Policy(PolicyKind::Learned)).protected;
        assert!(learned.lru_hits > 1_000 && learned.lost == 0, "{learned:?}");
    }
}

#[test]
fn a_shadow_cache_protects_keys_at_every_sampling_rate() {
    let mut rig = Rig::new(PolicyKind::Learned, 16_000);
    let mut pages = skewed(u64::MAX, 400_000);
    for round in 0..12_000 {
        if round % 3_000 == 0 {
            rig.shadows.set_share(rig.shadows.share() / 2.0);
        }
        let pages = pages.by_ref().take(50).map(|page| (page, AccessKind::Hit, 1, false));
        // Without protection, keys that are so large and so seldom read would be evicted first.
        let sessions = [(round + 150, AccessKind::Inserted), (round, AccessKind::Hit)]
            .map(|(number, kind)| (1 << 40 | number, kind, 4, true));
        for (key, kind, size, is_protected) in pages.chain(sessions) {
            let mut access = SampledAccess::new(mix64(key), kind, size, None);
            access.is_protected = is_protected;
            rig.shadows.see(&[access], usize::MAX, 0);
        }
    }
    let learned = rig.score(ShadowKind::Policy(PolicyKind::Learned)).protected;
    assert!(learned.lru_hits > 2_000 && learned.lost == 0, "{learned:?}");
}

#[test]
fn the_estimate_for_learned_is_what_a_cache_with_that_policy_gains() {
    let keys = || (0..60_000).map(|request| request % 1_500);
    let [mut lru, mut learned] = [PolicyKind::Lru, PolicyKind::Learned].map(|kind| Rig::new(kind, 1_000));
    lru.ask(keys().take(1_000));
    assert_eq!(lru.shadows.estimate(), Some(Estimate::Collecting));
    lru.ask(keys().skip(1_000));
    learned.ask(keys());

    let Some(Estimate::Gain(savings)) = lru.shadows.estimate() else { panic!("no gain") };
    let real_gain = (learned.hits - lru.hits) as f64 / 60_000.0;
    assert!((savings.hit_ratio - real_gain).abs() < 0.05, "{savings:?} against {real_gain}");
    assert_eq!((lru.shadows.fallback(), lru.shadows.sample().summary().accesses), (None, 0));
    assert_eq!(learned.shadows.estimate(), None);
}
