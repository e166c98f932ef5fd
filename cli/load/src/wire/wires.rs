//! A set of connections to the nodes of a cluster, each opened on first use.

use super::{Dialer, Wire, WireError};
use std::collections::BTreeMap;

/// Holds at most one connection per node address. The connections use neither TLS nor authentication.
#[derive(Default)]
pub struct Wires {
    dialer: Dialer,
    open: BTreeMap<String, Wire>,
}

impl Wires {
    /// Returns the connection to `addr`, opening it if necessary.
    pub async fn to(&mut self, addr: &str) -> Result<&mut Wire, WireError> {
        if !self.open.contains_key(addr) {
            let wire = self.dialer.connect(addr).await?;
            self.open.insert(addr.to_owned(), wire);
        }
        Ok(self.open.get_mut(addr).expect("it is there or was just put there"))
    }

    /// Closes the connection to `addr`. Call it after a failed exchange, when later replies might no longer match their
    /// requests.
    pub fn close(&mut self, addr: &str) {
        self.open.remove(addr);
    }
}
