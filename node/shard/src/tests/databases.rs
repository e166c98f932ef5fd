//! Swapping databases changes no record, and everything else must behave as if the keys had moved.

use bytes::Bytes;
use predis_policy::PolicyKind;
use predis_resp::{Reply, lookup};
use predis_types::{Database, Rng, SplitMix64};

use super::export::random_write;
use super::rig::{Rig, State, TENANT, cx};
use crate::{Cost, Effect, Tuning};

pub(super) fn database(number: u64) -> Database {
    Database::new(number as i64).unwrap()
}

pub(super) fn swap(rig: &mut Rig, numbers: [u64; 2]) {
    rig.shard.swap_databases(&cx!(rig), numbers.map(database), &mut rig.effects).unwrap();
}

fn call_in(rig: &mut Rig, database: Database, line: &str) -> Reply {
    let mut args: Vec<Bytes> = line.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
    for at in lookup(&args).unwrap().keys_of(&args).collect::<Vec<_>>() {
        args[at] = database.stored(&args[at]).into_owned().into();
    }
    rig.run(&args)
}

fn renumbered(state: State, map: impl Fn(Database) -> Database) -> State {
    state
        .into_iter()
        .map(|(key, value)| (Database::renumber(&key, &map).into_owned().into(), value))
        .collect()
}

fn sorted_keys(rig: &mut Rig, database: Database) -> Vec<Bytes> {
    let mut keys = rig.shard.keys(&cx!(rig), database, b"*", &mut rig.effects);
    keys.sort();
    keys
}

/// The twin never swaps. Its client uses other database numbers instead, so the two have the same records.
#[test]
fn a_shard_with_swaps_agrees_with_a_twin_without_and_with_its_replica() {
    for seed in 0..6 {
        let mut rng = SplitMix64::new(seed);
        let budget = [u64::MAX, 60_000][seed as usize % 2];
        let [mut rig, mut twin] = [(); 2].map(|()| Rig::with_budget(Cost::Memory, PolicyKind::Lru, budget));
        let mut replica = Rig::new();
        let mut in_twin: Vec<Database> = Database::all().collect();
        for step in 0..1_500 {
            let numbers = [rng.below(3), rng.below(3)];
            let [logical, physical] = [database(numbers[0]), in_twin[numbers[0] as usize]];
            let line = random_write(&mut rng);
            if step % 30 == 29 {
                swap(&mut rig, numbers);
                let is_empty = |number: &u64| twin.shard.len_of(TENANT, in_twin[*number as usize]) == 0;
                if !numbers.iter().all(is_empty) {
                    in_twin.swap(numbers[0] as usize, numbers[1] as usize);
                }
            } else if !line.starts_with("MOVE") && !line.contains(" DB ") && !line.contains(" STORE ") {
                assert_eq!(call_in(&mut rig, logical, &line), call_in(&mut twin, physical, &line), "{line}");
            }
            let sleep_ms = rng.below(5_000);
            for one in [&mut rig, &mut twin] {
                one.now_ms += sleep_ms;
                one.evict();
                one.expire(2);
            }
            for effect in rig.take_effects() {
                replica.shard.apply(&cx!(replica), &effect.borrowed(), None);
            }
            if step % 50 == 0 {
                let map = |logical: Database| in_twin[usize::from(logical.number())];
                assert!(renumbered(rig.state(), map) == twin.state(), "seed {seed}, step {step}");
                assert!(rig.state().keys().eq(replica.state().keys()), "seed {seed}, step {step}");
                let [stats, twin_stats] = [&rig, &twin].map(|one| one.shard.database_stats(TENANT));
                assert_eq!(stats[numbers[0] as usize], twin_stats[usize::from(physical.number())]);
                assert_eq!(sorted_keys(&mut rig, logical), sorted_keys(&mut twin, physical));
            }
        }
    }
}

#[test]
fn a_swap_is_one_effect_once_all_members_know_it() {
    for (version, effect_count) in
        [(Tuning::RELATIVE_EFFECTS_VERSION, 1), (Tuning::RELATIVE_EFFECTS_VERSION - 1, 6)]
    {
        let mut rig = Rig::new();
        rig.set_metadata_version(version);
        rig.script(&[("MSET a first b first", "OK"), ("MOVE b 1", ":1"), ("SET b second", "OK")]);
        let before = rig.state();
        rig.take_effects();
        swap(&mut rig, [0, 1]);
        assert_eq!(rig.take_effects().len(), effect_count);
        assert_eq!(rig.state(), renumbered(before, |one| one.swapped([0, 1].map(database))));
        rig.script(&[("MGET a b", r#"[nil "first"]"#), ("MOVE b 1", ":0"), ("COPY b c DB 1", ":1")]);
        assert_eq!(sorted_keys(&mut rig, database(1)), ["a", "b", "c"]);
    }
}

#[test]
fn a_flush_restores_the_numbers_of_the_databases() {
    let mut rig = Rig::new();
    rig.call("SET a 1");
    [[0, 1], [1, 2]].into_iter().for_each(|pair| swap(&mut rig, pair));
    drop(rig.shard.flush(&cx!(rig), &mut rig.effects));
    let mut replica = Rig::new();
    for effect in rig.take_effects() {
        replica.shard.apply(&cx!(replica), &effect.borrowed(), None);
    }
    assert!([rig, replica].iter().all(|one| one.shard.database_swaps(TENANT).is_empty()));
}

#[test]
fn a_swap_fails_the_watches_of_its_two_databases() {
    let mut rig = Rig::new();
    let keys = [0, 1, 2].map(|number| database(number).stored(b"k").into_owned());
    call_in(&mut rig, database(1), "SET k v");
    let since = rig.shard.watch(&cx!(rig), &keys.each_ref().map(Vec::as_slice), &mut rig.effects);
    swap(&mut rig, [0, 1]);
    let is_unchanged = keys.map(|key| rig.shard.is_unchanged(&cx!(rig), &key, since, &mut rig.effects));
    assert_eq!(is_unchanged, [false, false, true]);
}

#[test]
fn a_name_that_looks_like_a_key_of_another_database_is_rewritten() {
    let mut rig = Rig::new();
    let key = database(1).stored(&database(5).stored(b"k")).into_owned();
    rig.run(&["SET".into(), key.into(), "v".into()]);
    swap(&mut rig, [0, 1]);
    assert!(rig.take_effects().iter().all(Effect::is_absolute));
    assert_eq!(sorted_keys(&mut rig, database(5)), ["k"]);
}
