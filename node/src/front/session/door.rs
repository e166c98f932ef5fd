//! The ways in for clients.

/// By which of the node's ports a client came in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Door {
    /// The one for clients that know where keys live.
    Resp,
    /// The one for clients that do not.
    Proxy,
}

impl Door {
    /// The word by which it is listed.
    pub fn name(self) -> &'static str {
        match self {
            Door::Resp => "resp",
            Door::Proxy => "proxy",
        }
    }
}
