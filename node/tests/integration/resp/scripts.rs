//! Scripts and functions. A tab stands where Lua needs a space within one argument.

use super::routing::partition_of;
use super::tenants::{shared, user};
use super::*;
use predis_proto::replica::{RelayRequest, Topic};
use predis_server::cluster::cluster_bus::bus_message;

#[tokio::test]
async fn a_script_is_one_change_within_the_slot_of_its_keys() {
    let rig = Rig::new().await;
    let (mut client, last) = (rig.client(), || {
        rig.serving.engine.replication.last_change(PartitionId(partition_of("k"))).unwrap().sequence.0
    });
    let (script, before) = ("redis.call('incr',KEYS[1])return(redis.call('incr',ARGV[1]))", last());
    assert_eq!(client.call(&format!("EVAL {script} 1 k {{k}}other")).await, Reply::Integer(1));
    assert_eq!(last(), before + 1);
    assert!(client.error(&format!("EVAL {script} 1 k other")).await.contains("same slot as its KEYS. Give"));
    assert!(client.error(&format!("EVAL_RO {script} 1 k k")).await.contains("read-only scripts"));
}

#[tokio::test]
async fn a_script_may_do_what_its_user_may() {
    let rig = Rig::new().await;
    let mut client = rig.client();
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

#[tokio::test]
async fn only_script_load_exempts_a_script_from_eviction_until_script_flush() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    client.call("EVAL return(1) 0").await;
    client.call("SCRIPT LOAD return(1)").await;
    let notes = vec![bus_message(TenantId(0), Topic::LoadScript, &["return(2)".into()])];
    rig.server.handle_bus_call(&RelayRequest { notes, ..RelayRequest::default() }).await;
    client.call("EVAL return(3) 0").await;
    let mut loaded = rig.server.loaded_scripts().remove(&TenantId(0)).unwrap();
    loaded.sort();
    assert_eq!(loaded, ["return(1)", "return(2)"]);

    let digests = ["return(1)", "return(2)", "return(3)"].map(|text| predis_script::sha1(text.as_bytes()));
    let exists = format!("SCRIPT EXISTS {}", digests.join(" "));
    assert_eq!(items(client.call(&exists).await), [1, 1, 1].map(Reply::Integer));
    client.call("SCRIPT FLUSH").await;
    assert_eq!(items(client.call(&exists).await), [0, 0, 0].map(Reply::Integer));
}

#[tokio::test]
async fn a_script_calls_info_between_its_writes_and_stays_one_change() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    let changes =
        || rig.serving.engine.replication.last_change(PartitionId(partition_of("k"))).unwrap().sequence.0;
    let script =
        "redis.call('set','k',1)local\tinfo=redis.call('info','everything')redis.call('del','k')return(info)";
    let before = changes();
    let info = client.text(&format!("EVAL {script} 1 k")).await;
    assert!(info.contains("redis_version:") && info.contains("db0:keys=1,"), "{info}");
    assert_eq!(changes(), before + 1);
    assert!(client.text("INFO commandstats").await.contains("cmdstat_info:calls=1,"));

    client.call("MULTI").await;
    client.call(&format!("EVAL {script} 1 k")).await;
    client.call("EXISTS k").await;
    let replies = items(client.call("EXEC").await);
    assert!(text_of(&replies[0]).contains("db0:keys=1,"));
    assert_eq!(replies[1], Reply::Integer(0));
}

#[tokio::test]
async fn a_script_gets_the_same_replies_about_the_node_as_its_client() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    let mut subscriber = rig.client();
    for command in ["SUBSCRIBE news", "PSUBSCRIBE n*", "SSUBSCRIBE orders"] {
        subscriber.call(command).await;
    }
    for command in [
        "PUBSUB CHANNELS",
        "PUBSUB CHANNELS x*",
        "PUBSUB NUMSUB news other",
        "PUBSUB NUMPAT",
        "PUBSUB SHARDCHANNELS",
        "PUBSUB SHARDNUMSUB orders",
        "PUBSUB HELP",
        "COMMAND COUNT",
        "COMMAND GETKEYS MSET a 1 b 2",
        "CLUSTER KEYSLOT news",
        "CLUSTER MYID",
        "LASTSAVE",
        "SLOWLOG LEN",
        "OBJECT HELP",
    ] {
        let direct = client.call(command).await;
        assert!(!direct.is_error(), "{command}: {direct:?}");
        assert_eq!(
            client.call(&format!("EVAL return(redis.call(unpack(ARGV))) 0 {command}")).await,
            direct,
            "{command}"
        );
    }
}

#[tokio::test]
async fn a_script_may_call_what_redis_allows_and_nothing_else() {
    use predis_resp::{Flag, commands};
    // Redis allows these too, but they would have to wait for partitions, or belong to a client's connection.
    let exceptions = ["cluster|countkeysinslot", "cluster|getkeysinslot", "partition|", "predis."];
    let rig = shared().await;
    let mut client = user(&rig, 2).await;
    assert_eq!(
        items(client.call("EVAL return(redis.call('waitaof',0,1,0)) 0").await),
        [0, 0].map(Reply::Integer)
    );
    let leaves = commands().flat_map(|spec| {
        if spec.subcommands.is_empty() { std::slice::from_ref(spec) } else { spec.subcommands }
    });
    for spec in leaves.filter(|spec| !spec.has_keys()) {
        let mut words: Vec<&str> = spec.name.split('|').collect();
        words.resize(spec.arity.unsigned_abs() as usize, "0");
        let reply =
            client.call(&format!("EVAL return(redis.pcall(unpack(ARGV))) 0 {}", words.join(" "))).await;
        let is_rejected = matches!(&reply, Reply::Error(line) if line.contains("not allowed from script"));
        let is_exception =
            exceptions.iter().any(|name| spec.name.starts_with(name)) && spec.short_name() != "help";
        // WAIT is flagged, but Redis 8 lets it reply at once.
        let is_forbidden = spec.flags.contains(Flag::Noscript) && spec.name != "wait";
        assert_eq!(is_rejected, is_forbidden || is_exception, "{}: {reply:?}", spec.name);
    }
}

#[tokio::test]
async fn a_script_sees_only_its_tenant_through_node_commands() {
    let rig = shared().await;
    let mut subscriber = user(&rig, 1).await;
    subscriber.call("SUBSCRIBE news").await;
    let mut beta = user(&rig, 2).await;
    assert_eq!(beta.call("EVAL return(redis.call('pubsub','channels')) 0").await, Reply::Array(Vec::new()));
    assert_eq!(beta.call("EVAL return(redis.call('info','commandstats')) 0").await, bulk(""));
}

#[tokio::test]
async fn json_settings_last_until_script_flush_and_within_their_tenant() {
    let rig = shared().await;
    let mut acme = user(&rig, 1).await;
    let mut beta = user(&rig, 2).await;
    let encode_pi = "EVAL return(cjson.encode(math.pi)) 0";
    acme.call("EVAL cjson.encode_number_precision(3) 0").await;
    assert_eq!(acme.text(encode_pi).await, "3.14");
    assert_eq!(beta.text(encode_pi).await, "3.1415926535898");
    acme.call("SCRIPT FLUSH").await;
    assert_eq!(acme.text(encode_pi).await, "3.1415926535898");
}

#[tokio::test]
async fn a_new_server_takes_over_the_loaded_scripts_of_each_tenant() {
    let rig = shared().await;
    let mut acme = user(&rig, 1).await;
    acme.call("SCRIPT LOAD return(1)").await;
    acme.call("EVAL return(2) 0").await;
    let next = rig.serving.new_server(predis_server::InheritedCounters::default(), std::sync::Arc::default());
    next.restore_loaded_scripts(rig.server.loaded_scripts());
    let restored = next.loaded_scripts();
    assert_eq!(restored[&TenantId(1)], ["return(1)"]);
    assert_eq!(restored.values().flatten().count(), 1);
}

/// Sends requests in one write, so that they are executed as one pipeline.
async fn send_pipeline(client: &mut Client, lines: &[&str]) {
    let mut out = BytesMut::new();
    lines.iter().for_each(|line| encode_command(&line.split(' ').collect::<Vec<_>>(), &mut out));
    client.raw(&out).await;
}
#[tokio::test]
async fn pipelined_scripts_keep_their_order_through_pauses_and_errors() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    let incr = client.text("SCRIPT LOAD return(redis.call('incr',KEYS[1]))").await;
    let pausing = client
        .text(
            "SCRIPT LOAD redis.call('incr',KEYS[1])redis.call('lastsave')return(redis.call('incr',KEYS[1]))",
        )
        .await;
    let library =
        "#!lua\tname=lib\nredis.register_function('up',function(keys)return(redis.call('incr',keys[1]))end)";
    client.call(&format!("FUNCTION LOAD {library}")).await;
    let requests = [
        ("INCR k".to_owned(), "Integer(1)"),
        (format!("EVALSHA {} 1 k", incr.to_uppercase()), "Integer(2)"),
        (format!("EVALSHA {pausing} 1 k"), "Integer(4)"),
        ("INCR k".to_owned(), "Integer(5)"),
        (format!("EVALSHA {} 1 k", "0".repeat(40)), "NOSCRIPT"),
        (format!("EVALSHA_RO {incr} 1 k"), "read-only scripts"),
        (format!("EVALSHA {incr} 2 k"), "greater than number of args"),
        ("FCALL_RO up 1 k".to_owned(), "*_ro command"),
        ("FCALL up 1 k".to_owned(), "Integer(6)"),
        ("EVAL return(redis.call('incrby',KEYS[1],ARGV[1])) 1 k 2".to_owned(), "Integer(8)"),
        ("EVAL return(redis.call('incrby',KEYS[1],ARGV[1])) 1 k 3".to_owned(), "Integer(11)"),
        (format!("EVALSHA {pausing} 1 k"), "Integer(13)"),
    ];
    let lines: Vec<&str> = requests.iter().map(|(line, _)| &line[..]).collect();
    send_pipeline(&mut client, &lines).await;
    for (line, expected) in &requests {
        let reply = format!("{:?}", client.reply().await);
        assert!(reply.contains(expected), "{line}: {reply}");
    }
    let info = client.text("INFO commandstats").await;
    for line in ["cmdstat_evalsha:calls=5,", "cmdstat_eval:calls=2,", "cmdstat_incr:calls=8,"] {
        assert!(info.contains(line), "{line}: {info}");
    }
}

#[tokio::test]
async fn a_monitor_sees_a_cached_script_before_its_calls() {
    let rig = Rig::new().await;
    let mut monitor = rig.client();
    let mut client = rig.client();
    let sha = client.text("SCRIPT LOAD redis.call('del',KEYS[1])").await;
    monitor.call("MONITOR").await;
    send_pipeline(&mut client, &["GET k", &format!("EVALSHA {sha} 1 k")]).await;
    for expected in ["\"GET\"", "\"EVALSHA\"", "lua] \"del\""] {
        assert!(text_of(&monitor.reply().await).contains(expected), "{expected}");
    }
}
