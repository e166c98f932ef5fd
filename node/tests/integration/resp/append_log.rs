//! The commands about the append-only log, on a node that runs no log writer, so that nothing is ever synced.

use super::*;
use predis_engine::{LogSettings, SyncPolicy};
use predis_persistence::append_log::settings;

const DISABLED: &str = "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";

/// Returns a reply of WAITAOF.
pub(super) fn synced(local: i64, replicas: i64) -> Reply {
    Reply::Array(vec![Reply::Integer(local), Reply::Integer(replicas)])
}

#[tokio::test]
async fn config_set_turns_the_log_on_last_and_info_shows_its_first_rewrite() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    let info = client.text("INFO persistence").await;
    assert!(info.contains("aof_enabled:0\r\naof_rewrite_in_progress:0\r\n"), "{info}");
    assert!(client.error("BGREWRITEAOF").await.contains("appendonly is disabled"));
    assert!(client.error("CONFIG SET appendonly yes appendfsync often").await.contains("'appendfsync'"));
    assert!(!settings(&rig.serving.meta.published().state).is_enabled);

    client.send("CONFIG SET appendonly YES appendfsync always auto-aof-rewrite-min-size 1kb").await;
    let mut metadata = rig.serving.meta.watch();
    let first = metadata.wait_for(|published| settings(&published.state).is_enabled).await.unwrap().clone();
    assert_eq!(
        settings(&first.state),
        LogSettings {
            is_enabled: true,
            sync: SyncPolicy::Always,
            rewrite_percentage: 100,
            rewrite_min_bytes: 1024
        }
    );
    assert_eq!(client.reply().await, Reply::ok());
    assert_eq!(
        items(client.call("CONFIG GET append*").await),
        ["appendfsync", "always", "appendonly", "yes"].map(bulk)
    );

    // The engine has not applied the setting yet.
    let info = client.text("INFO persistence").await;
    assert!(info.contains("aof_enabled:1\r\naof_rewrite_in_progress:1\r\n"), "{info}");
    assert!(client.error("BGREWRITEAOF").await.ends_with("already in progress"));
}

#[tokio::test]
async fn waitaof_has_the_errors_of_redis() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    for (args, error) in [
        ("x 0 0", "ERR value is not an integer or out of range"),
        ("2 0 0", "ERR value is out of range, value must between 0 and 1"),
        ("0 -1 0", "ERR value is out of range, must be positive"),
        ("1 0 x", "ERR timeout is not an integer or out of range"),
        ("0 0 -1", "ERR timeout is negative"),
        ("1 0 0", DISABLED),
    ] {
        assert_eq!(client.error(&format!("WAITAOF {args}")).await, error);
    }
    assert!(client.error("EVAL return(redis.call('waitaof',1,0,0)) 0").await.contains(DISABLED));
    assert_eq!(client.call("WAITAOF 0 0 0").await, synced(0, 0));
}

#[tokio::test]
async fn waitaof_never_confirms_an_unsynced_write() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    assert_eq!(client.call("CONFIG SET appendonly yes").await, Reply::ok());
    assert_eq!(client.call("WAITAOF 1 0 0").await, synced(1, 0), "it wrote nothing");
    assert_eq!(client.call("SET a 1").await, Reply::ok());
    assert_eq!(client.call("WAIT 0 0").await, Reply::Integer(0));
    assert_eq!(client.call("WAITAOF 1 0 10").await, synced(0, 0));

    // Neither a script nor a transaction blocks.
    assert_eq!(client.call("EVAL return(redis.call('waitaof',1,0,0)) 0").await, synced(0, 0));
    assert_eq!(client.call("MULTI").await, Reply::ok());
    assert_eq!(client.text("WAITAOF 1 0 0").await, "QUEUED");
    assert_eq!(items(client.call("EXEC").await), [synced(0, 0)]);

    client.send("WAITAOF 1 0 0").await;
    assert_eq!(rig.client().call("CONFIG SET appendonly no").await, Reply::ok());
    assert_eq!(client.reply().await, Reply::error(DISABLED));
}
