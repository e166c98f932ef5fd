//! Uses the API of redis-rs on a cluster. Only the first two lines of `main` are specific to Predis.
//!
//! ```sh
//! cargo run -p predis-client --features redis --example redis_rs -- 127.0.0.1:7201
//! ```

use predis_client::{Client, Config, redis_rs::Connection};
use redis::{AsyncCommands, RedisResult, Script};

#[tokio::main]
async fn main() -> RedisResult<()> {
    let client = Client::connect(Config::new(std::env::args().skip(1))).await?;
    let mut connection = Connection::new(client);

    let () = connection.zadd_multiple("scores", &[(3, "red"), (5, "blue")]).await?;
    let best: Vec<(String, f64)> = connection.zrevrange_withscores("scores", 0, 0).await?;
    let (total,): (i64,) = redis::pipe()
        .atomic()
        .set("total", 40)
        .ignore()
        .incr("total", 2)
        .query_async(&mut connection)
        .await?;
    let script = Script::new("return redis.call('STRLEN', KEYS[1])");
    let digits: usize = script.key("total").invoke_async(&mut connection).await?;
    println!("{best:?} {total} {digits}");
    Ok(())
}
