//! Lets a test drive one Rust client while it stops and starts nodes. Each input line is `ID OPERATION ARGUMENT...`, and runs in
//! a task of its own. Each output line is `ID RESULT`.
//!
//! usage: shell GRPC_ADDRESS
//!
//! | operation | result |
//! |---|---|
//! | `call COMMAND...` | The reply or the error. Only the length of a long string is shown. |
//! | `subscribe CHANNEL` | `subscribed`, and then one line for each event. |
//! | `begin ADDRESS TOKEN`, `end ADDRESS TOKEN` | The token of the backup lease, or the gRPC status. |

use predis_client::{
    Client, Command, Config, Event, Reply, Topic, connect_admin,
    deps::predis_proto::admin::{BeginBackupRequest, EndBackupRequest, backup_client::BackupClient},
};
use std::{error::Error, time::Duration};

const DEADLINE: Duration = Duration::from_secs(60);

type Outcome = Result<String, Box<dyn Error + Send + Sync>>;

async fn call(client: &Client, name: &str, args: &[&str]) -> Outcome {
    Ok(match client.call(&args.iter().fold(Command::new(name), Command::arg)).await? {
        Reply::Bulk(value) if value.len() > 100 => format!("{} bytes", value.len()),
        Reply::Bulk(value) => String::from_utf8_lossy(&value).into_owned(),
        reply => format!("{reply:?}"),
    })
}

async fn subscribe(client: &Client, id: &str, channel: &str) -> Outcome {
    let mut subscriber = client.subscribe([Topic::channel(channel)]).await?;
    println!("{id} subscribed");
    while let Some(event) = subscriber.next_event().await {
        match event {
            Event::Message(message) => println!("{id} {}", String::from_utf8_lossy(&message.payload)),
            Event::Gap => println!("{id} gap"),
            _ => println!("{id} disconnected"),
        }
    }
    Ok("ended".to_owned())
}

async fn lease(operation: &str, address: &str, token: u64) -> Outcome {
    let mut backup = BackupClient::new(connect_admin(address, None, None, DEADLINE).await?);
    let result = if operation == "begin" {
        backup.begin(BeginBackupRequest { restore: false, token }).await.map(|reply| reply.get_ref().token)
    } else {
        backup.end(EndBackupRequest { restore: false, token }).await.map(|_| token)
    };
    Ok(result.map_or_else(|status| format!("{:?}", status.code()), |token| token.to_string()))
}

async fn execute(client: Client, line: String) {
    let (id, request) = line.split_once(' ').unwrap_or((&line, ""));
    let outcome = match request.split(' ').collect::<Vec<_>>()[..] {
        ["call", name, ref args @ ..] => call(&client, name, args).await,
        ["subscribe", channel] => subscribe(&client, id, channel).await,
        [operation @ ("begin" | "end"), address, token] => match token.parse() {
            Ok(token) => lease(operation, address, token).await,
            Err(error) => Err(Box::from(error)),
        },
        _ => Err("unknown operation".into()),
    };
    println!("{id} {}", outcome.unwrap_or_else(|error| format!("error: {error}")));
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let seed = std::env::args().nth(1).ok_or("usage: shell GRPC_ADDRESS")?;
    let client = Client::connect(Config::new([seed]).deadline(DEADLINE)).await?;
    for line in std::io::stdin().lines() {
        tokio::spawn(execute(client.clone(), line?));
    }
    Ok(())
}
