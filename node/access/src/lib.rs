//! Authentication and quotas on one node: users with their tokens and passwords, tenants and their limits, and the log of
//! denied requests.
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
mod service;
mod tenant;

pub use denials::{Denial, DenialEntry, DenialReason, RespDetails};
pub use directory::requires_auth;
pub use identity::{Identity, WrongPass};
pub use predis_meta::DEFAULT_USER;
pub use service::Service;
pub use tenant::{ConnectionClass, ConnectionPermit, OverQuota, TenantState};

use arc_swap::ArcSwap;
use denials::DenialLog;
use directory::Directory;
use identity::Proof;
use predis_io::Pending;
use predis_meta::ClusterState;
use predis_raft::Published;
use predis_resp::Role;
use predis_types::{Clock, TenantId, TokenDigest, lock};
use std::sync::{Arc, Mutex};
use tokio::sync::watch;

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
    pub fn follow(self: Arc<Self>, mut published: watch::Receiver<Published>) -> Pending<'static, ()> {
        Box::pin(async move {
            loop {
                let latest = published.borrow_and_update().clone();
                self.update(&latest);
                if published.changed().await.is_err() {
                    return;
                }
            }
        })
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

    /// Verifies a token and returns the identity of its user. If `user` is `None`, the token may belong to any user.
    ///
    /// # Errors
    /// [`WrongPass`] for every cause: an unknown or disabled user, or a wrong, expired or revoked token.
    pub fn authenticate(&self, user: Option<&str>, token: &[u8]) -> Result<Arc<Identity>, WrongPass> {
        if user == Some(PROBE_USER) {
            return self.authenticate_probe(token).ok_or(WrongPass);
        }
        self.directory
            .load()
            .authenticate(user, &TokenDigest::of(token), self.clock.wall_ms())
            .ok_or(WrongPass)
    }

    /// Verifies the token of a [`Service`], which only the admin API accepts.
    ///
    /// # Errors
    /// [`WrongPass`] for every cause.
    pub fn authenticate_service(&self, token: &str) -> Result<Arc<Identity>, WrongPass> {
        let (internal_token, service) = Service::parse(token).ok_or(WrongPass)?;
        let directory = self.directory.load();
        if !directory.is_internal_token(&TokenDigest::of(internal_token.as_bytes())) {
            return Err(WrongPass);
        }
        let without_user = |name, role| {
            Some(Identity::new(Arc::from(name), directory.tenants.get(&TenantId::default())?.clone(), role))
        };
        let identity = match &service {
            Service::Trainer => without_user("<trainer>", Role::Admin),
            Service::Console => without_user("<console>", Role::Operator),
            Service::Viewer(user) => {
                directory.identity(user).filter(|_| directory.is_enabled(user)).map(|user| {
                    let mut viewer = user.clone();
                    viewer.role = user.console_role();
                    viewer
                })
            }
        };
        Ok(Arc::new(identity.ok_or(WrongPass)?.for_service(service)))
    }

    /// Verifies a password, which only RESP accepts. `local` is the password that this node requires of a user without one.
    ///
    /// # Errors
    /// [`WrongPass`] for every cause.
    pub fn authenticate_password(
        &self,
        user: &str,
        presented: &TokenDigest,
        local: Option<TokenDigest>,
    ) -> Result<Arc<Identity>, WrongPass> {
        let directory = self.directory.load();
        // No rule opens a cluster that requires authentication.
        let accepts_any = user != DEFAULT_USER || !directory.required;
        let is_accepted = directory.has_password(user, presented)
            | (directory.is_nopass(user) && local.map_or(accepts_any, |local| local.matches(presented)));
        let identity = directory.identity(user).filter(|_| is_accepted && directory.is_enabled(user));
        identity.map(|identity| Arc::new(identity.with_password())).ok_or(WrongPass)
    }

    /// Returns true if the metadata lets RESP clients be the default user without a password.
    pub fn is_default_user_open(&self) -> bool {
        let directory = self.directory.load();
        !directory.required && directory.is_enabled(DEFAULT_USER) && directory.is_nopass(DEFAULT_USER)
    }

    /// Returns the identity for a user's requests that another member forwards. The caller has verified that member.
    pub fn forwarded(&self, user: &str) -> Option<Arc<Identity>> {
        self.directory.load().identity(user).map(|identity| Arc::new(identity.forwarded()))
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

    /// Checks an identity against the current metadata. Returns it with any changes to its user, or `None` if it is no
    /// longer valid.
    pub fn revalidate(&self, identity: &Identity) -> Option<Arc<Identity>> {
        let directory = self.directory.load();
        let same_user = || {
            directory
                .identity(&identity.user)
                .filter(|current| current.created_at_ms == identity.created_at_ms)
        };
        match identity.proof() {
            Proof::Token(token) => directory.authenticate(Some(&identity.user), token, self.clock.wall_ms()),
            Proof::Password => same_user().map(|current| Arc::new(current.with_password())),
            Proof::Forwarded => same_user().map(|current| Arc::new(current.forwarded())),
            Proof::BuiltIn => Some(Arc::new(identity.clone())),
            Proof::Probe | Proof::Revoked => {
                (identity.expires_at_ms > Some(self.clock.wall_ms())).then(|| Arc::new(identity.clone()))
            }
            Proof::None => directory.anonymous.clone(),
        }
    }

    /// Returns a tenant's state on this node, or `None` if the tenant does not exist.
    pub fn tenant(&self, tenant: TenantId) -> Option<Arc<TenantState>> {
        self.directory.load().tenants.get(&tenant).cloned()
    }

    /// Records a denied request in the log.
    pub fn record_denial(&self, denial: Denial) {
        let now_ms = self.clock.wall_ms();
        self.log().add(denial, now_ms);
    }

    /// Sets `acllog-max-len`. As in Redis, surplus entries are evicted at the next denial.
    pub fn set_max_denials(&self, count: usize) {
        self.log().max_entries = count;
    }

    /// Returns the entries of the denial log, from the least to the most recently updated.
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
