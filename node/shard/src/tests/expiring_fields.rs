//! Hashes with expiring fields, in each of the forms in which they are stored.

use std::collections::BTreeMap;

use predis_rdb::Object;
use predis_resp::Reply;
use predis_types::packed::Unpack;
use predis_types::{Rng, SplitMix64};

use super::rig::{Rig, TENANT, cx};
use crate::{Effect, Tuning};

/// The value and the expiry time of each field.
type Model = BTreeMap<Vec<u8>, (Vec<u8>, Option<u64>)>;

fn dumped(rig: &mut Rig, key: &str) -> Model {
    let Reply::Bulk(payload) = rig.call(&format!("DUMP {key}")) else { return Model::new() };
    let Ok(Object::Hash(fields)) = predis_rdb::undump(&payload) else { panic!("no hash") };
    fields.into_iter().map(|field| (field.name, (field.value, field.expire_at_ms))).collect()
}

fn fill(rig: &mut Rig, len: u64) {
    rig.call(&(0..len).fold("HSET h".to_owned(), |line, name| line + &format!(" {name} v")));
}

#[test]
fn a_hash_of_any_size_agrees_with_a_map() {
    for (seed, len) in [20, 140, 400, 520, 3_000].into_iter().enumerate() {
        let mut rng = SplitMix64::new(seed as u64);
        let [mut rig, mut replica] = [Rig::new(), Rig::new()];
        fill(&mut rig, len);
        let mut model = dumped(&mut rig, "h");
        for step in 0..4_000 {
            let name = rng.below(len).to_string();
            let key = name.as_bytes();
            let at_ms = rig.now_ms + 1 + 10 * rng.below(30);
            // The hash shrinks in the second half, so that it changes its form both ways.
            match rng.below(if step < 2_000 { 8 } else { 6 }) {
                0 | 1 => {
                    rig.call(&format!("HPEXPIREAT h {at_ms} FIELDS 1 {name}"));
                    model.entry(key.into()).and_modify(|field| field.1 = Some(at_ms));
                }
                2 => {
                    rig.call(&format!("HPERSIST h FIELDS 1 {name}"));
                    model.entry(key.into()).and_modify(|field| field.1 = None);
                }
                3 => assert_eq!(
                    rig.call(&format!("HDEL h {name}")),
                    i64::from(model.remove(key).is_some()).into()
                ),
                4 => {
                    let field = model.get(key);
                    let value = field.map_or(Reply::Null, |(value, _)| Reply::bulk(value.clone()));
                    let time = field.map_or(-2, |(_, at_ms)| at_ms.map_or(-1, |at_ms| at_ms as i64));
                    assert_eq!(rig.call(&format!("HGET h {name}")), value);
                    assert_eq!(
                        rig.call(&format!("HPEXPIRETIME h FIELDS 1 {name}")),
                        Reply::Array(vec![time.into()])
                    );
                }
                5 => {
                    rig.now_ms += rng.below(8);
                    rig.expire(rng.below(3) as usize);
                    model.retain(|_, (_, at_ms)| at_ms.is_none_or(|at_ms| at_ms >= rig.now_ms));
                }
                6 => {
                    rig.call(&format!("HSET h {name} {step}"));
                    model.insert(key.into(), (step.to_string().into(), None));
                }
                _ => {
                    rig.call(&format!("HSETEX h PXAT {at_ms} FIELDS 1 {name} {step}"));
                    model.insert(key.into(), (step.to_string().into(), Some(at_ms)));
                }
            }
            if step % 200 == 0 {
                assert_eq!(dumped(&mut rig, "h"), model, "{len} fields, step {step}");
                for effect in rig.take_effects() {
                    replica.shard.apply(&cx!(replica), &effect.borrowed(), None);
                }
                assert!(replica.state() == rig.state() && replica.pool.used() == rig.pool.used());
                let earliest_ms = model.values().filter_map(|(_, at_ms)| *at_ms).min();
                assert_eq!(rig.shard.next_expiry_ms(TENANT), earliest_ms);
                rig.call("COPY h copy");
                assert_eq!(dumped(&mut rig, "copy"), model, "{len} fields, step {step}");
                rig.call("DEL copy");
            }
        }
    }
}

#[test]
fn the_first_expiry_time_rewrites_a_large_hash_only_for_old_members() {
    for version in [Tuning::RELATIVE_EFFECTS_VERSION, Tuning::RELATIVE_EFFECTS_VERSION - 1] {
        let mut rig = Rig::new();
        rig.set_metadata_version(version);
        fill(&mut rig, 1_000);
        rig.call("EXPIRE h 100");
        rig.take_effects();
        rig.script(&[
            ("HEXPIRE h 10 FIELDS 1 7", "[:1]"),
            ("TTL h", ":100"),
            ("HMGET h 7 8", r#"["v" "v"]"#),
        ]);
        let [first, Effect::Edit { fields, .. }] = &rig.take_effects()[..] else { panic!("other effects") };
        assert_eq!(Unpack(fields).count(), 1);
        assert_eq!(matches!(first, Effect::Convert { .. }), version == Tuning::RELATIVE_EFFECTS_VERSION);
        rig.script(&[("SLEEP 11000", ""), ("HLEN h", ":999")]);
    }
}
