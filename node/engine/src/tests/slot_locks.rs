//! The slot locks of transactions across slots.

use super::*;
use crate::{Transaction, TransactionCommand, TransactionLocks, WatchVersion};
use predis_types::Clock;
use std::time::Duration;

const PARTITION: PartitionId = PartitionId(0);
const LIFETIME: Duration = Duration::from_secs(1);

fn caller() -> Caller {
    Caller::new(TENANT, Protocol::Resp3)
}

/// One part on the rig's only partition.
struct Part {
    calls: Vec<OwnedCommand>,
    watched: Vec<(Bytes, WatchVersion)>,
}

impl Part {
    fn of(lines: &[&str]) -> Part {
        Part { calls: commands(lines), watched: Vec::new() }
    }

    fn with<R>(&self, body: impl FnOnce(&[Transaction<'_>]) -> R) -> R {
        let commands: Vec<_> =
            self.calls.iter().map(|call| TransactionCommand { call, program: None }).collect();
        body(&[Transaction {
            partition: PARTITION,
            watched: &self.watched,
            commands: &commands,
            host: &super::transaction::EchoHost,
        }])
    }

    fn try_lock(&self, rig: &Rig) -> Result<Option<TransactionLocks>, Rejection> {
        self.with(|parts| finished(rig.engine.executor.lock_parts(caller(), parts, Duration::ZERO, LIFETIME)))
    }

    fn lock(&self, rig: &Rig) -> TransactionLocks {
        self.try_lock(rig).unwrap().unwrap()
    }

    fn commit(&self, rig: &Rig, locks: TransactionLocks) -> Result<Vec<Reply>, Rejection> {
        let mut replies =
            self.with(|parts| finished(rig.engine.executor.commit_parts(caller(), parts, locks)))?;
        Ok(replies.remove(0).buffer.into_replies().unwrap())
    }
}

#[tokio::test]
async fn a_lock_holds_back_its_own_slot_until_the_commit() {
    let rig = Rig::new(1);
    rig.engine.memory.configure_tenant(TenantId(1), PolicyKind::Lru, None, false);
    let part = Part::of(&["SET {a}1 new", "GET {a}1"]);
    let locks = part.lock(&rig);

    assert_eq!(rig.call("SET b 1"), ok(), "another slot");
    assert_eq!(rig.call_as(TenantId(1), "SET {a}1 other"), ok(), "another tenant");
    assert_eq!(Part::of(&["GET b", "GET {a}2"]).try_lock(&rig).err(), Some(Rejection::TryAgain));
    assert_eq!(rig.call("GET b"), text("1"), "the failed attempt left no lock");
    let read = rig.submit(0, TENANT, commands(&["GET {a}1"]));
    let count = rig.submit(0, TENANT, KeyspaceCommand::Len);
    assert!(matches!((&read, &count), (Submitted::Waiting(_), Submitted::Waiting(_))));

    assert_eq!(part.commit(&rig, locks), Ok(vec![Reply::ok(), Reply::text("new")]));
    assert_eq!(read.answers().await, [text("new")]);
    assert!(matches!(count.answers().await[..], [Came::Answer(_)]));
}

#[test]
fn an_expired_lock_is_broken_only_by_a_command_that_needs_it() {
    let rig = Rig::new(1);
    let part = Part::of(&["INCR a"]);
    let locks = part.lock(&rig);
    rig.clock.advance_ms(1_001);
    assert_eq!(rig.call("GET b"), nil());
    assert_eq!(part.commit(&rig, locks), Ok(vec![Reply::Integer(1)]));

    let locks = part.lock(&rig);
    rig.clock.advance_ms(900);
    assert!(rig.engine.executor.renew_locks(&locks, LIFETIME));
    rig.clock.advance_ms(900);
    assert_eq!(part.try_lock(&rig).err(), Some(Rejection::TryAgain), "the lock was renewed");
    rig.clock.advance_ms(101);
    assert_eq!(rig.call("GET a"), text("1"));
    assert!(!rig.engine.executor.renew_locks(&locks, LIFETIME));
    assert_eq!(part.commit(&rig, locks), Err(Rejection::TryAgain));
    assert_eq!(rig.call("GET a"), text("1"));
}

#[test]
fn watched_keys_and_memory_are_checked_with_the_lock() {
    let rig = Rig::with_memory(1, 1 << 20);
    let version = rig.engine.executor.batch(caller(), rig.clock.mono_us()).watch(PARTITION, &[b"w"]).unwrap();
    let part = Part { watched: vec![("w".into(), version)], ..Part::of(&["SET a 1"]) };
    drop(part.lock(&rig));
    assert_eq!(rig.call("SET w 1"), ok());
    assert!(part.try_lock(&rig).unwrap().is_none());

    let oversized = format!("SET a {}", "x".repeat(2 << 20));
    assert_eq!(Part::of(&[&oversized]).try_lock(&rig).err(), Some(Rejection::OutOfMemory));
    assert_eq!(rig.call("GET a"), nil(), "nothing ran, and nothing is locked");
}

#[test]
fn a_switchover_waits_for_the_commit_and_a_failover_voids_the_lock() {
    let rig = Rig::new(1);
    rig.hold(0, Some(ME), 1, Members { lost: 1, ..members(2, &[ME, OTHER]) });
    let part = Part::of(&["GET a"]);
    let locks = part.lock(&rig);
    assert_eq!(rig.engine.replicas.begin_switchover(PARTITION, OTHER.node), []);
    assert_eq!(Part::of(&["GET b"]).try_lock(&rig).err(), Some(Rejection::TryAgain), "no new locks");
    assert_eq!(part.commit(&rig, locks), Ok(vec![Reply::Null]));
    assert_eq!(rig.engine.replicas.poll_switchovers().len(), 1);

    let rig = Rig::new(1);
    let locks = part.lock(&rig);
    rig.own(0, Some(ME), 2);
    assert_eq!(part.commit(&rig, locks), Err(Rejection::Interrupted));
}
