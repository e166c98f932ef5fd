//! The client against scripted servers over pipes, in virtual time.

mod all_keys;
mod breaker;
mod calls;
mod connections;
mod failures;
mod features;
mod follow;
mod near;
mod pipeline;
mod redis_rs;
mod relay;
mod rig;
mod tls;
mod unordered;
