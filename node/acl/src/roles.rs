//! The subset of Redis's rules that stands for a role. An ACL SETUSER that uses only these makes a user with a role and tokens.

use predis_meta::UserRole;
use predis_resp::Role;

/// The minimum length of a password that becomes a token. A token identifies its user without a name and is valid on the admin
/// API, so it must be too long to guess.
const MIN_TOKEN_BYTES: usize = 16;

/// Returns the command table's name for a stored role.
pub fn role_of(role: UserRole) -> Role {
    match role {
        UserRole::ReadOnly => Role::ReadOnly,
        UserRole::ReadWrite => Role::ReadWrite,
        UserRole::Operator => Role::Operator,
        UserRole::Admin => Role::Admin,
    }
}

/// A rule that no role can express.
pub(crate) struct NotARole;

/// Returns the role that a user with `role` has after `rules`. `None` stands for a user who may run no command.
pub(crate) fn role_after<A: AsRef<[u8]>>(
    role: Option<UserRole>,
    rules: &[A],
) -> Result<Option<UserRole>, NotARole> {
    rules.iter().try_fold(role, |role, rule| {
        Ok(match &rule.as_ref().to_ascii_lowercase()[..] {
            b"reset" | b"-@all" | b"nocommands" => None,
            b"+@all" | b"allcommands" => Some(UserRole::Admin),
            b"+@read" => role.max(Some(UserRole::ReadOnly)),
            b"+@write" if role.is_some() => role.max(Some(UserRole::ReadWrite)),
            b"-@admin" => role.min(Some(UserRole::ReadWrite)),
            b"-@write" => role.min(Some(UserRole::ReadOnly)),
            b"on" | b"off" | b"resetpass" | b"+@connection" | b"+@transaction" => role,
            b"~*" | b"allkeys" | b"&*" | b"allchannels" => role,
            [b'>', token @ ..] if token.len() >= MIN_TOKEN_BYTES => role,
            [b'#' | b'<' | b'!', ..] => role,
            _ => return Err(NotARole),
        })
    })
}
