//! The traffic that an instrumented binary is trained on.
//!
//! The compiler optimises code for size if the training never reaches it. So the traffic is wider than the published benchmark:
//! it also has misses, expiry, eviction, small collections, transactions, Pub/Sub, the proxy endpoint and replication.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use predis_resp::encode_pipeline;

use super::nodes::{Connection, Node};

const CONNECTIONS: usize = 50;

/// The pipeline depths, each with the number of pipelines that a connection sends for each unit of a mix's weight.
const DEPTHS: [(usize, usize); 3] = [(1, 40), (16, 10), (64, 2)];

/// The time for a second node to receive its replicas. Requests may be redirected until then.
const REBALANCING: Duration = Duration::from_secs(10);

/// The scripts. A template names one by its digest.
const SCRIPTS: [&str; 2] = [
    "local n = redis.call('INCR', KEYS[1]) redis.call('PEXPIRE', KEYS[1], ARGV[1]) return n",
    "redis.call('HSET', KEYS[1], 'data', cjson.encode({ARGV[1]})) return redis.call('HGETALL', KEYS[1])",
];

/// Commands that are sent in turn. In a template, `#N` at the end of a word becomes a random number below N, and the word `@N`
/// becomes a value of up to N bytes.
struct Mix {
    weight: usize,
    templates: &'static [&'static str],
}

const CACHE: Mix = Mix {
    weight: 8,
    templates: &[
        "SET key:#200000 @128",
        "GET key:#200000",
        "GET key:#2000",
        "SET session:#200000 @4000 PX 5000",
        "GET session:#200000",
    ],
};

const COLLECTIONS: Mix = Mix {
    weight: 4,
    templates: &[
        "HSET hash field:#50000 @16",
        "HGET hash field:#50000",
        "HSET user:#5000 field:#10 @32",
        "HINCRBY user:#5000 visits 1",
        "HGETALL user:#5000",
        "SADD set member:#50000",
        "SISMEMBER set member:#50000",
        "SADD tags:#5000 tag:#30",
        "SREM tags:#5000 tag:#30",
        "ZADD board #100000 player:#50000",
        "ZSCORE board player:#50000",
        "ZRANGE board 0 9 WITHSCORES",
        "ZADD recent:#2000 #100000 item:#30",
        "ZREM recent:#2000 item:#30",
        "LPUSH queue @64",
        "RPUSH queue @64",
        "RPOP queue",
        "LPUSH log:#2000 @64",
        "LPOP log:#2000",
        "LRANGE log:#2000 0 9",
        "XADD events MAXLEN ~ 1000 * type @16",
        "XRANGE events - + COUNT 3",
    ],
};

const MIXES: [Mix; 8] = [
    Mix { weight: 10, templates: &["SET key:#200000 @128"] },
    Mix { weight: 16, templates: &["GET key:#200000"] },
    CACHE,
    Mix {
        weight: 2,
        templates: &[
            "INCR count:#10000",
            "EXPIRE count:#10000 5",
            "TTL count:#10000",
            "EXISTS key:#200000",
            "DEL key:#200000",
            "SET lock:#1000 @16 NX EX 2",
            "MSET {a}:#1000 @64 {a}:#1000 @64",
            "MGET {a}:#1000 {a}:#1000 {a}:#1000 {a}:#1000 {a}:#1000 {a}:#1000 {a}:#1000 {a}:#1000",
        ],
    },
    COLLECTIONS,
    Mix {
        weight: 3,
        templates: &[
            "EVALSHA f47b333a3bd0cd0a009a083fe24adc7102e4a31d 1 limit:#50000 60000",
            "EVALSHA 420d377299a39cd8284e99cf8789a4fe7549688a 1 job:#5000 @64",
        ],
    },
    Mix { weight: 1, templates: &["MULTI", "INCR {b}:#1000", "SET {b}:last @64", "EXEC"] },
    Mix { weight: 1, templates: &["PUBLISH news:#100 @64", "PING"] },
];

/// Runs the traffic against nodes of `binary`, whose files go into `folder`. Returns the files with their counts.
pub(super) fn run(binary: &Path, folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut traffic = Traffic { random: 1 };

    eprintln!("dist: a node with free memory");
    let node = Node::start(binary, folder.join("single"), "1gb", None)?;
    for script in SCRIPTS {
        Connection::open(node.cluster_port)?.call(&["SCRIPT", "LOAD", script])?;
    }
    for mix in &MIXES {
        traffic.send(node.cluster_port, mix)?;
    }
    traffic.send_large_values_and_messages(node.cluster_port)?;
    let single = node.stop()?;

    eprintln!("dist: a node that evicts");
    let node = Node::start(binary, folder.join("full"), "32mb", None)?;
    traffic.send(node.cluster_port, &CACHE)?;
    let full = node.stop()?;

    eprintln!("dist: two nodes that replicate, behind the proxy endpoint");
    let first = Node::start(binary, folder.join("first"), "1gb", None)?;
    let second = Node::start(binary, folder.join("second"), "1gb", Some(&first))?;
    std::thread::sleep(REBALANCING);
    traffic.send(first.proxy_endpoint, &Mix { weight: 3, ..CACHE })?;
    traffic.send(second.proxy_endpoint, &Mix { weight: 1, ..COLLECTIONS })?;
    Ok(vec![single, full, second.stop()?, first.stop()?])
}

/// Generates commands from a fixed seed.
struct Traffic {
    random: u64,
}

impl Traffic {
    /// Sends a mix at each depth. All connections have requests in flight at once.
    fn send(&mut self, addr: SocketAddr, mix: &Mix) -> anyhow::Result<()> {
        let mut connections =
            (0..CONNECTIONS).map(|_| Connection::open(addr)).collect::<Result<Vec<_>, _>>()?;
        let mut templates = mix.templates.iter().cycle();
        for (depth, pipelines) in DEPTHS {
            for _ in 0..pipelines * mix.weight {
                // All connections send the same commands in the same order, so each gets whole transactions.
                let pipeline: Vec<&str> = templates.by_ref().take(depth).copied().collect();
                for connection in &mut connections {
                    connection.send(&self.expand(&pipeline)?)?;
                }
                for connection in &mut connections {
                    for template in &pipeline {
                        connection.skip_reply().with_context(|| format!("training with `{template}`"))?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Trains what a mix cannot: values that exceed the socket's buffers, subscribers and blocked clients.
    fn send_large_values_and_messages(&mut self, addr: SocketAddr) -> anyhow::Result<()> {
        let mut client = Connection::open(addr)?;
        for template in ["SET large:#10 @2000000", "GET large:#10"].repeat(100) {
            client.send(&self.expand(&[template])?)?;
            client.skip_reply()?;
        }
        let mut subscriber = Connection::open(addr)?;
        subscriber.call(&["SUBSCRIBE", "channel"])?;
        let mut worker = Connection::open(addr)?;
        for _ in 0..5000 {
            worker.send(&self.expand(&["BLPOP jobs 0"])?)?;
            client.call(&["PUBLISH", "channel", "message"])?;
            subscriber.skip_reply()?;
            client.call(&["RPUSH", "jobs", "job"])?;
            worker.skip_reply()?;
        }
        Ok(())
    }

    /// Returns the encoded commands for these templates.
    fn expand(&mut self, templates: &[&str]) -> anyhow::Result<Vec<u8>> {
        let mut commands = Vec::new();
        for template in templates {
            let args = template.split(' ').map(|word| self.expand_word(word));
            commands.push(args.collect::<anyhow::Result<Vec<_>>>()?);
        }
        Ok(encode_pipeline(&commands).into())
    }

    fn expand_word(&mut self, word: &str) -> anyhow::Result<String> {
        Ok(if let Some(limit) = word.strip_prefix('@') {
            "v".repeat(1 + self.below(limit.parse()?))
        } else if let Some((prefix, limit)) = word.split_once('#') {
            format!("{prefix}{:08}", self.below(limit.parse()?))
        } else {
            word.to_owned()
        })
    }

    /// Returns a number below `limit`, from the high bits of Knuth's linear congruential generator.
    fn below(&mut self, limit: usize) -> usize {
        self.random =
            self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) as usize % limit
    }
}
