//! Size limits, and validation of the values in a command.
//!
//! These checks do not depend on the current state. A proposer may call them to fail early, and `apply` always calls them.

use crate::{Addresses, DEFAULT_USER, NewMember, NewTenant, OLDEST_WRITTEN, Rejected, TenantSettings, User};
use predis_types::TenantId;
use predis_types::limits::{MAX_COPIES, MAX_NAME_BYTES, MAX_TOKENS};
use std::collections::BTreeSet;

/// The maximum number of tenants in a cluster.
pub const MAX_TENANTS: usize = 1024;

/// The maximum number of users in a cluster.
pub const MAX_USERS: usize = 1024;

/// The maximum size of the name of a user with ACL rules.
pub const MAX_USER_NAME_BYTES: usize = 512;

/// What [`user_name`] requires.
pub const USER_NAME_RULE: &str =
    "must be 1 to 512 bytes of visible UTF-8 text, and not begin with '<' or '>'";

/// The maximum number of users in the bootstrap command, which must fit into one Raft log entry.
pub const MAX_INITIAL_USERS: usize = 16;

/// The maximum number of users of a tenant other than the default tenant.
pub const MAX_TENANT_USERS: usize = 64;

/// The part of [`MAX_USERS`] that is reserved for the default tenant.
pub const RESERVED_USERS: usize = 128;

/// The maximum size of one user's ACL rules and password digests.
pub const MAX_USER_ACL_BYTES: usize = 64 * 1024;

/// The maximum size of the ACL rules of the default tenant's users, and also of those of all other tenants together.
pub const MAX_ACL_BYTES: usize = 1 << 20;

/// The maximum length of [`crate::ClusterState::acl_history`].
pub const MAX_ACL_HISTORY: usize = 8192;

/// The maximum length of the requester's name in a command. It fits a plain user name plus the prefix that marks it as a user.
pub const MAX_ACTOR_BYTES: usize = 80;

/// The maximum number of cluster settings.
pub const MAX_CONFIG_KEYS: usize = 1024;

/// The maximum length of a cluster setting's value.
pub const MAX_CONFIG_VALUE_BYTES: usize = 4096;

/// The maximum number of leases on roles, which are jobs that only one node may run at a time.
pub const MAX_ROLES: usize = 64;

/// The maximum number of stored models.
pub const MAX_MODELS: usize = 256;

/// The maximum size of a serialised model, which must fit into one Raft log entry.
pub const MAX_MODEL_BYTES: usize = 64 * 1024;

/// The maximum length of the description of an eviction model's training data.
pub const MAX_SOURCE_CHARS: usize = 200;

/// The maximum total size of a cluster's function libraries.
pub const MAX_LIBRARY_BYTES: usize = 8 << 20;

/// The maximum total size of one tenant's function libraries.
pub const MAX_TENANT_LIBRARY_BYTES: usize = 1 << 20;

/// The maximum size of a search index's definition. A change of it puts two into one log entry.
pub const MAX_INDEX_DEFINITION_BYTES: usize = 32 << 10;

/// The maximum size of a search index's name.
pub const MAX_INDEX_NAME_BYTES: usize = 256;

/// The limits on search indexes. An alias counts as an index.
#[derive(Clone, Copy, Debug)]
pub struct IndexLimits {
    /// The number of one tenant's indexes.
    pub tenant_count: usize,
    /// The total size of one tenant's definitions.
    pub tenant_bytes: usize,
    /// The total size of all definitions.
    pub cluster_bytes: usize,
    /// The sizes in words, for an error.
    pub rule: &'static str,
}

impl IndexLimits {
    /// Returns the limits at a metadata version. Older members apply the lower ones, and all members must reject the same changes.
    pub fn at(version: u32) -> IndexLimits {
        if version < crate::EXTENDED_SEARCH_VERSION {
            IndexLimits {
                tenant_count: 256,
                tenant_bytes: 512 << 10,
                cluster_bytes: 4 << 20,
                rule: "must be at most 32 KiB each, 512 KiB a tenant, and 4 MiB in all",
            }
        } else {
            IndexLimits {
                tenant_count: 20_000,
                tenant_bytes: 8 << 20,
                cluster_bytes: 16 << 20,
                rule: "must be at most 32 KiB each, 8 MiB a tenant, and 16 MiB in all",
            }
        }
    }
}

/// The largest share of keys on which an eviction model may be tested, in keys per 10,000.
pub const MAX_SHARE: u16 = 5_000;

/// The longest address, in bytes: a DNS name, a colon, a port.
pub const MAX_ADDRESS_BYTES: usize = 261;

/// The maximum weight of a member. The weight sets the member's relative share of the partitions.
pub const MAX_WEIGHT: u32 = 10_000;

/// The most changes one placement command may carry, so that its encoding stays below 128 KiB.
pub const MAX_PLACEMENT_CHANGES: usize = 256;

/// The batch size that proposers use when they change many partitions.
pub const CHANGES_PER_COMMAND: usize = 64;

/// The maximum number of assigned replicas of a partition. It allows all replicas to move to new nodes at once.
pub const MAX_ASSIGNED_REPLICAS: usize = 2 * MAX_COPIES as usize;

fn invalid(field: &'static str, value: impl ToString, rule: &'static str) -> Rejected {
    // The value is echoed in the error message, so truncate it.
    let value = value.to_string().chars().take(80).collect();
    Rejected::Invalid { field: field.into(), value, rule: rule.into() }
}

/// Returns [`Rejected::Invalid`] with the field, value and rule, unless `is_valid` is true.
pub(crate) fn ensure(
    is_valid: bool,
    field: &'static str,
    value: impl ToString,
    rule: &'static str,
) -> Result<(), Rejected> {
    if is_valid { Ok(()) } else { Err(invalid(field, value, rule)) }
}

/// Returns [`Rejected::Full`] if `count` has already reached `limit`.
pub(crate) fn ensure_below_limit(what: &'static str, count: usize, limit: usize) -> Result<(), Rejected> {
    if count < limit { Ok(()) } else { Err(Rejected::Full { what: what.into(), limit }) }
}

/// Checks that a name has 1 to 64 ASCII letters, digits, `.`, `_` or `-`.
pub fn name(field: &'static str, text: &str) -> Result<(), Rejected> {
    let plain = text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b));
    let is_valid = (1..=MAX_NAME_BYTES).contains(&text.len()) && plain;
    ensure(is_valid, field, text, "must be 1 to 64 letters, digits, '.', '_' or '-'")
}

/// Checks that a zone or region is a valid name, or empty.
pub fn location(field: &'static str, text: &str) -> Result<(), Rejected> {
    if text.is_empty() { Ok(()) } else { name(field, text) }
}

/// Checks that the name of a command's requester has 1 to 80 visible ASCII characters.
pub fn actor(text: &str) -> Result<(), Rejected> {
    let is_valid = (1..=MAX_ACTOR_BYTES).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_graphic());
    ensure(is_valid, "actor", text, "must be 1 to 80 visible ASCII characters")
}

/// Checks that every address is present and has only visible ASCII characters, so it cannot break a reply or a log line.
pub fn addresses(addrs: &Addresses) -> Result<(), Rejected> {
    for (field, text) in
        [("addrs.resp", &addrs.resp), ("addrs.grpc", &addrs.grpc), ("addrs.metrics", &addrs.metrics)]
    {
        let is_valid =
            (1..=MAX_ADDRESS_BYTES).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_graphic());
        ensure(is_valid, field, text, "must be 1 to 261 visible ASCII characters")?;
    }
    Ok(())
}

/// Checks that a member's weight is in range.
pub fn weight(weight: u32) -> Result<(), Rejected> {
    ensure((1..=MAX_WEIGHT).contains(&weight), "weight", weight, "must be 1 to 10000")
}

/// Checks that a member's metadata version is at least the oldest that this release can write.
pub fn metadata_version(version: u32) -> Result<(), Rejected> {
    ensure(version >= OLDEST_WRITTEN, "metadata_version", version, "must be at least 4")
}

/// Validates every field of a new member except its id.
pub fn member(member: &NewMember) -> Result<(), Rejected> {
    name("name", &member.name)?;
    addresses(&member.addrs)?;
    location("zone", &member.zone)?;
    location("region", &member.region)?;
    weight(member.weight)?;
    metadata_version(member.metadata_version)
}

/// Validates a tenant's settings. Whether the eviction policy exists is checked by the nodes.
pub fn settings(settings: &TenantSettings) -> Result<(), Rejected> {
    name("policy", &settings.policy)?;
    let lower = settings.policy.bytes().all(|b| !b.is_ascii_uppercase());
    ensure(lower, "policy", &settings.policy, "must be lower case")?;
    for (field, limit) in [
        ("memory_bytes", settings.memory_bytes),
        ("max_ops_per_second", settings.max_ops_per_second),
        ("max_connections", settings.max_connections),
    ] {
        ensure(limit != Some(0), field, 0, "must be above 0, or absent for no limit")?;
    }
    Ok(())
}

/// Validates every field of a new tenant except its id.
pub fn tenant(tenant: &NewTenant) -> Result<(), Rejected> {
    name("name", &tenant.name)?;
    settings(&tenant.settings)
}

/// Checks the name of a user with ACL rules. Redis's users are often called `app:prod` or `ops@example.org`, so more characters
/// are allowed than in a [`name`]. A leading `<` is reserved for the identities that nodes use among themselves. A leading
/// `>` is a password whose user name was forgotten.
pub fn user_name(text: &str) -> Result<(), Rejected> {
    let is_visible =
        !text.contains(|c: char| c.is_control() || c.is_whitespace() || c == char::REPLACEMENT_CHARACTER);
    let is_valid =
        (1..=MAX_USER_NAME_BYTES).contains(&text.len()) && is_visible && !text.starts_with(['<', '>']);
    ensure(is_valid, "name", text, USER_NAME_RULE)
}

/// Returns true if every metadata version with ACL rules can record this user name.
pub fn is_plain_user_name(text: &str) -> bool {
    text.len() <= MAX_NAME_BYTES && text.is_ascii()
}

/// Validates a complete user.
pub fn user(user: &User) -> Result<(), Rejected> {
    user_name(&user.name)?;
    let may_be_default = user.tenant == TenantId::default() && user.tokens.is_empty();
    ensure(user.name != DEFAULT_USER || may_be_default, "name", &user.name, "is reserved")?;
    ensure(user.tokens.len() <= MAX_TOKENS, "tokens", user.tokens.len(), "must be at most 8")?;
    let mut ids = BTreeSet::new();
    for token in &user.tokens {
        name("id", &token.id)?;
        token_hash(&token.hash)?;
        ensure(ids.insert(&token.id), "id", &token.id, "must be unique")?;
    }
    user.acl.iter().flat_map(|acl| &acl.passwords).try_for_each(|digest| token_hash(digest))?;
    let size_bytes = acl_size_bytes(user);
    ensure(size_bytes <= MAX_USER_ACL_BYTES, "rules", format!("{size_bytes} bytes"), "must be at most 64 KiB")
}

/// Returns the size of a user's ACL rules and password digests, with a separator after each.
pub(crate) fn acl_size_bytes(user: &User) -> usize {
    let words = user.acl.iter().flat_map(|acl| acl.selectors.iter().flatten().chain(&acl.passwords));
    words.map(|word| word.len() + 1).sum()
}

/// Checks that a token hash is a lower-case hexadecimal SHA-256. The error omits the value, which might be a secret.
pub fn token_hash(hash: &str) -> Result<(), Rejected> {
    let is_valid = hash.len() == 64 && hash.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    let seen = format!("{} bytes", hash.len());
    ensure(is_valid, "hash", seen, "must be 64 lower-case hexadecimal digits")
}

/// Checks that a model id is a lower-case hexadecimal SHA-256.
pub fn model_id(id: &str) -> Result<(), Rejected> {
    let is_valid = id.len() == 64 && id.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    ensure(is_valid, "id", id, "must be 64 lower-case hexadecimal digits")
}

/// Checks the size of a serialised model.
pub fn model_document(document: &str) -> Result<(), Rejected> {
    let is_valid = (1..=MAX_MODEL_BYTES).contains(&document.len());
    ensure(is_valid, "document", format!("{} bytes", document.len()), "must be 1 to 65536 bytes")
}

/// Checks the description of what a model was trained on.
pub(crate) fn model_source(source: &str) -> Result<(), Rejected> {
    ensure(source.chars().count() <= MAX_SOURCE_CHARS, "source", source, "must be at most 200 characters")
}

/// Checks the share of keys on which an eviction model is tested, in keys per 10,000.
pub fn share(share: u16) -> Result<(), Rejected> {
    ensure((1..=MAX_SHARE).contains(&share), "share", share, "must be 1 to 5000 of 10000 keys")
}

/// Checks that the reason for a model's status change is one line of 1 to 200 characters.
pub fn reason(text: &str) -> Result<(), Rejected> {
    let is_valid = (1..=200).contains(&text.chars().count()) && !text.chars().any(char::is_control);
    ensure(is_valid, "reason", text, "must be 1 to 200 characters in one line")
}

/// Checks the length of a cluster setting's value.
pub fn config_value(value: &str) -> Result<(), Rejected> {
    ensure(value.len() <= MAX_CONFIG_VALUE_BYTES, "value", value, "must be at most 4096 bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_plain_and_bounded() {
        for good in ["a", "node-1.eu_west", &"x".repeat(64)] {
            assert_eq!(name("name", good), Ok(()));
        }
        for bad in ["", "a b", "a\n", "ä", "a/b", &"x".repeat(65)] {
            assert!(name("name", bad).is_err(), "{bad:?}");
        }
        assert_eq!(
            name("name", "a b").unwrap_err().to_string(),
            "name: must be 1 to 64 letters, digits, '.', '_' or '-', got a b"
        );
    }

    #[test]
    fn a_rejected_value_is_truncated_in_the_error() {
        let error = config_value(&"v".repeat(5000)).unwrap_err().to_string();
        assert!(error.len() < 200, "{error}");
    }

    #[test]
    fn a_rejected_hash_is_not_echoed() {
        let error = token_hash("my-secret-token").unwrap_err().to_string();
        assert!(!error.contains("secret"), "{error}");
        assert!(token_hash(&"0a".repeat(32)).is_ok() && token_hash(&"0A".repeat(32)).is_err());
    }
}
