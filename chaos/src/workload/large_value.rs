//! A client that writes one value which takes seconds to cross a link with limited bandwidth.

use super::{
    common::now,
    session::{Response, Session},
};
use crate::oracle::Oracle;
use predis_resp::Reply;
use predis_types::{Rng, SplitMix64, lock};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

const KEY: &str = "large-value";

/// Waits until the bandwidth is limited, and then writes a value of 4 to 6 MiB.
pub(super) async fn write(mut session: Session, seed: u64, oracle: Arc<Mutex<Oracle>>) {
    let size_bytes = (4 << 20) + SplitMix64::new(seed).below(2 << 20);
    let value = "v".repeat(size_bytes as usize);
    while !lock(&oracle).should_stop() {
        tokio::time::sleep(Duration::from_secs(1)).await;
        if !lock(&oracle).faults().contains_key("bandwidth") {
            continue;
        }
        // A write that timed out may have been executed, and repeating it would double the load on the link.
        match session.request(KEY, &["EXISTS", KEY]).await {
            Response::Reply(Reply::Integer(0)) => {
                session.request(KEY, &["SET", KEY, &value]).await;
            }
            Response::Reply(_) => {
                lock(&oracle).fault(now(), format!("large-value {size_bytes}"));
                return;
            }
            Response::Rejected | Response::Unknown => {}
        }
    }
}
