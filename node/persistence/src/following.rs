//! What the cluster metadata records about following a Redis, so that every node rejects writes and a new primary resumes.
//!
//! ```text
//! never followed --REPLICAOF, or a line in a file--> following --REPLICAOF NO ONE--> cut over
//!                                                      '  ^                            |
//!                         a Sentinel's REPLICAOF ------'  '---an operator's REPLICAOF--'
//! ```
//! A full sync replaces all keys. So after the cutover, neither a file nor a Sentinel can start one. A restore of an RDB file
//! with Predis's own keys counts as a cutover too.

use predis_meta::{Action, ClusterState, FOLLOWING_VERSION};
use predis_settings::{REPLICAOF, RedisPrimary};
use predis_types::Epoch;

/// The first version of the cluster metadata in which all members reject writes while they follow a Redis.
const READ_ONLY_VERSION: u32 = 8;

/// The value of `replicaof` after the cutover. Earlier releases read it as following no server.
const CUT_OVER: &str = "no one";

/// The setting with the `replicaof` line that the last start has applied, by which an edit is told from a stale line.
const APPLIED_LINE: &str = "replicaof.line";

/// The setting that exists while the keys may be a part of a snapshot. It has the epoch of the primary that loads it.
const LOADING_EPOCH: &str = "replicaof.loading";

/// The setting with the [`Sentinels`].
const SENTINELS: &str = "replicaof.sentinels";

/// The most Sentinels that are remembered. One that is new displaces the oldest.
const MAX_SENTINELS: usize = 7;

/// The Sentinels that monitor the Redis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sentinels {
    /// Their name for it.
    pub name: String,
    /// The Redis that the server followed when this was recorded. The record says nothing about any other.
    pub followed: RedisPrimary,
    /// The primary that they named then. It may be the same Redis under another host name.
    pub primary: RedisPrimary,
    /// Their addresses, oldest first.
    pub addresses: Vec<RedisPrimary>,
}

impl Sentinels {
    /// Returns those that the metadata has.
    pub fn recorded(state: &ClusterState) -> Option<Sentinels> {
        let words: Vec<&str> = state.config().get(SENTINELS)?.split(' ').collect();
        let (name, addresses) = words.split_first()?;
        let addresses = addresses.as_chunks().0.iter();
        let mut addresses = addresses.filter_map(|[host, port]| RedisPrimary::parse(host, port).ok()?);
        Some(Sentinels {
            name: (*name).to_owned(),
            followed: addresses.next()?,
            primary: addresses.next()?,
            addresses: addresses.collect(),
        })
    }

    /// Returns the change that records `wanted`, or `None` if the metadata has that already.
    pub fn action_to_record(state: &ClusterState, wanted: Option<&Sentinels>) -> Option<Action> {
        let value = wanted.map(|Sentinels { name, followed, primary, addresses }| {
            let newest = &addresses[addresses.len().saturating_sub(MAX_SENTINELS)..];
            [followed, primary]
                .into_iter()
                .chain(newest)
                .fold(name.clone(), |text, next| format!("{text} {next}"))
        });
        (state.config().get(SENTINELS) != value.as_ref()).then(|| state.plan_config_change(SENTINELS, value))
    }
}

/// Returns the Redis that the default tenant follows, if there is one.
pub fn followed(state: &ClusterState) -> Option<RedisPrimary> {
    let (host, port) = state.config().get(REPLICAOF.name)?.split_once(' ')?;
    RedisPrimary::parse(host, port).ok()?
}

/// Returns true if the server has followed a Redis, and has stopped.
pub fn is_cut_over(state: &ClusterState) -> bool {
    state.config().get(REPLICAOF.name).is_some_and(|value| value == CUT_OVER)
}

/// Returns true if a primary has begun to load a snapshot, and the replicas may lack a part of it.
pub fn is_snapshot_partial(state: &ClusterState) -> bool {
    state.config().contains_key(LOADING_EPOCH)
}

/// Checks that every member would reject writes.
///
/// # Errors
/// The reason, if one would not.
pub fn ensure_supported(state: &ClusterState) -> Result<(), &'static str> {
    let is_supported = state.nodes().len() == 1 || state.metadata_version() >= READ_ONLY_VERSION;
    if is_supported { Ok(()) } else { Err("it cannot be used until all nodes are upgraded") }
}

/// Returns the change that makes the default tenant follow `primary`, or cuts over. Returns `None` if nothing would change.
pub fn action_to_follow(state: &ClusterState, primary: Option<&RedisPrimary>) -> Option<Action> {
    let value = primary.map_or_else(|| CUT_OVER.to_owned(), RedisPrimary::to_string);
    (followed(state).as_ref() != primary).then(|| state.plan_config_change(REPLICAOF.name, Some(value)))
}

/// Returns the next change for the `replicaof` line of a starting node that speaks for the whole cluster. Only an edit applies,
/// because a command or a Sentinel may have named another Redis since the line was written.
pub fn action_at_start(state: &ClusterState, line: Option<&RedisPrimary>) -> Option<Action> {
    let text = line.map(RedisPrimary::to_string);
    if state.config().get(APPLIED_LINE) == text.as_ref() {
        return None;
    }
    let follow = action_to_follow(state, line).filter(|_| !is_cut_over(state));
    follow.or_else(|| Some(state.plan_config_change(APPLIED_LINE, text)))
}

/// Returns the change that carries the cutover over from a restored RDB file, unless the cluster has a record of its own.
pub fn action_to_restore_cutover(state: &ClusterState) -> Option<Action> {
    let is_unrecorded = !state.config().contains_key(REPLICAOF.name);
    is_unrecorded.then(|| state.plan_config_change(REPLICAOF.name, Some(CUT_OVER.to_owned())))
}

/// Returns the change that records the start of a load in `epoch`. Returns `None` while a member would not honour the record,
/// because it would not remove it either.
pub fn action_to_begin_load(state: &ClusterState, epoch: Epoch) -> Option<Action> {
    (state.metadata_version() >= FOLLOWING_VERSION)
        .then(|| state.plan_config_change(LOADING_EPOCH, Some(epoch.to_string())))
}

/// Returns the change that records that the keys are whole, or `None` if that is recorded.
pub fn action_to_end_load(state: &ClusterState) -> Option<Action> {
    is_snapshot_partial(state).then(|| state.plan_config_change(LOADING_EPOCH, None))
}
