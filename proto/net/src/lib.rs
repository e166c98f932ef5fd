//! Outgoing connections, the cryptography of TLS, and a small RESP client.
//!
//! The smart client re-exports [`Connector`] and [`Tcp`], so they are part of its public API, and this crate must stay portable.
//! Code that needs Linux belongs in `predis-io`.

mod connector;
mod crypto;
mod resp_client;
mod tcp;

pub use connector::{BoxedStream, CallFaults, Connecting, Connector, RpcInterceptor, Stream};
pub use crypto::{crypto_provider, fill_random};
pub use resp_client::RespClient;
pub use tcp::{Tcp, enable_keepalive};
