//! The typed settings of standalone mode, with Redis's defaults. The `directives` module reads and writes them as text.

use bytes::Bytes;
use predis_types::{Database, TokenDigest};
use std::{fmt, path::PathBuf};

/// The settings that exist only in standalone mode. Each node has its own.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Where and how the user's port listens.
    pub listen: ListenSettings,
    /// `requirepass`: the password of the default user.
    pub password: Option<Password>,
    /// `protected-mode`: whether the user's port rejects remote clients while they would need no password.
    pub protected_mode: bool,
    /// `databases`: how many databases clients may use.
    pub databases: u8,
    /// `save`: when the node takes snapshots. With any rule, it also saves when it stops.
    pub save: Vec<SaveRule>,
    /// `stop-writes-on-bgsave-error`: whether a node with `save` rules rejects writes after a snapshot has failed.
    pub stop_writes_on_bgsave_error: bool,
    /// `loglevel`. The program that runs the node applies it.
    pub log_level: LogLevel,
}

impl Default for Settings {
    fn default() -> Settings {
        let rule = |seconds, changes| SaveRule { seconds, changes };
        Settings {
            listen: ListenSettings::default(),
            password: None,
            protected_mode: true,
            databases: Database::COUNT as u8,
            save: vec![rule(3600, 1), rule(300, 100), rule(60, 10_000)],
            stop_writes_on_bgsave_error: true,
            log_level: LogLevel::Notice,
        }
    }
}

/// The TCP sockets of the user's port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenSettings {
    /// `bind`: the addresses on which both ports listen.
    pub bind: Vec<BindAddress>,
    /// `port`: the port without TLS, or 0 for none.
    pub port: u16,
    /// `tls-port`: the port with TLS, or 0 for none.
    pub tls_port: u16,
    /// The certificates of `tls_port`.
    pub tls: TlsSettings,
    /// `tcp-keepalive`: after how many seconds of silence a client is probed, or 0 for never.
    pub tcp_keepalive_s: u32,
}

impl Default for ListenSettings {
    fn default() -> ListenSettings {
        ListenSettings {
            bind: ["*", "-::*"].map(BindAddress::parse).into(),
            port: 6379,
            tls_port: 0,
            tls: TlsSettings::default(),
            tcp_keepalive_s: 300,
        }
    }
}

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

/// One rule of `save`: a snapshot is due if both of its thresholds are reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SaveRule {
    /// The seconds since the last snapshot.
    pub seconds: u64,
    /// The number of changes since the last snapshot.
    pub changes: u64,
}

/// The password of the default user. `Debug` does not show it.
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

    /// Returns the password itself, for CONFIG GET.
    pub(crate) fn expose(&self) -> Bytes {
        self.bytes.clone()
    }

    /// Returns its digest. Comparing digests takes the same time whatever the length and content of the password.
    pub(crate) fn digest(&self) -> TokenDigest {
        self.digest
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
}
