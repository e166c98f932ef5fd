//! A command on its way: what it is, where it goes, and what its attempts have come to so far.

use crate::{
    error::{CallError, Setback},
    view::View,
};
use bytes::Bytes;
use predis_resp::{CommandId, CommandSpec, FOR_EVER, Flag, lookup};
use predis_types::PartitionId;
use std::time::Duration;
use tokio::time::Instant;

/// A blocking command that is sent within this time keeps the timeout that it was given.
const PROMPT: Duration = Duration::from_millis(10);

/// An application's request of this size takes long enough to send that it must not hold up ordinary calls.
const BULK_BYTES: usize = 256 << 10;

/// A command on its way.
pub(crate) struct Call<'a> {
    pub(crate) spec: &'static CommandSpec,
    pub(crate) args: &'a [&'a [u8]],
    /// The same, if they have memory of their own; otherwise empty. Of these a long one is not copied.
    pub(crate) owned: &'a [Bytes],
    /// Whether the command is a script, or a transaction that contains one.
    pub(crate) runs_script: bool,
    /// Whether a read must not go to a replica.
    pub(crate) needs_primary: bool,
    /// Whether an earlier attempt, as part of a pipeline, was asked to use a dedicated connection.
    pub(crate) runs_long: bool,
    /// Why an earlier attempt, as part of a pipeline, has an unknown outcome.
    pub(crate) unknown_outcome: Option<Box<Setback>>,
}

impl<'a> Call<'a> {
    pub(crate) fn new(spec: &'static CommandSpec, args: &'a [&'a [u8]]) -> Call<'a> {
        Call {
            spec,
            args,
            owned: &[],
            runs_script: spec.runs_script(),
            needs_primary: false,
            runs_long: false,
            unknown_outcome: None,
        }
    }

    /// Returns the call for a command that the client has built itself.
    pub(crate) fn of(id: CommandId, args: &'a [&'a [u8]]) -> Result<Call<'a>, CallError> {
        let spec = lookup(args).ok().filter(|spec| spec.id == id);
        spec.map(|spec| Call::new(spec, args)).ok_or(CallError::Unexpected(id.name()))
    }

    /// Returns true if the command only reads, and does not block.
    pub(crate) fn reads(&self) -> bool {
        self.spec.flags.contains(Flag::Readonly) && !self.runs_script && self.timeout().is_none()
    }

    /// Returns true if a replica may serve the command.
    pub(crate) fn allows_replica(&self) -> bool {
        !self.needs_primary && self.spec.has_keys() && self.reads()
    }

    /// Returns true if the command may change keys.
    pub(crate) fn may_write(&self) -> bool {
        self.spec.may_write() || self.spec.id == CommandId::PartitionExec
    }

    /// Returns true if the request, or the reply that it is likely to get, occupies a connection for long.
    pub(crate) fn is_bulky(&self) -> bool {
        self.spec.id == CommandId::PartitionKeys
            || self.args.iter().map(|arg| arg.len()).sum::<usize>() >= BULK_BYTES
    }

    /// For how long it may block at the node.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        self.spec.timeout_of(self.args).ok().flatten()
    }

    /// Whether it is about keys, rather than about all there are, which may take its time.
    pub(crate) fn is_quick(&self) -> bool {
        (self.spec.keys.first != 0 || self.spec.id == CommandId::Msetex) && self.timeout().is_none()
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
    /// A replica has failed to serve it, so the next attempt goes to the primary.
    pub(crate) avoids_replica: bool,
    /// Why an earlier attempt has an unknown outcome, if one has.
    pub(crate) unknown_outcome: Option<Box<Setback>>,
    /// When the timeout of a blocking command ends, if it has a finite one. Set by the first attempt.
    blocks_until: Option<Instant>,
    pub(crate) last: Option<Setback>,
}

impl Trail {
    pub(crate) fn begin(call: &Call<'_>, began: Instant) -> Trail {
        Trail {
            began,
            sent: false,
            attempts: 0,
            redirections: 0,
            unknown: false,
            runs_long: call.runs_long,
            avoids_replica: false,
            unknown_outcome: call.unknown_outcome.clone(),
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
