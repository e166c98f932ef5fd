//! Translates the addresses that nodes advertise into those at which this process can reach them.
//!
//! A client outside a container network, or behind a tunnel, cannot connect to the advertised addresses. Like the `--connect-to`
//! option of curl, a map changes only where the connection goes: TLS still verifies the advertised host.

use crate::{
    admin::{self, AdminChannel, ConnectError},
    net::{Connecting, Connector, Tcp},
    tls::Tls,
};
use predis_types::Secret;
use std::{collections::BTreeMap, io, str::FromStr, sync::Arc, time::Duration};

/// A map from advertised to reachable addresses. An address that it does not list is used as it is.
///
/// Its text has two `HOST:PORT` addresses on each line, the advertised one first. `#` begins a comment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressMap(Arc<BTreeMap<String, String>>);

/// A line that is not valid in an [`AddressMap`]. It is not quoted, in case the file is a secret that was named by mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: expected the advertised HOST:PORT, a space, and the HOST:PORT to connect to")]
pub struct InvalidAddressMap {
    line: usize,
}

impl FromStr for AddressMap {
    type Err = InvalidAddressMap;

    fn from_str(text: &str) -> Result<AddressMap, InvalidAddressMap> {
        let mut map = BTreeMap::new();
        for (index, line) in text.trim_start_matches('\u{feff}').lines().enumerate() {
            let content = line.split('#').next().unwrap_or_default();
            match content.split_whitespace().collect::<Vec<_>>()[..] {
                [] => {}
                [advertised, reachable] if is_address(advertised) && is_address(reachable) => {
                    map.insert(advertised.to_owned(), reachable.to_owned());
                }
                _ => return Err(InvalidAddressMap { line: index + 1 }),
            }
        }
        Ok(AddressMap(Arc::new(map)))
    }
}

fn is_address(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

impl AddressMap {
    /// Returns the address to connect to in place of `advertised`, if the map lists one.
    pub fn get(&self, advertised: &str) -> Option<&str> {
        self.0.get(advertised).map(String::as_str)
    }

    /// Like [`connect_admin`](crate::connect_admin), through this map.
    ///
    /// # Errors
    /// See [`ConnectError`].
    pub async fn connect_admin(
        &self,
        addr: &str,
        tls: Option<&Tls>,
        token: Option<&Secret>,
        timeout: Duration,
    ) -> Result<AdminChannel, ConnectError> {
        admin::connect(Arc::new(self.clone()), addr, tls, token, timeout).await
    }
}

impl Connector for AddressMap {
    fn connect(&self, addr: &str) -> Connecting {
        let Some(mapped) = self.get(addr).map(str::to_owned) else { return Tcp.connect(addr) };
        Box::pin(async move {
            let connected = Tcp.connect(&mapped).await;
            connected.map_err(|error| io::Error::new(error.kind(), format!("mapped to {mapped}: {error}")))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    #[test]
    fn comments_and_blank_lines_are_skipped() {
        let map: AddressMap = "\u{feff}# nodes\r\n\r\na:1 \t[::1]:2 # the first\r\n".parse().unwrap();
        assert_eq!(map.get("a:1"), Some("[::1]:2"));
        assert_eq!(map.get("a:2"), None);
    }

    #[test]
    fn an_invalid_line_is_reported_by_number() {
        for line in ["a:1", "a:1 b", "a:1=b:2", ":1 b:2", "a:1 b:70000", "a:1 b:2 c:3"] {
            assert_eq!(
                format!("\n{line}").parse::<AddressMap>(),
                Err(InvalidAddressMap { line: 2 }),
                "{line}"
            );
        }
    }

    #[tokio::test]
    async fn connections_go_to_the_mapped_address() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let map: AddressMap = format!("127.0.0.1:0 {addr}").parse().unwrap();
        for advertised in ["127.0.0.1:0", &addr] {
            let _stream = map.connect(advertised).await.unwrap();
            listener.accept().await.unwrap();
        }
    }
}
