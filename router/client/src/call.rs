//! A command on its way: what it is, where it goes, and what its attempts have come to so far.

use crate::{error::Setback, view::View};
use bytes::Bytes;
use predis_resp::{CommandSpec, FOR_EVER, Flag};
use predis_types::{PartitionId, lock};
use std::{sync::Mutex, time::Duration};
use tokio::time::Instant;

/// A blocking command that is sent within this time keeps the timeout that it was given.
const PROMPT: Duration = Duration::from_millis(10);

/// A command on its way.
pub(crate) struct Call<'a> {
    pub(crate) spec: &'static CommandSpec,
    pub(crate) args: &'a [&'a [u8]],
    /// The same, if they have memory of their own; otherwise empty. Of these a long one is not copied.
    pub(crate) owned: &'a [Bytes],
}

impl Call<'_> {
    pub(crate) fn reads(&self) -> bool {
        self.spec.flags.contains(Flag::Readonly) && !self.spec.runs_script() && self.timeout().is_none()
    }

    /// For how long it may block at the node.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        self.spec.timeout_of(self.args).ok().flatten()
    }

    /// Whether it is about keys, rather than about all there are, which may take its time.
    pub(crate) fn is_quick(&self) -> bool {
        (self.spec.keys.first != 0 || self.spec.id == predis_resp::CommandId::Msetex)
            && self.timeout().is_none()
    }

    /// Whether its work is bounded, so that it cannot be what made a node fail.
    pub(crate) fn is_fast(&self) -> bool {
        self.spec.flags.contains(Flag::Fast)
    }
}

/// Where a call goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// To the primary of this partition; calls with the same lane are executed in order.
    Partition { partition: PartitionId, lane: usize },
    /// To any node.
    Any,
}

/// What one call has come to.
pub(crate) struct Trail {
    /// When the call was made.
    began: Instant,
    /// It was sent, and its reply has not come.
    pub(crate) sent: bool,
    pub(crate) attempts: u32,
    pub(crate) redirections: u32,
    /// A node did not know the connection any more.
    pub(crate) unknown: bool,
    /// A node has asked for a connection of its own for it.
    pub(crate) runs_long: bool,
    /// When the timeout of a blocking command ends, if it has a finite one. Set by the first attempt.
    blocks_until: Option<Instant>,
    pub(crate) last: Option<Setback>,
}

impl Trail {
    pub(crate) fn begin() -> Trail {
        Trail {
            began: Instant::now(),
            sent: false,
            attempts: 0,
            redirections: 0,
            unknown: false,
            runs_long: false,
            blocks_until: None,
            last: None,
        }
    }

    /// Whether a call that may have been executed can be sent again. One that runs long may be why its node failed, and
    /// would do the same to the next.
    pub(crate) fn may_repeat(&self, call: &Call<'_>, view: &View) -> bool {
        view.may_repeat(call.spec, call.args) && (!self.runs_long || call.is_fast())
    }

    /// The index and new text of a blocking command's timeout, so that it keeps counting across attempts. `None` if the
    /// arguments can be sent as they are.
    pub(crate) fn remaining_timeout(&mut self, call: &Call<'_>) -> Option<(usize, String)> {
        let timeout = call.timeout().filter(|timeout| *timeout < FOR_EVER)?;
        let is_first = self.blocks_until.is_none();
        let until = *self.blocks_until.insert(self.began + timeout);
        if is_first && self.began.elapsed() < PROMPT {
            return None;
        }
        call.spec.timeout_argument(call.args, until.saturating_duration_since(Instant::now()))
    }

    /// Whether a blocking command that was sent at least once has outlived its timeout.
    pub(crate) fn has_timed_out(&self) -> bool {
        self.blocks_until.is_some_and(|until| Instant::now() >= until)
    }
}

/// A call's deadline. It is suspended while the call waits for a long command, and starts again afterwards.
pub(crate) struct Deadline {
    limit: Duration,
    /// `None` while it is suspended.
    at: Mutex<Option<Instant>>,
}

impl Deadline {
    pub(crate) fn after(limit: Duration) -> Deadline {
        Deadline { limit, at: Mutex::new(Some(Instant::now() + limit)) }
    }

    /// When the call ends at the earliest.
    pub(crate) fn earliest(&self) -> Instant {
        lock(&self.at).unwrap_or_else(|| Instant::now() + self.limit)
    }

    pub(crate) async fn suspend<T>(&self, wait: impl Future<Output = T>) -> T {
        *lock(&self.at) = None;
        let output = wait.await;
        *lock(&self.at) = Some(Instant::now() + self.limit);
        output
    }
}
