//! The library names (CLIENT SETINFO) with which this client tells a node how it uses a connection.

use predis_resp::SHARED_CONNECTION;

/// The library name of a proxy's connection for pipelines. See [`Usage::Ordered`].
pub const ORDERED_CONNECTION: &str = "predis-proxy-pipeline";

/// The library name of a proxy's connection that serves only one of its clients. See [`Usage::Exclusive`].
pub const EXCLUSIVE_CONNECTION: &str = "predis-proxy-exclusive";

/// The only element of the push by which a node tells an application's subscriber that it may have missed messages.
pub const GAP_PUSH: &str = "predis.gap";

/// How a connection is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// Many callers share it, so the node replies [`predis_resp::WOULD_BLOCK`] to a command that would hold them up.
    Shared,
    /// Many callers share it for pipelines. Once the node has rejected a command with an error that clients retry, it executes
    /// nothing more on the connection, and replies TRYAGAIN to every request.
    Ordered,
    /// It has one caller at a time.
    Exclusive,
}

/// What a connection's library name tells the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// Whether the client is another node's proxy, which counts and limits its own clients, or an application.
    pub is_proxy: bool,
    /// How the connection is used.
    pub usage: Usage,
}

impl Mark {
    /// Returns the library name.
    pub fn name(self) -> &'static str {
        match (self.is_proxy, self.usage) {
            (true, Usage::Shared) => SHARED_CONNECTION,
            (true, Usage::Ordered) => ORDERED_CONNECTION,
            (true, Usage::Exclusive) => EXCLUSIVE_CONNECTION,
            (false, Usage::Shared) => "predis-client",
            (false, Usage::Ordered) => "predis-client-pipeline",
            (false, Usage::Exclusive) => "predis-client-exclusive",
        }
    }

    /// Returns the mark that a library name stands for, or `None` for any other library.
    pub fn parse(name: &[u8]) -> Option<Mark> {
        let usages = [Usage::Shared, Usage::Ordered, Usage::Exclusive].into_iter();
        let mut marks = usages.flat_map(|usage| [true, false].map(|is_proxy| Mark { is_proxy, usage }));
        marks.find(|mark| mark.name().as_bytes() == name)
    }
}
