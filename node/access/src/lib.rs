//! Authentication and quotas on one node: users and their tokens, tenants and their limits, and the log of denied
//! requests.
//!
//! ```text
//! cluster metadata --update--> Directory (users, tenants) <--authenticate, revalidate-- RESP and gRPC servers
//! denials on every listener --> DenialLog --> ACL LOG, the admin API
//! ```
//! A node has one [`Access`], which outlives its incarnations. Until the first cluster metadata arrives, nobody can
//! authenticate. This crate does not parse any network protocol.

mod denials;
mod directory;
mod identity;
pub mod lockout;
mod tenant;

pub use denials::{Denial, DenialEntry, DenialReason};
pub use directory::{Credentials, requires_auth};
pub use identity::{Identity, WrongPass};
pub use tenant::{ConnectionPermit, OverQuota, TenantState};

use arc_swap::ArcSwap;
use denials::DenialLog;
use directory::Directory;
use identity::Proof;
use predis_meta::ClusterState;
use predis_raft::Published;
use predis_resp::Role;
use predis_types::{Clock, TenantId, TokenDigest, lock};
use std::sync::{Arc, Mutex};
use tokio::sync::watch;

/// The user name of unauthenticated clients, as in Redis. No real user may have this name.
pub const DEFAULT_USER: &str = "default";

/// The user name with which the Raft leader probes a node's client address during a rollout. It is not a valid name for a real user.
pub const PROBE_USER: &str = "<probe>";

/// How long the token for a probe is valid, in milliseconds.
const PROBE_TOKEN_MS: u64 = 10_000;

/// A node's view of users and tenants, with its log of denied requests.
pub struct Access {
    clock: Arc<dyn Clock>,
    directory: ArcSwap<Directory>,
    /// Serializes updates, so that an older directory never replaces a newer one.
    update_lock: Mutex<()>,
    denials: Mutex<DenialLog>,
    /// Whether this node requires authentication regardless of the cluster setting.
    forces_auth: bool,
    /// The digest of the unused token of [`PROBE_USER`], and when it expires.
    probe_token: Mutex<Option<(TokenDigest, u64)>>,
}

impl Access {
    /// Creates an instance that knows no users and requires authentication until the first [`Access::update`]. With
    /// `forces_auth`, authentication stays required regardless of the cluster setting.
    pub fn new(clock: Arc<dyn Clock>, forces_auth: bool) -> Access {
        Access {
            clock,
            directory: ArcSwap::default(),
            update_lock: Mutex::default(),
            denials: Mutex::default(),
            forces_auth,
            probe_token: Mutex::default(),
        }
    }

    /// Loads the users, tenants and settings from published cluster metadata, unless the same or newer metadata is
    /// already loaded.
    pub fn update(&self, published: &Published) {
        let _guard = lock(&self.update_lock);
        let previous = self.directory.load();
        let state: &ClusterState = &published.state;
        if state.cluster().is_some() && published.index > previous.index {
            let directory = Directory::build(state, published.index, &previous, self.forces_auth);
            self.directory.store(Arc::new(directory));
        }
    }

    /// Calls [`Access::update`] for every published version of the cluster metadata, until the channel closes.
    pub async fn follow(self: Arc<Self>, mut published: watch::Receiver<Published>) {
        loop {
            let latest = published.borrow_and_update().clone();
            self.update(&latest);
            if published.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns the log index of the loaded metadata. It changes whenever a user or a token may have changed.
    pub fn version(&self) -> u64 {
        self.directory.load().index
    }

    /// Returns true if clients of this node must authenticate.
    pub fn is_auth_required(&self) -> bool {
        self.directory.load().required
    }

    /// Returns true if this node requires authentication regardless of the cluster setting.
    pub fn forces_auth(&self) -> bool {
        self.forces_auth
    }

    /// Verifies a token and returns the identity of its user. If `user` is `None` or `default`, the token may belong to
    /// any user. If authentication is not required, `default` is accepted with any token.
    ///
    /// # Errors
    /// [`WrongPass`] for every cause: an unknown or disabled user, or a wrong, expired or revoked token.
    pub fn authenticate(&self, user: Option<&str>, token: &[u8]) -> Result<Arc<Identity>, WrongPass> {
        let directory = self.directory.load();
        let user = match user {
            // Clients that are configured with only a password send the name `default`, so search all users for the
            // token. If authentication is not required, behave like a Redis whose default user has no password.
            Some(DEFAULT_USER) => match &directory.anonymous {
                Some(anonymous) => return Ok(anonymous.clone()),
                None => None,
            },
            Some(PROBE_USER) => return self.authenticate_probe(token).ok_or(WrongPass),
            named => named,
        };
        directory.authenticate(user, &TokenDigest::of(token), self.clock.wall_ms()).ok_or(WrongPass)
    }

    /// Lets [`PROBE_USER`] log in once with the token that has this digest, within the next few seconds.
    pub fn allow_probe(&self, token: TokenDigest) {
        *lock(&self.probe_token) = Some((token, self.clock.wall_ms() + PROBE_TOKEN_MS));
    }

    fn authenticate_probe(&self, token: &[u8]) -> Option<Arc<Identity>> {
        let presented = TokenDigest::of(token);
        let (_, until_ms) = lock(&self.probe_token).take_if(|(digest, _)| digest.matches(&presented))?;
        let identity =
            Identity::new(Arc::from(PROBE_USER), self.tenant(TenantId::default())?, Role::ReadOnly);
        self.revalidate(&identity.for_probe(until_ms))
    }

    /// Returns the identity of unauthenticated clients, or `None` if authentication is required.
    pub fn anonymous(&self) -> Option<Arc<Identity>> {
        self.directory.load().anonymous.clone()
    }

    /// Returns the default user, for a client whose password the caller has verified. It exists even if the cluster requires
    /// authentication, but not before the first cluster metadata is known.
    pub fn default_user(&self) -> Option<Arc<Identity>> {
        self.directory.load().default_user.clone()
    }

    /// Checks an identity against the current metadata. Returns it with any changes to its user, or `None` if it is no
    /// longer valid.
    pub fn revalidate(&self, identity: &Identity) -> Option<Arc<Identity>> {
        let directory = self.directory.load();
        match identity.proof() {
            Proof::Token(token) => directory.authenticate(Some(&identity.user), token, self.clock.wall_ms()),
            Proof::Password => directory.default_user.clone(),
            Proof::Probe => {
                (identity.expires_at_ms > Some(self.clock.wall_ms())).then(|| Arc::new(identity.clone()))
            }
            Proof::None => directory.anonymous.clone(),
        }
    }

    /// Returns a tenant's state on this node, or `None` if the tenant does not exist.
    pub fn tenant(&self, tenant: TenantId) -> Option<Arc<TenantState>> {
        self.directory.load().tenants.get(&tenant).cloned()
    }

    /// Returns all users for ACL LIST: the default user, if authentication is not required, and then the others by
    /// name.
    pub fn users(&self) -> Vec<Arc<Identity>> {
        self.directory.load().users()
    }

    /// Returns the credentials of the user called `name`, or `None` if the user does not exist.
    pub fn credentials(&self, name: &str) -> Option<Credentials> {
        self.directory.load().credentials(name)
    }

    /// Records a denied request in the log.
    pub fn record_denial(&self, denial: Denial) {
        let now_ms = self.clock.wall_ms();
        self.log().add(denial, now_ms);
    }

    /// Returns the entries of the denial log, oldest first.
    pub fn denials(&self) -> Vec<DenialEntry> {
        self.log().entries()
    }

    /// Returns the number of denials since the node started, by the name of their reason.
    pub fn denial_counts(&self) -> Vec<(&'static str, u64)> {
        self.log().counts().map(|(reason, count)| (reason.name(), count)).to_vec()
    }

    /// Clears the denial log. The counts by reason are kept.
    pub fn clear_denials(&self) {
        self.log().reset();
    }

    fn log(&self) -> std::sync::MutexGuard<'_, DenialLog> {
        lock(&self.denials)
    }
}
