//! Runs published crates that take a redis-rs connection on the Rust client: a rate limiter, a session store, a lock and a queue.
//!
//! usage: published_crates GRPC_ADDRESS

use axeon::middleware::rate_limit::{Quota, RateLimitStore};
use axeon::session::{Record, SessionStore};
use predis_client::{Client, Config, redis_rs::Connection};
use qm_redis::{
    lock,
    work_queue::{Item, WorkQueue},
};
use redis::AsyncCommands;
use std::time::Duration;

type Outcome = Result<(), Box<dyn std::error::Error + Send + Sync>>;

async fn rate_limiter_and_sessions(connection: Connection) -> Outcome {
    let limiter = axeon_redis::RedisRateLimitStore::new(connection.clone());
    for expected in [true, true, false] {
        assert_eq!(limiter.check("client-1", &Quota::per_hour(2)).await?.allowed, expected);
    }

    let sessions = axeon_redis::RedisSessionStore::new(connection);
    let record = Record::from([("cart".to_owned(), "book".into())]);
    sessions.save("id", &record, Duration::from_secs(60)).await?;
    assert_eq!(sessions.load("id").await?, Some(record));
    sessions.delete("id").await?;
    assert_eq!(sessions.load("id").await?, None);
    Ok(())
}

async fn lock_and_queue(mut connection: Connection) -> Outcome {
    let held = lock::try_lock(&mut connection, "lock", 5_000).await?;
    assert!(lock::try_lock(&mut connection, "lock", 5_000).await.is_err());
    assert_eq!(lock::unlock(&mut connection, "lock", &held.id).await?, 1);

    let queue = WorkQueue::new("{jobs}".into());
    queue.add_item(&mut connection, &Item::from_string_data("job".into())).await?;
    let leased = queue.lease(&mut connection, Some(Duration::from_secs(1)), Duration::from_secs(30)).await?;
    assert!(queue.complete(&mut connection, &leased.expect("the queue has an item")).await?);
    Ok(())
}

/// Increments one counter from several tasks with redis-rs's own helper for optimistic transactions.
async fn concurrent_transactions(mut connection: Connection) -> Outcome {
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..40 {
        let increment = |mut connection: Connection, mut pipeline: redis::Pipeline| async move {
            let before: Option<i64> = connection.get("counter").await?;
            pipeline
                .set("counter", before.unwrap_or(0) + 1)
                .query_async::<Option<(String,)>>(&mut connection)
                .await
        };
        tasks.spawn(redis::aio::transaction_async(connection.clone(), &["counter"], increment));
    }
    for result in tasks.join_all().await {
        result?;
    }
    assert_eq!(connection.get::<_, i64>("counter").await?, 40);
    Ok(())
}

#[tokio::main]
async fn main() -> Outcome {
    let client = Client::connect(Config::new(std::env::args().skip(1)).near_cache(1 << 20)).await?;
    let connection = Connection::new(client);
    rate_limiter_and_sessions(connection.clone()).await?;
    lock_and_queue(connection.clone()).await?;
    concurrent_transactions(connection).await
}
