//! Scripts and functions. A tab stands where Lua needs a space within one argument.

use super::routing::partition_of;
use super::*;

#[tokio::test]
async fn a_script_is_one_change_within_the_slot_of_its_keys() {
    let rig = Rig::new().await;
    let (mut client, last) = (rig.client(), || {
        rig.serving.engine.replication.last_change(PartitionId(partition_of("k"))).unwrap().sequence.0
    });
    let (script, before) = ("redis.call('incr',KEYS[1])return(redis.call('incr',ARGV[1]))", last());
    assert_eq!(client.call(&format!("EVAL {script} 1 k {{k}}other")).await, Reply::Integer(1));
    assert_eq!(last(), before + 1);
    assert!(client.error(&format!("EVAL {script} 1 k other")).await.contains("same slot"));
    assert!(client.error(&format!("EVAL_RO {script} 1 k k")).await.contains("read-only scripts"));
}

#[tokio::test]
async fn a_script_may_do_what_its_user_may() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    assert!(client.error("ACL SETUSER ann on ~some:* +@read").await.contains("'~some:*'"));
    assert_eq!(client.call("ACL SETUSER ann on >a-token-of-some-length ~* +@read").await, Reply::ok());
    agent::apply(&rig.serving, &rig.serving.meta.published());
    assert_eq!(client.call("AUTH ann a-token-of-some-length").await, Reply::ok());
    assert_eq!(client.call("EVAL return(redis.call('exists','k')) 1 k").await, Reply::Integer(0));
    assert!(client.error("EVAL redis.call('del','k') 1 k").await.contains("no permissions"));
}

#[tokio::test]
async fn a_long_script_keeps_its_own_partition_alone_and_has_an_end() {
    let rig = Rig::new().await;
    let (mut runner, mut client, clock) = (rig.client(), rig.client(), rig.clock.clone());
    // Time has to pass while the script has the one thread.
    let (_running, over) = std::sync::mpsc::channel::<()>();
    std::thread::spawn(move || {
        while over.recv_timeout(std::time::Duration::from_millis(1))
            != Err(std::sync::mpsc::RecvTimeoutError::Disconnected)
        {
            clock.advance_ms(1);
        }
    });
    client.call("CONFIG SET busy-reply-threshold 5").await;
    assert_ne!(partition_of("a"), partition_of("b"));
    for (command, killed, ended) in [("get", "OK", "killed by user"), ("incr", "UNKILLABLE", "30 seconds")] {
        runner.send(&format!("EVAL redis.call('{command}','a')repeat\tuntil(false) 1 a")).await;
        while client.call("GET a").await == Reply::Null {}
        assert!(client.error("GET a").await.starts_with("BUSY"));
        assert_eq!(client.call("GET b").await, Reply::Null);
        assert!(client.text("SCRIPT KILL").await.starts_with(killed));
        rig.clock.advance_ms(30_000);
        assert!(text_of(&runner.reply().await).contains(ended));
    }
    assert_eq!(client.call("GET a").await, bulk("1"));
}

#[tokio::test]
async fn functions_are_agreed_on() {
    let rig = Rig::new().await;
    let (mut client, library) =
        (rig.client(), "#!lua\tname=lib\nredis.register_function('first',function(keys)return(keys[1])end)");
    assert_eq!(client.call(&format!("FUNCTION LOAD {library}")).await, bulk("lib"));
    assert_eq!(rig.serving.meta.published().state.libraries(TenantId(0)).unwrap().texts["lib"], library);
    assert_eq!(client.call("FCALL first 1 k").await, bulk("k"));
    assert_eq!(
        client.error(&format!("FUNCTION LOAD {}", library.replace("=lib", "=other"))).await,
        "ERR Function first already exists"
    );
    client.call("FUNCTION DELETE lib").await;
    assert_eq!(client.error("FCALL first 1 k").await, "ERR Function not found");
}

#[tokio::test]
async fn what_a_script_calls_is_shown_and_counted_and_each_error_once() {
    let rig = Rig::new().await;
    let (mut monitor, mut client) = (rig.client(), rig.client());
    monitor.call("MONITOR").await;
    client.error("EVAL redis.pcall('incrby','k','x')redis.call('get') 1 k").await;
    client.error("EVAL return{err='MINE\\32too'} 0").await;
    assert!(text_of(&monitor.reply().await).contains("\"EVAL\""));
    assert!(text_of(&monitor.reply().await).ends_with("[0 lua] \"incrby\" \"k\" \"x\""));
    let info = client.text("INFO all").await;
    for line in [
        "cmdstat_incrby:calls=1,",
        "cmdstat_get:calls=0,",
        "errorstat_ERR:count=2\r",
        "errorstat_MINE:count=1\r",
    ] {
        assert!(info.contains(line), "{line}: {info}");
    }
}

#[tokio::test]
async fn a_pause_of_writes_lets_scripts_that_read_pass_and_keys_stay() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    client.call("SET k v PX 5").await;
    client.call("CLIENT PAUSE 100000 WRITE").await;
    rig.clock.advance_ms(9);
    assert_eq!(client.call("GET k").await, Reply::Null);
    assert_eq!(rig.serving.engine.memory.expire(9).removed, 0);
    assert_eq!(client.call("EVAL #!lua\tflags=no-writes\nreturn(1) 0").await, Reply::Integer(1));
    client.call("CLIENT UNPAUSE").await;
    assert_eq!(rig.serving.engine.memory.expire(9).removed, 1);
}
