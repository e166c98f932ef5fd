//! An immutable snapshot of the users and tenants in the cluster metadata, arranged for authentication.

use super::{DEFAULT_USER, Identity, TenantState};
use predis_meta::{ClusterState, User, UserRole};
use predis_resp::Role;
use predis_settings::REQUIRE_AUTH;
use predis_types::{TenantId, TokenDigest};
use std::{collections::BTreeMap, sync::Arc};

/// A user and their tokens.
struct UserEntry {
    identity: Identity,
    enabled: bool,
    tokens: Vec<TokenEntry>,
}

/// One of a user's tokens.
struct TokenEntry {
    digest: TokenDigest,
    /// When the token expires, in milliseconds since the Unix epoch.
    expires_at_ms: Option<u64>,
}

/// What ACL LIST and ACL GETUSER show about a user's ability to authenticate.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// Whether the user is enabled.
    pub enabled: bool,
    /// The digests of the user's tokens, including expired ones.
    pub digests: Vec<TokenDigest>,
}

/// The users and tenants of one version of the cluster metadata.
pub(super) struct Directory {
    /// The Raft log index of the metadata.
    pub(super) index: u64,
    /// Whether clients must authenticate.
    pub(super) required: bool,
    /// The identity of unauthenticated clients, or `None` if authentication is required.
    pub(super) anonymous: Option<Arc<Identity>>,
    /// The identity of clients that have presented the password of standalone mode.
    pub(super) default_user: Option<Arc<Identity>>,
    pub(super) tenants: BTreeMap<TenantId, Arc<TenantState>>,
    users: BTreeMap<String, UserEntry>,
}

impl Default for Directory {
    /// Returns the directory that is used before any metadata is known. It lets nobody in.
    fn default() -> Self {
        Directory {
            index: 0,
            required: true,
            anonymous: None,
            default_user: None,
            tenants: BTreeMap::new(),
            users: BTreeMap::new(),
        }
    }
}

impl Directory {
    /// Builds the directory for `state`. Tenants that exist in `previous` keep their connection counts and rate
    /// limiters.
    pub(super) fn build(
        state: &ClusterState,
        index: u64,
        previous: &Directory,
        forces_auth: bool,
    ) -> Directory {
        let required = forces_auth || requires_auth(state);
        let partitions = state.cluster().map(|cluster| cluster.partitions);
        let tenant_state = |tenant: &predis_meta::Tenant| match previous.tenants.get(&tenant.id) {
            Some(existing) => existing.clone(),
            None => Arc::new(TenantState::new(tenant, partitions)),
        };
        let tenants: BTreeMap<TenantId, Arc<TenantState>> =
            state.tenants().values().map(|tenant| (tenant.id, tenant_state(tenant))).collect();
        for tenant in state.tenants().values() {
            if let Some(tenant_state) = tenants.get(&tenant.id) {
                tenant_state.set_limits(&tenant.settings);
            }
        }
        let user_entry =
            |user: &User| Some((user.name.clone(), UserEntry::new(user, tenants.get(&user.tenant)?)));
        let default = tenants
            .get(&TenantId::default())
            .map(|tenant_state| Identity::new(Arc::from(DEFAULT_USER), tenant_state.clone(), Role::Admin));
        let default_user = default.as_ref().map(|default| Arc::new(default.with_password()));
        // If the cluster does not require authentication, every client is an admin.
        let anonymous = default.filter(|_| !required).map(Arc::new);
        let users = state.users().values().filter_map(user_entry).collect();
        Directory { index, required, anonymous, default_user, tenants, users }
    }

    /// Returns the identity of the enabled user who has this unexpired token. If `user` is given, only that user's
    /// tokens are considered.
    ///
    /// Digests are compared in constant time and the search does not stop at a match, so its duration reveals neither
    /// the token nor its owner.
    pub(super) fn authenticate(
        &self,
        user: Option<&str>,
        token: &TokenDigest,
        now_ms: u64,
    ) -> Option<Arc<Identity>> {
        let named = user.map(|name| self.users.get(name));
        let candidates: Box<dyn Iterator<Item = &UserEntry>> = match named {
            Some(entry) => Box::new(entry.into_iter()),
            None => Box::new(self.users.values()),
        };
        let mut found = None;
        for entry in candidates {
            for TokenEntry { digest, expires_at_ms } in &entry.tokens {
                let is_unexpired = expires_at_ms.is_none_or(|expiry_ms| now_ms < expiry_ms);
                if digest.matches(token) && entry.enabled && is_unexpired {
                    found = Some(Arc::new(entry.identity.with_token(*digest, *expires_at_ms)));
                }
            }
        }
        found
    }

    /// Returns all users, starting with the default user if authentication is not required.
    pub(super) fn users(&self) -> Vec<Arc<Identity>> {
        let users = self.users.values().map(|entry| Arc::new(entry.identity.clone()));
        self.anonymous.clone().into_iter().chain(users).collect()
    }

    /// Returns the credentials of the user called `name`, or `None` if the user does not exist.
    pub(super) fn credentials(&self, name: &str) -> Option<Credentials> {
        match self.users.get(name) {
            Some(entry) => Some(Credentials {
                enabled: entry.enabled,
                digests: entry.tokens.iter().map(|token| token.digest).collect(),
            }),
            None if name == DEFAULT_USER && self.anonymous.is_some() => {
                Some(Credentials { enabled: true, digests: Vec::new() })
            }
            None => None,
        }
    }
}

/// Returns true if the cluster setting `require-auth` is `yes`.
pub fn requires_auth(state: &ClusterState) -> bool {
    REQUIRE_AUTH.value(state) == "yes"
}

impl UserEntry {
    fn new(user: &User, tenant_state: &Arc<TenantState>) -> UserEntry {
        let role = match user.role {
            UserRole::ReadOnly => Role::ReadOnly,
            UserRole::ReadWrite => Role::ReadWrite,
            UserRole::Operator => Role::Operator,
            UserRole::Admin => Role::Admin,
        };
        let token_entry = |token: &predis_meta::Token| {
            // The metadata accepts only valid digests, so no token is dropped here.
            Some(TokenEntry {
                digest: TokenDigest::from_hex(&token.hash)?,
                expires_at_ms: token.expires_at_ms,
            })
        };
        UserEntry {
            identity: Identity::new(Arc::from(user.name.as_str()), tenant_state.clone(), role),
            enabled: user.enabled,
            tokens: user.tokens.iter().filter_map(token_entry).collect(),
        }
    }
}
