//! The gRPC messages and services, generated from the .proto files, and a typed view of the admin API.
//!
//! The generated code is checked in, so building needs no protobuf compiler. This crate depends on no domain type:
//! conversions belong to the crates that own those types.

// Generated code is documented in the .proto files.
#![allow(missing_docs, unreachable_pub, clippy::pedantic)]

#[warn(missing_docs)]
mod regions;
#[warn(missing_docs)]
mod view;

/// Raft messages between members.
pub mod raft {
    include!("generated/predis.raft.v1.rs");
}

/// Membership and leases.
pub mod node {
    include!("generated/predis.node.v1.rs");
}

/// Replication between members.
pub mod replica {
    include!("generated/predis.replica.v1.rs");
}

/// The admin API, with enums for the fields that are strings on the wire.
pub mod admin {
    include!("generated/predis.admin.v1.rs");

    pub use crate::regions::Region;
    pub use crate::view::{
        Ack, Mode, ModelStatus, NodeStatus, Placement, RaftRole, RolloutPhase, UserRole, WaitReason,
    };
}

/// The encoded `FileDescriptorSet` of every service, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");
