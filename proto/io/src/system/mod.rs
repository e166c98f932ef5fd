//! The operating system's sockets and clocks.

mod clock;
mod movable;
mod tcp;
mod unixsocket;

pub use clock::SystemClock;
pub use predis_net::Tcp;
pub use unixsocket::listen_locally;

/// The listen backlog, which the kernel may cap. When it is full, a client's SYN is dropped, and retransmitted after a second.
const BACKLOG: u32 = 4096;
