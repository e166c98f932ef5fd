//! Follows certificate, key and CA files, so that a renewed certificate is used without a signal.
//!
//! The files are polled by path and compared by content. That covers every way to replace them: a write in place, a rename, and
//! the swap of a parent's symbolic link with which Kubernetes updates a Secret.

use super::{TlsError, files};
use arc_swap::ArcSwap;
use predis_types::lock;
use std::{
    error::Error,
    path::Path,
    sync::{
        Arc, Mutex, Once, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

/// How often the files are compared with those in use.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// A set of files from which a TLS configuration is built.
pub(super) trait Source: Clone + Send + 'static {
    /// The configuration.
    type Loaded: Send + Sync + 'static;

    /// Names the certificate in the log.
    const NAME: &'static str;

    /// Returns the files whose contents determine the configuration.
    fn paths(&self) -> Vec<&Path>;

    /// Reads and validates the files.
    fn load(&self) -> Result<Self::Loaded, TlsError>;

    /// Reads files that have changed by themselves. Nobody waits for the result, so the checks may be stricter than in `load`.
    fn renew(&self, _in_use: &Self::Loaded) -> Result<Self::Loaded, TlsError> {
        self.load()
    }
}

/// The last valid configuration of a [`Source`].
pub(super) struct Renewable<S: Source> {
    current: ArcSwap<S::Loaded>,
    /// Held while the files are read, so that an older read cannot replace a newer one.
    state: Mutex<State<S>>,
    is_failing: AtomicBool,
    polling: Once,
}

#[derive(Clone)]
struct State<S> {
    source: S,
    /// The fingerprint of the files in use. It is taken before they are read, so that a change in between is not missed.
    in_use: Option<u64>,
    /// The fingerprint of the invalid files that were logged last.
    logged: Option<u64>,
}

impl<S: Source> Renewable<S> {
    pub(super) fn load(source: S) -> Result<Arc<Renewable<S>>, TlsError> {
        let in_use = files::fingerprint(&source.paths());
        Ok(Arc::new(Renewable {
            current: ArcSwap::from_pointee(source.load()?),
            state: Mutex::new(State { source, in_use, logged: None }),
            is_failing: AtomicBool::new(false),
            polling: Once::new(),
        }))
    }

    pub(super) fn current(&self) -> Arc<S::Loaded> {
        self.current.load_full()
    }

    /// Returns true if the files differ from those in use, and could not be used at the last poll.
    pub(super) fn is_failing(&self) -> bool {
        self.is_failing.load(Relaxed)
    }

    /// Reads the files at once. After an error, the previous configuration stays in use.
    pub(super) fn reload(&self) -> Result<(), TlsError> {
        let mut state = lock(&self.state);
        let fingerprint = files::fingerprint(&state.source.paths());
        self.current.store(Arc::new(state.source.load()?));
        self.mark_in_use(&mut state, fingerprint);
        Ok(())
    }

    /// Adopts the configuration of `other`, and follows its files from now on.
    pub(super) fn replace_with(&self, other: &Renewable<S>) {
        let State { source, in_use, .. } = lock(&other.state).clone();
        let mut state = lock(&self.state);
        state.source = source;
        self.current.store(other.current());
        self.mark_in_use(&mut state, in_use);
    }

    /// Starts the task that polls the files, unless it runs already. The task ends when `self` is dropped.
    pub(super) fn start_polling(self: &Arc<Self>) {
        self.polling.call_once(|| drop(tokio::spawn(keep_renewed(Arc::downgrade(self)))));
    }

    /// Loads the files if they differ from those in use.
    ///
    /// Invalid files are tried at every poll, because the clock or a `chmod` can make them valid. They are logged only once.
    fn poll(&self) {
        let mut state = lock(&self.state);
        let fingerprint = files::fingerprint(&state.source.paths());
        if fingerprint.is_some() && fingerprint != state.in_use {
            match state.source.renew(&self.current()) {
                Ok(renewed) => self.current.store(Arc::new(renewed)),
                Err(error) => return self.reject(&mut state, fingerprint, &error),
            }
            tracing::info!(certificate = S::NAME, "reloaded the changed TLS files");
        }
        self.mark_in_use(&mut state, fingerprint);
    }

    fn mark_in_use(&self, state: &mut State<S>, fingerprint: Option<u64>) {
        state.in_use = fingerprint;
        state.logged = None;
        self.is_failing.store(false, Relaxed);
    }

    fn reject(&self, state: &mut State<S>, fingerprint: Option<u64>, error: &TlsError) {
        self.is_failing.store(true, Relaxed);
        if std::mem::replace(&mut state.logged, fingerprint) != fingerprint {
            let cause = error.source().map(ToString::to_string);
            tracing::warn!(
                certificate = S::NAME,
                %error,
                cause,
                "cannot use the changed TLS files, so the previous ones stay in use"
            );
        }
    }
}

async fn keep_renewed<S: Source>(renewable: Weak<Renewable<S>>) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(renewable) = renewable.upgrade() else { return };
        // A volume that stalls must not stall a thread that serves clients or renews the lease.
        if tokio::task::spawn_blocking(move || renewable.poll()).await.is_err() {
            return;
        }
    }
}
