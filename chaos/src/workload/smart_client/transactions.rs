//! Transactions on the keys that the clients of `pairs` also use, and pipelines that read their own writes.

use super::application::{Application, pause};
use crate::{
    oracle::Observed,
    workload::common::{now, text},
};
use predis_client::{CallError, Client, Command};
use predis_resp::parse_integer;
use predis_types::{Rng, SplitMix64};

pub(super) async fn run(application: Application, client: Client, mut rng: SplitMix64) {
    for round in (0u64..).take_while(|_| !application.should_stop()) {
        pause(&mut rng, 1..20).await;
        let name = format!("{{pair-{}}}", rng.below(super::super::pairs::PAIRS));
        let value = format!("{}-{round}", application.who);
        let observed = match rng.below(3) {
            0 => count(&client, &name).await,
            1 => swap_pair(&client, name, &value).await,
            _ => Ok(read_own_write(&client, value).await),
        };
        if let Ok(Some(observed)) = observed {
            application.observe(observed);
        }
    }
}

/// Increments a counter, unless another client does so first.
async fn count(client: &Client, name: &str) -> Result<Option<Observed>, CallError> {
    let key = format!("{name}n");
    let started = now();
    let transaction = client.watch([&key]).await?;
    let before = transaction.client().get(&key).await?;
    let number = before.and_then(|text| parse_integer(&text)).unwrap_or(0) + 1;
    let replies = transaction.exec(&[Command::new("SET").arg(&key).number(number)]).await?;
    Ok(replies.map(|_| Observed::Counted { started, key, number: number.unsigned_abs() }))
}

/// Replaces both keys of a pair, and returns their previous values.
async fn swap_pair(client: &Client, name: String, value: &str) -> Result<Option<Observed>, CallError> {
    let swaps = ["a", "b"].map(|suffix| Command::new("GETSET").arg(format!("{name}{suffix}")).arg(value));
    let replies = client.transaction().exec(&swaps).await?.unwrap_or_default();
    let [one, other] = &replies[..] else { return Ok(None) };
    Ok(Some(Observed::PairRead { name, values: [text(one), text(other)] }))
}

/// Writes a key twice and reads it in one pipeline. The read must return the second value.
async fn read_own_write(client: &Client, value: String) -> Option<Observed> {
    let key = "pipelined";
    let commands = [
        Command::new("SET").arg(key).arg("overwritten"),
        Command::new("SET").arg(key).arg(&value),
        Command::new("GET").arg(key),
        Command::new("WAIT").number(1).number(100),
    ];
    let results = client.pipeline(&commands).await;
    let [Ok(_), Ok(_), Ok(read), _] = &results[..] else { return None };
    Some(Observed::PairRead { name: key.to_owned(), values: [Some(value), text(read)] })
}
