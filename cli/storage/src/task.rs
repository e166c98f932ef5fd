//! Runs requests on a background thread, so that blocking code can overlap them with its own work and can be interrupted.

use std::{
    io::{self, ErrorKind},
    sync::{OnceLock, mpsc},
    time::Duration,
};
use tokio::{
    runtime::{Builder, Runtime},
    sync::watch,
    task::AbortHandle,
};

/// Makes the present and all later operations of a [`crate::Directory`] fail. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Interrupt(watch::Sender<bool>);

impl Interrupt {
    /// Interrupts the operations. This cannot be undone.
    pub fn raise(&self) {
        self.0.send_replace(true);
    }

    pub(crate) fn check(&self) -> io::Result<()> {
        if *self.0.borrow() { Err(interrupted()) } else { Ok(()) }
    }
}

/// The kind is not `Interrupted`, because the standard library's loops would retry that forever.
fn interrupted() -> io::Error {
    io::Error::other("the operation was interrupted")
}

/// What ends an operation before the client's own retries do.
#[derive(Clone, Debug, Default)]
pub(crate) struct Limits {
    pub(crate) interrupt: Interrupt,
    pub(crate) timeout: Option<Duration>,
}

impl Limits {
    /// Returns the limits for removing what a failure has left. The store may be the cause, so it gets little time.
    pub(crate) fn for_cleanup() -> Limits {
        Limits { interrupt: Interrupt::default(), timeout: Some(Duration::from_secs(10)) }
    }

    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        operation: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> io::Result<Task<T>> {
        self.interrupt.check()?;
        let Limits { interrupt, timeout } = self.clone();
        let (sender, result) = mpsc::channel();
        let task = runtime()?.spawn(async move {
            let mut raised = interrupt.0.subscribe();
            let outcome = tokio::select! {
                outcome = operation => outcome,
                _ = raised.wait_for(|is_raised| *is_raised) => Err(interrupted()),
                () = tokio::time::sleep(timeout.unwrap_or_default()), if timeout.is_some() => {
                    Err(io::Error::new(ErrorKind::TimedOut, "the store did not reply in time"))
                }
            };
            // The task may have been dropped just now.
            let _ = sender.send(outcome);
        });
        Ok(Task { result, abort: task.abort_handle() })
    }

    /// Runs an operation, and blocks until it ends.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        operation: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> io::Result<T> {
        self.spawn(operation)?.wait()
    }
}

/// An operation in progress. Dropping it cancels the operation.
pub(crate) struct Task<T> {
    result: mpsc::Receiver<io::Result<T>>,
    abort: AbortHandle,
}

impl<T> Task<T> {
    pub(crate) fn wait(self) -> io::Result<T> {
        self.result
            .recv()
            .map_err(|_| io::Error::other("the request could not be made: check the store's settings"))?
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.abort.abort();
    }
}

/// Returns the runtime of all requests. It is never dropped, so a directory may be dropped in another runtime's task.
fn runtime() -> io::Result<&'static Runtime> {
    static RUNTIME: OnceLock<Runtime> = OnceLock::new();
    if let Some(runtime) = RUNTIME.get() {
        return Ok(runtime);
    }
    // Signing a request hashes its body, which one thread cannot do as fast as several streams arrive.
    let mut spare =
        Some(Builder::new_multi_thread().worker_threads(2).thread_name("storage").enable_all().build()?);
    let runtime = RUNTIME.get_or_init(|| spare.take().expect("the runtime was just built"));
    if let Some(spare) = spare {
        spare.shutdown_background();
    }
    Ok(runtime)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::pending;

    #[test]
    fn an_interrupt_ends_present_and_later_operations() {
        let limits = Limits::default();
        assert_eq!(limits.run(async { Ok(7) }).unwrap(), 7);
        let stalled = limits.spawn(pending::<io::Result<()>>()).unwrap();
        limits.interrupt.raise();
        assert_eq!(stalled.wait().unwrap_err().to_string(), "the operation was interrupted");
        assert!(limits.run(async { Ok(()) }).is_err());
    }

    #[test]
    fn a_timeout_ends_a_stalled_operation() {
        let limits = Limits { timeout: Some(Duration::from_millis(10)), ..Limits::default() };
        assert_eq!(limits.run(pending::<io::Result<()>>()).unwrap_err().kind(), ErrorKind::TimedOut);
    }
}
