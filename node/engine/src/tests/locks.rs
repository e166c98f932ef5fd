//! The locks of transactions across slots.

use super::*;
use crate::{
    CallError, CallMode, HeldLocks, LockError, LockRequest, LockTarget, Locking, Transaction,
    TransactionCommand, WatchVersion,
};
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

    fn try_lock(&self, rig: &Rig) -> Result<Option<HeldLocks>, Rejection> {
        let locks = rig.engine.executor.new_locks(TENANT, LIFETIME, Locking::InTurn { age: 1 });
        match self
            .with(|parts| finished(rig.engine.executor.prepare(caller(), &locks, parts, Duration::ZERO)))
        {
            Ok(is_unchanged) => Ok(is_unchanged.then_some(locks)),
            Err(LockError::Rejected(rejection)) => Err(rejection),
            Err(LockError::HeldByOlder) => panic!("no older transaction is in line"),
        }
    }

    fn call(&self, rig: &Rig, locks: &HeldLocks) -> Result<(), CallError> {
        self.with(|parts| finished(rig.engine.executor.call(caller(), locks, parts, CallMode::Force, None)))
            .map(drop)
    }

    fn lock(&self, rig: &Rig) -> HeldLocks {
        self.try_lock(rig).unwrap().unwrap()
    }

    fn commit(&self, rig: &Rig, locks: HeldLocks) -> Result<Vec<Reply>, Rejection> {
        let mut replies = self.with(|parts| finished(rig.engine.executor.commit(caller(), locks, parts)))?;
        Ok(replies.remove(0).buffer.into_replies().unwrap())
    }
}

#[tokio::test]
async fn a_lock_holds_back_its_own_key_until_the_commit() {
    let rig = Rig::new(1);
    rig.engine.memory.configure_tenant(TenantId(1), PolicyKind::Lru, None, false);
    let part = Part::of(&["SET {a}1 new", "GET {a}1"]);
    let locks = part.lock(&rig);

    assert_eq!(rig.call("SET b 1"), ok(), "another slot");
    assert_eq!(rig.call("SET {a}2 1"), ok(), "another key of the slot");
    assert_eq!(rig.call_as(TenantId(1), "SET {a}1 other"), ok(), "another tenant");
    assert_eq!(Part::of(&["GET b", "GET {a}1"]).try_lock(&rig).err(), Some(Rejection::TryAgain));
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
    assert!(locks.renew());
    rig.clock.advance_ms(900);
    assert_eq!(part.try_lock(&rig).err(), Some(Rejection::TryAgain), "the lock was renewed");
    rig.clock.advance_ms(101);
    assert_eq!(rig.call("GET a"), text("1"));
    assert!(!locks.renew());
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

fn request_for(key: &[u8]) -> LockRequest {
    let mut request = LockRequest::new();
    request.entry(PARTITION).or_default().insert(LockTarget::key(key));
    request
}

fn try_acquire(rig: &Rig, locks: &HeldLocks, key: &[u8]) -> Result<(), LockError> {
    finished(rig.engine.executor.acquire(locks, &request_for(key), Duration::ZERO))
}

#[test]
fn only_the_younger_of_two_transactions_gives_way() {
    let rig = Rig::new(1);
    let [older, younger] =
        [1, 2].map(|age| rig.engine.executor.new_locks(TENANT, LIFETIME, Locking::Undoable { age }));
    Part::of(&["SET a 1"]).call(&rig, &older).unwrap();
    Part::of(&["SET b 1"]).call(&rig, &younger).unwrap();
    assert_eq!(Part::of(&["GET b"]).call(&rig, &older), Err(CallError::NotLocked));
    assert_eq!(try_acquire(&rig, &older, b"b"), Err(Rejection::TryAgain.into()));
    assert_eq!(try_acquire(&rig, &younger, b"a"), Err(LockError::HeldByOlder));
}

#[test]
fn a_transaction_that_can_be_undone_gives_way_even_to_a_younger_one_that_cannot() {
    let rig = Rig::new(1);
    let [script, command] = [Locking::Undoable { age: 1 }, Locking::InTurn { age: 2 }]
        .map(|locking| rig.engine.executor.new_locks(TENANT, LIFETIME, locking));
    try_acquire(&rig, &command, b"a").unwrap();
    assert_eq!(try_acquire(&rig, &script, b"a"), Err(LockError::HeldByOlder));
}

#[tokio::test]
async fn a_released_lock_is_kept_for_the_oldest_waiter() {
    let kinds: [fn(u64) -> Locking; 2] = [|age| Locking::InTurn { age }, |age| Locking::Undoable { age }];
    for waiter in kinds {
        for other in kinds {
            check_turn_is_kept(waiter(3), other);
        }
    }
}

/// Checks that a waiter of age 3 holds back only younger transactions, and only while it waits.
fn check_turn_is_kept(waiter: Locking, other: fn(u64) -> Locking) {
    let rig = Rig::new(1);
    let locks_of = |age| rig.engine.executor.new_locks(TENANT, LIFETIME, other(age));
    let holder = locks_of(1);
    try_acquire(&rig, &holder, b"a").unwrap();
    let waiter = rig.engine.executor.new_locks(TENANT, LIFETIME, waiter);
    let request = request_for(b"a");
    let mut waiting = Box::pin(rig.engine.executor.acquire(&waiter, &request, LIFETIME));
    assert!(waiting.as_mut().now_or_never().is_none());
    assert_eq!(try_acquire(&rig, &locks_of(4), b"a"), Err(LockError::HeldByOlder));
    drop(holder);

    assert_eq!(try_acquire(&rig, &locks_of(4), b"a"), Err(LockError::HeldByOlder));
    assert_eq!(try_acquire(&rig, &locks_of(4), b"b"), Ok(()), "other keys stay free");
    assert_eq!(try_acquire(&rig, &locks_of(2), b"a"), Ok(()), "an older transaction goes first");
    drop(waiting);
    assert_eq!(try_acquire(&rig, &locks_of(4), b"a"), Ok(()), "a waiter that has gone holds nobody back");
}

#[tokio::test]
async fn an_undo_counts_as_memory_and_succeeds_in_a_full_cache() {
    let rig = Rig::with_memory(1, 1 << 20);
    let used_bytes = || rig.engine.memory.budget(TENANT).unwrap().used_bytes;
    assert_eq!(rig.call(&format!("SET large {}", "x".repeat(300_000))), ok());
    assert_eq!(rig.call("RPUSH list a b"), number(2));
    let locks = rig.engine.executor.new_locks(TENANT, LIFETIME, Locking::Undoable { age: 1 });
    Part::of(&["DEL large", "LPOP list"]).call(&rig, &locks).unwrap();
    assert!(used_bytes() > 300_000);
    for key in 0..3_000 {
        assert_eq!(rig.call(&format!("SET {key} {key:01000}")), ok());
    }
    rig.engine.executor.undo(&locks).await.unwrap();
    rig.engine.executor.release(locks).await;
    assert_eq!([rig.call("STRLEN large"), rig.call("LLEN list")], [number(300_000), number(2)]);
    assert!(used_bytes() <= 1 << 20);
}
