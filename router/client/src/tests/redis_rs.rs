//! The adapter for redis-rs: values, error kinds, and the state of WATCH.

use super::rig::Rig;
use crate::redis_rs::{Connection, is_ambiguous};
use redis::{AsyncCommands, ErrorKind, RedisResult, RetryMethod, ServerErrorKind, Value};

#[tokio::test(start_paused = true)]
async fn replies_have_the_shapes_of_the_chosen_protocol() {
    let mut rig = Rig::new();
    let resp2 = Connection::new(rig.client.clone());
    let values = tokio::spawn(async move {
        let mut values: Vec<Value> = Vec::new();
        for mut connection in [resp2.clone(), resp2.resp3()] {
            values.push(connection.zrange_withscores("foo", 0, -1).await.unwrap());
        }
        values
    });
    let mut node = rig.nodes[1].accept().await;
    for _ in 0..2 {
        node.answer("ZRANGE foo 0 -1 WITHSCORES", "*1\r\n*2\r\n$1\r\na\r\n,1.5\r\n").await;
    }
    let text = |text: &str| Value::BulkString(text.into());
    let pair = Value::Array(vec![text("a"), Value::Double(1.5)]);
    assert_eq!(values.await.unwrap(), [Value::Array(vec![text("a"), text("1.5")]), Value::Array(vec![pair])]);
}

#[tokio::test(start_paused = true)]
async fn errors_keep_their_kinds_and_an_unknown_outcome_is_not_retryable() {
    let mut rig = Rig::new();
    let mut connection = Connection::new(rig.client.clone());
    let errors = tokio::spawn(async move {
        let script: RedisResult<()> =
            redis::cmd("EVALSHA").arg(&["x", "1", "foo"]).exec_async(&mut connection).await;
        let rename: RedisResult<()> = connection.rename("foo", "bar").await;
        let lost: RedisResult<()> = connection.incr("foo", 1).await;
        [script, rename, lost].map(Result::unwrap_err)
    });
    let mut scripts = rig.nodes[1].accept().await;
    scripts.answer("EVALSHA x 1 foo", "-NOSCRIPT No matching script.\r\n").await;
    rig.nodes[1].accept().await.expect("INCRBY foo 1").await;
    let [script, rename, lost] = errors.await.unwrap();
    assert_eq!(script.kind(), ErrorKind::Server(ServerErrorKind::NoScript));
    assert_eq!(rename.kind(), ErrorKind::Server(ServerErrorKind::CrossSlot));
    assert!(is_ambiguous(&lost) && matches!(lost.retry_method(), RetryMethod::NoRetry), "{lost}");
}

#[tokio::test(start_paused = true)]
async fn a_watch_applies_to_later_clones_only() {
    let mut rig = Rig::new();
    let mut watching = Connection::new(rig.client.clone());
    let calls = tokio::spawn(async move {
        let earlier = watching.clone();
        redis::cmd("WATCH").arg("foo").exec_async(&mut watching).await.unwrap();
        for mut connection in [earlier, watching.clone(), watching] {
            redis::pipe().atomic().del("foo").exec_async(&mut connection).await.unwrap();
        }
    });
    let mut node = rig.nodes[1].accept().await;
    node.answer("PARTITION WATCH 11 foo", "$1\r\nv\r\n").await;
    for watches in ["0", "1 foo v", "0"] {
        node.answer(&format!("PARTITION EXEC 11 {watches} 2 DEL foo"), "*1\r\n:1\r\n").await;
    }
    calls.await.unwrap();
}
