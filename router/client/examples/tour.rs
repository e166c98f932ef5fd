//! Shows pipelines, WAIT, transactions, subscriptions and the scan.
//!
//! ```sh
//! cargo run -p predis-client --example tour -- 127.0.0.1:7201
//! ```

use predis_client::{CallError, Client, Command, Config, Event, Topic};

#[tokio::main]
async fn main() -> Result<(), CallError> {
    let client = Client::connect(Config::new(std::env::args().skip(1))).await?;
    client.del(["visits", "{cart:7}:items"]).await?;
    pipeline(&client).await?;
    transaction(&client).await?;
    subscription(&client).await?;
    scan(&client).await?;
    if let Err(error) = client.call(&Command::new("SELECT").number(1)).await {
        println!("{error}");
    }
    Ok(())
}

async fn pipeline(client: &Client) -> Result<(), CallError> {
    let commands = [
        Command::new("INCR").arg("visits"),
        Command::new("EXPIRE").arg("visits").number(60),
        Command::new("WAIT").number(1).number(1000),
    ];
    println!("{:?}", client.pipeline(&commands).await);
    Ok(())
}

async fn transaction(client: &Client) -> Result<(), CallError> {
    let add = [Command::new("RPUSH").arg("{cart:7}:items").arg("book")];

    let transaction = client.watch(["{cart:7}:state"]).await?;
    client.set("{cart:7}:state", "open").await?;
    println!("changed: {:?}", transaction.exec(&add).await?);

    let transaction = client.watch(["{cart:7}:state"]).await?;
    if transaction.client().get("{cart:7}:state").await?.is_some_and(|state| state == "open") {
        println!("unchanged: {:?}", transaction.exec(&add).await?);
    }
    Ok(())
}

async fn subscription(client: &Client) -> Result<(), CallError> {
    let mut subscriber = client.subscribe([Topic::pattern("news.*"), Topic::sharded("orders")]).await?;
    println!("receivers: {}", client.publish("news.sport", "2:1").await?);
    client.call(&Command::new("SPUBLISH").arg("orders").arg("book")).await?;
    for _ in 0..2 {
        match subscriber.next_event().await {
            Some(Event::Message(message)) => println!("{:?}: {:?}", message.channel, message.payload),
            other => println!("{other:?}"),
        }
    }
    Ok(())
}

async fn scan(client: &Client) -> Result<(), CallError> {
    let mut keys = client.scan().matching("{cart:*").of_type("list");
    while let Some(key) = keys.next_key().await {
        println!("{:?}", key?);
    }
    Ok(())
}
