//! One conformance suite for the cluster port, the proxy endpoint and the smart client.
//!
//! The same commands must get the same replies from a real node over real sockets. Expiry times are absolute, so that no reply
//! depends on when its command is executed.

use bytes::Bytes;
use predis_client::{Client, Config};
use predis_io::RespClient;
use predis_node::{BootstrapConfig, Node, NodeConfig, Profile, Start, boot, system};
use predis_resp::Reply;
use predis_types::PartitionCount;
use std::time::Duration;
use tokio::net::TcpStream;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Commands and their expected RESP3 replies, written as `"text"`, `:number`, `nil`, `[...]`, `-error` or a plain status.
const SCRIPT: &[(&str, &str)] = &[
    ("FLUSHALL", "OK"),
    ("GET k", "nil"),
    ("SET k hello", "OK"),
    ("GET k", "\"hello\""),
    ("STRLEN k", ":5"),
    ("APPEND k !", ":6"),
    ("GETRANGE k 1 -2", "\"ello\""),
    ("SETRANGE k 0 J", ":6"),
    ("GET k", "\"Jello!\""),
    ("SET k 1 NX", "nil"),
    ("SET k 2 XX GET", "\"Jello!\""),
    ("INCR k", ":3"),
    ("INCRBY k 7", ":10"),
    ("DECRBY k 4", ":6"),
    ("INCRBYFLOAT k 0.5", "\"6.5\""),
    ("INCR k", "-ERR value is not an integer or out of range"),
    ("GETSET k v", "\"6.5\""),
    ("GETDEL k", "\"v\""),
    ("SETNX k v", ":1"),
    ("SETNX k w", ":0"),
    ("EXPIREAT k 99999999999", ":1"),
    ("EXPIRETIME k", ":99999999999"),
    ("EXPIREAT k 99999999998 GT", ":0"),
    ("PERSIST k", ":1"),
    ("TTL k", ":-1"),
    ("TTL none", ":-2"),
    ("GETEX k PXAT 99999999999000", "\"v\""),
    ("PEXPIRETIME k", ":99999999999000"),
    ("EXPIREAT k 1", ":1"),
    ("EXISTS k", ":0"),
    ("MSET {t}a 1 {t}b 2", "OK"),
    ("MGET {t}a {t}none {t}b", "[\"1\" nil \"2\"]"),
    ("MSETNX {t}c 3 {t}a 4", ":0"),
    ("MSETNX {t}c 3 {t}d 4", ":1"),
    ("EXISTS {t}a {t}b {t}a", ":3"),
    ("TOUCH {t}a {t}none", ":1"),
    ("RENAME {t}a {t}e", "OK"),
    ("RENAME {t}a {t}e", "-ERR no such key"),
    ("RENAMENX {t}e {t}b", ":0"),
    ("COPY {t}e {t}f", ":1"),
    ("DEL {t}b {t}c {t}none", ":2"),
    ("UNLINK {t}d {t}e", ":2"),
    ("TYPE {t}f", "string"),
    ("OBJECT ENCODING {t}f", "\"int\""),
    ("DBSIZE", ":1"),
    ("KEYS *", "[\"{t}f\"]"),
    ("RANDOMKEY", "\"{t}f\""),
    ("SET", "-ERR wrong number of arguments for 'set' command"),
    ("SET k v EX", "-ERR syntax error"),
    ("SET k v EX 0", "-ERR invalid expire time in 'set' command"),
    ("MSET a", "-ERR wrong number of arguments for 'mset' command"),
    ("NONSENSE a", "-ERR unknown command 'NONSENSE', with args beginning with: 'a' "),
    ("OBJECT NONSENSE a", "-ERR unknown subcommand 'NONSENSE'. Try OBJECT HELP."),
    ("PING hello", "\"hello\""),
    ("ECHO hello", "\"hello\""),
    ("FLUSHALL", "OK"),
    ("DBSIZE", ":0"),
    ("SCAN 0 COUNT 1000 MATCH *", "[\"0\" []]"),
];

/// Commands across slots, which work only where they are split: at the proxy endpoint and in the smart client.
const SPLIT: &[(&str, &str)] = &[
    ("MSET a 1 b 2 c 3 d 4", "OK"),
    ("MSETEX 2 a 0 b 2 EX 100", ":1"),
    ("PERSIST b", ":1"),
    ("MSETEX 2 a 9 b 9 EX 0", "-ERR invalid expire time in 'msetex' command"),
    ("SET a 1 IFEQ 0", "OK"),
    ("MGET d c none a", "[\"4\" \"3\" nil \"1\"]"),
    ("EXISTS a b c d e", ":4"),
    ("TOUCH a e", ":1"),
    ("DEL a b", ":2"),
    ("UNLINK c d e", ":2"),
    ("DBSIZE", ":0"),
];

fn format_reply(reply: &Reply) -> String {
    match reply {
        Reply::Simple(text) => text.to_string(),
        Reply::Error(text) => format!("-{text}"),
        Reply::Integer(number) => format!(":{number}"),
        Reply::Bulk(bytes) => format!("\"{}\"", String::from_utf8_lossy(bytes)),
        Reply::Null | Reply::NullArray => "nil".to_owned(),
        Reply::Array(items) => format!("[{}]", items.iter().map(format_reply).collect::<Vec<_>>().join(" ")),
        other => panic!("no command of the script answers {other:?}"),
    }
}

/// A connection to a RESP port.
struct Connection(RespClient<TcpStream>);

impl Connection {
    async fn open(addr: &str) -> Connection {
        let stream = TcpStream::connect(addr).await.unwrap();
        let mut connection = Connection(RespClient::new(stream));
        assert!(matches!(connection.call("HELLO 3").await, Reply::Map(_)));
        connection
    }

    async fn call(&mut self, line: &str) -> Reply {
        let args: Vec<_> = line.split(' ').collect();
        tokio::time::timeout(TIMEOUT, self.0.call(&args)).await.unwrap().unwrap()
    }

    async fn assert_replies(&mut self, script: &[(&str, &str)]) {
        for (line, expected) in script {
            assert_eq!(format_reply(&self.call(line).await), *expected, "{line}");
        }
    }
}

async fn node(directory: &std::path::Path, proxy: &str) -> Node {
    let any = || "127.0.0.1:0".to_owned();
    let config = NodeConfig {
        name: "one".to_owned(),
        commit: None,
        listen: any(),
        proxy_listen: Some(proxy.to_owned()),
        grpc: any(),
        metrics: any(),
        advertise: Default::default(),
        group: predis_node::config::DEFAULT_GROUP.to_owned(),
        zone: String::new(),
        region: String::new(),
        weight: 100,
        memory_bytes: None,
        host_memory_bytes: None,
        tls: None,
        start: Start::Bootstrap(BootstrapConfig {
            partitions: PartitionCount::new(16).unwrap(),
            ..BootstrapConfig::default()
        }),
        max_clients: 100,
        timeout_s: 0,
        query_buffer_bytes: predis_node::config::DEFAULT_QUERY_BUFFER_BYTES,
        client_memory_limit: predis_node::config::ClientMemoryLimit::Automatic,
        exposed: false,
        access: Default::default(),
        standalone: None,
        profile: Profile::lan(),
    };
    let node = boot(config, system::open(directory).unwrap()).await.unwrap();
    let waiting = async {
        while node.ready().is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, waiting).await.unwrap();
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn every_endpoint_gives_the_same_replies() {
    let directory = tempfile::tempdir().unwrap();
    let proxy = crate::proxy::reserved_address();
    let node = node(directory.path(), &proxy).await;

    let mut resp = Connection::open(&node.addresses().resp).await;
    resp.assert_replies(SCRIPT).await;
    assert!(format_reply(&resp.call("MGET a b").await).starts_with("-CROSSSLOT"));

    let mut proxied = Connection::open(&proxy).await;
    proxied.assert_replies(SCRIPT).await;
    proxied.assert_replies(SPLIT).await;
    assert_eq!(format_reply(&proxied.call("SINTERCARD 2 absent missing").await), ":0");

    let client = Client::connect(Config::new([node.addresses().grpc.clone()])).await.unwrap();
    for (line, expected) in SCRIPT.iter().chain(SPLIT) {
        let args: Vec<Bytes> = line.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
        assert_eq!(format_reply(&client.call_raw(&args, TIMEOUT).await.unwrap()), *expected, "{line}");
    }
    node.shutdown().await.unwrap();
}
