//! Detects panics in simulated processes. Only injected panics are allowed, but tokio hides a task's panic unless the
//! task is awaited.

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

/// Calls `run`, and then raises the first panic of any task that it ran.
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

/// Installs a hook that records the panics of simulated processes instead of printing them.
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
