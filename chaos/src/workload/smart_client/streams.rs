//! A reader blocks in `XREAD $`, and an entry is added while it waits. Sometimes its connection breaks just before that.

use super::{
    application::{Application, pause},
    link::Link,
};
use crate::{oracle::Observed, workload::common::now};
use predis_client::{Client, Command, Reply};
use predis_types::{Rng, SplitMix64};
use std::time::Duration;

pub(super) const READERS: u64 = 3;

/// The timeout of each read.
const BLOCK: Duration = Duration::from_secs(4);

pub(super) async fn run(application: Application, writer: Client, reader: u64, mut rng: SplitMix64) {
    let link = Link::default();
    let client = application.connect(&link, None, &mut rng).await;
    let key = format!("stream-{reader}");
    let read =
        Command::new("XREAD").arg("BLOCK").number(BLOCK.as_millis() as i64).arguments(["STREAMS", &key, "$"]);
    while !application.should_stop() {
        pause(&mut rng, 1..20).await;
        let started = now();
        // An entry is new to the reader only if it is added after the client has resolved `$`.
        let sent = link.xread_sent();
        let mut added_at = None;
        let add = async {
            sent.await;
            pause(&mut rng, 20..400).await;
            if rng.below(4) == 0 {
                link.interrupt(Duration::from_millis(100));
            }
            added_at = writer.xadd(&key, &[("field", "value")]).await.ok().map(|_| now());
            std::future::pending().await
        };
        let result = tokio::select! {
            biased;
            result = client.call(&read) => result,
            result = add => result,
        };
        if let Ok(reply) = result {
            let was_added_in_time = added_at.is_some_and(|at| at < started + BLOCK);
            let got_entry = reply != Reply::Null;
            application.observe(Observed::StreamRead {
                started,
                key: key.clone(),
                was_added_in_time,
                got_entry,
            });
        }
    }
}
