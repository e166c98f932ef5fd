//! Orders the requests of Pub/Sub connections before requests that arrive later on other connections.
//!
//! Redis has one thread, so it executes requests in about the order of their arrival. Celery relies on that: it sends
//! SUBSCRIBE without waiting for the confirmation, and then checks with a GET on another connection whether it is already too
//! late. If the GET and the PUBLISH overtake the SUBSCRIBE, for example because its thread was preempted, Celery waits forever.
//!
//! The runtime wakes tasks in the order in which their sockets became readable. So a connection that has subscribed reads
//! with a waker that takes a [`Ticket`], and returns it when its task has run. Other connections wait for the tickets that
//! were taken before they execute. A connection is only watched while it sends nothing but Pub/Sub commands, which are quick.

use predis_types::lock;
use std::{
    collections::BTreeSet,
    pin::pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Wake, Waker},
};
use tokio::sync::Notify;

/// The input that has arrived on a server's watched connections and has not been executed yet.
#[derive(Default)]
pub(crate) struct SubscriberInput {
    /// Whether any ticket is outstanding. Every pipeline checks it, so it is kept outside the lock.
    is_pending: AtomicBool,
    tickets: Mutex<Tickets>,
    returned: Notify,
}

#[derive(Default)]
struct Tickets {
    next: u64,
    outstanding: BTreeSet<u64>,
}

impl SubscriberInput {
    /// Returns true if a watched connection may have input that it has not executed.
    pub(crate) fn is_pending(&self) -> bool {
        self.is_pending.load(Relaxed)
    }

    /// Waits until the input that has arrived so far is executed. Later input does not prolong the wait.
    pub(crate) async fn wait_until_executed(&self) {
        let first_later = lock(&self.tickets).next;
        loop {
            let mut returned = pin!(self.returned.notified());
            returned.as_mut().enable();
            if lock(&self.tickets).outstanding.first().is_none_or(|oldest| *oldest >= first_later) {
                return;
            }
            returned.await;
        }
    }

    fn take_ticket(self: &Arc<Self>) -> Ticket {
        let mut tickets = lock(&self.tickets);
        let number = tickets.next;
        tickets.next += 1;
        tickets.outstanding.insert(number);
        self.is_pending.store(true, Relaxed);
        Ticket { input: self.clone(), number }
    }
}

/// Holds back the pipelines that begin after it was taken, until it is dropped.
struct Ticket {
    input: Arc<SubscriberInput>,
    number: u64,
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut tickets = lock(&self.input.tickets);
        tickets.outstanding.remove(&self.number);
        self.input.is_pending.store(!tickets.outstanding.is_empty(), Relaxed);
        drop(tickets);
        self.input.returned.notify_waiters();
    }
}

/// Tracks the arrival of one connection's input. It is the waker with which the connection reads while it is watched.
pub(crate) struct InputWatch {
    input: Arc<SubscriberInput>,
    /// `None` while the connection is not watched.
    state: Mutex<Option<Watching>>,
}

struct Watching {
    task: Waker,
    /// The ticket for input that the task's next poll will execute.
    arrived: Option<Ticket>,
    /// The ticket for input that the current poll is executing.
    executing: Option<Ticket>,
}

impl InputWatch {
    pub(crate) fn new(input: Arc<SubscriberInput>) -> Arc<InputWatch> {
        Arc::new(InputWatch { input, state: Mutex::default() })
    }

    /// Watches the connection until the guard is dropped. Call it within a poll of the connection's task, whose waker is `task`.
    pub(crate) fn start(self: &Arc<Self>, task: Waker) -> WatchGuard {
        // Input may have arrived since the last read, and no waker has noticed it.
        let executing = Some(self.input.take_ticket());
        *lock(&self.state) = Some(Watching { task, arrived: None, executing });
        WatchGuard { waker: Waker::from(self.clone()), watch: self.clone() }
    }

    /// Call it before each poll of the connection's task.
    pub(crate) fn begin_poll(&self) {
        if let Some(watching) = &mut *lock(&self.state) {
            watching.executing = watching.arrived.take();
        }
    }

    /// Call it after each poll of the connection's task. Whatever the task waits for now, such as a client that does not read
    /// its messages, must not delay other clients.
    pub(crate) fn end_poll(&self) {
        let ticket = lock(&self.state).as_mut().and_then(|watching| watching.executing.take());
        drop(ticket);
    }
}

impl Wake for InputWatch {
    fn wake(self: Arc<Self>) {
        let task = lock(&self.state).as_mut().map(|watching| {
            watching.arrived.get_or_insert_with(|| self.input.take_ticket());
            watching.task.clone()
        });
        if let Some(task) = task {
            task.wake();
        }
    }
}

/// Keeps a connection watched.
pub(crate) struct WatchGuard {
    watch: Arc<InputWatch>,
    waker: Waker,
}

impl WatchGuard {
    /// Returns the waker with which to read from the socket. It also wakes the connection's task.
    pub(crate) fn waker(&self) -> &Waker {
        &self.waker
    }
}

impl Drop for WatchGuard {
    fn drop(&mut self) {
        let watching = lock(&self.watch.state).take();
        drop(watching);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    /// A connection that has subscribed and now waits for input.
    struct Subscriber {
        watch: Arc<InputWatch>,
        guard: WatchGuard,
        socket_waker: Waker,
    }

    fn subscriber(input: &Arc<SubscriberInput>) -> Subscriber {
        let watch = InputWatch::new(input.clone());
        let guard = watch.start(Waker::noop().clone());
        let socket_waker = guard.waker().clone();
        watch.end_poll();
        Subscriber { watch, guard, socket_waker }
    }

    #[test]
    fn a_pipeline_waits_for_earlier_input_of_subscribers_only() {
        let input = Arc::<SubscriberInput>::default();
        let (earlier, later) = (subscriber(&input), subscriber(&input));
        assert!(!input.is_pending());

        earlier.socket_waker.wake_by_ref();
        assert!(input.is_pending());
        let mut pipeline = pin!(input.wait_until_executed());
        assert!(pipeline.as_mut().now_or_never().is_none());
        later.socket_waker.wake_by_ref();
        earlier.watch.begin_poll();
        assert!(pipeline.as_mut().now_or_never().is_none(), "the input is still being executed");
        earlier.watch.end_poll();
        assert!(pipeline.now_or_never().is_some());
        assert!(input.is_pending());
    }

    #[test]
    fn input_that_arrives_during_a_poll_is_pending_until_the_next_has_ended() {
        let input = Arc::<SubscriberInput>::default();
        let Subscriber { watch, guard: _guard, socket_waker } = subscriber(&input);
        watch.begin_poll();
        socket_waker.wake_by_ref();
        watch.end_poll();
        assert!(input.is_pending());
        watch.begin_poll();
        watch.end_poll();
        assert!(!input.is_pending());
    }

    #[test]
    fn a_connection_that_is_no_longer_watched_delays_nobody() {
        let input = Arc::<SubscriberInput>::default();
        let Subscriber { guard, socket_waker, .. } = subscriber(&input);
        socket_waker.wake_by_ref();
        drop(guard);
        assert!(!input.is_pending());
        socket_waker.wake_by_ref();
        assert!(!input.is_pending());
    }
}
