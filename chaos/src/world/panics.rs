//! Panics in simulated processes: tokio keeps a task's panic from all who do not wait for the task, and no task of a
//! node may panic, unless the simulator has injected the panic.
//!
//! Does not know what a process runs.

use std::{
    cell::{Cell, RefCell},
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind, set_hook, take_hook},
    sync::Once,
};

thread_local! {
    static WATCHED: Cell<bool> = const { Cell::new(false) };
    static IS_FATAL: Cell<bool> = const { Cell::new(false) };
    static FIRST: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Does what a process does, and then panics for it if any of its tasks did: with the words of the first that did.
pub(super) fn propagate<T>(run: impl FnOnce() -> T) -> T {
    let done = watched(run);
    match FIRST.take() {
        None => done.unwrap_or_else(|panic| resume_unwind(panic)),
        Some(text) => resume_unwind(Box::new(text)),
    }
}

/// What became of an injected panic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Panic {
    /// The node's panic hook would have aborted the process.
    Fatal,
    /// Only the task has ended.
    Survived,
}

/// Runs code of a node that is expected to panic. Returns `None` if it did not.
pub(crate) fn expect_panic<T>(run: impl FnOnce() -> T) -> Option<Panic> {
    let _ = watched(run);
    FIRST.take().map(|_| if IS_FATAL.get() { Panic::Fatal } else { Panic::Survived })
}

fn watched<T>(run: impl FnOnce() -> T) -> std::thread::Result<T> {
    static HOOK: Once = Once::new();
    HOOK.call_once(hook);
    WATCHED.set(true);
    let done = catch_unwind(AssertUnwindSafe(run));
    WATCHED.set(false);
    done
}

/// Has panics that are watched for noted, not printed.
fn hook() {
    let before = take_hook();
    set_hook(Box::new(move |panic| {
        if !WATCHED.get() {
            return before(panic);
        }
        IS_FATAL.set(predis_node::panics::is_fatal(panic));
        FIRST.with_borrow_mut(|first| first.get_or_insert_with(|| panic.to_string()).clone());
    }));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_that_was_swallowed_comes_out_and_only_once() {
        let swallowed = || drop(catch_unwind(|| panic!("first")));
        let panic = catch_unwind(|| propagate(swallowed)).unwrap_err();
        assert!(panic.downcast_ref::<String>().unwrap().contains("first"));
        assert_eq!(propagate(|| 3), 3);
    }
}
