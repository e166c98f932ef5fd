//! What a node is started with and what CONFIG SET changes: sockets, databases, memory and snapshots.

use super::*;
use predis_persistence::saving;

fn set_failed(name: &str, reason: &str) -> Reply {
    Reply::error(format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}"))
}

#[tokio::test]
async fn config_get_shows_the_defaults_of_redis_and_set_rejects_what_redis_rejects() {
    let disk = disk();
    let mut launch = Launch::new(&[]);
    launch.config.read_only =
        [("dir", "/data"), ("logfile", "")].map(|(name, value)| (name.into(), value.into())).into();
    let instance = launch.run(&disk).await;
    let mut client = instance.client();
    for (name, value) in [
        ("bind", "* -::*"),
        ("client-output-buffer-limit", "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60"),
        ("cluster-enabled", "no"),
        ("dir", "/data"),
        ("maxmemory", "0"),
        ("maxmemory-clients", "1073741824"),
        ("maxmemory-policy", "noeviction"),
        ("port", "6379"),
        ("predis-admin-addr", instance.node.addresses().grpc.as_str()),
        ("save", "3600 1 300 100 60 10000"),
    ] {
        assert_eq!(config_get(&mut client, name).await, value, "{name}");
    }
    for (name, value, reason) in [
        ("dir", "/data", "can't set protected config"),
        ("logfile", "log", "can't set immutable config"),
        ("databases", "16", "can't set immutable config"),
        ("save", "60", "Invalid save parameters"),
        ("tls-port", "6380", "Unable to update TLS configuration. Check server logs."),
    ] {
        assert_eq!(config_set(&mut client, name, value).await, set_failed(name, reason));
    }
    assert_eq!(config_get(&mut client, "tls-port").await, "0");

    let settings = instance.node.standalone().unwrap().watch_settings();
    assert_eq!(client.call("CONFIG SET loglevel warning").await, Reply::ok());
    assert!(settings.has_changed().unwrap());
    assert_eq!(settings.borrow().log_level, predis_node::config::LogLevel::Warning);
    instance.stop().await;
}

#[tokio::test]
async fn config_set_moves_the_port_or_leaves_it_where_it_was() {
    let disk = disk();
    let instance = Launch::new(&[]).run(&disk).await;
    let mut client = instance.client();
    let cannot_listen = set_failed("port", "Unable to listen on this port. Check server logs.");
    assert_eq!(client.call("CONFIG SET port 1 timeout 9").await, cannot_listen);
    assert_eq!(config_get(&mut instance.client(), "port").await, "6379");
    assert_eq!(config_get(&mut client, "timeout").await, "0");
    let cannot_bind = set_failed("bind", "Failed to bind to specified addresses.");
    assert_eq!(config_set(&mut client, "bind", "127.0.0.1 ::1").await, cannot_bind);
    assert!(instance.connect("127.0.0.1:6379", LOOPBACK).is_none());

    assert_eq!(client.call("CONFIG SET port 7000").await, Reply::ok());
    assert_eq!(config_set(&mut client, "bind", "127.0.0.1 127.0.0.2 -::1").await, Reply::ok());
    for closed in [USER_PORT, "0.0.0.0:7000"] {
        assert!(instance.connect(closed, LOOPBACK).is_none(), "{closed}");
    }
    for open in ["127.0.0.1:7000", "127.0.0.2:7000"] {
        assert_eq!(instance.connect(open, LOOPBACK).unwrap().text("PING").await, "PONG", "{open}");
    }
    instance.stop().await;
}

#[tokio::test]
async fn a_node_that_cannot_listen_does_not_start() {
    for (directive, expected) in [
        ("port 1", "RESP cannot listen on 0.0.0.0:1"),
        ("bind ::1", "RESP cannot listen on [::1]:6379"),
        ("port 0", "RESP cannot listen on any address"),
        ("tls-port 6380", "tls-cert-file \"\": must name a file if tls-port is set"),
    ] {
        let error = Launch::new(&[directive]).boot(&disk()).await.err().unwrap();
        assert_eq!(error.to_string(), expected);
    }
}

#[tokio::test]
async fn only_the_configured_databases_exist() {
    let disk = disk();
    let instance = Launch::new(&["databases 2"]).run(&disk).await;
    let mut client = instance.client();
    assert_eq!(client.call("SELECT 1").await, Reply::ok());
    assert_eq!(client.call("SET a 1").await, Reply::ok());
    for line in ["SELECT 2", "MOVE a 2", "COPY a b DB 2", "SWAPDB 0 2"] {
        assert_eq!(client.error(line).await, "ERR DB index is out of range", "{line}");
    }
    instance.stop().await;
}

#[tokio::test]
async fn maxmemory_limits_the_node() {
    let disk = disk();
    let instance = Launch::new(&["maxmemory 2mb"]).run(&disk).await;
    let mut client = instance.client();
    let mut is_rejected = async |key: usize| {
        let reply = client.call(&format!("SET {key} {}", "x".repeat(100_000))).await;
        text_of(&reply).starts_with("OOM ")
    };
    let mut stored = 0;
    while !is_rejected(stored).await {
        stored += 1;
        assert!(stored < 30, "the limit has no effect");
    }
    assert_eq!(instance.client().call("CONFIG SET maxmemory 0").await, Reply::ok());
    eventually("there is no limit", async || !is_rejected(stored).await).await;
    instance.stop().await;
}

#[tokio::test]
async fn each_start_applies_its_own_settings_and_keeps_the_keys() {
    let disk = disk();
    let names = ["maxmemory-policy", "notify-keyspace-events", "maxmemory", "busy-reply-threshold"];
    for (directives, expected) in [
        (&["maxmemory-policy allkeys-lru", "maxmemory 1gb"][..], ["allkeys-lru", "", "1073741824", "1000"]),
        (
            &["maxmemory-policy volatile-ttl", "notify-keyspace-events Ex"],
            ["volatile-ttl", "xE", "0", "1000"],
        ),
        (&["lua-time-limit 70"], ["noeviction", "", "0", "70"]),
    ] {
        let instance = Launch::new(directives).run(&disk).await;
        let mut client = instance.client();
        for (name, value) in names.iter().zip(expected) {
            assert_eq!(config_get(&mut client, name).await, value, "{name} with {directives:?}");
        }
        client.call("INCR starts").await;
        assert_eq!(client.call("CONFIG SET maxmemory 5gb maxmemory-policy allkeys-lfu").await, Reply::ok());
        instance.stop().await;
    }
    let instance = Launch::new(&[]).run(&disk).await;
    assert_eq!(instance.client().call("GET starts").await, bulk("3"));
    instance.stop().await;
}

#[tokio::test]
async fn a_rule_takes_a_snapshot_and_without_rules_a_stop_keeps_it() {
    let disk = disk();
    let instance = Launch::new(&["save 1 3"]).run(&disk).await;
    let mut client = instance.client();
    client.call("MSET a 1 b 1 c 1").await;
    eventually("the rule has saved", async || {
        saving::status(&instance.serving().storage).effects_at_last_save >= 3
    })
    .await;
    assert_eq!(config_set(&mut client, "save", "").await, Reply::ok());
    client.call("SET a 2").await;
    instance.stop().await;

    let instance = Launch::new(&[]).run(&disk).await;
    assert_eq!(instance.client().call("GET a").await, bulk("1"));
    instance.stop().await;
}

#[tokio::test]
async fn shutdown_overrides_the_save_rules() {
    let disk = disk();
    for (directives, command) in [(&["save"][..], "SHUTDOWN SAVE"), (&[], "SHUTDOWN NOSAVE")] {
        let instance = Launch::new(directives).run(&disk).await;
        let mut client = instance.client();
        assert_eq!(client.error("SHUTDOWN SAVE NOSAVE").await, "ERR syntax error");
        client.call("INCR a").await;
        client.send(command).await;
        instance.node.standalone().unwrap().saving.shutdown_requested().await;
        instance.stop().await;
        assert!(client.is_closed().await, "{command} gets no reply");
    }
    let instance = Launch::new(&[]).run(&disk).await;
    assert_eq!(instance.client().call("GET a").await, bulk("1"));
    instance.stop().await;
}
