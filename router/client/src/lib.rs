//! The smart client for a Predis cluster. It follows the topology, sends each command to the node that has its keys, pipelines
//! concurrent calls, and retries what is safe to retry.
//!
//! | To | See |
//! |---|---|
//! | connect, and run commands | [`Client`], [`Config`], [`Client::call`] |
//! | use the API of redis-rs | the module `redis_rs`, with the Cargo feature `redis` |
//! | send several commands in order | [`Client::pipeline`] |
//! | run a transaction | [`Transaction`] |
//! | subscribe to channels | [`Subscriber`] |
//! | iterate over all keys | [`Client::scan`] |
//! | cache hot keys in the process | [`Config::near_cache`] |
//!
//! ```text
//! Client --plan--> whole, in pieces, or to every partition
//!          |
//!          v
//!        core: where (routing) -> connection (upstream) -> answer (redirect) -> again, or done
//!                 ^                   |
//!   follow: views over gRPC           '-> connection/: one write for all calls that are waiting, replies in order
//!                                                         '-- what nodes say has changed --> near/: copies of values
//! ```
//! Knows nothing of Raft or of storage. Runs on tokio and takes connections and randomness as parameters where they
//! are given ([`Client::with_parts`]), so that it can be simulated and embedded.

mod address_map;
mod admin;
mod all_keys;
mod breaker;
mod call;
mod client;
mod collections;
mod command;
mod commands;
mod connection;
mod core;
mod credentials;
mod deadline;
mod error;
mod exchange;
mod exclusive;
mod follow;
pub mod mark;
mod metrics;
mod near;
mod net;
mod one_node;
mod pieces;
mod pipeline;
mod plan;
mod preamble;
mod redirect;
#[cfg(any(feature = "redis", test))]
pub mod redis_rs;
mod relayed;
mod retry;
mod routing;
mod scan;
mod settings;
mod silence;
mod streams;
mod subscriber;
mod tls;
mod trace;
mod transaction;
mod upstream;
mod view;
pub mod wait;

pub use address_map::{AddressMap, InvalidAddressMap};
pub use admin::{AdminChannel, Bearer, ConnectError, connect_admin};
pub use bytes::Bytes;
pub use client::{Client, Parts};
pub use command::Command;
pub use commands::{Expiry, SetOptions};
pub use credentials::Credentials;
pub use error::{CallError, Setback};
pub use exchange::{exchange, http_get};
pub use exclusive::ExclusiveConnection;
pub use mark::{EXCLUSIVE_CONNECTION, ORDERED_CONNECTION};
pub use metrics::{Metrics, Sample};
pub use net::{BoxedStream, Connecting, Connector, Stream, Tcp};
pub use pipeline::RoutedCommand;
pub use preamble::with_preamble;
pub use predis_resp::{CommandSpec, Protocol, Reply};
pub use predis_router::{CrossSlot, Endpoint, NodeInfo, Owner, Route, Topology, WriteEpochs};
pub use predis_types::{
    ClusterId, Database, Epoch, NodeId, PartitionCount, PartitionId, Rng, Secret, Sequence, Slot, SplitMix64,
    TenantId, TraceParent, key_slot,
};
pub use relayed::{PlainReply, Relayed};
pub use scan::Scan;
pub use settings::{BreakerSettings, Config, NearSettings, ReadFrom, RetrySettings, Settings};
pub use silence::SilenceLimit;
pub use subscriber::{Event, Message, Subscriber, Topic};
pub use tls::{Tls, TlsError};
pub use trace::traced;
pub use transaction::Transaction;
pub use view::{BadView, View};

/// The crates whose types appear in this crate's API, in the versions that it uses.
pub mod deps {
    pub use {
        bytes, futures_util, predis_proto, predis_resp, predis_router, predis_types, rustls, tokio, tonic,
    };
}

/// Splits a multi-key command by slot, and merges the replies to its pieces.
pub mod split {
    pub use crate::pieces::{Piece, merge, split};
}

#[cfg(test)]
mod tests;
