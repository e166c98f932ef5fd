//! [`Setting`], the type of the registry's rows, and the functions with which rows are written.

use crate::{Id, Type};
use std::fmt;

/// The definition of a setting. `Display` shows its name.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// Its position in the registry.
    pub id: Id,
    /// Its name in CONFIG, `redis.conf`, `ctl config` and the cluster metadata. Empty if it has none there.
    pub name: &'static str,
    /// Aliases in CONFIG and `redis.conf`, or the directives of a group. A trailing `*` matches any suffix.
    pub(crate) other_names: &'static [&'static str],
    /// Its name in Redis, if that differs. Redis and older releases would reject a `redis.conf` with Predis's own name.
    pub redis_name: Option<&'static str>,
    /// The row's doc comment.
    pub summary: &'static str,
    /// The type of its value.
    pub kind: Type,
    /// What shares one value.
    pub scope: Scope,
    /// The value that applies while it is unset.
    pub default: Option<&'static str>,
    pub(crate) standalone_default: Option<&'static str>,
    /// What a change of the flag, variable or file requires.
    pub change: Change,
    /// A newer key in the file. The field's own name stays valid as an alias, and is the one in JSON output.
    pub preferred_key: Option<&'static str>,
    /// The placeholder for the value in `--help`, if it differs from that of the type.
    pub placeholder: Option<&'static str>,
    /// The values that the file accepts, in words, if the type's description is too general.
    pub file_rule: Option<&'static str>,
    /// Whether `predis standalone` also accepts the flag and the variable.
    pub is_standalone_flag: bool,
    /// What CONFIG may do with it. A read-only parameter exists if clients ask for it and Predis has a truthful value.
    pub config: Option<Access>,
    /// What CONFIG may do with its field in [`crate::Settings`]. In standalone mode, this takes precedence over `config`.
    pub standalone: Option<Access>,
    /// How `redis.conf` treats it, unless it is an ordinary parameter of the server.
    pub conf: Option<Conf>,
    /// The values that `ctl config` accepts, in words, or `None` if `ctl config` does not have it.
    pub ctl_rule: Option<&'static str>,
    /// The text for `ctl config`, if `summary` describes a flag.
    pub ctl_summary: Option<&'static str>,
}

/// What shares one value of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// One node. In standalone mode the nodes stand for one server, so CONFIG SET changes all of them.
    Node,
    /// The sockets of one node. Other nodes have their own addresses and files, even in standalone mode.
    Sockets,
    /// One tenant, on all nodes.
    Tenant,
    /// The whole cluster.
    Cluster,
}

/// What is required to change a flag, variable or file setting of a running node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// SIGHUP.
    Reload,
    /// A restart.
    Restart,
    /// The setting is only read when the cluster is bootstrapped.
    Bootstrap,
}

/// What CONFIG may do with a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// CONFIG GET shows it.
    ReadOnly,
    /// CONFIG SET also changes it.
    Writable,
}

/// How `redis.conf` treats a directive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conf {
    /// It concerns the process, so the reader of the file interprets it.
    Process,
    /// It only tunes Redis's own implementation, and is logged as ignored.
    Tuning,
    /// An operator would miss its effect, so a value that is not harmless gets this warning.
    Warning(Harmless, &'static str),
    /// Ignoring it would lose data or weaken security, so a value that is not harmless stops the start with this error.
    Rejected(Harmless, &'static str),
}

/// The values with which an unsupported directive asks for what Predis does anyway. Case is ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harmless {
    /// There are none, so a later line cannot correct an earlier one.
    Never,
    /// A switch that is `no`.
    No,
    /// The empty string.
    Empty,
    /// This single argument.
    Keyword(&'static str),
    /// A path whose file name begins with one of these, and any further arguments. A later line cannot correct another path.
    File(&'static [&'static str]),
}

/// Begins the row of a node's own setting. The macro replaces `id` and `summary`.
pub(crate) const fn node(kind: Type) -> Setting {
    Setting {
        id: Id::NAME,
        name: "",
        other_names: &[],
        redis_name: None,
        summary: "",
        kind,
        scope: Scope::Node,
        default: None,
        standalone_default: None,
        change: Change::Restart,
        preferred_key: None,
        placeholder: None,
        file_rule: None,
        is_standalone_flag: false,
        config: None,
        standalone: None,
        conf: None,
        ctl_rule: None,
        ctl_summary: None,
    }
}

pub(crate) const fn sockets(kind: Type) -> Setting {
    Setting { scope: Scope::Sockets, ..node(kind) }
}

pub(crate) const fn tenant(kind: Type) -> Setting {
    Setting { scope: Scope::Tenant, ..node(kind) }
}

pub(crate) const fn cluster(kind: Type) -> Setting {
    Setting { scope: Scope::Cluster, ..node(kind) }
}

/// Defines a parameter that has no effect. Applications set it, so CONFIG SET stores its value and CONFIG GET returns it.
pub(crate) const fn ignored(name: &'static str, default: &'static str) -> Setting {
    node(Type::IntegerOrSize).named(name).default(default).config(Access::Writable).conf(Conf::Tuning)
}

pub(crate) const fn tuning(names: &'static [&'static str]) -> Setting {
    node(Type::Text).other_names(names).conf(Conf::Tuning)
}

pub(crate) const fn warning(names: &'static [&'static str], unless: Harmless, text: &'static str) -> Setting {
    node(Type::Text).other_names(names).conf(Conf::Warning(unless, text))
}

pub(crate) const fn rejected(
    names: &'static [&'static str],
    unless: Harmless,
    text: &'static str,
) -> Setting {
    node(Type::Text).other_names(names).conf(Conf::Rejected(unless, text))
}

impl Setting {
    /// Returns its names in CONFIG and `redis.conf`.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.name)
            .filter(|name| !name.is_empty())
            .chain(self.redis_name)
            .chain(self.other_names.iter().copied())
    }

    /// Returns true if `redis.conf` passes its value on to the server.
    pub fn is_server_parameter(&self) -> bool {
        self.standalone.is_some() || self.config == Some(Access::Writable)
    }

    /// Returns the default as [`Type::parse`] does, or `None` if there is no such number.
    pub fn default_number(&self) -> Option<i64> {
        self.kind.parse(self.default?.as_bytes()).ok()
    }

    /// Returns the default in standalone mode, or the empty string if there is none.
    pub fn default_in_standalone(&self) -> &'static str {
        self.standalone_default.or(self.default).unwrap_or_default()
    }

    pub(crate) const fn named(self, name: &'static str) -> Setting {
        Setting { name, ..self }
    }

    pub(crate) const fn redis_name(self, name: &'static str) -> Setting {
        Setting { redis_name: Some(name), ..self }
    }

    pub(crate) const fn other_names(self, other_names: &'static [&'static str]) -> Setting {
        Setting { other_names, ..self }
    }

    pub(crate) const fn default(self, value: &'static str) -> Setting {
        Setting { default: Some(value), ..self }
    }

    pub(crate) const fn standalone_default(self, value: &'static str) -> Setting {
        Setting { standalone_default: Some(value), ..self }
    }

    pub(crate) const fn change(self, change: Change) -> Setting {
        Setting { change, ..self }
    }

    pub(crate) const fn preferred_key(self, key: &'static str) -> Setting {
        Setting { preferred_key: Some(key), ..self }
    }

    pub(crate) const fn placeholder(self, text: &'static str) -> Setting {
        Setting { placeholder: Some(text), ..self }
    }

    pub(crate) const fn file_rule(self, rule: &'static str) -> Setting {
        Setting { file_rule: Some(rule), ..self }
    }

    pub(crate) const fn standalone_flag(self) -> Setting {
        Setting { is_standalone_flag: true, ..self }
    }

    pub(crate) const fn config(self, access: Access) -> Setting {
        Setting { config: Some(access), ..self }
    }

    pub(crate) const fn standalone(self, access: Access) -> Setting {
        Setting { standalone: Some(access), ..self }
    }

    pub(crate) const fn conf(self, conf: Conf) -> Setting {
        Setting { conf: Some(conf), ..self }
    }

    pub(crate) const fn ctl(self, rule: &'static str) -> Setting {
        Setting { ctl_rule: Some(rule), ..self }
    }

    pub(crate) const fn ctl_summary(self, text: &'static str) -> Setting {
        Setting { ctl_summary: Some(text), ..self }
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}
