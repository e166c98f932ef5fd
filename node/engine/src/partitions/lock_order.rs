//! Checks in debug builds that a thread may lock a partition. In release builds, it compiles to nothing.
//!
//! The state is per thread. That also suits the simulator, whose nodes share a thread, because no guard is held across an `await`.

use std::{
    cell::Cell,
    marker::PhantomData,
    ops::{Deref, DerefMut},
};

thread_local! {
    /// The rule that this thread would break by locking a partition now.
    static RULE: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Forbids this thread to lock a partition until it is dropped. Bans must end in the reverse order of their creation.
#[must_use]
pub struct LockBan {
    #[cfg(debug_assertions)]
    outer_rule: Option<&'static str>,
    /// A ban must end on the thread on which it began.
    not_send: PhantomData<std::sync::MutexGuard<'static, ()>>,
}

impl LockBan {
    /// Declares that this thread runs the control plane.
    pub fn control_plane() -> LockBan {
        LockBan::new("the control plane must not lock a partition")
    }

    #[inline(always)]
    fn new(_rule: &'static str) -> LockBan {
        LockBan {
            #[cfg(debug_assertions)]
            outer_rule: RULE.replace(Some(_rule)),
            not_send: PhantomData,
        }
    }

    /// Declares that this thread is about to lock a partition. Checking before the wait turns a deadlock into a panic.
    #[inline(always)]
    pub(super) fn partition() -> LockBan {
        debug_assert!(RULE.get().is_none(), "{}", RULE.get().unwrap_or_default());
        LockBan::new("a thread must not hold the locks of two partitions")
    }

    /// Declares that this thread reads the prefetch directory.
    #[inline(always)]
    pub(super) fn prefetch_directory() -> LockBan {
        LockBan::new("a thread must not lock a partition while it reads the prefetch directory")
    }

    /// Makes the ban last as long as `guard`.
    #[inline(always)]
    pub(super) fn while_holding<G>(self, guard: G) -> Tracked<G> {
        Tracked { guard, _ban: self }
    }
}

#[cfg(debug_assertions)]
impl Drop for LockBan {
    fn drop(&mut self) {
        RULE.set(self.outer_rule);
    }
}

/// The guard of a lock under which no partition may be locked.
pub(crate) struct Tracked<G> {
    guard: G,
    _ban: LockBan,
}

impl<G: Deref> Deref for Tracked<G> {
    type Target = G::Target;

    #[inline(always)]
    fn deref(&self) -> &G::Target {
        &self.guard
    }
}

impl<G: DerefMut> DerefMut for Tracked<G> {
    #[inline(always)]
    fn deref_mut(&mut self) -> &mut G::Target {
        &mut self.guard
    }
}

#[cfg(test)]
#[cfg(debug_assertions)]
mod tests {
    use super::*;
    use crate::partitions::{Partition, prefetch::DirectoryLock};
    use predis_types::PartitionId;

    fn lock_a_partition() {
        drop(Partition::new(PartitionId(0), 0).lock());
    }

    #[test]
    #[should_panic(expected = "two partitions")]
    fn a_second_partition_cannot_be_locked() {
        let first = Partition::new(PartitionId(1), 0);
        let _locked = first.lock_unless_busy();
        lock_a_partition();
    }

    #[test]
    #[should_panic(expected = "prefetch directory")]
    fn a_reader_of_the_prefetch_directory_cannot_lock_a_partition() {
        let directory = DirectoryLock::default();
        let _reading = directory.try_read();
        lock_a_partition();
    }

    #[test]
    #[should_panic(expected = "control plane")]
    fn the_control_plane_cannot_lock_a_partition_even_after_an_inner_ban_has_ended() {
        let _ban = LockBan::control_plane();
        drop(LockBan::prefetch_directory());
        lock_a_partition();
    }
}
