//! A command that a proxy sends ahead of others, without a round trip of its own.

use bytes::Bytes;
use std::cell::RefCell;

struct Preamble {
    args: Vec<Bytes>,
    /// The connections on which it has been sent.
    sent_on: RefCell<Vec<usize>>,
}

tokio::task_local! {
    static PREAMBLE: Preamble;
}

/// Sends the command `args` once on each connection that `calls` uses, before the first call. Its reply is discarded.
pub async fn with_preamble<F: Future>(args: Vec<Bytes>, calls: F) -> F::Output {
    PREAMBLE.scope(Preamble { args, sent_on: RefCell::default() }, calls).await
}

/// Calls `send` with the current preamble, unless there is none or `connection` has already had it.
#[inline]
pub(crate) fn send_once(connection: usize, send: impl FnOnce(&[&[u8]])) {
    let _ = PREAMBLE.try_with(|Preamble { args, sent_on }| {
        if !sent_on.borrow().contains(&connection) {
            sent_on.borrow_mut().push(connection);
            send(&args.iter().map(AsRef::as_ref).collect::<Vec<_>>());
        }
    });
}
