//! Who a RESP client is and what it may do: authentication, the log of denials, and the effect of changed users on connections.
//!
//! The permission check itself is [`predis_acl::Permissions::check`].

pub(crate) mod auth;
mod config;
mod console;
mod denials;
pub mod loaded_users;
mod revalidation;

pub use config::AccessConfig;
pub use console::ConsoleUser;
pub(crate) use denials::{CommandContext, NoPermission};
