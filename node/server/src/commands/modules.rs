//! The features that are modules in Redis and built into Predis. Clients look for them before they use their commands.

use predis_resp::{Group, Reply};

pub(super) struct Module {
    pub(super) name: &'static str,
    /// The version whose commands Predis has, with two decimal digits each for the minor and the patch version.
    pub(super) version: i64,
    pub(super) group: Group,
}

pub(super) const MODULES: &[Module] = &[
    Module { name: "ReJSON", version: 80800, group: Group::Json },
    Module { name: "search", version: 80000, group: Group::Search },
];

/// Returns the list of modules for MODULE LIST and HELLO.
pub(super) fn list() -> Reply {
    let describe = |module: &Module| {
        Reply::map([
            ("name", Reply::text(module.name)),
            ("ver", Reply::Integer(module.version)),
            ("path", Reply::text("")),
            ("args", Reply::Array(Vec::new())),
        ])
    };
    Reply::Array(MODULES.iter().map(describe).collect())
}
