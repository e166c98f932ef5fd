//! A prefetch directory leads to the records of its keyspaces, however they change.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, RwLock};

use predis_types::{PartitionId, TenantId};

use super::rig::{HASH_KEY, Rig, TENANT, cx};
use crate::{KeyHasher, PrefetchDirectory, Shard, SharedDirectory};

const PARTITION: PartitionId = PartitionId(0);

type Directory = RwLock<PrefetchDirectory>;

impl SharedDirectory for Directory {
    fn update(&self, change: &mut dyn FnMut(&mut PrefetchDirectory)) {
        change(&mut self.write().unwrap());
    }
}

fn rig_with(directory: &Arc<Directory>) -> Rig {
    let shard = Shard::new(PARTITION, KeyHasher::new(HASH_KEY)).with_prefetch_directory(directory.clone());
    Rig { shard, ..Rig::new() }
}

fn write(rig: &mut Rig, numbers: impl Iterator<Item = usize>, value_bytes: usize) {
    for number in numbers {
        rig.call(&format!("SET k{number} {}", "v".repeat(value_bytes)));
    }
    rig.effects.clear();
}

fn is_published(directory: &Directory, tenant: TenantId) -> bool {
    directory.read().unwrap().prefetch_bucket(PARTITION, tenant, 0).is_some()
}

/// Checks that the directory locates a record for every key of the rig's tenant. A few are those of another key with the same tag.
#[track_caller]
fn assert_locates_records(directory: &Directory, rig: &Rig) {
    let keyspace = rig.shard.tenants.get(rig.tenant).unwrap();
    let keys: Vec<&[u8]> = keyspace.places().map(|at| keyspace.entry(at).key()).collect();
    let mut key_addresses: Vec<usize> = keys.iter().map(|key| key.as_ptr().addr()).collect();
    key_addresses.sort_unstable();
    let reader = directory.read().unwrap();
    let mut exact = 0;
    for key in &keys {
        let pending = reader.prefetch_bucket(PARTITION, rig.tenant, keyspace.hash(key)).unwrap();
        let record = pending.record_address().unwrap();
        // A key follows the few bytes of its record's head.
        let found = key_addresses[key_addresses.partition_point(|address| *address < record)];
        assert!(found - record <= 12, "the address is not that of a live record");
        exact += usize::from(found == key.as_ptr().addr());
    }
    assert!(exact * 100 >= keys.len() * 90, "{exact} of {} keys", keys.len());
}

#[test]
fn records_are_located_while_a_keyspace_grows_changes_and_shrinks() {
    let directory = Arc::<Directory>::default();
    let mut rig = rig_with(&directory);
    write(&mut rig, 0..10, 20);
    assert!(!is_published(&directory, TENANT), "a small keyspace has no view");
    for end in [100, 700, 1_500, 12_000] {
        write(&mut rig, 0..end, 20);
        assert_locates_records(&directory, &rig);
    }

    // Longer values move the records, and the arena compacts its blocks.
    write(&mut rig, (0..12_000).step_by(2), 200);
    assert_locates_records(&directory, &rig);
    let mut step = 0;
    while rig.shard.defragment(TENANT, step, &|_| true) {
        step += 1;
    }
    assert_locates_records(&directory, &rig);

    for number in 50..12_000 {
        rig.call(&format!("DEL k{number}"));
        if number % 1_500 == 0 {
            assert_locates_records(&directory, &rig);
        }
    }
    assert_locates_records(&directory, &rig);
}

#[test]
fn each_tenant_has_its_own_view_until_its_keys_are_flushed() {
    let directory = Arc::<Directory>::default();
    let mut rig = rig_with(&directory);
    let tenants = [5, 2, 9].map(TenantId);
    for tenant in tenants {
        rig.tenant = tenant;
        write(&mut rig, 0..300, 20);
    }
    for tenant in tenants {
        rig.tenant = tenant;
        assert_locates_records(&directory, &rig);
    }
    drop(rig.shard.flush(&cx!(rig), &mut rig.effects));
    assert_eq!([5, 2, 9, 3].map(|id| is_published(&directory, TenantId(id))), [true, true, false, false]);
    write(&mut rig, 0..300, 20);
    assert_locates_records(&directory, &rig);
}

#[test]
fn a_view_ends_with_its_shard_and_not_with_another() {
    let directory = Arc::<Directory>::default();
    let [mut old, mut new] = [rig_with(&directory), rig_with(&directory)];
    write(&mut old, 0..300, 20);
    write(&mut new, 0..300, 20);
    assert_locates_records(&directory, &new);
    drop(old);
    assert_locates_records(&directory, &new);
    drop(new);
    assert!(!is_published(&directory, TENANT));
}

#[test]
fn another_thread_may_prefetch_while_keys_change() {
    let directory = Arc::<Directory>::default();
    let mut rig = rig_with(&directory);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for hash in (0..).map(predis_types::mix64).take_while(|_| !is_done.load(Relaxed)) {
                let Ok(reader) = directory.try_read() else { continue };
                reader.prefetch_bucket(PARTITION, TENANT, hash).inspect(|record| record.prefetch());
            }
        });
        for _ in 0..3 {
            drop(rig.shard.flush(&cx!(rig), &mut rig.effects));
            write(&mut rig, 0..4_000, 20);
        }
        is_done.store(true, Relaxed);
    });
    assert_locates_records(&directory, &rig);
}
