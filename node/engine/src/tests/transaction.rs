//! Commands that are carried out as one.

use super::*;
use crate::{Transaction, TransactionCommand, TransactionEvent, TransactionHost, WatchVersion};
use predis_types::{Clock, Sequence};

const PARTITION: PartitionId = PartitionId(0);

/// Ignores events, and replies to a command about the node with the command's name.
pub(super) struct EchoHost;

impl TransactionHost for EchoHost {
    fn observe(&self, _: TransactionEvent<'_>) {}

    fn execute_on_node(
        &self,
        command: OwnedCommand,
    ) -> std::pin::Pin<Box<dyn Future<Output = Reply> + Send>> {
        Box::pin(std::future::ready(Reply::text(command.spec.name)))
    }
}

/// Carries out lines as one.
fn transact(rig: &Rig, watched: &[(&str, WatchVersion)], lines: &[&str]) -> Came {
    transact_as(rig, Caller::new(TENANT, Protocol::Resp3), watched, lines)
}

pub(super) fn transact_as(
    rig: &Rig,
    caller: Caller,
    watched: &[(&str, WatchVersion)],
    lines: &[&str],
) -> Came {
    let calls = commands(lines);
    let tasks: Vec<TransactionCommand<'_>> =
        calls.iter().map(|call| TransactionCommand { call, program: None }).collect();
    let watched: Vec<(Bytes, WatchVersion)> =
        watched.iter().map(|(key, version)| (Bytes::copy_from_slice(key.as_bytes()), *version)).collect();
    let transaction =
        Transaction { host: &EchoHost, partition: PARTITION, watched: &watched, commands: &tasks };
    let done = finished(rig.engine.executor.execute_transaction(caller, &transaction));
    Came::from(done.map(|replies| {
        let mut reply = ReplyBuffer::default();
        match replies {
            Some(replies) => {
                predis_resp::encode_array_len(lines.len(), &mut reply.bytes);
                reply.append(replies.buffer);
            }
            None => reply.push(&Reply::Null, Protocol::Resp3),
        }
        reply
    }))
}

fn watch(rig: &Rig, key: &str) -> WatchVersion {
    let mut turn = rig.engine.executor.batch(Caller::new(TENANT, Protocol::Resp3), rig.clock.mono_us());
    turn.watch(PARTITION, &[key.as_bytes()]).unwrap()
}

fn last_change(rig: &Rig) -> Sequence {
    rig.engine.replication.last_change(PARTITION).unwrap().sequence
}

#[test]
fn all_of_it_is_one_change_and_errors_are_among_the_replies() {
    let rig = Rig::new(1);
    let before = last_change(&rig);
    let replies = transact(&rig, &[], &["SET a x", "INCR a", "SET b 1", "GET b"]);
    let error = Reply::error("ERR value is not an integer or out of range");
    assert_eq!(replies, Came::Reply(Reply::Array(vec![Reply::ok(), error, Reply::ok(), Reply::text("1")])));
    assert_eq!(last_change(&rig), Sequence(before.0 + 1));
    assert_eq!(transact(&rig, &[], &[]), Came::Reply(Reply::Array(Vec::new())));
}

#[test]
fn it_is_not_carried_out_once_a_watched_key_has_changed_in_whatever_way() {
    let changes: [(&str, &[&str]); 7] = [
        ("SET", &["SET k v"]),
        ("EXPIRE", &["EXPIRE k 100"]),
        ("RENAME", &["RENAME other k"]),
        ("APPEND", &["APPEND k x"]),
        ("DEL", &["DEL k"]),
        ("SET and back", &["SET k w", "SET k v"]),
        ("SET after DEL", &["DEL k", "SET k v"]),
    ];
    for (how, lines) in changes {
        let rig = Rig::new(1);
        rig.ask(0, commands(&["SET k v", "SET other 1"]));
        let version = watch(&rig, "k");
        rig.ask(0, commands(&["SET other 2", "GET k", "INCR k", "DEL nothing"]));
        let unchanged = Came::Reply(Reply::Array(vec![Reply::text("v")]));
        assert_eq!(transact(&rig, &[("k", version)], &["GET k"]), unchanged, "others were");
        rig.ask(0, commands(lines));
        assert_eq!(transact(&rig, &[("k", version)], &["SET k lost"]), nil(), "{how}");
        assert_ne!(rig.call("GET k"), text("lost"));
    }
}

#[test]
fn what_goes_by_itself_has_changed_and_what_was_gone_has_not() {
    let rig = Rig::new(1);
    rig.ask(0, commands(&["SET soon v PX 10", "SET over v PX 1"]));
    rig.clock.advance_ms(5);
    let (soon, over) = (watch(&rig, "soon"), watch(&rig, "over"));
    rig.clock.advance_ms(10);
    assert_eq!(transact(&rig, &[("soon", soon)], &["GET a"]), nil());
    assert_ne!(transact(&rig, &[("over", over)], &["GET a"]), nil());
    rig.ask(0, commands(&["SET there v"]));
    let (there, absent) = (watch(&rig, "there"), watch(&rig, "absent"));
    rig.ask(0, KeyspaceCommand::Flush);
    assert_eq!(transact(&rig, &[("there", there)], &["GET a"]), nil());
    assert_ne!(transact(&rig, &[("absent", absent)], &["GET a"]), nil());
    rig.call("SET evicted v");
    let evicted = watch(&rig, "evicted");
    rig.engine.memory.set_limit_bytes(Some(1));
    rig.engine.memory.set_limit_bytes(None);
    assert_eq!(transact(&rig, &[("evicted", evicted)], &["GET a"]), nil());
}

#[test]
fn another_epoch_knows_nothing_of_what_was_watched() {
    let rig = Rig::new(1);
    let version = watch(&rig, "k");
    rig.own(0, Some(ME), 2);
    assert_eq!(transact(&rig, &[("k", version)], &["GET k"]), nil());
}

#[test]
fn nothing_of_it_is_done_where_one_would_be_refused() {
    let rig = Rig::with_memory(1, 100_000);
    let large = format!("SET b {}", "v".repeat(200_000));
    assert_eq!(transact(&rig, &[], &["SET a 1", &large]), Came::Refused(Rejection::OutOfMemory));
    assert_eq!(rig.call("GET a"), nil());
    rig.engine.memory.configure_tenant(TENANT, PolicyKind::Lru, None, true);
    rig.engine.replication.set_min_in_sync(2);
    assert_eq!(transact(&rig, &[], &["GET a", "SET a 1"]), Came::Refused(Rejection::NoReplicas));
    rig.own(0, Some(OTHER), 2);
    assert_eq!(transact(&rig, &[], &["SET a 1"]), Came::Refused(Rejection::Moved(OTHER.node)));
}
