//! The cluster metadata ([`ClusterState`]) and the commands that change it ([`MetaCommand`]): Raft's state machine.
//!
//! ```text
//! proposer --MetaCommand--> replicated log --apply--> ClusterState --> Outcome | Rejected
//! ```
//! This crate defines the state, the commands, their validation and their versioned encoding. It is pure, with no consensus,
//! clocks, sockets or storage, so the same commands in the same order give the same state on every node and in every release.

mod apply;
mod audit;
mod check;
mod cluster;
mod command;
mod digest;
mod encoding;
mod library;
pub mod limits;
mod member;
mod model;
mod outcome;
mod partition;
mod rejected;
mod role;
mod state;
mod string_enum;
mod tenant;
mod testing;
mod trainer;
mod user;
mod version;

pub use audit::{AuditEntry, MAX_AUDIT_ENTRIES};
pub use cluster::ClusterInfo;
pub use command::{Action, Expect, InSyncChange, MetaCommand, PlacementChange, PlacementKind, node_actor};
pub use encoding::{DecodeError, VersionTooOld, decode_command, decode_state, encode_command, encode_state};
pub use library::Libraries;
pub use member::{Addresses, DEFAULT_WEIGHT, Member, Mode, NewMember, Status};
pub use model::{Model, ModelStatus, Trial};
pub use outcome::Outcome;
pub use partition::PartitionState;
pub use rejected::Rejected;
pub use role::RoleLease;
pub use state::ClusterState;
pub use tenant::{Ack, CrossSlot, NewTenant, Tenant, TenantObjective, TenantPlacement, TenantSettings};
pub use trainer::{ActiveTrainer, EXTERNAL_TRAINER_ROLE};
pub use user::{Acl, DEFAULT_USER, NewToken, NewUser, Token, User, UserRole};
pub use version::{
    ACL_VERSION, CROSS_SLOT_VERSION, DEPOSE_VERSION, DISK_HEALTH_VERSION, EXTENDED_SEARCH_VERSION,
    FOLLOWING_VERSION, FULL_CACHE_VERSION, HOLDERS_VERSION, KEY_LOCKS_VERSION, MEMBER_FILES_VERSION,
    MISS_COST_VERSION, MODEL_SOURCE_VERSION, OLDEST_WRITTEN, REBUILDS_VERSION, ROLE_RENEWAL_VERSION,
    SEARCH_VERSION, SWITCHOVER_REQUEST_VERSION, USER_NAMES_VERSION, VERSION,
};
