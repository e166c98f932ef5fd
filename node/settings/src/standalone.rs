//! The types of the fields of [`Settings`], and their text in CONFIG and `redis.conf`.

use crate::{Settings, Type};
use bytes::Bytes;
use predis_types::TokenDigest;
use std::{fmt, path::PathBuf};

/// The most addresses that `bind` may have, as in Redis.
const MAX_BIND_ADDRESSES: usize = 16;

/// A type that a field of [`Settings`] can have.
pub(crate) trait Value: Sized {
    /// Parses a value for a row of type `kind`. The error says what a valid value looks like, in Redis's words.
    fn from_text(kind: Type, text: &[u8]) -> Result<Self, String>;

    /// Returns the value as CONFIG GET shows it.
    fn to_text(&self, kind: Type) -> Bytes;
}

/// An integer type, whose range comes from the row.
pub(crate) trait Integer: TryFrom<i64> + Into<i64> + Copy {}

impl Integer for u8 {}
impl Integer for u16 {}
impl Integer for u32 {}

impl<T: Integer> Value for T {
    fn from_text(kind: Type, text: &[u8]) -> Result<T, String> {
        T::try_from(kind.parse(text)?).map_err(|_| "argument is out of range".to_owned())
    }

    fn to_text(&self, kind: Type) -> Bytes {
        kind.format((*self).into()).into()
    }
}

/// Implements [`Value`] for an enum whose variants are listed in the order of its row's keywords.
macro_rules! keyword_value {
    ($name:ident: $($variant:ident),+) => {
        impl Value for $name {
            fn from_text(kind: Type, text: &[u8]) -> Result<Self, String> {
                Ok([$(Self::$variant),+][kind.parse(text)? as usize])
            }

            fn to_text(&self, kind: Type) -> Bytes {
                kind.format(*self as i64).into()
            }
        }
    };
}

impl Value for bool {
    fn from_text(kind: Type, text: &[u8]) -> Result<bool, String> {
        Ok(kind.parse(text)? != 0)
    }

    fn to_text(&self, kind: Type) -> Bytes {
        kind.format(i64::from(*self)).into()
    }
}

impl Value for Option<PathBuf> {
    fn from_text(_: Type, text: &[u8]) -> Result<Self, String> {
        let text = str::from_utf8(text).map_err(|_| "the path must be valid UTF-8")?;
        Ok((!text.is_empty()).then(|| text.into()))
    }

    fn to_text(&self, _: Type) -> Bytes {
        self.as_ref().map(|path| path.display().to_string()).unwrap_or_default().into()
    }
}

impl Value for Option<String> {
    fn from_text(kind: Type, text: &[u8]) -> Result<Self, String> {
        let text = str::from_utf8(text).map_err(|_| "the value must be valid UTF-8")?;
        if kind == Type::Host && !text.is_empty() && !is_host(text) {
            return Err("argument must be a host name or an IP address".to_owned());
        }
        Ok((!text.is_empty()).then(|| text.to_owned()))
    }

    fn to_text(&self, _: Type) -> Bytes {
        self.clone().unwrap_or_default().into()
    }
}

impl Value for Vec<String> {
    fn from_text(_: Type, text: &[u8]) -> Result<Self, String> {
        let text = str::from_utf8(text).map_err(|_| "the value must be valid UTF-8")?;
        Ok(text.split_whitespace().map(str::to_owned).collect())
    }

    fn to_text(&self, _: Type) -> Bytes {
        self.join(" ").into()
    }
}

fn is_host(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:%".contains(&byte);
    (1..=255).contains(&text.len()) && text.bytes().all(is_allowed)
}

/// The address of the Redis that a server follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RedisPrimary {
    /// A host name or an IP address.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl RedisPrimary {
    /// Parses the two arguments of REPLICAOF. Returns `None` for `NO ONE`.
    ///
    /// # Errors
    /// What is wrong with them, in Redis's words where it has any.
    pub fn parse(host: &str, port: &str) -> Result<Option<RedisPrimary>, &'static str> {
        if host.eq_ignore_ascii_case("no") && port.eq_ignore_ascii_case("one") {
            return Ok(None);
        }
        let port = port.parse().map_err(|_| "Invalid master port")?;
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        if !is_host(host) {
            return Err("Invalid master host");
        }
        Ok(Some(RedisPrimary { host: host.to_owned(), port }))
    }

    /// Returns the address in the form in which a connection is opened.
    pub fn addr(&self) -> String {
        BindAddress { host: self.host.clone(), is_optional: false }.with_port(self.port)
    }
}

impl fmt::Display for RedisPrimary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.host, self.port)
    }
}

/// The values of `rdb-dialect`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RdbDialect {
    /// That of the server which the keys came from.
    Auto,
    /// Redis's.
    Redis,
    /// Valkey's.
    Valkey,
}

impl RdbDialect {
    /// The keywords, in the order of the variants.
    pub(crate) const NAMES: &[&str] = &["auto", "redis", "valkey"];
}

keyword_value!(RdbDialect: Auto, Redis, Valkey);

/// The values of `replica-role`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaRole {
    /// It depends on the client.
    Auto,
    /// Every node says that it is a master.
    Master,
    /// Only the primary does.
    Replica,
}

impl ReplicaRole {
    /// The keywords, in the order of the variants.
    pub(crate) const NAMES: &[&str] = &["auto", "master", "replica"];
}

keyword_value!(ReplicaRole: Auto, Master, Replica);

/// One address of `bind`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BindAddress {
    /// An IP address or a host name. `*` is every IPv4 address, and `::*` every IPv6 address.
    pub host: String,
    /// Whether the address is skipped if this machine does not have it. It is written with a leading `-`.
    pub is_optional: bool,
}

impl BindAddress {
    /// Parses one word of `bind`.
    pub fn parse(word: &str) -> BindAddress {
        let host = word.strip_prefix('-');
        BindAddress { host: host.unwrap_or(word).to_owned(), is_optional: host.is_some() }
    }

    /// Returns the address as `host:port`, in the form in which a socket is bound.
    pub fn with_port(&self, port: u16) -> String {
        match self.host.as_str() {
            "*" => format!("0.0.0.0:{port}"),
            "::*" => format!("[::]:{port}"),
            host if host.contains(':') => format!("[{host}]:{port}"),
            host => format!("{host}:{port}"),
        }
    }
}

impl fmt::Display for BindAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.is_optional { "-" } else { "" }, self.host)
    }
}

impl Value for BindAddress {
    fn from_text(_: Type, text: &[u8]) -> Result<Self, String> {
        let text = String::from_utf8_lossy(text);
        let host = text.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(&text);
        let has_port = host.matches(':').count() == 1;
        if !matches!(host, "*" | "::*") && (!is_host(host) || has_port || host.starts_with('-')) {
            return Err("argument must be one host name or IP address, without a port".to_owned());
        }
        Ok(BindAddress::parse(host))
    }

    fn to_text(&self, _: Type) -> Bytes {
        self.to_string().into()
    }
}

impl Value for Vec<BindAddress> {
    fn from_text(_: Type, text: &[u8]) -> Result<Self, String> {
        let addresses: Vec<_> =
            String::from_utf8_lossy(text).split_whitespace().map(BindAddress::parse).collect();
        if addresses.len() > MAX_BIND_ADDRESSES {
            return Err("Too many bind addresses specified.".to_owned());
        }
        Ok(addresses)
    }

    fn to_text(&self, _: Type) -> Bytes {
        self.iter().map(BindAddress::to_string).collect::<Vec<_>>().join(" ").into()
    }
}

/// The TLS of the user's port. It is independent of the TLS between members. All files are PEM.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsSettings {
    /// `tls-cert-file`: the server's certificate, followed by any intermediate ones.
    pub cert_file: Option<PathBuf>,
    /// `tls-key-file`: its private key.
    pub key_file: Option<PathBuf>,
    /// `tls-ca-cert-file`: the CAs that issue the certificates of clients.
    pub ca_cert_file: Option<PathBuf>,
    /// `tls-auth-clients`.
    pub auth_clients: TlsAuthClients,
    /// `tls-protocols`.
    pub protocols: TlsProtocols,
}

impl Settings {
    /// Returns the TLS settings of the user's port.
    pub fn tls(&self) -> TlsSettings {
        TlsSettings {
            cert_file: self.tls_cert_file.clone(),
            key_file: self.tls_key_file.clone(),
            ca_cert_file: self.tls_ca_cert_file.clone(),
            auth_clients: self.tls_auth_clients,
            protocols: self.tls_protocols.clone(),
        }
    }
}

/// The versions that `tls-protocols` lists. TLS 1.0 and 1.1 may be among them, but are never accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsProtocols(Vec<String>);

impl TlsProtocols {
    /// Returns true if TLS 1.2 is accepted.
    pub fn has_tls12(&self) -> bool {
        self.has("TLSv1.2")
    }

    /// Returns true if TLS 1.3 is accepted.
    pub fn has_tls13(&self) -> bool {
        self.has("TLSv1.3")
    }

    fn has(&self, version: &str) -> bool {
        self.0.is_empty() || self.0.iter().any(|listed| listed.eq_ignore_ascii_case(version))
    }
}

impl Value for TlsProtocols {
    fn from_text(kind: Type, text: &[u8]) -> Result<Self, String> {
        let protocols = TlsProtocols(Value::from_text(kind, text)?);
        let versions = Type::Choice(&["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"]);
        protocols.0.iter().try_for_each(|listed| versions.parse(listed.as_bytes()).map(drop))?;
        if !protocols.has_tls12() && !protocols.has_tls13() {
            return Err(
                "must include TLSv1.2 or TLSv1.3, because older versions are not supported".to_owned()
            );
        }
        Ok(protocols)
    }

    fn to_text(&self, kind: Type) -> Bytes {
        self.0.to_text(kind)
    }
}

/// Whether clients of the TLS port need a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TlsAuthClients {
    /// They are not asked for one.
    No,
    /// They need one.
    #[default]
    Yes,
    /// They need none, but one that they present must be valid.
    Optional,
}

impl TlsAuthClients {
    /// The keywords, in the order of the variants.
    pub(crate) const NAMES: &[&str] = &["no", "yes", "optional"];
}

keyword_value!(TlsAuthClients: No, Yes, Optional);

/// Redis's levels of logging.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogLevel {
    /// Everything.
    Debug,
    /// More than an operator usually needs.
    Verbose,
    /// What an operator usually needs.
    Notice,
    /// Warnings and errors.
    Warning,
    /// Nothing.
    Nothing,
}

impl LogLevel {
    /// The keywords, in the order of the variants.
    pub(crate) const NAMES: &[&str] = &["debug", "verbose", "notice", "warning", "nothing"];
}

keyword_value!(LogLevel: Debug, Verbose, Notice, Warning, Nothing);

/// One rule of `save`: a snapshot is due if both of its thresholds are reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SaveRule {
    /// The seconds since the last snapshot.
    pub seconds: u64,
    /// The number of changes since the last snapshot.
    pub changes: u64,
}

impl Value for Vec<SaveRule> {
    fn from_text(_: Type, text: &[u8]) -> Result<Self, String> {
        let text = String::from_utf8_lossy(text);
        let words: Vec<&str> = text.split_whitespace().collect();
        let parse_rule = |pair: &[&str]| {
            let [seconds, changes] = pair else { return None };
            let seconds = seconds.parse().ok().filter(|seconds| *seconds > 0)?;
            Some(SaveRule { seconds, changes: changes.parse().ok()? })
        };
        words
            .chunks(2)
            .map(parse_rule)
            .collect::<Option<_>>()
            .ok_or_else(|| "Invalid save parameters".to_owned())
    }

    fn to_text(&self, _: Type) -> Bytes {
        let rules: Vec<_> = self.iter().map(|rule| format!("{} {}", rule.seconds, rule.changes)).collect();
        rules.join(" ").into()
    }
}

/// A password. `Debug` does not show it.
#[derive(Clone)]
pub struct Password {
    bytes: Bytes,
    digest: TokenDigest,
}

impl Password {
    /// Returns the password, or `None` for an empty one, which turns `requirepass` off.
    pub fn new(bytes: &[u8]) -> Option<Password> {
        (!bytes.is_empty())
            .then(|| Password { bytes: Bytes::copy_from_slice(bytes), digest: TokenDigest::of(bytes) })
    }

    /// Returns the password itself, which must not be logged.
    pub fn expose(&self) -> Bytes {
        self.bytes.clone()
    }

    /// Returns its digest. Comparing digests takes the same time whatever the length and content of the password.
    pub fn digest(&self) -> TokenDigest {
        self.digest
    }
}

impl Value for Option<Password> {
    fn from_text(_: Type, text: &[u8]) -> Result<Self, String> {
        Ok(Password::new(text))
    }

    fn to_text(&self, _: Type) -> Bytes {
        self.as_ref().map(|password| password.bytes.clone()).unwrap_or_default()
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bind_addresses_become_socket_addresses() {
        for (word, addr, is_optional) in [
            ("*", "0.0.0.0:1", false),
            ("-::*", "[::]:1", true),
            ("-::1", "[::1]:1", true),
            ("127.0.0.1", "127.0.0.1:1", false),
            ("localhost", "localhost:1", false),
        ] {
            let address = BindAddress::parse(word);
            assert_eq!((address.with_port(1).as_str(), address.is_optional), (addr, is_optional));
            assert_eq!(address.to_string(), word);
        }
    }

    #[test]
    fn debug_output_does_not_contain_the_password() {
        let settings = Settings { password: Password::new(b"hunter2"), ..Settings::default() };
        let shown = format!("{settings:?}");
        assert!(shown.contains("Password(..)") && !shown.contains("hunter2"), "{shown}");
    }

    fn set_and_get(name: &str, value: &str) -> Result<Bytes, String> {
        let directive = crate::find_standalone(name.as_bytes()).unwrap();
        let mut settings = Settings::default();
        settings.set(directive, value.as_bytes()).map(|()| settings.get(directive).unwrap())
    }

    #[test]
    fn the_defaults_are_those_of_redis() {
        let settings = Settings::default();
        let mut directives: Vec<_> =
            crate::ALL.iter().copied().filter(|row| settings.get(row).is_some()).collect();
        directives.sort_by_key(|row| row.name);
        let shown = directives.iter().map(|directive| {
            format!("{}={}", directive.name, settings.get(directive).unwrap().escape_ascii())
        });
        assert_eq!(
            shown.collect::<Vec<_>>().join(","),
            "bind=* -::*,built-in-trainer=yes,console-bind=127.0.0.1,console-hosts=,console-port=0,\
             databases=16,loglevel=notice,masterauth=,masteruser=,min-replicas-max-lag=10,\
             min-replicas-to-write=0,port=6379,protected-mode=yes,rdb-dialect=auto,replica-announce-ip=,\
             replica-announce-port=0,replica-announced=yes,replica-role=auto,requirepass=,\
             save=3600 1 300 100 60 10000,sentinel-master-name=mymaster,\
             sentinel-port=0,sentinel-requirepass=,stop-writes-on-bgsave-error=yes,tcp-keepalive=300,\
             tls-auth-clients=yes,tls-ca-cert-file=,tls-cert-file=,tls-client-cert-file=,tls-client-key-file=,\
             tls-key-file=,tls-port=0,tls-protocols=,tls-replication=no"
        );
    }

    #[test]
    fn values_read_back_as_they_were_set() {
        for (name, value) in [
            ("bind", "127.0.0.1 -::1"),
            ("bind", ""),
            ("console-bind", "::1"),
            ("console-bind", "*"),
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
            ("tls-protocols", "TLSv1.1 tlsv1.3"),
            ("slave-announce-ip", "cache-1.example.org"),
        ] {
            assert_eq!(set_and_get(name, value), Ok(value.into()), "{name}");
        }
        assert_eq!(set_and_get("LogLevel", "WARNING"), Ok("warning".into()));
    }

    #[test]
    fn invalid_values_get_the_errors_of_redis() {
        for (name, value, reason) in [
            ("bind", "a ".repeat(17).as_str(), "Too many bind addresses specified."),
            ("console-bind", "0.0.0.0:8889", "argument must be one host name or IP address, without a port"),
            ("databases", "17", "argument must be between 1 and 16 inclusive"),
            ("port", "70000", "argument must be between 0 and 65535 inclusive"),
            ("port", "x", "argument couldn't be parsed into an integer"),
            ("protected-mode", "1", "argument must be 'yes' or 'no'"),
            ("replica-announce-ip", "a b", "argument must be a host name or an IP address"),
            (
                "tls-protocols",
                "TLSv1.1",
                "must include TLSv1.2 or TLSv1.3, because older versions are not supported",
            ),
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
