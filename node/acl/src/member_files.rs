//! Records in the cluster metadata which file each member has.
//!
//! A node with a new disk cannot tell whether its file is stale, or has returned to an earlier content. If every member has the same
//! file, it is not stale.

use crate::UserList;
use predis_meta::{Action, ClusterState, MEMBER_FILES_VERSION, limits::MAX_CONFIG_VALUE_BYTES};
use predis_types::NodeId;

/// The setting, whose value has one word for each member.
const SETTING: &str = "acl.files";

fn word_of(node: NodeId, list: &UserList) -> String {
    format!("{}:{:x}", node.0, list.fingerprint())
}

fn words(state: &ClusterState) -> impl Iterator<Item = &str> {
    state.config().get(SETTING).into_iter().flat_map(|value| value.split(' '))
}

/// Returns the change that records that `node` has a file with these users, or `None` if none is needed or possible.
pub fn action_to_record_file(state: &ClusterState, node: NodeId, list: &UserList) -> Option<Action> {
    let own = word_of(node, list);
    if state.metadata_version() < MEMBER_FILES_VERSION || words(state).any(|word| word == own) {
        return None;
    }
    let is_of_other_member = |word: &&str| {
        let id = word.split(':').next().and_then(|id| id.parse().ok()).map(NodeId);
        id.is_some_and(|id| id != node && state.node(id).is_some())
    };
    let value = words(state).filter(is_of_other_member).chain([&own[..]]).collect::<Vec<_>>().join(" ");
    (value.len() <= MAX_CONFIG_VALUE_BYTES).then(|| state.plan_config_change(SETTING, Some(value)))
}

/// Returns true if every member has a file with these users. A member whose name a later one has taken does not count.
pub(crate) fn is_unanimous(state: &ClusterState, list: &UserList) -> bool {
    let members = state.nodes().values();
    let mut current =
        members.filter(|member| state.node_named(&member.name).is_some_and(|named| named.id == member.id));
    current.all(|member| {
        let wanted = word_of(member.id, list);
        words(state).any(|word| word == wanted)
    })
}
