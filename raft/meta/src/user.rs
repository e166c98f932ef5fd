//! Users, their roles, their ACL rules and the hashes of their tokens and passwords.
//!
//! Only a token's hash is replicated, never the secret. The node that authenticates a user checks expiry by its own clock.

use crate::string_enum::string_enum;
use predis_types::TenantId;
use serde::{Deserialize, Serialize};

/// The user name of clients that give none, as in Redis. This user is stored only while it differs from Redis's default.
pub const DEFAULT_USER: &str = "default";

string_enum! {
    /// A user's permissions.
    UserRole: "role" {
        /// The user may read keys.
        ReadOnly = "read_only",
        /// The user may read and write keys.
        ReadWrite = "read_write",
        /// The user may read and write keys, and inspect and tune the running cluster.
        Operator = "operator",
        /// The user has an operator's permissions, and may also manage users and their access.
        Admin = "admin",
    }
}

/// The stored record of an authentication token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Token {
    /// The token's name, which is not secret and is unique among the user's tokens.
    pub id: String,
    /// SHA-256 of the token, 64 lower-case hexadecimal digits, unique in the cluster.
    pub hash: String,
    /// When the token was added, in milliseconds since the Unix epoch.
    pub created_at_ms: u64,
    /// The expiry time in Unix milliseconds, or `None` if the token never expires.
    pub expires_at_ms: Option<u64>,
}

/// An account that clients authenticate as. Its tenant never changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct User {
    /// The user's name, unique in the cluster.
    pub name: String,
    /// The tenant whose keys the user accesses.
    pub tenant: TenantId,
    /// The user's permissions.
    pub role: UserRole,
    /// Whether the user is enabled. A disabled user is denied all access.
    pub enabled: bool,
    /// The user's tokens, oldest first. Any of them authenticates the user.
    pub tokens: Vec<Token>,
    /// When the user was created, in milliseconds since the Unix epoch.
    pub created_at_ms: u64,
    /// The user's ACL rules. Without them, the user has the commands of its role on all keys and channels of its tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acl: Option<Acl>,
}

/// A user's Redis ACL rules and passwords. They apply to RESP only, and the nodes interpret them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Acl {
    /// The rules of each selector, beginning with the root selector. Each character stands for one byte, as in ISO 8859-1.
    pub selectors: Vec<Vec<String>>,
    /// Whether the user's role replaces the command rules of the root selector.
    pub has_role_commands: bool,
    /// The SHA-256 of each password, as 64 lower-case hexadecimal digits.
    pub passwords: Vec<String>,
    /// Whether every password is accepted.
    pub nopass: bool,
    /// Whether the user has Redis's flag `skip-sanitize-payload`, which is shown but has no effect.
    pub skips_sanitizing: bool,
    /// Whether the user is unchanged since it was loaded from, or saved to, a file.
    pub is_from_file: bool,
}

impl User {
    /// Returns true if the user's role decides which RESP commands the user may run.
    pub fn has_role_commands(&self) -> bool {
        self.acl.as_ref().is_none_or(|acl| acl.has_role_commands)
    }
}

/// The parameters for adding a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewToken {
    /// The token's name: 1 to 64 bytes of letters, digits, `.`, `_`, `-`.
    pub id: String,
    /// SHA-256 of the token, 64 lower-case hexadecimal digits, not used by any other token.
    pub hash: String,
    /// The optional expiry time in Unix milliseconds. It must be after the command's `at_ms`.
    pub expires_at_ms: Option<u64>,
}

/// The parameters for creating a user. A new user is enabled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewUser {
    /// The name: 1 to 64 bytes of letters, digits, `.`, `_`, `-`.
    pub name: String,
    /// The tenant whose keys the user accesses.
    pub tenant: TenantId,
    /// The user's permissions.
    pub role: UserRole,
    /// The initial tokens.
    pub tokens: Vec<NewToken>,
}

impl NewToken {
    /// Returns the stored form of a token that is added at `at_ms`.
    pub(crate) fn into_token(self, at_ms: u64) -> Token {
        Token { id: self.id, hash: self.hash, created_at_ms: at_ms, expires_at_ms: self.expires_at_ms }
    }
}

impl NewUser {
    /// Returns the stored form of a user that is created at `at_ms`.
    pub(crate) fn into_user(self, at_ms: u64) -> User {
        User {
            name: self.name,
            tenant: self.tenant,
            role: self.role,
            enabled: true,
            tokens: self.tokens.into_iter().map(|token| token.into_token(at_ms)).collect(),
            created_at_ms: at_ms,
            acl: None,
        }
    }
}
