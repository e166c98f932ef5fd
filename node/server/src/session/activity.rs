//! What a connection has done, and for how long it has done nothing.

use super::Session;
use predis_resp::CommandId;
use std::sync::atomic::Ordering::Relaxed;

impl Session {
    /// Counts a command that it sent.
    pub(crate) fn note_command(&self, id: CommandId) {
        self.note_commands(id, 1);
    }

    /// Counts commands that it sent, of which this was the last.
    pub(crate) fn note_commands(&self, last: CommandId, count: u64) {
        self.last_command.store(last as u64, Relaxed);
        self.commands.fetch_add(count, Relaxed);
    }

    /// Counts bytes received at a moment of the monotonic clock.
    pub(crate) fn note_read(&self, bytes: usize, now_us: u64) {
        self.net_in.fetch_add(bytes as u64, Relaxed);
        self.active_us.store(now_us, Relaxed);
    }

    /// The client waits for an answer, and is not idle however long that takes: until it next sends something, or is answered.
    pub(crate) fn note_waiting(&self) {
        self.active_us.store(u64::MAX, Relaxed);
    }

    /// Counts bytes sent.
    pub(crate) fn note_written(&self, bytes: usize) {
        self.net_out.fetch_add(bytes as u64, Relaxed);
    }

    /// The client is waited for in the middle of something, from this moment of the monotonic clock on.
    pub(crate) fn stall(&self, now_us: u64) {
        self.stalled_us.store(now_us.max(1), Relaxed);
    }

    /// Whether it is waited for in the middle of something.
    pub fn is_stalled(&self) -> bool {
        self.stalled_us.load(Relaxed) > 0
    }

    /// A byte has moved, or all of them.
    pub(crate) fn clear_stall(&self) {
        self.stalled_us.store(0, Relaxed);
    }

    /// For how long it has been waited for in the middle of something, in microseconds.
    pub fn stalled_for_us(&self, now_us: u64) -> u64 {
        let since = Some(self.stalled_us.load(Relaxed)).filter(|since| *since > 0);
        since.map_or(0, |since| now_us.saturating_sub(since))
    }

    /// For how long it has sent nothing, in microseconds.
    pub fn idle_us(&self, now_us: u64) -> u64 {
        now_us.saturating_sub(self.active_us.load(Relaxed))
    }
}
