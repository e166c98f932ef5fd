//! What a connection is told besides replies: messages, and that copies which it keeps are old.

use super::Session;
use crate::tracking::Mode;
use arc_swap::Guard;
use bytes::BytesMut;
use predis_resp::{Protocol, Reply};
use predis_types::lock;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, Release};

/// How much of what it is to be told may wait for a client, in bytes.
const PUSH_BYTES: usize = 8 * 1024 * 1024;

/// The same of messages, as in Redis.
const MESSAGE_BYTES: usize = 32 * 1024 * 1024;

impl Session {
    /// How it tracks what it reads; `None`: not at all.
    pub(crate) fn tracking(&self) -> Guard<Option<Arc<Mode>>> {
        self.tracking.load()
    }

    /// By which its entries are known; `None` while it does not track.
    pub(crate) fn tracking_id(&self) -> Option<u64> {
        Some(self.tracking_id.load(Relaxed)).filter(|id| *id > 0)
    }

    /// The connection that is told in its place; 0: itself, -1: it does not track.
    pub(crate) fn redirect(&self) -> i64 {
        self.tracking().as_ref().map_or(-1, |mode| mode.redirect.unwrap_or(0) as i64)
    }

    /// Tracks in this manner, its entries being known by `id`.
    pub(crate) fn set_tracking(&self, mode: Mode, id: u64) {
        self.tracking.store(Some(Arc::new(mode)));
        self.tracking_id.store(id, Relaxed);
    }

    /// Tracks no more; what it had still to be told is of no use to it.
    pub(crate) fn end_tracking(&self) {
        let mut pushes = lock(&self.pushes);
        self.tracking_id.store(0, Relaxed);
        self.tracking.store(None);
        self.clear_caching_override();
        if !self.is_subscriber.load(Relaxed) {
            pushes.clear();
        }
    }

    /// The next command is one of those that CLIENT CACHING makes an exception of.
    pub(crate) fn set_caching_next(&self) {
        self.caching_next.store(true, Relaxed);
    }

    pub(crate) fn is_caching_next(&self) -> bool {
        self.caching_next.load(Relaxed)
    }

    /// A command is over: what CLIENT CACHING said was of that one.
    pub(crate) fn clear_caching_override(&self) {
        if self.caching_next.load(Relaxed) {
            self.caching_next.store(false, Relaxed);
        }
    }

    /// Whether it keeps a copy of what the command at hand reads: then by which id.
    pub(crate) fn tracked(&self) -> Option<u64> {
        let id = self.tracking_id()?;
        let exception = self.caching_next.load(Relaxed);
        let guard = self.tracking();
        let counts = match guard.as_deref() {
            Some(Mode { broadcast: None, opt_in, opt_out, .. }) => {
                if *opt_in {
                    exception
                } else {
                    !(*opt_out && exception)
                }
            }
            _ => false,
        };
        counts.then_some(id)
    }

    /// Has something told to it that answers no request, unless it tracks no more or anew, or speaks RESP2. One that
    /// does not listen is disconnected.
    pub(crate) fn push(&self, id: u64, message: &Reply) {
        self.push_if(
            || self.tracking_id() == Some(id) && self.protocol() == Protocol::Resp3,
            message,
            PUSH_BYTES,
        );
    }

    /// Has a monitor shown a line; one that does not keep up is ended.
    pub(crate) fn show(&self, line: &Reply) {
        self.push_if(|| true, line, PUSH_BYTES);
    }

    /// Has a subscriber given a message; one that does not keep up is ended.
    pub(crate) fn send(&self, message: &Reply) {
        self.push_if(|| !self.is_killed(), message, MESSAGE_BYTES);
    }

    fn push_if(&self, is_wanted: impl FnOnce() -> bool, message: &Reply, most_bytes: usize) {
        let mut pushes = lock(&self.pushes);
        if !is_wanted() {
            return;
        }
        message.encode(self.protocol(), &mut pushes);
        self.was_pushed.store(true, Relaxed);
        let deaf = pushes.len() > most_bytes;
        drop(pushes);
        if deaf {
            self.kill();
        } else {
            self.pushed.store(true, Release);
            self.waker.wake();
        }
    }

    /// Adds what it is to be told to its output.
    pub(crate) fn take_pushes(&self, out: &mut BytesMut) {
        if self.was_pushed.load(Relaxed) {
            out.extend_from_slice(&std::mem::take(&mut *predis_types::lock(&self.pushes)));
        }
    }
}
