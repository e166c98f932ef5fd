//! The permission check for RESP commands.

use crate::patterns::Access;
use crate::selector::{Mismatch, Selector};
use crate::{Definition, role_of};
use bytes::Bytes;
use predis_meta::User;
use predis_resp::{CommandId, CommandSpec, KeyFlag, Role, find};
use std::sync::Arc;

/// The number of bytes that are kept of a denied key or channel.
const MAX_NAME_BYTES: usize = 256;

/// What a user was denied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denied {
    /// The command with this name.
    Command(&'static str),
    /// A key.
    Key(Bytes),
    /// A channel, or a pattern of channels.
    Channel(Bytes),
    /// The option BY or GET of SORT, which reads keys that the command does not name.
    SortOption(&'static str),
}

/// What a user may do through RESP. Clones are cheap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permissions {
    /// Commands whose [`Role`] is below this number need no further check. It is 0 for a user with restrictive rules.
    role_limit: u8,
    /// The selectors of a user with restrictive rules.
    selectors: Option<Arc<[Selector]>>,
}

impl Permissions {
    /// Returns the permissions of a role, on all keys and channels.
    pub const fn of_role(role: Role) -> Permissions {
        Permissions { role_limit: role as u8 + 1, selectors: None }
    }

    /// Compiles the permissions of a stored user.
    pub fn of_user(user: &User) -> Permissions {
        match &user.acl {
            None => Permissions::of_role(role_of(user.role)),
            Some(acl) => Permissions::of_selectors(Selector::from_stored(Some(acl), role_of(user.role))),
        }
    }

    /// Returns the permissions that a definition grants.
    pub fn of_definition(definition: &Definition) -> Permissions {
        Permissions::of_selectors(definition.selectors.clone())
    }

    fn of_selectors(selectors: Vec<Selector>) -> Permissions {
        if selectors.iter().any(Selector::allows_all) {
            return Permissions::of_role(Role::Admin);
        }
        Permissions { role_limit: 0, selectors: Some(selectors.into()) }
    }

    /// Returns true if every command is allowed.
    #[inline]
    pub fn allows_all(&self) -> bool {
        self.role_limit > Role::Admin as u8
    }

    /// Returns true if the command is allowed with these arguments, whose number must be valid.
    #[inline(always)]
    pub fn allows<A: AsRef<[u8]>>(&self, spec: &CommandSpec, args: &[A]) -> bool {
        (spec.role as u8) < self.role_limit || self.find_mismatch(spec, args).is_none()
    }

    /// Like [`Permissions::allows`], with the reason for a denial.
    ///
    /// # Errors
    /// What the user may not access.
    #[inline]
    pub fn check<A: AsRef<[u8]>>(&self, spec: &CommandSpec, args: &[A]) -> Result<(), Denied> {
        if (spec.role as u8) < self.role_limit {
            return Ok(());
        }
        let name_at = |index: usize| {
            let name = args[index].as_ref();
            Bytes::copy_from_slice(&name[..name.len().min(MAX_NAME_BYTES)])
        };
        Err(match self.find_mismatch(spec, args) {
            None => return Ok(()),
            Some(Mismatch::Command) => Denied::Command(spec.name),
            Some(Mismatch::Key(index)) => Denied::Key(name_at(index)),
            Some(Mismatch::Channel(index)) => Denied::Channel(name_at(index)),
            Some(Mismatch::SortOption(option)) => Denied::SortOption(option),
        })
    }

    /// Checks that a selector which allows a command also grants `access` to all keys with the prefixes.
    ///
    /// # Errors
    /// The first prefix, if no selector does.
    pub fn check_prefixes(
        &self,
        spec: &CommandSpec,
        args: &[Bytes],
        prefixes: &[Bytes],
        access: KeyFlag,
    ) -> Result<(), Denied> {
        let access = Access::needed_for(&[access]);
        let allows = |selector: &Selector| {
            selector.commands.allows(spec.id, args)
                && prefixes.iter().all(|prefix| selector.keys.allows_prefix(prefix, access))
        };
        if self.selectors.as_ref().is_none_or(|selectors| selectors.iter().any(allows)) {
            return Ok(());
        }
        Err(Denied::Key(prefixes.iter().take(1).flatten().take(MAX_NAME_BYTES).copied().collect()))
    }

    /// Returns `None` if a selector allows the command, and otherwise the most specific reason why none does.
    #[inline(never)]
    fn find_mismatch<A: AsRef<[u8]>>(&self, spec: &CommandSpec, args: &[A]) -> Option<Mismatch> {
        let mut selectors = self.selectors.as_deref().unwrap_or_default().iter();
        selectors
            .try_fold(Mismatch::Command, |most, selector| Some(most.max(selector.check(spec, args).err()?)))
    }

    /// Returns true if a command that has no keys or channels is allowed.
    pub fn allows_command(&self, id: CommandId) -> bool {
        match &self.selectors {
            Some(selectors) => selectors.iter().any(|selector| selector.commands.contains(id)),
            None => find(id.name().as_bytes()).is_some_and(|spec| (spec.role as u8) < self.role_limit),
        }
    }

    /// Returns true if the user may change users, and so could get any permission within its tenant.
    pub fn is_admin(&self) -> bool {
        self.allows_command(CommandId::AclSetuser)
    }

    /// Returns true if the user may stay subscribed to a channel or a pattern.
    pub fn allows_subscription(&self, name: &[u8], is_pattern: bool) -> bool {
        let Some(selectors) = &self.selectors else { return true };
        selectors.iter().any(|selector| selector.allows_channel(name, is_pattern))
    }
}
