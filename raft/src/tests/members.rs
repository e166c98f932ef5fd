//! A group of members: agreement, forwarding, linearizable reads, restart, snapshots.

use super::{
    faulty_disk::FaultyDisk,
    group::{Group, TIMEOUT, create_cluster, name, set},
};
use crate::error::ProposeError;
use predis_io::{Disk, disk::Space};
use predis_meta::VERSION;
use predis_types::NodeId;
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test]
async fn any_member_proposes_and_reads() {
    let group = Group::start(3).await;
    for (at, member) in group.members.iter().enumerate() {
        let committed = member.propose(&set("key", &at.to_string()), TIMEOUT).await.unwrap();
        for reader in &group.members {
            let read = reader.read(TIMEOUT).await.unwrap();
            assert!(read.index >= committed.index);
            assert_eq!(read.state.config().get("key"), Some(&at.to_string()));
        }
    }
}

#[tokio::test]
async fn a_rejection_reaches_any_proposing_member() {
    let group = Group::start(3).await;
    for member in &group.members {
        let error = member.propose(&create_cluster(VERSION), TIMEOUT).await.unwrap_err();
        assert!(matches!(error, ProposeError::Rejected(_)), "{error}");
        assert!(!error.is_retryable());
    }
}

#[tokio::test]
async fn a_new_member_catches_up_through_a_snapshot() {
    let group = Group::start(3).await;
    for round in 0..100 {
        group.members[0].propose(&set("round", &round.to_string()), TIMEOUT).await.unwrap();
    }
    let written = group.members[0].published().index;
    let disk = FaultyDisk::default();
    let late = group.member(4, &disk).await;
    group.members[0].add_learner(NodeId(4), &name(4)).await.unwrap();
    late.watch().wait_for(|published| published.index >= written).await.unwrap();
    assert_eq!(late.published().state.config().get("round").map(String::as_str), Some("99"));
    let first = disk.range(Space::Log, &[], &[0xff; 9]).unwrap().first().cloned();
    assert!(first.is_none_or(|(key, _)| key > 40u64.to_be_bytes().to_vec()), "sent a snapshot, not the log");
}

#[tokio::test]
async fn a_decision_of_another_term_has_no_effect() {
    let group = Group::start(3).await;
    group.wait_until_leader(0).await;
    let term = group.members[0].leadership().term;
    group.members[0].propose_in_term(&set("term", "now"), term, TIMEOUT).await.unwrap();
    for wrong in [term - 1, term + 1] {
        let error =
            group.members[0].propose_in_term(&set("term", "wrong"), wrong, TIMEOUT).await.unwrap_err();
        assert!(matches!(error, ProposeError::Unavailable(_)), "{error}");
    }
    let error = group.members[1].propose_in_term(&set("term", "wrong"), term, TIMEOUT).await.unwrap_err();
    assert!(matches!(error, ProposeError::Unavailable(_)), "a follower does not forward it: {error}");
    for member in &group.members {
        let read = member.read(TIMEOUT).await.unwrap();
        assert_eq!(read.state.config().get("term").map(String::as_str), Some("now"));
    }
}

#[tokio::test]
async fn committed_commands_survive_a_restart_of_all_members() {
    let group = Group::start(3).await;
    group.members[1].propose(&set("kept", "yes"), TIMEOUT).await.unwrap();
    for member in &group.members {
        member.shutdown().await;
    }
    for disk in &group.disks {
        disk.disk.crash(0);
    }
    let mut restarted = Group { network: group.network.clone(), members: Vec::new(), disks: Vec::new() };
    for (at, disk) in group.disks.iter().enumerate() {
        restarted.members.push(restarted.member(at as u64 + 1, disk).await);
    }
    let leader = restarted.leader_among(&[0, 1, 2]).await;
    let read = restarted.members[leader].read(TIMEOUT).await.unwrap();
    assert_eq!(read.state.config().get("kept").map(String::as_str), Some("yes"));
}

#[tokio::test]
async fn a_restarted_leader_does_not_resume_its_term() {
    for count in [1, 3] {
        let mut group = Group::start(count).await;
        group.wait_until_leader(0).await;
        let before = group.members[0].leadership();
        group.members[0].shutdown().await;
        group.disks[0].disk.crash(0);
        group.members[0] = group.member(1, &group.disks[0]).await;
        // A new term is required, because the crash may have lost unsynced entries that were committed in the old one.
        let all: Vec<usize> = (0..group.members.len()).collect();
        let next = group.leader_among(&all).await;
        assert!(group.members[next].leadership().term > before.term, "of {count}");
        let committed = group.members[next].propose(&set("led", "by-now"), TIMEOUT).await.unwrap();
        // The restarted member may not know the leader until it has received the entry that was just committed.
        group.members[0].watch().wait_for(|published| published.index >= committed.index).await.unwrap();
        group.members[0].propose(&set("led", "again"), TIMEOUT).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn elections_stay_fast_after_repeated_leader_restarts() {
    let mut group = Group::start(3).await;
    let mut leader = 0;
    for death in 0..12 {
        group.members[leader].shutdown().await;
        let died = Instant::now();
        let survivors = [(leader + 1) % 3, (leader + 2) % 3];
        let next = group.leader_among(&survivors).await;
        // Voters deny votes for 400 ms after the dead leader's last heartbeat, and then one campaigns within another 400 ms.
        let took = died.elapsed();
        assert!(took < Duration::from_millis(1000), "death {death}: {took:?}");
        let committed =
            group.members[next].propose(&set("death", &death.to_string()), TIMEOUT).await.unwrap();
        group.members[leader] = group.member(leader as u64 + 1, &group.disks[leader]).await;
        for member in &group.members {
            member.watch().wait_for(|published| published.index >= committed.index).await.unwrap();
        }
        assert!(
            group.members[next].leadership().is_me,
            "death {death}: the restarted member deposed the leader"
        );
        leader = next;
    }
}

#[tokio::test]
async fn a_yielding_leader_is_replaced_despite_incoming_requests() {
    let group = Group::start(3).await;
    group.wait_until_leader(0).await;
    let before = group.members[0].leadership();
    let requests = async {
        let timeout = std::time::Duration::from_millis(100);
        loop {
            for member in &group.members {
                let _ = member.propose(&set("asked", "again"), timeout).await;
                let _ = member.read(timeout).await;
            }
            tokio::time::sleep(timeout / 10).await;
        }
    };
    tokio::select! {
        changed = group.members[0].yield_leadership(TIMEOUT) => assert!(changed, "requests kept the leader from yielding"),
        () = requests => {}
    }
    let next = group.leader_among(&[1, 2]).await;
    assert!(group.members[next].leadership().term > before.term);
}

#[tokio::test]
async fn without_a_majority_nothing_is_committed_or_read() {
    let group = Group::start(3).await;
    group.wait_until_leader(0).await;
    group.members[1].shutdown().await;
    group.members[2].shutdown().await;
    let timeout = Duration::from_millis(500);
    let proposed = group.members[0].propose(&set("lost", "x"), timeout).await.unwrap_err();
    assert!(matches!(proposed, ProposeError::Unknown(_)), "{proposed}");
    let read = group.members[0].read(timeout).await.unwrap_err();
    assert!(matches!(read, ProposeError::Unavailable(_)), "{read}");
}

#[tokio::test]
async fn replies_slower_than_the_heartbeat_interval_still_count() {
    let group = Group::start(3).await;
    group.wait_until_leader(0).await;
    let before = group.members[0].leadership();
    group.members[2].shutdown().await;
    group.network.slow_down(&name(2), Duration::from_millis(300));
    group.members[0].channels().forget_all();
    for round in 0..3 {
        group.members[0].propose(&set("round", &round.to_string()), TIMEOUT).await.unwrap();
        // Confirming leadership sends separate heartbeats, whose timeout must also adapt to the slow follower.
        group.members[0].confirm_leadership().await.unwrap();
    }
    assert_eq!(group.members[0].leadership(), before, "nobody else was elected");
}

#[tokio::test(start_paused = true)]
async fn confirming_leadership_does_not_wait_for_a_periodic_heartbeat() {
    let delay = Duration::from_millis(200);
    let group = Group::start(3).await;
    group.wait_until_leader(0).await;
    group.members[2].shutdown().await;
    group.network.slow_down(&name(2), delay);
    group.members[0].channels().forget_all();
    group.members[0].propose(&set("connected", "yes"), TIMEOUT).await.unwrap();
    let started = tokio::time::Instant::now();
    for _ in 0..10 {
        group.members[0].confirm_leadership().await.unwrap();
    }
    let round_trips = started.elapsed().div_duration_f64(delay);
    assert!(round_trips < 12.0, "{round_trips} round trips");
}

#[tokio::test(start_paused = true)]
async fn a_read_outlasts_one_late_round_of_heartbeats() {
    let group = Group::start(3).await;
    group.wait_until_leader(0).await;
    group.members[2].shutdown().await;
    group.network.slow_down(&name(2), Duration::from_millis(60));
    group.members[0].channels().forget_all();
    group.members[0].read(TIMEOUT).await.unwrap();
}

#[tokio::test]
async fn a_removed_leader_steps_down_and_can_rejoin_as_a_learner() {
    let group = Group::start(3).await;
    let before = group.members[0].leadership();
    // A leader demoted to learner keeps leading until it is removed. Retry both steps, as a busy machine may cause an election.
    while group.members[group.leader_among(&[0, 1, 2]).await]
        .set_voters(&[2].map(NodeId).into())
        .await
        .is_err()
    {}
    while group.members[group.leader_among(&[0, 1]).await].remove_learner(NodeId(1)).await.is_err() {}
    let leader = group.leader_among(&[1, 2]).await;
    assert_eq!(leader, 1, "the only voter");
    assert!(group.members[1].leadership().term > before.term);
    group.members[1].propose(&set("led-by", "the other"), TIMEOUT).await.unwrap();
    assert!(!group.members[0].leadership().is_me);
    assert_eq!(group.members[1].members().1, [2, 3].map(NodeId).into());

    group.members[1].add_learner(NodeId(1), &name(1)).await.unwrap();
    let committed = group.members[1].propose(&set("heard-by", "all"), TIMEOUT).await.unwrap();
    for member in &group.members {
        member.watch().wait_for(|published| published.index >= committed.index).await.unwrap();
        assert_eq!(member.leadership().leader, Some(NodeId(2)));
    }
}

#[tokio::test]
async fn leadership_is_transferred_in_one_election() {
    let group = Group::start(3).await;
    group.wait_until_leader(0).await;
    // Wait out the 400 ms for which a newly elected leader denies votes, so that it can vote for its successor.
    tokio::time::sleep(std::time::Duration::from_millis(450)).await;
    let before = group.members[0].leadership();
    let began = std::time::Instant::now();
    assert!(group.members[0].transfer_leadership(None, TIMEOUT).await);
    println!("passed on after {:?}", began.elapsed());
    let after = group.members[0].leadership();
    assert_eq!((after.term, after.is_me), (before.term + 1, false), "by the first election");
    group.members[0].shutdown().await;
    group.members[1].propose(&set("led", "on"), TIMEOUT).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_does_not_resend_the_entries_that_its_followers_have() {
    let group = Group::start(3).await;
    for _ in 0..8 {
        group.members[0].propose(&set("long", &"v".repeat(200)), TIMEOUT).await.unwrap();
    }
    tokio::time::sleep(TIMEOUT).await;
    group.network.sent_bytes.lock().unwrap().clear();
    assert!(group.members[0].transfer_leadership(None, TIMEOUT).await);
    group.members[1].propose(&set("led", "on"), TIMEOUT).await.unwrap();
    let sent_bytes = group.network.sent_bytes.lock().unwrap();
    assert!(sent_bytes.iter().all(|bytes| *bytes < 1000), "{sent_bytes:?}");
}

#[tokio::test]
async fn leadership_is_transferred_among_five_voters() {
    let group = Group::start(5).await;
    let leader = &group.members[group.leader_among(&[0, 1, 2, 3, 4]).await];
    tokio::time::sleep(std::time::Duration::from_millis(450)).await;
    // Followers deny votes for 400 ms after a heartbeat, so 390 ms is enough only if the transfer extends its timeout.
    assert!(leader.transfer_leadership(None, std::time::Duration::from_millis(390)).await);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_restarts_at_a_new_address_is_found() {
    let mut group = Group::start(3).await;
    group.members[2].shutdown().await;
    group.network.cut(&name(3), true);
    let moved = group.member_at("moved-3:1", 3, &group.disks[2], &[]).await;
    group.members[2] = moved;
    let committed = group.members[0].propose(&set("moved", "one"), TIMEOUT).await.unwrap();
    group.members[2].watch().wait_for(|published| published.index >= committed.index).await.unwrap();
    group.members[2].propose(&set("moved", "heard"), TIMEOUT).await.unwrap();
}

/// Restarts all members at new addresses, gives each only node 1's new address, and checks that they can commit a command.
async fn restart_all_at_new_addresses(mut group: Group) {
    for member in &group.members {
        member.shutdown().await;
    }
    let nodes = 1..=group.members.len() as u64;
    nodes.clone().for_each(|node| group.network.cut(&name(node), true));
    let moved = |node: u64| format!("moved-{node}:1");
    for (at, node) in nodes.enumerate() {
        group.members[at] = group.member_at(&moved(node), node, &group.disks[at], &[moved(1)]).await;
    }
    let all: Vec<usize> = (0..group.members.len()).collect();
    let leader = group.leader_among(&all).await;
    let committed = group.members[leader].propose(&set("moved", "all"), TIMEOUT).await.unwrap();
    for member in &group.members {
        member.watch().wait_for(|published| published.index >= committed.index).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn moved_members_find_each_other_through_one_address() {
    restart_all_at_new_addresses(Group::start(3).await).await;
}

#[tokio::test(start_paused = true)]
async fn moved_members_find_each_other_through_a_lagging_member() {
    let group = Group::start(5).await;
    group.members[0].shutdown().await;
    let leader = group.leader_among(&[1, 2, 3, 4]).await;
    group.members[leader].propose(&set("without", "the first"), TIMEOUT).await.unwrap();
    restart_all_at_new_addresses(group).await;
}

#[tokio::test(start_paused = true)]
async fn members_that_swapped_addresses_find_each_other() {
    let mut group = Group::start(3).await;
    for member in &group.members {
        member.shutdown().await;
    }
    group.network.cut(&name(1), true);
    for (node, address_of) in [(2, 3), (3, 2)] {
        let at = node as usize - 1;
        group.members[at] = group.member_at(&name(address_of), node, &group.disks[at], &[]).await;
    }
    let leader = group.leader_among(&[1, 2]).await;
    group.members[leader].propose(&set("changed", "places"), TIMEOUT).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_trace_fails_at_the_first_broken_link() {
    let group = Group::start(3).await;
    // The leader keeps its open connections, but the followers have none to each other yet.
    group.network.cut(&name(3), true);
    let leader = &group.members[0];
    assert!(leader.trace(&[3, 2, 1].map(NodeId)).await);
    assert!(!leader.trace(&[3, 2, 3].map(NodeId)).await);
    assert!(!leader.trace(&[NodeId(9)]).await, "no such member");
    assert!(!leader.trace(&[2, 1, 2, 1].map(NodeId)).await, "too long");
}

#[tokio::test(start_paused = true)]
async fn pre_votes_are_granted_only_without_a_working_leader() {
    for survivor in [0, 1] {
        let group = Group::start(3).await;
        tokio::time::sleep(TIMEOUT).await;
        assert!(group.members.iter().all(|member| !member.grants_pre_vote(&Default::default())));
        group.members[2].shutdown().await;
        group.members[1 - survivor].shutdown().await;
        tokio::time::sleep(TIMEOUT).await;
        assert!(group.members[survivor].grants_pre_vote(&Default::default()));
    }
}
