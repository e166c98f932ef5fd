//! An immutable snapshot of the users and tenants in the cluster metadata, arranged for authentication.

use super::{DEFAULT_USER, Identity, TenantState};
use predis_acl::{Permissions, role_of};
use predis_meta::{ClusterState, User};
use predis_resp::Role;
use predis_rollout::Labels;
use predis_settings::REQUIRE_AUTH;
use predis_types::{TenantId, TokenDigest};
use std::{collections::BTreeMap, sync::Arc};

/// A user and their credentials.
struct UserEntry {
    identity: Identity,
    /// The user in the metadata, or `None` for a default user who is not stored.
    stored: Option<User>,
    enabled: bool,
    tokens: Vec<TokenEntry>,
    passwords: Vec<TokenDigest>,
    nopass: bool,
}

/// One of a user's tokens.
struct TokenEntry {
    digest: TokenDigest,
    /// When the token expires, in milliseconds since the Unix epoch.
    expires_at_ms: Option<u64>,
}

/// The users and tenants of one version of the cluster metadata.
pub(super) struct Directory {
    /// The Raft log index of the metadata.
    pub(super) index: u64,
    /// Whether clients must authenticate.
    pub(super) required: bool,
    /// The identity of unauthenticated clients, or `None` if authentication is required.
    pub(super) anonymous: Option<Arc<Identity>>,
    pub(super) tenants: BTreeMap<TenantId, Arc<TenantState>>,
    users: BTreeMap<String, UserEntry>,
    /// The digests of the members' internal tokens.
    internal_tokens: Vec<TokenDigest>,
}

impl Default for Directory {
    /// Returns the directory that is used before any metadata is known. It lets nobody in.
    fn default() -> Self {
        Directory {
            index: 0,
            required: true,
            anonymous: None,
            tenants: BTreeMap::new(),
            users: BTreeMap::new(),
            internal_tokens: Vec::new(),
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
                tenant_state.set_cross_slot(&tenant.settings, state.metadata_version());
            }
        }
        let user_entry = |user: &User| {
            let known = previous.users.get(&user.name).filter(|known| known.stored.as_ref() == Some(user));
            // Compiling the rules of every user would be too slow for each change of the metadata.
            let permissions =
                known.map_or_else(|| Permissions::of_user(user), |known| known.identity.permissions.clone());
            Some((user.name.clone(), UserEntry::new(user, permissions, tenants.get(&user.tenant)?)))
        };
        let mut users: BTreeMap<String, UserEntry> = state.users().values().filter_map(user_entry).collect();
        if let Some(tenant_state) = tenants.get(&TenantId::default()) {
            let default =
                users.entry(DEFAULT_USER.to_owned()).or_insert_with(|| UserEntry::default_user(tenant_state));
            // ACL rules concern RESP only, so every caller of the admin API is an admin unless authentication is required.
            default.identity.role = Role::Admin;
            default.identity.created_at_ms = 0;
        }
        let default = users.get(DEFAULT_USER).filter(|_| !required);
        let anonymous = default.map(|default| Arc::new(default.identity.clone()));
        let internal_tokens = Labels::internal_tokens(state).collect();
        Directory { index, required, anonymous, tenants, users, internal_tokens }
    }

    /// Returns true if a member has the internal token with this digest.
    pub(super) fn is_internal_token(&self, presented: &TokenDigest) -> bool {
        self.internal_tokens.iter().fold(false, |found, digest| found | digest.matches(presented))
    }

    /// Returns the identity of a user, without any proof.
    pub(super) fn identity(&self, name: &str) -> Option<&Identity> {
        self.users.get(name).map(|entry| &entry.identity)
    }

    /// Returns true if the user is enabled.
    pub(super) fn is_enabled(&self, name: &str) -> bool {
        self.users.get(name).is_some_and(|entry| entry.enabled)
    }

    /// Returns true if the user accepts every password.
    pub(super) fn is_nopass(&self, name: &str) -> bool {
        self.users.get(name).is_some_and(|entry| entry.nopass)
    }

    /// Returns true if the user has a password with this digest. All of its passwords are compared, in constant time.
    pub(super) fn has_password(&self, name: &str, presented: &TokenDigest) -> bool {
        let passwords = self.users.get(name).into_iter().flat_map(|entry| &entry.passwords);
        passwords.fold(false, |found, digest| found | digest.matches(presented))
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
}

/// Returns true if the cluster setting `require-auth` is `yes`.
pub fn requires_auth(state: &ClusterState) -> bool {
    REQUIRE_AUTH.value(state) == "yes"
}

impl UserEntry {
    fn default_user(tenant_state: &Arc<TenantState>) -> UserEntry {
        UserEntry {
            identity: Identity::new(Arc::from(DEFAULT_USER), tenant_state.clone(), Role::Admin),
            stored: None,
            enabled: true,
            tokens: Vec::new(),
            passwords: Vec::new(),
            nopass: true,
        }
    }

    fn new(user: &User, permissions: Permissions, tenant_state: &Arc<TenantState>) -> UserEntry {
        let token_entry = |token: &predis_meta::Token| {
            // The metadata accepts only valid digests, so no token is dropped here.
            Some(TokenEntry {
                digest: TokenDigest::from_hex(&token.hash)?,
                expires_at_ms: token.expires_at_ms,
            })
        };
        let mut identity =
            Identity::new(Arc::from(user.name.as_str()), tenant_state.clone(), role_of(user.role))
                .with_permissions(permissions);
        identity.has_acl = user.acl.is_some();
        identity.created_at_ms = user.created_at_ms;
        let passwords = user.acl.iter().flat_map(|acl| &acl.passwords);
        UserEntry {
            identity,
            stored: Some(user.clone()),
            enabled: user.enabled,
            passwords: passwords.filter_map(|digest| TokenDigest::from_hex(digest)).collect(),
            nopass: user.acl.as_ref().is_some_and(|acl| acl.nopass),
            tokens: user.tokens.iter().filter_map(token_entry).collect(),
        }
    }
}
