//! Which copies of partitions this node has, and what becomes of them: with the applied state, by hand-overs, and by what
//! their primaries tell.
//!
//! A copy that goes is taken out of its partition under the lock and emptied after it: its memory may take a
//! while to free, and the tenants' pools have to learn that it is gone before another shard publishes its tails
//! in the same place. What a copy becomes, `predis_replica` decides.

mod hand_over;
mod receive;
mod retained;
mod saved;
mod survey;
mod update;

pub use hand_over::HandOverAction;
pub use retained::Saved;
pub use survey::Extent;
pub use update::Replicas;
