//! Tests of the whole shard: scripts of replies, a model, replayed effects, walks, budgets.

mod budget;
mod collections;
mod databases;
mod defragment;
mod expiring_fields;
mod export;
mod generate;
mod json;
mod large;
mod leaves;
mod long;
mod model;
mod model_agreement;
mod prefetch;
mod replay;
pub(crate) mod rig;
mod scripts;
mod scripts_combined;
mod scripts_expire;
mod scripts_keys;
mod types;
mod undo;
mod walks;
