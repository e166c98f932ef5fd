//! Shards on a device behave as those on the host: the emulated one, or with `PREDIS_TEST_GPU` a real one.

mod ids;
mod large;
mod stalls;

use super::{Came, OTHER, Rig, TENANT, command, finished, ok};
use crate::{Atomicity, KeyspaceCommand, LookupRequest, LookupResult};
use futures_util::FutureExt;
use predis_device::DeviceQueue;
use predis_kernels::{Cuda, Keys, Layout, MISSING};
use predis_policy::PolicyKind;
use predis_resp::{Group, Reply};
use predis_types::{ManualClock, Rng, SplitMix64, TenantId, key_slot};
use std::{
    cell::Cell,
    collections::BTreeSet,
    pin::pin,
    process::Command,
    sync::{Arc, atomic::Ordering::Relaxed},
};

/// With this variable every rig has a device.
const EVERYWHERE: &str = "PREDIS_TEST_DEVICE";

thread_local! {
    /// The next rig's device.
    static NEXT: Cell<Option<DeviceQueue>> = const { Cell::new(None) };
}

/// The device of a rig that is being made.
pub(super) fn chosen() -> Option<Arc<DeviceQueue>> {
    NEXT.take().or_else(|| std::env::var_os(EVERYWHERE).map(|_| emulated(128 << 20))).map(Arc::new)
}

fn emulated(bytes: u64) -> DeviceQueue {
    predis_emulator::install();
    let cuda = Cuda::open(0, |_| Layout::within(bytes, 1)).unwrap();
    DeviceQueue::inline(Box::new(cuda), Arc::new(ManualClock::new(0))).taking_all()
}

impl Rig {
    fn on_device(partitions: u16, bytes: u64) -> Rig {
        NEXT.set(Some(emulated(bytes)));
        Rig::new(partitions)
    }

    fn device(&self) -> &DeviceQueue {
        self.engine.partitions.device().unwrap()
    }

    fn set(&self, key: &str, bytes: usize) {
        assert_eq!(self.call(&format!("SET {key} {}", "v".repeat(bytes))), ok());
    }

    /// Does something else once the device was asked.
    fn look_up(&self, tenant: TenantId, keys: &[impl AsRef<[u8]>], meanwhile: impl FnOnce()) -> LookupResult {
        let keys = Keys::of(keys);
        let request =
            LookupRequest { tenant, colocated_partition: None, keys: &keys, atomicity: Atomicity::Partition };
        let mut found = pin!(self.engine.executor.look_up(request, None));
        let first = (&mut found).now_or_never();
        meanwhile();
        first.unwrap_or_else(|| finished(found)).unwrap()
    }

    fn sweep(&self) {
        finished(self.engine.tiers.sweep());
    }
}

#[test]
fn all_engine_tests_hold_on_a_device() {
    let mut tests = Command::new(std::env::current_exe().unwrap());
    let ran = tests.args(["tests::", "--skip", "tests::device"]).env(EVERYWHERE, "1").output().unwrap();
    let said = String::from_utf8_lossy(&ran.stdout);
    assert!(ran.status.success() && said.matches("... ok").count() > 50, "{said}");
}

/// `k` is a key, `v` a value and `n` a number.
const LINES: &str = "SET k v|SET k v|SET k v PX n|SET k v GET|SET k v XX KEEPTTL|SETNX k v|SETEX k 1 v|PSETEX k n v|\
    GETSET k v|MSET k v k v k v|MSETNX k v k v|GET k|GET k|MGET k k k|GETDEL k|GETEX k PX n|GETEX k PERSIST|STRLEN k|INCR k|\
    DECR k|INCRBY k n|DECRBY k n|INCRBYFLOAT k 0.5|APPEND k v|SETRANGE k n v|GETRANGE k n n|SUBSTR k n -1|LCS k k LEN|\
    DEL k k|EXISTS k|TYPE k|RENAME k k|RENAMENX k k|COPY k k REPLACE|PEXPIRE k n|PTTL k|PERSIST k|OBJECT ENCODING k|\
    HSET k f v|HGET k f|SADD k v|SUNIONSTORE k k k|MSETEX 2 k v k expected KEEPTTL|MSETEX 1 k v PX n|SET k v IFEQ expected|\
    SET k v IFNE expected|SET k v IFDNE 0123456789abcdef|DIGEST k|DELEX k|DELEX k IFNE expected|DELIFEQ k expected|INCREX k PX n";

#[test]
fn every_string_command_answers_as_on_the_host_while_strings_change_tiers() {
    let lines: Vec<&str> = LINES.split('|').collect();
    let tried: BTreeSet<&str> = lines.iter().map(|line| command(line).spec.name).collect();
    assert!(
        predis_resp::commands()
            .filter(|spec| spec.group == Group::String)
            .all(|spec| tried.contains(spec.name))
    );
    let (rigs, mut rng) = ([Rig::new(1), Rig::on_device(1, 32 << 10)], SplitMix64::new(1));
    for step in 0..20_000 {
        let words = lines[rng.below(lines.len() as u64) as usize].split(' ').map(|word| match word {
            "k" => format!("key:{}", rng.below(200)),
            "n" => (1 + rng.below(300)).to_string(),
            "v" => step.to_string().repeat(1 << rng.below(9)),
            word => word.to_owned(),
        });
        let line = words.collect::<Vec<_>>().join(" ");
        assert_eq!(rigs[0].call(&line), rigs[1].call(&line), "step {step}: {line}");
        if step % 20 == 0 {
            let keys: Vec<String> = (0..20).map(|_| format!("key:{}", rng.below(200))).collect();
            let [host, device] = rigs.each_ref().map(|rig| {
                rig.clock.advance_ms(5);
                rig.sweep();
                rig.look_up(TENANT, &keys, || ()).lengths
            });
            assert_eq!(host, device, "step {step}");
        }
    }
    let [_, rig] = rigs;
    let changes = [
        rig.engine.tiers.promotions.load(Relaxed),
        rig.engine.tiers.demotions.load(Relaxed),
        rig.device().counts().moves,
    ];
    assert!(changes.iter().all(|count| *count > 50), "{changes:?}");
    rig.ask(0, KeyspaceCommand::Flush);
    rig.device().reclaim();
    assert_eq!((rig.used(), rig.device().counts().used_bytes, rig.device().counts().value_bytes), (0, 0, 0));
}

#[test]
fn what_is_hot_comes_to_the_device_though_it_is_full_of_another_size() {
    for policy in
        [PolicyKind::Learned, PolicyKind::S3fifo, PolicyKind::Sieve, PolicyKind::Lru, PolicyKind::Lfu]
    {
        let rig = Rig::on_device(8, 256 << 10);
        rig.engine.memory.configure_tenant(TENANT, policy, None, false);
        let hot: Vec<String> = (0..200).map(|number| format!("hot:{number}")).collect();
        (0..2_000).for_each(|number| rig.set(&format!("cold:{number}"), 200));
        hot.iter().for_each(|key| rig.set(key, 300));
        (2_000..3_000).for_each(|number| rig.set(&format!("cold:{number}"), 200));
        let through_host = || rig.look_up(TENANT, &hot, || ()).host_keys;
        assert_eq!(through_host(), hot.len());
        for _ in 0..100 {
            rig.clock.advance_ms(50);
            through_host();
            rig.sweep();
        }
        assert!(through_host() <= 10, "{policy:?}: {}", through_host());
    }
}

#[test]
fn a_look_up_never_sees_half_of_a_change_to_both_tiers() {
    let rig = Rig::on_device(1, 1 << 20);
    let write = |bytes: usize| {
        assert_eq!(rig.call(&format!("MSET a {} b {}", "v".repeat(bytes), "v".repeat(20_000 + bytes))), ok())
    };
    write(1);
    let found = rig.look_up(TENANT, &["a", "b"], || ());
    assert_eq!((found.lengths, found.host_keys), (vec![1, 20_001], 1));
    assert_eq!(rig.look_up(TENANT, &["a", "b"], || write(2)).lengths, [2, 20_002]);
}

#[test]
fn a_look_up_beside_a_writer_sees_whole_changes() {
    let rig = Rig::on_device(1, 8 << 20);
    let keys: Vec<String> = (0..50).map(|number| number.to_string()).collect();
    let write = |round: usize| {
        rig.call(
            &keys
                .iter()
                .fold("MSET".to_owned(), |line, key| format!("{line} {key} {}", "v".repeat(1 + round % 50))),
        )
    };
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| (0..2_000).for_each(|round| assert_eq!(write(round), ok())));
        while !writer.is_finished() {
            let lengths = rig.look_up(TENANT, &keys, || ()).lengths;
            assert!(lengths.iter().all(|length| *length == lengths[0]), "{lengths:?}");
        }
    });
}

#[test]
fn a_look_up_finds_only_what_this_node_may_tell_its_tenant() {
    let rig = Rig::on_device(2, 1 << 20);
    rig.engine.memory.configure_tenant(TenantId(1), PolicyKind::Lru, None, false);
    rig.set("a", 30);
    rig.set("b", 40);
    rig.call_as(TenantId(1), "SET b v");
    assert_eq!(rig.look_up(TenantId(1), &["a", "b"], || ()).lengths, [MISSING, 1]);
    rig.own(rig.count.partition_of(key_slot(b"a")).0, Some(OTHER), 2);
    let found = rig.look_up(TENANT, &["a", "b"], || ());
    assert_eq!((found.lengths, found.remote_keys), (vec![MISSING, 40], vec![0]));
    assert_eq!(rig.look_up(TENANT, &["b"], || rig.lease.set(0)).remote_keys, [0]);
}

#[test]
fn a_command_cannot_pull_more_than_its_bound_into_host_memory() {
    let rig = Rig::on_device(1, 128 << 20);
    rig.set("k", 1 << 20);
    assert_eq!(rig.device().counts().keys, 1);
    let Came::Reply(Reply::Error(error)) = rig.call(&format!("MGET{}", " k".repeat(513))) else {
        panic!("answered")
    };
    assert!(error.contains("512 MiB"));
    assert_eq!(rig.call("GET k"), Came::Reply(Reply::Bulk("v".repeat(1 << 20).into())));
}
