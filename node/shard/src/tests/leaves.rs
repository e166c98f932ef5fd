//! Small and middle-sized collections: what they take, and that they are changed where they lie.

use std::collections::BTreeMap;

use predis_resp::Reply;
use predis_types::{Rng, SplitMix64};

use super::rig::Rig;

fn usage(rig: &mut Rig) -> i64 {
    let Reply::Integer(bytes) = rig.call("MEMORY USAGE k") else { panic!("a number") };
    bytes
}

#[test]
fn members_of_one_length_take_their_own_bytes_and_no_more() {
    let [few, many] = [20, 60].map(|count| {
        let mut rig = Rig::new();
        rig.call(&format!("SADD k{}", (0..count).map(|at| format!(" {at:010}")).collect::<String>()));
        usage(&mut rig)
    });
    assert_eq!(many - few, 40 * 10 * 11 / 10);
}

#[test]
fn one_that_grows_moves_seldom_and_one_that_shrinks_gives_its_room_back() {
    let (mut rig, mut sizes) = (Rig::new(), Vec::new());
    for number in 0..128 {
        rig.call(&format!("SADD k {number:020}"));
        sizes.push(usage(&mut rig));
    }
    sizes.dedup();
    assert!(sizes.len() < 32, "{sizes:?}");
    (4..128).for_each(|number| drop(rig.call(&format!("SREM k {number:020}"))));
    assert!(usage(&mut rig) < 256);
}

#[test]
fn a_few_hundred_fields_take_little_more_than_their_bytes() {
    type Element = fn(usize) -> String;
    let cases: [(&str, usize, usize, Element); 3] = [
        ("SADD", 512, 7, |at| format!(" {}", 1_000_000 + 7_919 * at)),
        ("HSET", 512, 30, |at| format!(" field:{at:04} {at:020}")),
        ("ZADD", 128, 48, |at| format!(" {at} {at:040}")),
    ];
    for (add, count, element_bytes, element) in cases {
        let mut rig = Rig::new();
        rig.call(&format!("{add} k{}", (0..count).map(element).collect::<String>()));
        let compact = usage(&mut rig) as usize;
        assert!(compact < count * (element_bytes + 2) * 9 / 8 + 256, "{add}: {compact}");
        // One more gives it a hash index.
        rig.call(&format!("{add} k{}", element(count)));
        assert!(usage(&mut rig) as usize > compact * 3 / 2, "{add}");
    }
}

#[test]
fn a_sorted_set_agrees_with_a_model_as_a_leaf_a_compact_table_and_an_index() {
    for seed in 0..12 {
        let mut rng = SplitMix64::new(seed);
        let mut rig = Rig::new();
        let mut model = BTreeMap::new();
        let width = [30, 60, 700][seed as usize % 3];
        for step in 0..1_500 {
            let member = format!("{:0width$}", rng.below([100, 170][seed as usize % 2]));
            let score = rng.below(20);
            // The set grows and shrinks in turn.
            if rng.below(10) < if step / 300 % 2 == 0 { 9 } else { 1 } {
                let is_new = model.insert(member.clone(), score).is_none();
                assert_eq!(rig.call(&format!("ZADD k {score} {member}")), Reply::Integer(is_new.into()));
                let rank = model.iter().filter(|(other, its)| (**its, *other) < (score, &member)).count();
                assert_eq!(rig.call(&format!("ZRANK k {member}")), Reply::Integer(rank as i64));
            } else {
                let was_there = model.remove(&member).is_some();
                assert_eq!(rig.call(&format!("ZREM k {member}")), Reply::Integer(was_there.into()));
            }
        }
        rig.call("DEL k");
        assert_eq!(rig.pool.used(), 0);
    }
}
