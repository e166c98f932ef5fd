//! The [`Settings`] of standalone mode under their names in `redis.conf` and CONFIG, with Redis's syntax and error texts.

use super::{BindAddress, LogLevel, Password, SaveRule, Settings, TlsAuthClients};
use bytes::Bytes;
use predis_types::Database;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

/// The most addresses that `bind` may have, as in Redis.
const MAX_BIND_ADDRESSES: usize = 16;

const LOG_LEVELS: [(&str, LogLevel); 5] = [
    ("debug", LogLevel::Debug),
    ("verbose", LogLevel::Verbose),
    ("notice", LogLevel::Notice),
    ("warning", LogLevel::Warning),
    ("nothing", LogLevel::Nothing),
];

const TLS_AUTH_CLIENTS: [(&str, TlsAuthClients); 3] =
    [("no", TlsAuthClients::No), ("yes", TlsAuthClients::Yes), ("optional", TlsAuthClients::Optional)];

/// The name of the directive that holds the password.
pub(crate) const REQUIREPASS: &str = "requirepass";

/// What CONFIG SET does with a directive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// It fails, because the value is fixed when the node starts.
    Immutable,
    /// It changes the sockets of the node that receives it. Other nodes have their own addresses and files.
    Sockets,
    /// It changes the setting on every node.
    AllNodes,
}

/// One of the [`Settings`].
#[derive(Debug)]
pub(crate) struct Directive {
    /// The name, in lowercase.
    pub(crate) name: &'static str,
    pub(crate) scope: Scope,
    /// Returns the value as CONFIG GET shows it.
    pub(crate) get: fn(&Settings) -> Bytes,
    /// Parses and stores a value. The error says what a valid value looks like.
    pub(crate) set: fn(&mut Settings, &[u8]) -> Result<(), String>,
}

/// All directives, sorted by name.
pub(crate) static DIRECTIVES: &[Directive] = &[
    Directive {
        name: "bind",
        scope: Scope::Sockets,
        get: |settings| join(settings.listen.bind.iter().map(BindAddress::to_string)),
        set: |settings, value| parse_bind(value).map(|bind| settings.listen.bind = bind),
    },
    Directive {
        name: "databases",
        scope: Scope::Immutable,
        get: |settings| settings.databases.to_string().into(),
        set: |settings, value| {
            parse_integer(value, 1..=Database::COUNT as u8).map(|count| settings.databases = count)
        },
    },
    Directive {
        name: "loglevel",
        scope: Scope::AllNodes,
        get: |settings| name_of(settings.log_level, &LOG_LEVELS),
        set: |settings, value| parse_choice(value, &LOG_LEVELS).map(|level| settings.log_level = level),
    },
    Directive {
        name: "port",
        scope: Scope::Sockets,
        get: |settings| settings.listen.port.to_string().into(),
        set: |settings, value| parse_integer(value, 0..=u16::MAX).map(|port| settings.listen.port = port),
    },
    Directive {
        name: "protected-mode",
        scope: Scope::AllNodes,
        get: |settings| if settings.protected_mode { "yes" } else { "no" }.into(),
        set: |settings, value| parse_switch(value).map(|is_on| settings.protected_mode = is_on),
    },
    Directive {
        name: REQUIREPASS,
        scope: Scope::AllNodes,
        get: |settings| settings.password.as_ref().map(Password::expose).unwrap_or_default(),
        set: |settings, value| {
            settings.password = Password::new(value);
            Ok(())
        },
    },
    Directive {
        name: "save",
        scope: Scope::AllNodes,
        get: |settings| join(settings.save.iter().map(|rule| format!("{} {}", rule.seconds, rule.changes))),
        set: |settings, value| parse_save(value).map(|rules| settings.save = rules),
    },
    Directive {
        name: "stop-writes-on-bgsave-error",
        scope: Scope::AllNodes,
        get: |settings| if settings.stop_writes_on_bgsave_error { "yes" } else { "no" }.into(),
        set: |settings, value| parse_switch(value).map(|is_on| settings.stop_writes_on_bgsave_error = is_on),
    },
    Directive {
        name: "tcp-keepalive",
        scope: Scope::Sockets,
        get: |settings| settings.listen.tcp_keepalive_s.to_string().into(),
        set: |settings, value| {
            parse_integer(value, 0..=i32::MAX as u32).map(|seconds| settings.listen.tcp_keepalive_s = seconds)
        },
    },
    Directive {
        name: "tls-auth-clients",
        scope: Scope::Sockets,
        get: |settings| name_of(settings.listen.tls.auth_clients, &TLS_AUTH_CLIENTS),
        set: |settings, value| {
            parse_choice(value, &TLS_AUTH_CLIENTS).map(|choice| settings.listen.tls.auth_clients = choice)
        },
    },
    Directive {
        name: "tls-ca-cert-file",
        scope: Scope::Sockets,
        get: |settings| path_text(settings.listen.tls.ca_cert_file.as_deref()),
        set: |settings, value| parse_path(value).map(|path| settings.listen.tls.ca_cert_file = path),
    },
    Directive {
        name: "tls-cert-file",
        scope: Scope::Sockets,
        get: |settings| path_text(settings.listen.tls.cert_file.as_deref()),
        set: |settings, value| parse_path(value).map(|path| settings.listen.tls.cert_file = path),
    },
    Directive {
        name: "tls-key-file",
        scope: Scope::Sockets,
        get: |settings| path_text(settings.listen.tls.key_file.as_deref()),
        set: |settings, value| parse_path(value).map(|path| settings.listen.tls.key_file = path),
    },
    Directive {
        name: "tls-port",
        scope: Scope::Sockets,
        get: |settings| settings.listen.tls_port.to_string().into(),
        set: |settings, value| parse_integer(value, 0..=u16::MAX).map(|port| settings.listen.tls_port = port),
    },
];

/// Returns the directive called `name`, ignoring case.
pub(crate) fn find(name: &[u8]) -> Option<&'static Directive> {
    DIRECTIVES.iter().find(|directive| directive.name.as_bytes().eq_ignore_ascii_case(name))
}

fn join(words: impl Iterator<Item = String>) -> Bytes {
    words.collect::<Vec<_>>().join(" ").into()
}

fn name_of<T: PartialEq>(value: T, choices: &[(&'static str, T)]) -> Bytes {
    choices.iter().find(|(_, choice)| *choice == value).map_or("", |(name, _)| name).into()
}

fn path_text(path: Option<&Path>) -> Bytes {
    path.map(|path| path.display().to_string()).unwrap_or_default().into()
}

/// Parses one of the keywords in `choices`, ignoring case.
pub(crate) fn parse_choice<T: Copy>(value: &[u8], choices: &[(&str, T)]) -> Result<T, String> {
    let found = choices.iter().find(|(name, _)| name.as_bytes().eq_ignore_ascii_case(value));
    found.map(|(_, choice)| *choice).ok_or_else(|| {
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        format!("argument(s) must be one of the following: {}", names.join(", "))
    })
}

/// Parses an integer within `range`.
pub(crate) fn parse_integer<T>(value: &[u8], range: RangeInclusive<T>) -> Result<T, String>
where
    T: TryFrom<i64> + PartialOrd + std::fmt::Display,
{
    let number = predis_resp::parse_integer(value).ok_or("argument couldn't be parsed into an integer")?;
    let number = T::try_from(number).ok().filter(|number| range.contains(number));
    number.ok_or_else(|| format!("argument must be between {} and {} inclusive", range.start(), range.end()))
}

/// Parses the path of a file. An empty value means no file.
fn parse_path(value: &[u8]) -> Result<Option<PathBuf>, String> {
    let text = str::from_utf8(value).map_err(|_| "the path must be valid UTF-8")?;
    Ok((!text.is_empty()).then(|| text.into()))
}

fn parse_bind(value: &[u8]) -> Result<Vec<BindAddress>, String> {
    let addresses: Vec<_> =
        String::from_utf8_lossy(value).split_whitespace().map(BindAddress::parse).collect();
    if addresses.len() > MAX_BIND_ADDRESSES {
        return Err("Too many bind addresses specified.".to_owned());
    }
    Ok(addresses)
}

/// Parses pairs of `seconds changes`.
fn parse_save(value: &[u8]) -> Result<Vec<SaveRule>, String> {
    let text = String::from_utf8_lossy(value);
    let words: Vec<&str> = text.split_whitespace().collect();
    let parse_rule = |pair: &[&str]| {
        let [seconds, changes] = pair else { return None };
        let seconds = seconds.parse().ok().filter(|seconds| *seconds > 0)?;
        Some(SaveRule { seconds, changes: changes.parse().ok()? })
    };
    words.chunks(2).map(parse_rule).collect::<Option<_>>().ok_or_else(|| "Invalid save parameters".to_owned())
}

fn parse_switch(value: &[u8]) -> Result<bool, String> {
    parse_choice(value, &[("yes", true), ("no", false)])
        .map_err(|_| "argument must be 'yes' or 'no'".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set_and_get(name: &str, value: &str) -> Result<Bytes, String> {
        let directive = find(name.as_bytes()).unwrap();
        let mut settings = Settings::default();
        (directive.set)(&mut settings, value.as_bytes()).map(|()| (directive.get)(&settings))
    }

    #[test]
    fn the_defaults_are_those_of_redis() {
        let settings = Settings::default();
        let shown = DIRECTIVES
            .iter()
            .map(|directive| format!("{}={}", directive.name, (directive.get)(&settings).escape_ascii()));
        assert_eq!(
            shown.collect::<Vec<_>>().join(","),
            "bind=* -::*,databases=16,loglevel=notice,port=6379,protected-mode=yes,requirepass=,\
             save=3600 1 300 100 60 10000,stop-writes-on-bgsave-error=yes,tcp-keepalive=300,\
             tls-auth-clients=yes,tls-ca-cert-file=,tls-cert-file=,tls-key-file=,tls-port=0"
        );
    }

    #[test]
    fn values_read_back_as_they_were_set() {
        for (name, value) in [
            ("bind", "127.0.0.1 -::1"),
            ("bind", ""),
            ("databases", "1"),
            ("loglevel", "nothing"),
            ("port", "0"),
            ("protected-mode", "no"),
            ("requirepass", " a b "),
            ("save", "900 1 1 0"),
            ("save", ""),
            ("tcp-keepalive", "0"),
            ("tls-auth-clients", "optional"),
            ("tls-ca-cert-file", "my ca.pem"),
            ("tls-cert-file", "cert.pem"),
            ("tls-key-file", "key.pem"),
            ("tls-port", "65535"),
        ] {
            assert_eq!(set_and_get(name, value), Ok(value.into()), "{name}");
        }
        assert_eq!(set_and_get("LogLevel", "WARNING"), Ok("warning".into()));
    }

    #[test]
    fn invalid_values_get_the_errors_of_redis() {
        for (name, value, reason) in [
            ("bind", "a ".repeat(17).as_str(), "Too many bind addresses specified."),
            ("databases", "17", "argument must be between 1 and 16 inclusive"),
            ("port", "70000", "argument must be between 0 and 65535 inclusive"),
            ("port", "x", "argument couldn't be parsed into an integer"),
            ("protected-mode", "1", "argument must be 'yes' or 'no'"),
            ("save", "1", "Invalid save parameters"),
            ("save", "0 1", "Invalid save parameters"),
            ("save", "1 -1", "Invalid save parameters"),
            ("tcp-keepalive", "-1", "argument must be between 0 and 2147483647 inclusive"),
            ("tls-auth-clients", "x", "argument(s) must be one of the following: no, yes, optional"),
        ] {
            assert_eq!(set_and_get(name, value), Err(reason.to_owned()), "{name} {value}");
        }
    }
}
