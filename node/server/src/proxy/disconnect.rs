//! Ending a connection in place of an error that a failover causes. Programs for a single Redis know such trouble as a lost
//! connection only, and some end at any error that they do not know.

use crate::{ListenerKind, connection::Connection};

/// The setting that asks for it.
pub const PROXY_DISCONNECT: &str = "proxy-disconnect";

const OF_FAILOVER: [&str; 6] = [
    "ERR proxy: ",
    "AMBIGUOUS ",
    "CLUSTERDOWN ",
    "TRYAGAIN ",
    "NOREPLICAS ",
    "EXECABORT Transaction discarded because of: NOREPLICAS ",
];

impl Connection {
    /// Ends it, if an error that is about to be said calls for that.
    pub(crate) fn disconnect_for(&self, error: &str) {
        if self.session.listener == ListenerKind::Proxy
            && OF_FAILOVER.iter().any(|words| error.starts_with(words))
            && self
                .server
                .context
                .meta
                .published()
                .state
                .config()
                .get(PROXY_DISCONNECT)
                .is_some_and(|value| value == "yes")
        {
            self.session.kill();
            // Where all keys are together it looks like a restart: some programs begin anew only when all connections end.
            let all = self.session.home().map(|_| self.server.clients.all()).unwrap_or_default();
            all.iter()
                .filter(|other| other.listener == ListenerKind::Proxy && other.user() == self.session.user())
                .for_each(|other| other.kill());
        }
    }
}
