//! Host names: the ones that the operator allows, and the one that a request names.

use axum::http::uri::Authority;
use std::{fmt, net::IpAddr, str::FromStr};

/// The longest name that DNS allows.
const MAX_NAME_BYTES: usize = 253;

/// A DNS name in lower case, without a trailing dot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostName(String);

/// The error for text that is not a host name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a host name such as console.example.com, without a scheme, port, path or wildcard")]
pub struct InvalidHostName;

impl FromStr for HostName {
    type Err = InvalidHostName;

    fn from_str(text: &str) -> Result<HostName, InvalidHostName> {
        let name = text.strip_suffix('.').unwrap_or(text);
        let is_label = |label: &str| {
            !label.is_empty()
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
        };
        if name.len() > MAX_NAME_BYTES || !name.split('.').all(is_label) {
            return Err(InvalidHostName);
        }
        Ok(HostName(name.to_ascii_lowercase()))
    }
}

impl fmt::Display for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// What the `Host` header of a request names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Host {
    /// `localhost` or a loopback address.
    Loopback,
    /// Any other IP address.
    Address,
    Name(HostName),
}

impl Host {
    /// Parses `host` or `host:port`.
    pub(super) fn parse(header: &str) -> Option<Host> {
        let authority: Authority = header.parse().ok().filter(|_| !header.contains('@'))?;
        let host = authority.host();
        if let Ok(address) = host.trim_matches(['[', ']']).parse::<IpAddr>() {
            return Some(if address.to_canonical().is_loopback() { Host::Loopback } else { Host::Address });
        }
        let name: HostName = host.parse().ok()?;
        Some(if name.0 == "localhost" { Host::Loopback } else { Host::Name(name) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_normalized() {
        assert_eq!("Console.Example.COM.".parse::<HostName>().unwrap().to_string(), "console.example.com");
    }

    #[test]
    fn urls_ports_and_wildcards_are_not_names() {
        let too_long = "a".repeat(MAX_NAME_BYTES + 1);
        for text in
            ["", ".", "https://a.example", "a.example:443", "a.example/", "*.example", "a..b", &too_long]
        {
            assert_eq!(text.parse::<HostName>(), Err(InvalidHostName), "{text}");
        }
    }

    #[test]
    fn host_headers_are_classified() {
        for header in ["localhost", "LOCALHOST:8889", "127.0.0.1:8889", "127.3.2.1", "[::1]:8889", "[::1]"] {
            assert_eq!(Host::parse(header), Some(Host::Loopback), "{header}");
        }
        for header in ["192.0.2.1:8889", "[2001:db8::1]:443"] {
            assert_eq!(Host::parse(header), Some(Host::Address), "{header}");
        }
        for name in ["localhost.example", "127.0.0.1.example", "node1"] {
            assert_eq!(Host::parse(&format!("{name}:80")), Some(Host::Name(name.parse().unwrap())));
        }
        for header in ["", "a.example@localhost", "local host", "localhost/path"] {
            assert_eq!(Host::parse(header), None, "{header}");
        }
    }
}
