//! The `proxy-disconnect` setting: closes a connection instead of sending it an error that a failover caused.
//!
//! Programs written for a single Redis server know how to reconnect, but some of them exit on any error that they do not know.

use crate::{
    Server,
    clients::session::{ListenerKind, Session},
    error::cause,
};
use predis_settings::PROXY_DISCONNECT;

/// The prefixes of the errors that a failover can cause.
const FAILOVER_ERRORS: [&str; 5] = ["ERR proxy: ", "AMBIGUOUS ", "CLUSTERDOWN ", "TRYAGAIN ", "NOREPLICAS "];

fn is_from_failover(error: &str) -> bool {
    FAILOVER_ERRORS.iter().any(|prefix| cause(error).starts_with(prefix))
        && !error.contains(predis_resp::TOO_FEW_REPLICAS)
}

/// Kills a proxy connection that is about to get `error`, if a failover caused the error and the setting is on.
pub(crate) fn disconnect_on_failover_error(server: &Server, session: &Session, error: &str) {
    let is_enabled = || {
        let state = server.context.meta.published().state;
        match PROXY_DISCONNECT.stored(&state) {
            None if server.context.is_standalone() => PROXY_DISCONNECT.default_in_standalone() == "yes",
            _ => PROXY_DISCONNECT.value(&state) == "yes",
        }
    };
    if session.listener != ListenerKind::Proxy || !is_from_failover(error) || !is_enabled() {
        return;
    }
    session.kill();
    // To a colocated tenant the failover should look like a server restart, because some programs recover only when all of their
    // connections close.
    if session.colocated_partition().is_some() {
        let is_same_user =
            |other: &Session| other.listener == ListenerKind::Proxy && other.user() == session.user();
        server.clients.all().iter().filter(|other| is_same_user(other)).for_each(|other| other.kill());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_discarded_transaction_is_judged_by_its_cause() {
        let discarded = |cause| format!("EXECABORT Transaction discarded because of: {cause}");
        for error in ["CLUSTERDOWN Hash slot not served", "TRYAGAIN The partition is moving"] {
            assert!(is_from_failover(error) && is_from_failover(&discarded(error)), "{error}");
        }
        for error in ["OOM command not allowed", &format!("NOREPLICAS {}", predis_resp::TOO_FEW_REPLICAS)] {
            assert!(!is_from_failover(error) && !is_from_failover(&discarded(error)), "{error}");
        }
    }
}
