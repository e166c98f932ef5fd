//! Sends the same random commands, pipelines and transactions through redis-rs to Redis, and through the Rust client to a cluster.
//! Fails at the first difference.
//!
//! usage: differential REDIS_ADDRESS GRPC_ADDRESS SEED ROUNDS

use predis_client::{Client, Config, Rng, SplitMix64, redis_rs::Connection};
use redis::{AsyncCommands, Cmd, RedisError, RedisResult, Script, Value, aio::ConnectionLike};

/// Commands whose replies have a defined order. `K` is a key and `X` a key in any slot, `M` a member and `N` a small number. A letter
/// after `K` selects the key's usual type.
const COMMANDS: &str = "GET Ks, SET Ks M, SET Ks N GET, SET Ks M NX, SETNX Ks N, APPEND Ks M, INCRBY Ks N, INCRBYFLOAT Ks 0.5, \
    GETRANGE Ks N N, GETDEL Ks, STRLEN Ks, SETBIT Ks 9 1, BITCOUNT Ks, MGET X X X, MSET X M X N, DEL X X, EXISTS X X, TYPE Kl, \
    EXPIRE Ks 9000, PERSIST Ks, RENAME Ks Ks, COPY Kl Kl, LPUSH Kl M N, RPUSH Kl M, LPOP Kl, RPOP Kl 2, LRANGE Kl 0 -1, \
    LINDEX Kl N, LSET Kl N M, LREM Kl N M, LMOVE Kl Kl LEFT RIGHT, LPOS Kl M, HSET Kh M N, HGET Kh M, HMGET Kh M M, HDEL Kh M, \
    HINCRBY Kh M N, HLEN Kh, SADD Kt M N, SREM Kt M, SMISMEMBER Kt M M, SCARD Kt, SINTERSTORE Kt Kt Kt, SORT Kt ALPHA, \
    ZADD Kz N M, ZINCRBY Kz 1.5 M, ZSCORE Kz M, ZMSCORE Kz M M, ZRANK Kz M WITHSCORE, ZRANGE Kz 0 -1 WITHSCORES, ZPOPMIN Kz, \
    ZPOPMAX Kz 2, ZREM Kz M, ZUNION 2 Kz Kz WITHSCORES, ZMPOP 1 Kz MIN, XADD Kx 1-* M N, XRANGE Kx - +, XLEN Kx, \
    XREAD STREAMS Kx 0, PFADD Kp M, PFCOUNT Kp, PING, ECHO M";

/// Commands that a transaction within one slot cannot have.
const OUTSIDE_TRANSACTIONS: &str = "DBSIZE, NOSUCHCOMMAND M, GET, BLPOP Kl 0.001";

struct Generator(SplitMix64);

impl Generator {
    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.0.below(choices.len() as u64) as usize]
    }

    /// Returns a random command. In a transaction, all keys have the tag `fixed_tag`.
    fn command(&mut self, fixed_tag: Option<u64>) -> Cmd {
        let is_outside = fixed_tag.is_none() && self.0.below(30) == 0;
        let templates: Vec<&str> =
            if is_outside { OUTSIDE_TRANSACTIONS } else { COMMANDS }.split(", ").collect();
        let tag = fixed_tag.unwrap_or_else(|| self.0.below(6));
        let mut command = Cmd::new();
        for word in self.pick(&templates).split(' ') {
            command.arg(match word {
                "M" => self.pick(&["a", "b", "c", "", "é\r\n"]).to_owned(),
                "N" => (self.0.below(7) as i64 - 2).to_string(),
                "X" => format!("{{{}}}s{}", fixed_tag.unwrap_or_else(|| self.0.below(6)), self.0.below(2)),
                _ if word.len() == 2 && word.starts_with('K') => {
                    // Some commands meet a key of the wrong type.
                    let is_mixed = self.0.below(40) == 0 && word != "Kp";
                    let kind = if is_mixed { self.pick(&["s", "l", "h"]) } else { &word[1..] };
                    format!("{{{tag}}}{kind}{}", self.0.below(2))
                }
                _ => word.to_owned(),
            });
        }
        command
    }
}

/// What a program can match on: a value, or an error's kind and code.
fn outcome(result: RedisResult<Value>) -> String {
    format!("{:?}", result.map_err(|error| (error.kind(), error.code().map(str::to_owned))))
}

/// Makes one random call, and returns its description and outcome.
async fn step(connection: &mut impl ConnectionLike, generator: &mut Generator) -> (String, String) {
    let kind = generator.0.below(10);
    if kind < 6 {
        let command = generator.command(None);
        return (text(&command.get_packed_command()), outcome(command.query_async(connection).await));
    }
    if kind == 6 {
        let script = Script::new("return {redis.call('INCR', KEYS[1]), ARGV[1], false, 1.5}");
        let key = format!("counter:{}", generator.0.below(9));
        return ("a script".to_owned(), outcome(script.key(key).arg("x").invoke_async(connection).await));
    }
    let tag = (kind == 7).then(|| generator.0.below(6));
    let mut pipeline = redis::pipe();
    pipeline.ignore_errors();
    if let Some(tag) = tag {
        pipeline.atomic();
        // The connection's own write to a watched key aborts the transaction too.
        let watched = format!("{{{tag}}}watched");
        redis::cmd("WATCH").arg(&watched).exec_async(connection).await.expect("WATCH succeeds");
        if generator.0.below(3) == 0 {
            redis::cmd("INCR").arg(&watched).exec_async(connection).await.expect("INCR succeeds");
        }
    }
    for _ in 0..=generator.0.below(20) {
        pipeline.add_command(generator.command(tag));
    }
    (text(&pipeline.get_packed_pipeline()), outcome(pipeline.query_async(connection).await))
}

fn text(packed: &[u8]) -> String {
    let packed = String::from_utf8_lossy(packed);
    packed.split("\r\n").filter(|line| !line.starts_with('$')).collect::<Vec<_>>().join(" ")
}

/// Lists all keys with redis-rs's iterator, which passes its cursor in a special way.
async fn all_keys(connection: &mut (impl ConnectionLike + Send + Sync)) -> RedisResult<Vec<String>> {
    let mut keys = Vec::new();
    let mut scan = connection.scan().await?;
    while let Some(key) = scan.next_item().await {
        keys.push(key?);
    }
    keys.sort();
    keys.dedup();
    Ok(keys)
}

#[tokio::main]
async fn main() -> Result<(), RedisError> {
    let args: Vec<String> = std::env::args().collect();
    let [_, redis_address, grpc_address, seed, rounds] = &args[..] else {
        panic!("usage: differential REDIS_ADDRESS GRPC_ADDRESS SEED ROUNDS")
    };
    let [seed, rounds] = [seed, rounds].map(|number| number.parse::<u64>().expect("a number"));
    for (protocol, near_cache_bytes) in [("resp2", None), ("resp3", None), ("resp2", Some(1 << 20))] {
        let peer = redis::Client::open(format!("redis://{redis_address}/?protocol={protocol}"))?;
        let mut expected = peer.get_multiplexed_async_connection().await?;
        let config = near_cache_bytes.into_iter().fold(Config::new([grpc_address]), Config::near_cache);
        let connection = Connection::new(Client::connect(config).await?);
        let mut actual = if protocol == "resp3" { connection.resp3() } else { connection };
        redis::cmd("FLUSHALL").exec_async(&mut expected).await?;
        redis::cmd("FLUSHALL").exec_async(&mut actual).await?;

        let mut for_redis = Generator(SplitMix64::new(seed));
        let mut for_predis = Generator(SplitMix64::new(seed));
        for round in 0..rounds {
            let (call, from_redis) = step(&mut expected, &mut for_redis).await;
            let (_, from_predis) = step(&mut actual, &mut for_predis).await;
            assert_eq!(from_predis, from_redis, "{protocol}, round {round}: {call}");
        }
        assert_eq!(all_keys(&mut actual).await?, all_keys(&mut expected).await?);
        println!("{protocol}, near cache {near_cache_bytes:?}: {rounds} equal results");
    }
    Ok(())
}
