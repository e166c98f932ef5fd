//! Majority recovery: the survivors continue, and the lost members cannot disturb them.

use super::group::{Group, TIMEOUT, command, name, set};
use crate::{
    error::{ProposeError, RecoverError},
    generation::Generation,
    metadata::{Order, RecoveryDecision},
};
use predis_meta::{Action, Addresses, NewMember, VERSION};
use predis_types::{Incarnation, NodeId};
use std::{collections::BTreeSet, time::Duration};

/// How long members must be without a leader before a majority recovery may start. It is longer than an election in these tests.
const QUIET_PERIOD: Duration = Duration::from_secs(1);

fn ids(members: &[usize]) -> BTreeSet<NodeId> {
    members.iter().map(|member| NodeId(*member as u64 + 1)).collect()
}

fn decision() -> RecoveryDecision {
    RecoveryDecision { actor: "user:ann".to_owned(), at_ms: 5, quiet_period: QUIET_PERIOD }
}

fn value(group: &Group, member: usize, key: &str) -> Option<String> {
    group.members[member].published().state.config().get(key).cloned()
}

/// Starts `count` voters, and also registers them in the cluster metadata.
async fn group(count: u64) -> Group {
    let group = Group::start(count).await;
    for node in 2..=count {
        let addrs = Addresses { resp: format!("r{node}:1"), grpc: name(node), metrics: format!("m{node}:1") };
        let member = NewMember {
            id: NodeId(node),
            name: format!("n{node}"),
            addrs: addrs.clone(),
            zone: String::new(),
            region: String::new(),
            weight: 100,
            metadata_version: VERSION,
        };
        let boot = Action::Boot {
            node: NodeId(node),
            incarnation: Incarnation(1),
            addrs,
            zone: String::new(),
            region: String::new(),
            metadata_version: VERSION,
        };
        group.members[0].propose(&command(Action::IssueNode { member }), TIMEOUT).await.unwrap();
        group.members[0].propose(&command(boot), TIMEOUT).await.unwrap();
    }
    let last = group.members[0].propose(&set("before", "yes"), TIMEOUT).await.unwrap().index;
    for member in &group.members {
        member.watch().wait_for(|published| published.index >= last).await.unwrap();
    }
    group
}

/// Stops members; what they had not synced is lost.
async fn stop(group: &Group, members: &[usize]) {
    for &member in members {
        group.members[member].shutdown().await;
        group.disks[member].disk.crash(0);
    }
}

async fn start(group: &mut Group, members: &[usize]) {
    for &member in members {
        group.members[member] = group.member(member as u64 + 1, &group.disks[member]).await;
    }
}

/// Attempts one majority recovery, which `member` coordinates.
async fn try_recover(group: &Group, member: usize, lost: &[usize]) -> Result<NodeId, RecoverError> {
    let survey = group.members[member].survey_members(TIMEOUT).await?;
    group.members[member].recover_majority(&survey, &ids(lost), &decision(), TIMEOUT).await
}

/// Runs a majority recovery that `member` coordinates, and retries while it is rejected because a leader was active recently. An
/// interrupted recovery is also retried, because its election may time out on a busy machine.
async fn recover(group: &Group, member: usize, lost: &[usize]) -> Result<NodeId, RecoverError> {
    let before = group.members[member].generation().number();
    let member = &group.members[member];
    loop {
        let survey = member.survey_members(TIMEOUT).await?;
        match member.recover_majority(&survey, &ids(lost), &decision(), TIMEOUT).await {
            Err(RecoverError::LeaderActive { .. } | RecoverError::Interrupted { .. }) => {
                let begun = member.generation().number() > before;
                if let (true, Ok(_), Some(leader)) =
                    (begun, member.read(TIMEOUT).await, member.leadership().leader)
                {
                    return Ok(leader);
                }
                tokio::time::sleep(QUIET_PERIOD / 4).await;
            }
            other => return other,
        }
    }
}

/// Commits a setting through `member`, retrying across changes of leader. Returns its log index.
async fn commit(group: &Group, member: usize, key: &str, value: &str) -> u64 {
    loop {
        match group.members[member].propose(&set(key, value), TIMEOUT).await {
            Ok(committed) => return committed.index,
            Err(error) => assert!(!matches!(error, ProposeError::Rejected(_)), "{error}"),
        }
        tokio::time::sleep(QUIET_PERIOD / 4).await;
    }
}

#[tokio::test]
async fn a_generation_is_undone_if_a_survivor_cannot_enter_it() {
    let mut group = group(5).await;
    let lost = [0, 1, 2];
    stop(&group, &lost).await;
    let survey = loop {
        let survey = group.members[3].survey_members(TIMEOUT).await.unwrap();
        if survey.check(&ids(&lost), QUIET_PERIOD).is_ok() {
            break survey;
        }
        tokio::time::sleep(QUIET_PERIOD / 4).await;
    };
    stop(&group, &[4]).await;
    let result = group.members[3].recover_majority(&survey, &ids(&lost), &decision(), TIMEOUT).await;
    assert!(matches!(result, Err(RecoverError::Interrupted { node: NodeId(5), .. })), "{result:?}");
    assert!(group.members[3].generation().is_first());
    start(&mut group, &[0, 1]).await;
    commit(&group, 3, "after", "all").await;
}

#[tokio::test]
async fn two_of_five_and_one_of_three_can_recover() {
    for (count, lost, survivors) in [(5, &[0, 1, 2][..], &[3, 4][..]), (3, &[0, 1][..], &[2][..])] {
        let group = group(count).await;
        stop(&group, lost).await;
        recover(&group, survivors[0], lost).await.unwrap();
        for &member in survivors {
            let committed = commit(&group, member, "after", &member.to_string()).await;
            let state = group.members[member].read(TIMEOUT).await.unwrap().state;
            assert!(state.applied_index() >= committed);
            assert_eq!(state.config().get("before").map(String::as_str), Some("yes"));
            for node in ids(lost) {
                assert!(!state.node(node).unwrap().is_up(), "{node} is declared down");
            }
            let decided = state.audit().iter().filter(|entry| entry.actor == "user:ann");
            assert_eq!(decided.count(), 1 + lost.len(), "the audit log names the operator");
            assert_eq!(group.members[member].members().1, ids(survivors));
        }
    }
}

#[tokio::test]
async fn recovery_keeps_the_most_up_to_date_log() {
    let mut group = group(5).await;
    let leader = group.leader_among(&[0, 1, 2, 3, 4]).await;
    let other = (leader + 1) % 5;
    let lost: Vec<usize> = (0..5).filter(|member| ![leader, other].contains(member)).collect();
    stop(&group, &lost).await;
    stop(&group, &[other]).await;
    group.members[leader].propose(&set("last", "word"), Duration::from_millis(300)).await.unwrap_err();
    stop(&group, &[leader]).await;
    start(&mut group, &[leader, other]).await;
    recover(&group, other, &lost).await.unwrap();
    for member in [leader, other] {
        group.members[member].read(TIMEOUT).await.unwrap();
        assert_eq!(value(&group, member, "last").as_deref(), Some("word"));
    }
}

#[tokio::test]
async fn a_leader_without_a_majority_can_recover() {
    let group = group(5).await;
    let leader = group.leader_among(&[0, 1, 2, 3, 4]).await;
    let lost: Vec<usize> = (0..5).filter(|member| ![leader, (leader + 1) % 5].contains(member)).collect();
    stop(&group, &lost).await;
    recover(&group, leader, &lost).await.unwrap();
    commit(&group, leader, "after", "yes").await;
}

#[tokio::test]
async fn lost_members_that_return_as_a_majority_are_fenced_off() {
    let mut group = group(5).await;
    stop(&group, &[0, 1, 2]).await;
    recover(&group, 3, &[0, 1, 2]).await.unwrap();
    let committed = commit(&group, 3, "side", "new").await;
    start(&mut group, &[0, 1, 2]).await;
    let old = group.leader_among(&[0, 1, 2]).await;
    commit(&group, old, "side", "old").await;
    let generation = tokio::time::timeout(TIMEOUT, group.members[old].wait_until_excluded())
        .await
        .expect("the old leader learns of its exclusion");
    assert_eq!(generation, group.members[3].generation());
    // Voters deny votes for a while after a heartbeat. Wait longer, to give the excluded members a chance to depose the leader.
    tokio::time::sleep(QUIET_PERIOD).await;
    for member in [3, 4] {
        let read = group.members[member].read(TIMEOUT).await.unwrap();
        assert!(read.index >= committed);
        assert_eq!(value(&group, member, "side").as_deref(), Some("new"));
        assert!(ids(&[3, 4]).contains(&group.members[member].leadership().leader.unwrap()));
    }
}

#[tokio::test]
async fn recovery_is_rejected_while_a_majority_exists() {
    let group = group(3).await;
    let error = try_recover(&group, 2, &[0, 1]).await.unwrap_err();
    assert!(matches!(error, RecoverError::LeaderActive { .. }), "{error}");
    stop(&group, &[0]).await;
    tokio::time::sleep(QUIET_PERIOD).await;
    let error = try_recover(&group, 2, &[0]).await.unwrap_err();
    assert!(matches!(error, RecoverError::LeaderActive { .. }), "{error}");
    stop(&group, &[1]).await;
    let error = recover(&group, 2, &[1]).await.unwrap_err();
    assert_eq!(error, RecoverError::LostMismatch(ids(&[0, 1])));
    assert_eq!(group.members[2].generation(), Generation::default(), "rejected attempts change nothing");
    recover(&group, 2, &[0, 1]).await.unwrap();
    let generation = group.members[2].generation();
    let again = try_recover(&group, 2, &[0, 1]).await.unwrap_err();
    assert!(matches!(again, RecoverError::LeaderActive { .. }), "{again}");
    assert_eq!(group.members[2].generation(), generation);
}

#[tokio::test]
async fn an_interrupted_recovery_can_be_run_again() {
    for begun in 1..=2 {
        let mut group = group(5).await;
        stop(&group, &[0, 1, 2]).await;
        tokio::time::sleep(2 * QUIET_PERIOD).await;
        let generation = Generation::default().next(9);
        for member in &group.members[3..3 + begun] {
            let survivors = ids(&[3, 4]);
            let begin = Order::Begin { generation, survivors, patience_ms: QUIET_PERIOD.as_millis() as u64 };
            member.execute_order(begin).await.unwrap();
        }
        stop(&group, &[3, 4]).await;
        start(&mut group, &[3, 4]).await;
        assert_eq!(group.members[3].generation(), generation, "it survives a loss of power");
        recover(&group, 4, &[0, 1, 2]).await.unwrap();
        commit(&group, 4, "after", "yes").await;
        assert!(group.members[3].generation().number() >= 2);
    }
}

#[tokio::test]
async fn recovered_survivors_elect_a_leader_after_a_restart() {
    let mut group = group(7).await;
    stop(&group, &[0, 1, 2, 3]).await;
    recover(&group, 4, &[0, 1, 2, 3]).await.unwrap();
    stop(&group, &[4, 5, 6]).await;
    start(&mut group, &[4, 5, 6]).await;
    let leader = group.leader_among(&[4, 5, 6]).await;
    commit(&group, leader, "after", "yes").await;
    assert_eq!(group.members[leader].members().0, ids(&[4, 5, 6]));
}
