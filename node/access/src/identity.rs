//! The identity of a client: its user, tenant, role and permissions.

use super::{Service, TenantState};
use predis_acl::{ChannelDefault, Definition, Permissions};
use predis_resp::Role;
use predis_types::{TenantId, TokenDigest};
use std::{fmt, sync::Arc};

/// The user on whose behalf a connection or a request acts.
#[derive(Clone)]
pub struct Identity {
    /// The user's name.
    pub user: Arc<str>,
    /// The tenant whose keys the user's commands access.
    pub tenant: TenantId,
    /// The role on the admin API.
    pub role: Role,
    /// What the user may do through RESP.
    pub permissions: Permissions,
    /// What this node checks a request against. That is [`Identity::permissions`], unless another node has checked the client's
    /// request and forwards it, possibly as other commands. Calls of scripts are checked in either case.
    pub request_permissions: Permissions,
    /// Whether the cluster metadata has ACL rules for the user.
    pub has_acl: bool,
    /// When the user was created, which tells it from an earlier user of the same name.
    pub(super) created_at_ms: u64,
    /// The tenant's placement and quotas on this node.
    pub tenant_state: Arc<TenantState>,
    /// When the token expires, in milliseconds since the Unix epoch. With `None`, the identity is valid until the
    /// metadata changes.
    pub expires_at_ms: Option<u64>,
    /// The part of a member's process that makes the call, unless a client does.
    pub service: Option<Service>,
    proof: Proof,
}

/// How a client proved an [`Identity`], which decides how long the identity stays valid.
#[derive(Clone, Copy)]
pub(super) enum Proof {
    /// The client proved nothing. The identity is valid while the cluster does not require authentication.
    None,
    /// The client presented the token with this digest.
    Token(TokenDigest),
    /// The client presented a password. As in Redis, the identity is valid for as long as the user exists.
    Password,
    /// Another member forwards the requests of one of its clients. The identity is valid for as long as the user exists.
    Forwarded,
    /// The identity has no user in the cluster metadata, and is always valid.
    BuiltIn,
    /// The Raft leader presented the token that this node had issued for a probe. The identity is valid until it expires.
    Probe,
    /// The user or its token is gone, but the connection has yet to end a transaction. The identity is valid until it expires.
    Revoked,
}

impl Identity {
    /// Creates an identity that is not tied to a token.
    pub fn new(user: Arc<str>, tenant_state: Arc<TenantState>, role: Role) -> Identity {
        Identity {
            user,
            tenant: tenant_state.id,
            role,
            permissions: Permissions::of_role(role),
            request_permissions: Permissions::of_role(role),
            has_acl: false,
            created_at_ms: 0,
            tenant_state,
            expires_at_ms: None,
            service: None,
            proof: Proof::None,
        }
    }

    /// Creates an identity that no change of the cluster metadata affects.
    pub fn built_in(user: Arc<str>, tenant_state: Arc<TenantState>, permissions: Permissions) -> Identity {
        Identity {
            proof: Proof::BuiltIn,
            ..Identity::new(user, tenant_state, Role::Any).with_permissions(permissions)
        }
    }

    pub(super) fn with_permissions(self, permissions: Permissions) -> Identity {
        Identity { request_permissions: permissions.clone(), permissions, ..self }
    }

    /// Returns a copy of this identity for the requests that another member forwards.
    pub(super) fn forwarded(&self) -> Identity {
        Identity {
            proof: Proof::Forwarded,
            request_permissions: Permissions::of_role(Role::Admin),
            ..self.clone()
        }
    }

    /// Returns a copy of this identity that is tied to the token that authenticated it.
    pub(super) fn with_token(&self, token: TokenDigest, until_ms: Option<u64>) -> Identity {
        Identity { proof: Proof::Token(token), expires_at_ms: until_ms, ..self.clone() }
    }

    /// Returns a copy of this identity that was authenticated by a password.
    pub(super) fn with_password(&self) -> Identity {
        Identity { proof: Proof::Password, ..self.clone() }
    }

    /// Returns this identity for one call of a service.
    pub(super) fn for_service(self, service: Service) -> Identity {
        Identity { proof: Proof::BuiltIn, service: Some(service), ..self }
    }

    /// Returns a copy of this identity for a probe, which expires at `until_ms`.
    pub(super) fn for_probe(&self, until_ms: u64) -> Identity {
        Identity { proof: Proof::Probe, expires_at_ms: Some(until_ms), ..self.clone() }
    }

    /// Returns a copy of this identity that can only renew and release the locks of a transaction across slots, until `until_ms`.
    pub fn revoked(&self, until_ms: u64) -> Identity {
        // Each command within PARTITION CALL needs its own permission.
        let mut definition = Definition::new(ChannelDefault::None);
        definition
            .apply(&["+partition|call", "+partition|unlock"], ChannelDefault::None)
            .expect("the rules are valid");
        Identity { proof: Proof::Revoked, expires_at_ms: Some(until_ms), ..self.clone() }
            .with_permissions(Permissions::of_definition(&definition))
    }

    /// Returns true for an identity that [`Identity::revoked`] has made.
    pub fn is_revoked(&self) -> bool {
        matches!(self.proof, Proof::Revoked)
    }

    pub(super) fn proof(&self) -> &Proof {
        &self.proof
    }

    /// Returns true if the client presented a password that is not a token.
    pub fn has_password(&self) -> bool {
        matches!(self.proof, Proof::Password)
    }

    /// Returns true if the client presented a token.
    pub fn has_token(&self) -> bool {
        matches!(self.proof, Proof::Token(_) | Proof::Probe)
    }

    /// Returns true for the default user, which needs no token.
    pub fn is_anonymous(&self) -> bool {
        self.user.as_ref() == super::DEFAULT_USER
    }

    /// Returns the name under which the audit log records this user's changes.
    pub fn actor(&self) -> String {
        match self.service {
            Some(Service::Trainer) => "built-in-trainer".to_owned(),
            _ if self.is_anonymous() => self.user.to_string(),
            _ => {
                let escaped = self
                    .user
                    .chars()
                    .flat_map(|c| if c.is_ascii() { vec![c] } else { c.escape_unicode().collect() });
                "user:".chars().chain(escaped).take(predis_meta::limits::MAX_ACTOR_BYTES).collect()
            }
        }
    }

    /// Returns true if the user has *cluster scope*: users of the default tenant may, within their role, see and change
    /// what all tenants share.
    pub fn has_cluster_scope(&self) -> bool {
        self.tenant == TenantId::default()
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Identity({} of tenant {}, {:?})", self.user, self.tenant, self.role)
    }
}

/// The error for every failed authentication. It deliberately does not reveal the cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("WRONGPASS invalid username-password pair or user is disabled.")]
pub struct WrongPass;
