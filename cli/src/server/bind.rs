//! The safe-bind rule: listening on a non-loopback address requires TLS and a cluster with authentication.

use std::net::IpAddr;

/// Returns the host of a `host:port` address without brackets, or `None` if the address is malformed.
pub(crate) fn host(addr: &str) -> Option<&str> {
    let (host, port) = addr.rsplit_once(':')?;
    let is_bare = !host.contains(':') || (host.starts_with('[') && host.ends_with(']'));
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let is_host = is_bare && !host.is_empty() && !host.contains(char::is_whitespace);
    (is_host && port.parse::<u16>().is_ok()).then_some(host)
}

/// Returns true unless the address is a loopback address.
pub(crate) fn is_exposed(addr: &str) -> bool {
    let is_loopback =
        |host: &str| host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    !host(addr).is_some_and(is_loopback)
}

/// Returns true for a wildcard address such as `0.0.0.0:6379`, which cannot be announced to others.
pub(crate) fn is_unspecified(addr: &str) -> bool {
    host(addr).is_some_and(|host| host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()))
}

/// The protection of a node's ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Guard {
    /// Whether the ports use TLS.
    pub(crate) tls: bool,
    /// Whether the cluster being bootstrapped requires authentication. `None` for a node that joins or restarts: it
    /// checks this once it has the cluster metadata.
    pub(crate) auth: Option<bool>,
}

impl Guard {
    /// Returns the error for a non-loopback address, or `None` if the protection is sufficient.
    pub(crate) fn broken_rule(self) -> Option<String> {
        let missing: Vec<&str> = [
            (!self.tls).then_some("TLS (set tls.ca, tls.certificate and tls.key)"),
            (self.auth == Some(false)).then_some("authentication (set require_auth)"),
        ]
        .into_iter()
        .flatten()
        .collect();
        (!missing.is_empty()).then(|| {
            format!(
                "is not a loopback address, which requires {}: otherwise anyone on the network could read and write \
                 all data. On a trusted network, set insecure (--insecure) to skip this check",
                missing.join(" and "),
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_is_free_and_the_rest_is_not() {
        for addr in ["127.0.0.1:1", "127.8.9.1:0", "localhost:6379", "[::1]:6379"] {
            assert!(host(addr).is_some() && !is_exposed(addr), "{addr}");
        }
        for addr in ["0.0.0.0:1", "192.0.2.1:6379", "[::]:1", "example.org:1"] {
            assert!(host(addr).is_some() && is_exposed(addr), "{addr}");
        }
        let none = [
            "",
            "6379",
            ":6379",
            "localhost",
            "localhost:port",
            "localhost:99999",
            "::1:6379",
            "a b:1",
            "[::1]",
        ];
        assert!(none.iter().all(|addr| host(addr).is_none()));
    }

    #[test]
    fn beyond_loopback_takes_tls_and_authentication() {
        let rule = |tls, auth| Guard { tls, auth }.broken_rule();
        assert_eq!(rule(true, None), None);
        assert_eq!(rule(true, Some(true)), None);
        for (tls, auth, wanted) in
            [(false, None, "TLS"), (false, Some(true), "TLS"), (true, Some(false), "auth")]
        {
            let rule = rule(tls, auth).unwrap();
            assert!(rule.contains(wanted) && rule.contains("--insecure"), "{rule}");
            assert!(!rule.contains(" and auth"), "{rule}");
        }
        let rule = rule(false, Some(false)).unwrap();
        assert!(rule.contains("TLS") && rule.contains(" and authentication (set require_auth)"), "{rule}");
    }

    #[test]
    fn every_address_of_the_machine_is_none_to_tell() {
        assert!(is_unspecified("0.0.0.0:1") && is_unspecified("[::]:1"));
        assert!(!is_unspecified("127.0.0.1:1") && !is_unspecified("example.org:1"));
    }
}
