//! Checks that the planted bug `DivergentApply` makes the metadata of nodes with even ids diverge, and only while it is active.

use crate::samples::{command, create};
use predis_meta::{Action, ClusterState, Expect, decode_state, encode_state};
use predis_types::{
    NodeId,
    planted::{Bug, plant},
};

fn digests_after_a_setting() -> Vec<u64> {
    let setting =
        Action::SetConfig { key: "lease_ms".into(), value: Some("1000".into()), expect: Expect::Any };
    let digests = (1..=3).map(|node| {
        let mut state = ClusterState::new();
        state.set_local_node(Some(NodeId(node)));
        for (index, action) in (1..).zip([create(2), setting.clone()]) {
            state.apply(index, &command(action)).unwrap();
        }
        state.check().unwrap();
        assert_eq!(decode_state(&encode_state(&state)).unwrap().digest(), state.digest());
        state.digest()
    });
    digests.collect()
}

#[test]
fn nodes_diverge_only_while_the_bug_is_planted() {
    plant(Some(Bug::DivergentApply));
    let diverged = digests_after_a_setting();
    plant(Some(Bug::AckBeforeSync));
    let with_other_bug = digests_after_a_setting();
    plant(None);
    let without_bug = digests_after_a_setting();
    assert!(diverged[0] == diverged[2] && diverged[0] != diverged[1]);
    assert!(without_bug.iter().chain(&with_other_bug).all(|digest| *digest == diverged[0]));
}
