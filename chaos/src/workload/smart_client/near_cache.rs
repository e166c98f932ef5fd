//! One client increments a counter, and another reads it through its near cache. The reader's connections sometimes stall for
//! longer than it may trust its cache.

use super::{
    application::{Application, pause},
    link::Link,
};
use crate::{oracle::Observed, workload::common::now};
use predis_client::{Client, NearSettings};
use predis_resp::parse_integer;
use predis_types::SplitMix64;
use std::time::Duration;

/// The near cache's bound on staleness. It is shorter than the default, so that faults outlast it.
pub(crate) const TRUST: Duration = Duration::from_millis(600);

const KEY: &str = "near-counter";

pub(super) async fn run(application: Application, writer: Client, mut rng: SplitMix64) {
    let link = Link::default();
    let near =
        NearSettings { under_quorum: true, heartbeat: TRUST / 3, trust: TRUST, ..NearSettings::default() };
    let reader = application.connect(&link, Some(near), &mut rng).await;
    let write = async {
        while !application.should_stop() {
            tokio::time::sleep(Duration::from_millis(100)).await;
            if let Ok(number) = writer.incr(KEY, 1).await {
                application.observe(Observed::NearWritten { number });
            }
        }
    };
    // Two tasks read, so that one joins the other's request.
    let read = async |interval_ms| {
        while !application.should_stop() {
            tokio::time::sleep(Duration::from_millis(interval_ms)).await;
            let started = now();
            if let Ok(value) = reader.get(KEY).await {
                let number = value.and_then(|text| parse_integer(&text)).unwrap_or(0);
                application.observe(Observed::NearRead { started, key: KEY.to_owned(), number });
            }
        }
    };
    let stall = async {
        while !application.should_stop() {
            pause(&mut rng, 1_000..3_000).await;
            link.stall(2 * TRUST);
        }
    };
    tokio::join!(biased; write, read(11), read(17), stall);
}
