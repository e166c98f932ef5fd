//! Redis's ACL rules: their syntax, the permission check, and the changes that they make to the users in the cluster metadata.
//!
//! ```text
//! ACL SETUSER, a file -> Definition -> set_user, UserList -> User in the metadata -> Permissions::check
//! ```
//! Every RESP command is authorized by [`Permissions::check`], whether its user has rules or only a role.

mod commands;
mod definition;
mod error;
mod loaded;
mod member_files;
mod merge;
mod patterns;
mod permissions;
mod renames;
mod roles;
mod selector;
mod set_user;
mod startup;
mod user_list;

#[cfg(test)]
mod tests;

pub use definition::{ChannelDefault, Definition};
pub use error::{InvalidRule, RuleError};
pub use loaded::LoadedUsers;
pub use member_files::action_to_record_file;
pub use permissions::{Denied, Permissions};
pub use renames::{Renames, Resolved};
pub use roles::role_of;
pub use selector::Selector;
pub use set_user::{Author, ChangeError, SetUser, action_to_store, change_users};
pub use startup::{Startup, loaded_after_start, plan_startup};
pub use user_list::{ADMIN_USER, LineError, RENAMED_ADMIN_USER, UserList};
