//! Batching across connections: the connections that are ready on a thread pass each phase of a request together.
//!
//! ```text
//! read A  read B  read C | prefetch all records | execute A  execute B  execute C | write A  write B  write C
//! ```
//! A single command waits for memory several times in a row. A pipeline overlaps those waits by prefetching, and a group does
//! the same for clients that do not pipeline. Each connection keeps its own task, batch and reply barrier: between two phases,
//! it only moves to the back of its thread's run queue. It never waits for a request that has not arrived yet.

use super::Requests;
use crate::{connection::Connection, dispatch};
use predis_engine::{PREFETCH_GROUP, PrefetchKey};
use smallvec::SmallVec;
use std::{cell::RefCell, future::poll_fn, task::Poll};
use tokio::runtime::{RuntimeMetrics, worker_index};

/// The longest pipeline that joins a group. A longer one has enough keys of its own to prefetch.
const MAX_REQUESTS: usize = 3;

/// The number of other tasks that must be ready for a group to be worth its extra scheduling.
const MIN_READY_TASKS: usize = 3;

/// The maximum number of keys whose records a group prefetches. More would not stay in the cache until their commands run.
const MAX_KEYS: usize = 256;

thread_local! {
    /// The keys of the group that is forming on this thread. They are only hints, so a task may continue on another thread.
    static KEYS: RefCell<Vec<PrefetchKey>> = const { RefCell::new(Vec::new()) };
}

/// Adds the requests to this thread's group, if they are few and other tasks are ready. Returns true if it did. The caller must
/// then call [`prefetch`] before it executes them.
#[inline]
pub(crate) fn try_join(connection: &Connection, runtime: &RuntimeMetrics, requests: &Requests<'_>) -> bool {
    if !(1..=MAX_REQUESTS).contains(&requests.len()) {
        return false;
    }
    let ready_tasks = worker_index().map_or(0, |worker| runtime.worker_local_queue_depth(worker));
    ready_tasks >= MIN_READY_TASKS && add_keys(connection, requests)
}

/// Prefetches the index buckets of the requests' keys, and adds the keys to the group. Returns false, and adds nothing, unless
/// all requests are plain commands on one key.
fn add_keys(connection: &Connection, requests: &Requests<'_>) -> bool {
    let identity = connection.session.identity();
    let Some(identity) = identity.as_deref() else { return false };
    let partitions = &connection.server.context.engine.partitions;
    let mut own_keys = SmallVec::<[PrefetchKey; MAX_REQUESTS]>::new();
    for args in requests.range(0..requests.len()) {
        let Some((spec, slot)) = dispatch::plan_single_key(Some(identity), args) else { return false };
        let partition =
            identity.tenant_state.colocated.unwrap_or_else(|| partitions.count().partition_of(slot));
        let hash = partitions.hash_of(spec, args);
        partitions.prefetch_index(partition, hash);
        own_keys.push(PrefetchKey { tenant: identity.tenant, partition, hash });
    }
    KEYS.with_borrow_mut(|keys| {
        if keys.len() < MAX_KEYS {
            keys.extend_from_slice(&own_keys);
        }
    });
    true
}

/// Lets the other ready connections read their requests. The first member to continue prefetches the records of all.
pub(crate) async fn prefetch(connection: &mut Connection) {
    requeue().await;
    let partitions = &connection.server.context.engine.partitions;
    KEYS.with_borrow_mut(|keys| {
        keys.chunks(PREFETCH_GROUP).for_each(|chunk| partitions.prefetch_records(chunk.iter().copied()));
        keys.clear();
    });
    // The other members' reads are not part of this command's latency.
    connection.restart_timer();
}

/// Moves the current task to the back of its thread's run queue. Unlike `yield_now`, it does not poll the sockets first, which
/// would take a system call.
pub(crate) async fn requeue() {
    let mut has_yielded = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
