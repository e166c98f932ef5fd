//! Measures one client against a cluster: tasks alternate SET and GET of 100 bytes over 10,000 keys, each waiting for its reply.
//! Prints one line of JSON.
//!
//! usage: versus predis|predis-redis-rs|redis-rs|fred RESP_ADDRESS GRPC_ADDRESS TASKS SECONDS

use fred::prelude::{Builder, ClientLike, KeysInterface, ReconnectPolicy};
use predis_client::redis_rs::Connection;
use redis::{AsyncCommands, cluster::ClusterClient, cluster_async::ClusterConnection};
use std::time::{Duration, Instant};

const KEYS: usize = 10_000;
const VALUE: &[u8] = &[b'v'; 100];

/// A call that takes longer counts as an error. It is the Rust client's default deadline, and fred has none.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone)]
enum Contender {
    Predis(predis_client::Client),
    Adapter(Connection),
    RedisRs(ClusterConnection),
    Fred(fred::clients::Client),
}

impl Contender {
    async fn connect(name: &str, resp: &str, grpc: &str) -> Result<Contender, Box<dyn std::error::Error>> {
        let predis = || predis_client::Client::connect(predis_client::Config::new([grpc]));
        Ok(match name {
            "predis" => Contender::Predis(predis().await?),
            "predis-redis-rs" => Contender::Adapter(predis().await?.into()),
            "redis-rs" => Contender::RedisRs(
                ClusterClient::new([format!("redis://{resp}")])?.get_async_connection().await?,
            ),
            "fred" => {
                let config = fred::prelude::Config::from_url_clustered(&format!("redis-cluster://{resp}"))?;
                let client = Builder::from_config(config)
                    .set_policy(ReconnectPolicy::new_constant(0, 100))
                    .with_performance_config(|performance| performance.default_command_timeout = TIMEOUT)
                    .build()?;
                client.init().await?;
                Contender::Fred(client)
            }
            _ => return Err(format!("unknown client {name}").into()),
        })
    }

    /// Returns true if the command succeeded.
    async fn call(&mut self, key: &str, is_write: bool) -> bool {
        type Found = Option<Vec<u8>>;
        match (self, is_write) {
            (Contender::Predis(client), true) => client.set(key, VALUE).await.is_ok(),
            (Contender::Predis(client), false) => client.get(key).await.is_ok(),
            (Contender::Adapter(client), true) => client.set::<_, _, ()>(key, VALUE).await.is_ok(),
            (Contender::Adapter(client), false) => client.get::<_, Found>(key).await.is_ok(),
            (Contender::RedisRs(client), true) => client.set::<_, _, ()>(key, VALUE).await.is_ok(),
            (Contender::RedisRs(client), false) => client.get::<_, Found>(key).await.is_ok(),
            (Contender::Fred(client), true) => {
                client.set::<(), _, _>(key, VALUE, None, None, false).await.is_ok()
            }
            (Contender::Fred(client), false) => client.get::<fred::types::Value, _>(key).await.is_ok(),
        }
    }
}

/// What one task has seen.
#[derive(Default)]
struct Tally {
    commands: u64,
    errors: u64,
    /// The longest time between two successes.
    longest_pause: Duration,
}

async fn work(mut contender: Contender, task: usize, until: Instant) -> Tally {
    let mut tally = Tally::default();
    let mut succeeded_at = Instant::now();
    for step in 0usize.. {
        let key = format!("key:{}", (task * 7919 + step / 2) % KEYS);
        let has_succeeded = contender.call(&key, step.is_multiple_of(2)).await;
        let now = Instant::now();
        tally.longest_pause = tally.longest_pause.max(now - succeeded_at);
        if has_succeeded {
            tally.commands += 1;
            succeeded_at = now;
        } else {
            tally.errors += 1;
        }
        if now >= until {
            break;
        }
    }
    tally
}

/// Returns the CPU time of this process, which Linux counts in hundredths of a second.
fn cpu_seconds() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").expect("this is Linux");
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    fields.skip(11).take(2).filter_map(|ticks| ticks.parse::<f64>().ok()).sum::<f64>() / 100.0
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, name, resp, grpc, tasks, seconds] = &args[..] else {
        return Err("usage: versus CLIENT RESP_ADDRESS GRPC_ADDRESS TASKS SECONDS".into());
    };
    let contender = Contender::connect(name, resp, grpc).await?;
    let cpu_before = cpu_seconds();
    let started = Instant::now();
    let until = started + Duration::from_secs(seconds.parse()?);
    let workers: tokio::task::JoinSet<Tally> =
        (0..tasks.parse()?).map(|task| work(contender.clone(), task, until)).collect();
    let tallies = workers.join_all().await;
    let commands = tallies.iter().map(|tally| tally.commands).sum::<u64>() as f64;
    println!(
        r#"{{"per_second": {}, "cpu_us": {}, "errors": {}, "longest_pause_s": {}}}"#,
        commands / started.elapsed().as_secs_f64(),
        (cpu_seconds() - cpu_before) * 1e6 / commands.max(1.0),
        tallies.iter().map(|tally| tally.errors).sum::<u64>(),
        tallies.iter().map(|tally| tally.longest_pause).max().unwrap_or_default().as_secs_f64(),
    );
    Ok(())
}
