//! The clients of the scenarios with stalls. Unlike the others, they wait for as long as a reply takes.

use super::{
    session::{Login, Session, exchange_all, is_moved, open},
    tenant,
};
use crate::{
    address::{Names, PROXY_PORT, RESP_PORT},
    oracle::{Observed, Oracle},
};
use futures_util::future::join_all;
use predis_types::lock;
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::sleep;

const PAUSE: Duration = Duration::from_millis(40);

const BURST_WRITERS: u64 = 8;
const BURST_VALUES_EACH: u64 = 56;
const BURST_VALUE_BYTES: usize = 32 << 10;

/// Increments counters of an async and a quorum tenant on both ports of every node, and reports each error.
pub(super) async fn count(who: u64, names: Names, oracle: Arc<Mutex<Oracle>>) {
    let mut connections = Vec::new();
    for node in lock(&names).clone() {
        for port in [RESP_PORT, PROXY_PORT] {
            connections
                .extend([None, Some(tenant::QUORUM)].map(|login| count_at(who, node, port, login, &oracle)));
        }
    }
    join_all(connections).await;
}

async fn count_at(who: u64, node: u64, port: u16, login: Option<Login>, oracle: &Mutex<Oracle>) {
    let mut connection = None;
    for round in (0..).take_while(|_| !lock(oracle).should_stop()) {
        sleep(PAUSE).await;
        let Some(stream) = &mut connection else {
            connection = open(node, port, login).await.ok();
            continue;
        };
        let error = match exchange_all(stream, &[&["INCR", &format!("stall:{}", round % 32)]]).await {
            Ok(replies) if !replies[0].is_error() || is_moved(&replies[0]) => continue,
            Ok(replies) => format!("{:?}", replies[0]),
            Err(error) => error.to_string(),
        };
        connection = None;
        let user = login.map_or("default", |login| login.user);
        lock(oracle)
            .observe(who, Observed::ClientError(format!("{user} at node {node}, port {port}: {error}")));
    }
}

/// Writes a burst of large values once the bandwidth is limited.
pub(super) async fn write_burst(names: Names, seed: u64, oracle: Arc<Mutex<Oracle>>) {
    while !lock(&oracle).faults().contains_key("bandwidth") {
        if lock(&oracle).should_stop() {
            return;
        }
        sleep(PAUSE).await;
    }
    let value = "v".repeat(BURST_VALUE_BYTES);
    let write = async |writer: u64| {
        let mut session = Session::new(names.clone(), RESP_PORT, None, seed ^ writer);
        for number in 0..BURST_VALUES_EACH {
            let key = format!("burst:{writer}:{number}");
            session.request(&key, &["SET", &key, &value]).await;
        }
    };
    join_all((0..BURST_WRITERS).map(write)).await;
}
