//! What the cluster is asked to do while faults happen.
//!
//! ```text
//! clients 0..3   keys: one writer each           default tenant, async     no-lost-data
//!         3..6   registers: keys that they share       tenant q, quorum    linearizable
//!         6      journal: keys written once            tenant q, quorum    durable
//!         7      deadlines: keys that expire           tenant q, quorum    expiry
//!         8, 9   replica_reads: READONLY reads         tenant q, quorum    staleness, committed-copies, recovered
//!         10     cache: keys written once, evicted     tenant c, quorum    durable
//!         11, 12 pairs: keys written in transactions   tenant q, quorum    transactions
//!         13, 14 queue: one adds, one waits and takes  tenant q, quorum    queue
//!         15..19 transfers: transactions across slots  default tenant, async     isolation
//!         19, 20 lists: numbers appended once          default tenant, and q     log-durable, replicas-equal
//!         21     journal: large keys in one partition  tenant q, quorum    durable, log-durable
//!         22     large_value: one value of several MiB default tenant, async     remote-catches-up
//!         23     smart_client: an application          tenant q, quorum    stream-skips-nothing, near-cache-bounded, gaps-reported
//!         24, 25 transfers: by script                  default tenant, async     isolation
//!         26..32 moves: elements moved and popped      default tenant, async     moves
//!         32     search: JSON documents and an index   tenant q, quorum    search-agrees
//!         33, 34 stalls: counters, and a write burst   default tenant, and q     no-error-in-stall
//!         35..38 counters: scripts on private keys     default tenant, async     scripts-finish
//! inside nodes   metadata, models, restore; and one of them makes the tenants
//! ```
//! [`clients`] selects those that a layout needs, and [`client`] chooses the port and tenant of each.

mod common;
mod counters;
mod deadlines;
mod journal;
mod keys;
mod large_value;
mod lists;
mod metadata;
mod models;
mod moves;
mod pairs;
mod queue;
mod registers;
mod replica_reads;
mod restore;
mod search;
mod session;
mod settings;
mod smart_client;
mod stalls;
mod tenant;
mod transfers;

pub(crate) use lists::async_lists;
pub use metadata::metadata;
pub use queue::QUEUE;
pub(crate) use smart_client::TRUST as NEAR_CACHE_TRUST;
pub(crate) use tenant::CACHE_NAME;
pub(crate) use transfers::BOOK_PERIOD;

use crate::{
    address::{Names, PROXY_PORT, RESP_PORT},
    layout::{CacheUse, Layout, Lists, Transfers},
    oracle::Oracle,
};
use predis_types::mix64;
use session::Session;
use std::sync::{Arc, Mutex};

/// The numbers of the clients that a layout needs.
pub(crate) fn clients(layout: &Layout) -> impl Iterator<Item = u64> + use<> {
    let (has_regions, has_cache) = (!layout.regions.is_empty(), layout.cache_bytes.is_some());
    let count = if layout.is_async_only { 3 } else { 38 };
    let has_log = layout.log.is_on();
    let has_lists = layout.lists != Lists::None;
    let has_large_value = layout.has_large_value;
    let has_smart_client = layout.has_smart_client;
    let is_only_stalled = layout.is_only_stalled;
    let has_counters = layout.has_counters;
    let has_search = layout.has_search;
    let has_transfers = layout.transfers != Transfers::None;
    let is_interactive = layout.has_interactive_transactions;
    // A failover may lose an acknowledged push or pop, so jobs can only be checked where nothing fails.
    let has_jobs = is_interactive && layout.transfers == Transfers::WithoutFailures;
    (0..count).filter(move |client| match client {
        8 | 9 => has_regions,
        10 => has_cache,
        15..19 => has_transfers,
        19 | 20 => has_lists,
        21 => has_log,
        22 => has_large_value,
        23 => has_smart_client,
        24..29 => is_interactive,
        29..32 => has_jobs,
        32 => has_search,
        33 | 34 => is_only_stalled,
        35..38 => has_counters,
        _ => true,
    })
}

/// Runs one client until the workloads stop and it has read its writes back.
pub(crate) async fn client(client: u64, layout: Layout, names: Names, seed: u64, oracle: Arc<Mutex<Oracle>>) {
    let who = 1000 + client;
    let cache_use = layout.cache_use;
    let proxied = matches!(client, 2 | 5 | 12 | 14..19 | 24..);
    let port = if proxied { PROXY_PORT } else { RESP_PORT };
    let login = match client {
        0..3 | 15..20 | 22 | 24..32 | 35..38 => None,
        10 => Some(tenant::CACHE),
        13 | 14 if cache_use == CacheUse::Jobs => Some(tenant::CACHE),
        _ => Some(tenant::QUORUM),
    };
    let session = Session::new(names.clone(), port, login, mix64(seed ^ 1));
    match client {
        0..3 => keys::keys(who, session, seed, oracle).await,
        6 => journal::journal(who, session, journal::KEPT, seed, oracle).await,
        10 if cache_use == CacheUse::Even => {
            journal::journal(who, session, journal::EVICTED, seed, oracle).await
        }
        10 => journal::journal(who, session, journal::SKEWED, seed, oracle).await,
        7 => {
            // With the log, some keys must outlive an outage of the whole cluster.
            let ttl_range_ms = if layout.log.is_on() { 6_000 } else { 3_000 };
            deadlines::deadlines(who, session, ttl_range_ms, seed, oracle).await
        }
        13 => queue::add(who, session, seed, oracle).await,
        14 => queue::take(who, session, cache_use == CacheUse::Jobs, oracle).await,
        11 | 12 => pairs::pairs(who, session, seed, oracle).await,
        15..19 => transfers::transfers(who, session, seed, oracle).await,
        19 | 20 => lists::lists(who, session, login, layout.lists, names, seed, oracle).await,
        21 => journal::journal(who, session, journal::LARGE, seed, oracle).await,
        22 => large_value::write(session, seed, oracle).await,
        23 => smart_client::run(who, names, seed, oracle).await,
        24 | 25 => transfers::by_script(who, session, seed, oracle).await,
        26 => moves::seed_and_count(who, session, oracle).await,
        27 | 28 => moves::move_elements(session, seed, oracle).await,
        29 => moves::push_jobs(who, session, seed, oracle).await,
        30 | 31 => moves::pop_jobs(who, session, oracle).await,
        32 => search::run(who, session, seed, oracle).await,
        33 => stalls::count(who, names, oracle).await,
        34 => stalls::write_burst(names, seed, oracle).await,
        35 | 36 => counters::increment(who, session, 1, oracle).await,
        37 => counters::increment(who, session, counters::LONG_ROUNDS, oracle).await,
        8 | 9 => replica_reads::replica_reads(who, session, names, seed, oracle).await,
        _ => registers::registers(who, client == 3, session, seed, oracle).await,
    }
}
