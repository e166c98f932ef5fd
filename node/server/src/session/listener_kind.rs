//! The ways in for clients.

/// By which of the node's ports a client came in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerKind {
    /// The one for clients that know where keys live.
    Cluster,
    /// The one for clients that do not.
    Proxy,
}

impl ListenerKind {
    /// The word by which it is listed.
    pub fn name(self) -> &'static str {
        match self {
            ListenerKind::Cluster => "resp",
            ListenerKind::Proxy => "proxy",
        }
    }
}
