//! One shard by itself, whose instructions are counted here, and whose pauses `predis-versus` measures.

mod store;

pub use store::Store;
