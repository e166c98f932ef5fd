//! Majorities of the voters. During joint consensus, a majority takes both the old and the new voters.

use futures_util::{StreamExt, stream::FuturesUnordered};
use openraft::BasicNode;
use predis_types::NodeId;
use std::collections::BTreeSet;

type Membership = openraft::Membership<u64, BasicNode>;

/// Returns true if `nodes` are a majority of the voters.
pub(super) fn is_majority(membership: &Membership, nodes: &BTreeSet<NodeId>) -> bool {
    let mut configs = membership.get_joint_config().iter();
    configs.all(|voters| 2 * nodes.iter().filter(|node| voters.contains(&node.0)).count() > voters.len())
}

/// Asks all voters except `me` at once. Returns true as soon as those that agree are a majority together with `me`.
pub(super) async fn agrees<F: Future<Output = bool>>(
    membership: &Membership,
    me: NodeId,
    ask: impl Fn(NodeId, &BasicNode) -> F,
) -> bool {
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    let others = membership.nodes().filter(|(id, _)| voters.contains(id) && **id != me.0);
    let mut replies: FuturesUnordered<_> = others
        .map(|(&id, node)| {
            let reply = ask(NodeId(id), node);
            async move { reply.await.then_some(NodeId(id)) }
        })
        .collect();
    let mut agreed = BTreeSet::from([me]);
    while !is_majority(membership, &agreed) {
        let Some(reply) = replies.next().await else { return false };
        agreed.extend(reply);
    }
    true
}
