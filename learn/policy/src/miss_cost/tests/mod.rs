//! Tests of the measurement of miss costs: pending misses, the meter and key patterns.

mod rebuilds;

use predis_types::mix64;

use super::patterns::write_pattern;
use super::*;

const MS: u64 = 1_000;
const SECOND: u64 = 1_000 * MS;

/// A meter and its clock.
#[derive(Default)]
struct Rig {
    meter: CostMeter,
    now_us: u64,
}

fn hash(key: &str) -> u64 {
    key.bytes().fold(7, |hash, byte| mix64(hash ^ u64::from(byte)))
}

impl Rig {
    fn miss(&self, key: &str) {
        self.meter.note_miss(hash(key), None, self.now_us);
    }

    fn write_after(&mut self, key: &str, wait_us: u64) -> MissCost {
        self.now_us += wait_us;
        let kind = WriteKind::Replace;
        self.meter.note_creation(&Write {
            hash: hash(key),
            key: key.as_bytes(),
            size_bytes: 1,
            kind,
            client: None,
            now_us: self.now_us,
        })
    }

    fn fill(&mut self, key: &str, wait_us: u64) -> MissCost {
        self.miss(key);
        self.write_after(key, wait_us)
    }

    /// Fills rows that take 2 ms and reports that take 400 ms, in turns.
    fn warmed_up() -> Rig {
        let mut rig = Rig::default();
        for number in 0..50 {
            rig.fill(&format!("row:{number}"), 2 * MS);
            rig.fill(&format!("report:{number}"), 400 * MS);
        }
        rig
    }
}

#[track_caller]
fn assert_near(cost: MissCost, expected_us: u64) {
    assert!(cost.micros().abs_diff(expected_us) <= expected_us / 10, "{} for {expected_us}", cost.micros());
}

#[test]
fn a_cost_is_rounded_by_at_most_a_sixteenth() {
    for level in 1..=u8::MAX {
        let cost = MissCost::from_level(level);
        assert_eq!(MissCost::from_micros(cost.micros()), cost);
    }
    for micros in (9..4_000_000_000u64).step_by(999_983).chain(9..5_000) {
        assert!(MissCost::from_micros(micros).micros().abs_diff(micros) <= micros / 16, "{micros}");
    }
    assert_eq!([0, u64::MAX].map(|micros| MissCost::from_micros(micros).level()), [1, u8::MAX]);
    assert_eq!(MissCost::UNKNOWN.duration(), None);
}

#[test]
fn only_a_write_soon_after_a_miss_has_a_cost() {
    let mut rig = Rig::default();
    assert_near(rig.fill("a:1", 20 * MS), 20 * MS);
    assert_eq!(rig.write_after("a:1", MS), MissCost::UNKNOWN, "the miss has been used");
    assert_eq!(rig.write_after("a:2", MS), MissCost::UNKNOWN, "it was never missed");
    assert_eq!(rig.fill("a:3", 3_600 * SECOND), MissCost::UNKNOWN);
    assert!(!rig.fill("a:4", 0).is_known(), "a script has read and written it");
    assert_eq!((rig.meter.origin_time().misses, rig.meter.origin_time().spent_us), (1, 20 * MS));
}

#[test]
fn a_write_that_reads_its_key_first_is_measured_from_the_earlier_miss() {
    let mut rig = Rig::default();
    rig.miss("a:1");
    rig.now_us += 250 * MS;
    assert_near(rig.fill("a:1", 0), 250 * MS);
}

#[test]
fn a_miss_during_a_rebuild_causes_no_other() {
    let mut rig = Rig::default();
    let is_new = |rig: &Rig, key| rig.meter.note_miss(hash(key), None, rig.now_us);
    assert!(is_new(&rig, "a:1") && is_new(&rig, "a:1"), "this application may never write what it misses");
    rig.fill("b:1", 50 * MS);
    assert!(is_new(&rig, "c:1") && !is_new(&rig, "c:1"));
    rig.now_us += 2 * SECOND;
    assert!(is_new(&rig, "c:1"));
}

#[test]
fn polling_does_not_make_a_key_expensive() {
    let mut rig = Rig::default();
    for job in 0..30 {
        let key = format!("result:{job}");
        for _ in 0..200 {
            rig.now_us += 100 * MS;
            rig.miss(&key);
        }
        assert_near(rig.write_after(&key, 50 * MS), 50 * MS);
    }
}

#[test]
fn a_key_that_many_clients_miss_at_once_costs_one_computation() {
    let mut rig = Rig::warmed_up();
    let before = rig.meter.origin_time();
    for clients in [4, 40, 400, 4_000] {
        for _ in 0..clients {
            rig.miss("report:hot7");
            rig.now_us += 400 * MS / clients;
        }
        let cost_us = rig.write_after("report:hot7", 0).micros();
        assert!((200 * MS..440 * MS).contains(&cost_us), "{cost_us} for {clients} clients");
    }
    assert_eq!(rig.meter.origin_time().misses, before.misses + 4);

    // Double-checked locking reads the key again once it has the lock.
    rig.miss("other:1");
    rig.now_us += MS;
    assert_near(rig.fill("other:1", 70 * MS), 71 * MS);
}

#[test]
fn a_key_that_is_missed_again_just_before_its_write_keeps_its_cost_in_a_pattern_of_varied_costs() {
    let mut rig = Rig::default();
    for number in 0..70 {
        rig.fill(&format!("view:{number}"), (4 * MS) << (number % 7));
    }
    for wait_ms in [4, 32, 256] {
        rig.miss("view:100");
        rig.now_us += MS / 10;
        rig.miss("view:100");
        rig.now_us += wait_ms * MS;
        assert_near(rig.fill("view:100", 0), wait_ms * MS);
    }
}

#[test]
fn keys_that_are_read_or_written_together_share_their_time() {
    let mut rig = Rig::default();
    let keys: Vec<String> = (0..20).map(|number| format!("row:{number}")).collect();
    keys[..10].iter().for_each(|key| rig.miss(key));
    rig.meter.note_batch(keys.iter().map(|key| hash(key)), rig.now_us);
    rig.now_us += 50 * MS;
    keys[..10].iter().for_each(|key| assert_near(rig.write_after(key, 0), 5 * MS));
    assert_eq!(rig.meter.origin_time().spent_us, 50 * MS);
}

#[test]
fn a_stalled_origin_changes_no_ranking_but_counts_as_time_spent() {
    let mut rig = Rig::warmed_up();
    let before_us = rig.meter.origin_time().spent_us;
    for number in 100..110 {
        let row = rig.fill(&format!("row:{number}"), 50 * 2 * MS);
        let report = rig.fill(&format!("report:{number}"), 50 * 400 * MS);
        if number >= 102 {
            // The misses before the stall was recognized have raised the usual costs a little.
            assert!((2 * MS..2_500).contains(&row.micros()), "{row:?}");
            assert!((380 * MS..500 * MS).contains(&report.micros()), "{report:?}");
        }
    }
    assert_eq!(rig.meter.origin_time().spent_us - before_us, 10 * 50 * 402 * MS);
    assert_near(rig.fill("unfamiliar:1", 300 * MS), 300 * MS);
    assert_near(rig.fill("row:200", 2 * MS), 2 * MS);
}

#[test]
fn one_kind_of_query_that_becomes_slow_is_no_stall() {
    let mut rig = Rig::warmed_up();
    for number in 100..200 {
        assert_near(rig.fill(&format!("row:{number}"), 100 * MS), 100 * MS);
        assert_near(rig.fill(&format!("report:{number}"), 400 * MS), 400 * MS);
    }
}

#[test]
fn a_lasting_slowdown_becomes_the_usual_cost() {
    let mut rig = Rig::warmed_up();
    let costs: Vec<MissCost> =
        (0..4_000).map(|number| rig.fill(&format!("row:{number}"), 100 * MS)).collect();
    assert!(costs[100].micros() < 3 * MS);
    assert_near(costs[3_999], 100 * MS);
}

#[test]
fn slow_misses_are_measured_among_thousands_that_are_never_written() {
    let mut rig = Rig::default();
    let mut measured = 0;
    for number in 0..100 {
        let key = format!("slow:{number}");
        rig.miss(&key);
        (0..1_000).for_each(|absent| rig.miss(&format!("absent:{number}:{absent}")));
        measured += u32::from(rig.write_after(&key, SECOND).is_known());
    }
    assert!(measured >= 80, "{measured}");
}

#[test]
fn a_miss_that_is_recorded_late_displaces_no_other() {
    let mut rig = Rig { now_us: SECOND, ..Rig::default() };
    let keys: Vec<String> = (0..300).map(|number| format!("row:{number}")).collect();
    for key in &keys {
        rig.now_us -= MS / 10;
        rig.miss(key);
    }
    rig.now_us = 2 * SECOND;
    keys.iter().for_each(|key| _ = rig.write_after(key, 0));
    assert_eq!(rig.meter.origin_time().misses, 300);
}

#[test]
fn identifiers_become_wildcards() {
    let mut pattern = Vec::new();
    for (key, expected) in [
        ("product:17", "product:*"),
        ("product:17:reviews", "product:*:reviews"),
        ("user:alice", "user:*"),
        (":1:user:alice", ":*:user:*"),
        ("{user:7}:cart", "{user:*}:cart"),
        ("session_9f3a-77", "session_*"),
        ("login:alice.smith@example.com:tries", "login:*:tries"),
        ("views/orders/550e8400-e29b-41d4-a716-446655440000", "views/orders/*"),
        ("ключ:\"x\"\n", "*:*"),
        (
            ":1:views.decorators.cache.cache_page..GET.a81f.d41d.en-us.UTC",
            ":*:views.decorators.cache.cache_page..GET.*",
        ),
        (":1:django.contrib.sessions.cachexk29fjw0", ":*:django.contrib.sessions.*"),
        ("views/products/_product:8f3a/products/7-20270104", "views/products/_product:*/products/*"),
        ("shop.catalog:load_product|17", "shop.catalog:load_product|*"),
        ("config", "*"),
        ("", ""),
    ] {
        write_pattern(key.as_bytes(), &mut pattern);
        assert_eq!(String::from_utf8_lossy(&pattern), expected, "{key}");
    }
    write_pattern("word:".repeat(1_000).as_bytes(), &mut pattern);
    assert!(pattern.len() <= 96 && pattern.ends_with(b":*"));
}

#[test]
fn a_report_ranks_the_patterns_and_names_no_single_key() {
    let mut rig = Rig::warmed_up();
    for number in 0..5_000u64 {
        let name: String =
            (0..6).map(|digit| char::from(b'a' + (mix64(number) >> (8 * digit)) as u8 % 26)).collect();
        rig.fill(&format!("user:{name}:profile"), MS);
        rig.fill("secret:alice:token", MS);
    }
    let patterns = rig.meter.origin_time().patterns;
    assert_eq!(patterns[0], PatternTime { pattern: "report:*".into(), misses: 50, spent_us: 20 * SECOND });
    assert!(
        patterns.iter().all(|time| ["report:*", "row:*"].contains(&time.pattern.as_str())),
        "{patterns:?}"
    );
}
