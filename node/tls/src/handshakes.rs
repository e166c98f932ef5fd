//! Counts TLS handshakes by port and outcome, and logs those that fail.

use super::Tls;
use predis_access::{Denial, DenialReason};
use std::{
    net::SocketAddr,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// A port that clients or members connect to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    /// The RESP port for cluster-aware clients.
    Resp,
    /// The RESP port for clients that are not cluster-aware.
    Proxy,
    /// The gRPC port.
    Grpc,
    /// The HTTP port for metrics and health checks.
    Metrics,
}

impl Port {
    /// Returns the port's name in logs, metrics and records of denied access.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Port::Resp => "resp",
            Port::Proxy => "proxy",
            Port::Grpc => "grpc",
            Port::Metrics => "metrics",
        }
    }
}

/// The value of the `port` metric label for outgoing connections to other members.
const MEMBERS: &str = "members";

/// How a handshake ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The handshake succeeded.
    Completed,
    /// The peer's certificate was missing or invalid.
    Refused,
    /// The peer aborted the handshake with an alert, for example because it does not trust this node's certificate.
    Rejected,
    /// The peer sent data that is not TLS, or has no version or cipher suite in common with this node.
    Protocol,
    /// The connection broke or was closed.
    Closed,
    /// The handshake did not finish in time.
    TimedOut,
}

impl Outcome {
    const ALL: [Outcome; 6] = [
        Outcome::Completed,
        Outcome::Refused,
        Outcome::Rejected,
        Outcome::Protocol,
        Outcome::Closed,
        Outcome::TimedOut,
    ];

    fn name(self) -> &'static str {
        match self {
            Outcome::Completed => "completed",
            Outcome::Refused => "refused",
            Outcome::Rejected => "rejected",
            Outcome::Protocol => "protocol",
            Outcome::Closed => "closed",
            Outcome::TimedOut => "timed_out",
        }
    }
}

/// Handshake counters by port and outcome. The last row is for outgoing connections to other members.
#[derive(Default)]
pub struct Handshakes([[AtomicU64; Outcome::ALL.len()]; 5]);

impl Handshakes {
    fn row(port: Option<Port>) -> usize {
        port.map_or(4, |port| port as usize)
    }

    /// Counts a handshake. `port` is `None` for an outgoing connection to another member.
    pub(super) fn record(&self, port: Option<Port>, outcome: Outcome) {
        self.0[Self::row(port)][outcome as usize].fetch_add(1, Relaxed);
    }

    /// Returns the port name, the outcome and the value of each counter that is not zero.
    pub fn counts(&self) -> Vec<(&'static str, &'static str, u64)> {
        let ports = [Some(Port::Resp), Some(Port::Proxy), Some(Port::Grpc), Some(Port::Metrics), None];
        let port_counts = |port: Option<Port>| {
            let name = port.map_or(MEMBERS, Port::name);
            let row = &self.0[Self::row(port)];
            Outcome::ALL.iter().zip(row).map(move |(outcome, n)| (name, outcome.name(), n.load(Relaxed)))
        };
        ports.into_iter().flat_map(port_counts).filter(|(_, _, count)| *count > 0).collect()
    }
}

impl Tls {
    /// Counts and logs a failed handshake. A missing or invalid certificate is also recorded as denied access.
    pub(super) fn record_failure(&self, port: Port, client: SocketAddr, outcome: Outcome, reason: &str) {
        self.handshakes.record(Some(port), outcome);
        tracing::info!(port = port.name(), %client, reason, "a TLS handshake failed");
        if outcome == Outcome::Refused {
            self.access.record_denial(Denial {
                reason: DenialReason::Certificate,
                context: port.name(),
                object: reason.to_owned(),
                user: String::new(),
                client: client.to_string(),
                resp: None,
            });
        }
    }
}
