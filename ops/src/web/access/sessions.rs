//! Sessions, and the cache of the cluster's verdict on each of them.
//!
//! A page makes a dozen requests every few seconds. They share one verification and one channel.

use super::identity::{Connection, Credentials, Identity, Verdict, Verifier};
use predis_types::{Secret, TokenDigest, lock};
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::{Instant, timeout};

/// How many logins are kept, and separately how many bearer tokens.
const MAX_SESSIONS: usize = 256;

/// How long a login lasts.
const LIFETIME: Duration = Duration::from_secs(12 * 3600);

/// How long a verdict is reused. A disabled user keeps access for at most this long.
const VERDICT_TTL: Duration = Duration::from_secs(2);

/// How long the request of an admitted viewer waits for a cluster that failed its last poll.
const UNREACHABLE_WAIT: Duration = Duration::from_millis(100);

/// A viewer who may see the console now.
#[derive(Clone)]
pub(super) struct Admission {
    pub(super) identity: Identity,
    /// `None` while no node replies.
    pub(super) connection: Option<Connection>,
}

/// Why a viewer is not admitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The cluster has denied access, for this reason.
    Denied(String),
    /// No node replies, for this reason, and the viewer was not admitted before.
    Unverified(String),
}

/// One viewer's credentials, and what the cluster last replied to them.
pub(super) struct Session {
    pub(super) credentials: Credentials,
    created_at: Instant,
    latest: Mutex<Option<Verification>>,
    /// Held during a verification, so that concurrent requests share it.
    verifying: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
struct Verification {
    at: Instant,
    outcome: Result<Admission, Refusal>,
}

impl Session {
    pub(super) fn new(credentials: Credentials) -> Arc<Session> {
        Arc::new(Session {
            credentials,
            created_at: Instant::now(),
            latest: Mutex::default(),
            verifying: tokio::sync::Mutex::default(),
        })
    }

    /// Returns the cluster's verdict. While no node replies, a viewer who was admitted before stays admitted.
    pub(super) async fn admit(self: &Arc<Self>, verifier: &impl Verifier) -> Result<Admission, Refusal> {
        if let Some(outcome) = self.fresh_outcome() {
            return outcome;
        }
        if !verifier.is_unreachable() || self.last_admission().is_none() {
            return self.verify(verifier).await;
        }
        // The verification continues in the background, so that a slow denial still takes effect.
        let verification = tokio::spawn({
            let session = self.clone();
            let verifier = verifier.clone();
            async move { session.verify(&verifier).await }
        });
        match timeout(UNREACHABLE_WAIT, verification).await {
            Ok(Ok(outcome)) => outcome,
            _ => self.outcome_without_reply("the cluster does not reply".to_owned()),
        }
    }

    async fn verify(&self, verifier: &impl Verifier) -> Result<Admission, Refusal> {
        let _verifying = self.verifying.lock().await;
        if let Some(outcome) = self.fresh_outcome() {
            return outcome;
        }
        let previous = self.last_admission().and_then(|admission| admission.connection);
        let outcome = match verifier.verify(&self.credentials, previous).await {
            Verdict::Admitted { identity, connection } => Ok(Admission { identity, connection }),
            Verdict::Denied(reason) => Err(Refusal::Denied(reason)),
            Verdict::Unknown(reason) => self.outcome_without_reply(reason),
        };
        *lock(&self.latest) = Some(Verification { at: Instant::now(), outcome: outcome.clone() });
        outcome
    }

    fn fresh_outcome(&self) -> Option<Result<Admission, Refusal>> {
        let latest = lock(&self.latest).clone()?;
        (latest.at.elapsed() < VERDICT_TTL).then_some(latest.outcome)
    }

    fn last_admission(&self) -> Option<Admission> {
        lock(&self.latest).clone()?.outcome.ok()
    }

    fn outcome_without_reply(&self, reason: String) -> Result<Admission, Refusal> {
        let admission = self.last_admission().ok_or(Refusal::Unverified(reason))?;
        Ok(Admission { connection: None, ..admission })
    }
}

/// Sessions by the digest of a secret, most recently used first.
#[derive(Default)]
pub(super) struct SessionTable(Mutex<VecDeque<Entry>>);

struct Entry {
    key: TokenDigest,
    session: Arc<Session>,
}

impl SessionTable {
    pub(super) fn get(&self, secret: &Secret) -> Option<Arc<Session>> {
        let key = secret.digest();
        let mut entries = lock(&self.0);
        entries.retain(|entry| entry.session.created_at.elapsed() < LIFETIME);
        let index = entries.iter().position(|entry| entry.key.matches(&key))?;
        let entry = entries.remove(index)?;
        let session = entry.session.clone();
        entries.push_front(entry);
        Some(session)
    }

    /// Adds a session. Call it only for an admitted viewer, so that strangers cannot push others out.
    pub(super) fn insert(&self, secret: &Secret, session: Arc<Session>) {
        self.remove(secret);
        let mut entries = lock(&self.0);
        entries.push_front(Entry { key: secret.digest(), session });
        entries.truncate(MAX_SESSIONS);
    }

    pub(super) fn remove(&self, secret: &Secret) {
        let key = secret.digest();
        lock(&self.0).retain(|entry| !entry.key.matches(&key));
    }
}

/// All sessions of a console.
pub(super) struct Sessions {
    /// By the value of the cookie.
    pub(super) logins: SessionTable,
    /// By the token in the `Authorization` header.
    pub(super) bearers: SessionTable,
    pub(super) local_anonymous: Arc<Session>,
    pub(super) remote_anonymous: Arc<Session>,
}

impl Default for Sessions {
    fn default() -> Sessions {
        Sessions {
            logins: SessionTable::default(),
            bearers: SessionTable::default(),
            local_anonymous: Session::new(Credentials::LocalAnonymous),
            remote_anonymous: Session::new(Credentials::RemoteAnonymous),
        }
    }
}
