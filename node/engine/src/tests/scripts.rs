//! Scripts as commands of a batch.

use super::{transaction::EchoHost, *};
use crate::{Suppressed, SuspendedScript};
use predis_script::{Program, Script, SharedJsonSettings};
use predis_shard::LONG_WORK;
use predis_types::Clock;

const PARTITION: PartitionId = PartitionId(0);

/// Writes, pauses for a command about the node, and writes again.
const PAUSING: &str = "redis.call('incr', 'k') return {redis.call('info'), redis.call('incr', 'k')}";

fn batch(rig: &Rig) -> Batch<'_> {
    rig.engine.executor.batch(Caller::new(TENANT, Protocol::Resp3), rig.clock.mono_us())
}

/// Executes a script with the key `k`.
fn eval(
    batch: &mut Batch<'_>,
    text: &str,
    replies: &mut ReplyBuffer,
) -> Result<Option<SuspendedScript>, Rejection> {
    let args = [b"EVAL", text.as_bytes(), b"1", b"k"];
    let request = Request { command: lookup(&args).unwrap(), args: &args, owned: &[], hash: 0 };
    let command = KeyCommand { partition: PARTITION, request, tracked_reader: None, may_use_replica: false };
    let script = Arc::new(Script::new(text.as_bytes()).unwrap());
    let json_settings = SharedJsonSettings::default();
    let program = Program { flags: script.flags, script, function: None, json_settings };
    batch.execute_script(&command, program, &EchoHost, replies)
}

/// Starts a script that must pause, in a batch of its own.
fn suspend(rig: &Rig, text: &str) -> SuspendedScript {
    eval(&mut batch(rig), text, &mut ReplyBuffer::default()).unwrap().expect("the script pauses")
}

async fn finish(rig: &Rig, script: SuspendedScript) -> Result<Reply, Rejection> {
    let mut replies = ReplyBuffer::default();
    rig.engine.executor.finish_script(script, &EchoHost, &mut Default::default(), &mut replies).await?;
    Ok(replies.into_replies().unwrap().remove(0))
}

fn changes(rig: &Rig) -> u64 {
    rig.engine.replication.last_change(PARTITION).unwrap().sequence.0
}

#[tokio::test]
async fn each_script_of_a_batch_is_one_change_whether_or_not_it_pauses() {
    let rig = Rig::new(1);
    let before = changes(&rig);
    let mut replies = ReplyBuffer::default();
    let mut first = batch(&rig);
    let short = "redis.call('incr', 'k') redis.call('incr', 'k') return redis.call('mget', 'k', '{k}none')";
    assert!(eval(&mut first, short, &mut replies).unwrap().is_none());
    let script = eval(&mut first, PAUSING, &mut replies).unwrap().unwrap();
    let mut barrier = first.finish();
    assert_eq!(changes(&rig), before + 1);
    assert_eq!(eval(&mut batch(&rig), "return 1", &mut replies).err(), Some(Rejection::Wait));

    let executor = &rig.engine.executor;
    executor.finish_script(script, &EchoHost, &mut barrier, &mut replies).await.unwrap();
    assert_eq!(changes(&rig), before + 2);
    let expected = [vec![Reply::text("2"), Reply::Null], vec![Reply::text("info"), Reply::Integer(4)]];
    assert_eq!(replies.into_replies().unwrap(), expected.map(Reply::Array));
    rig.lease.set(0);
    assert_eq!(executor.wait_for(barrier).await.suppressed, Suppressed::All);
}

#[tokio::test]
async fn no_key_expires_while_a_script_is_paused() {
    let rig = Rig::new(1);
    let script = suspend(
        &rig,
        "redis.call('set', 'k', 'v', 'px', 5) redis.call('info') return redis.call('get', 'k')",
    );
    rig.clock.advance_ms(10);
    assert_eq!(finish(&rig, script).await, Ok(Reply::text("v")));
    assert_eq!(rig.call("GET k"), nil());
}

#[tokio::test]
async fn a_long_call_keeps_its_arguments_across_the_pause() {
    let rig = Rig::new(1);
    rig.call(&format!("RPUSH k{}", " a".repeat(LONG_WORK)));
    let script =
        suspend(&rig, "return #redis.call('lrange', 'k', 0, -1) + #redis.call('lrange', 'k', 0, 50000)");
    assert_eq!(finish(&rig, script).await, Ok(Reply::Integer(2 * LONG_WORK as i64)));
}

#[tokio::test]
async fn a_script_is_interrupted_if_its_partition_is_lost_during_a_pause() {
    let rig = Rig::new(1);
    let script = suspend(&rig, PAUSING);
    rig.own(0, Some(OTHER), 2);
    assert_eq!(finish(&rig, script).await, Err(Rejection::Interrupted));
}

#[test]
fn an_abandoned_script_releases_its_partition_and_replicates_its_writes() {
    let rig = Rig::new(1);
    let before = changes(&rig);
    rig.engine.executor.abandon_script(suspend(&rig, PAUSING));
    assert_eq!(changes(&rig), before + 1);
    assert_eq!(rig.call("GET k"), text("1"));
}

#[test]
fn scripts_end_their_batch_after_a_time_slice() {
    let rig = Rig::new(1);
    let mut batch = batch(&rig);
    for must_end in [false, true] {
        assert!(eval(&mut batch, "return 1", &mut ReplyBuffer::default()).unwrap().is_none());
        assert_eq!(batch.must_end(), must_end);
        rig.clock.advance_ms(2);
    }
}
