//! A group of members: agreement, forwarding, linearizable reads, restart, snapshots.

use super::{
    faulty_disk::FaultyDisk,
    group::{Group, LIMIT, create_cluster, name, set},
};
use crate::{
    disk::{Disk, Space},
    error::ProposeError,
};
use predis_meta::VERSION;
use predis_types::NodeId;
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test]
async fn any_member_proposes_and_reads() {
    let group = Group::start(3).await;
    for (at, member) in group.members.iter().enumerate() {
        let agreed = member.propose(&set("key", &at.to_string()), LIMIT).await.unwrap();
        for reader in &group.members {
            let read = reader.read(LIMIT).await.unwrap();
            assert!(read.index >= agreed.index);
            assert_eq!(read.state.config().get("key"), Some(&at.to_string()));
        }
    }
}

#[tokio::test]
async fn a_refused_command_says_why_wherever_it_was_proposed() {
    let group = Group::start(3).await;
    for member in &group.members {
        let refused = member.propose(&create_cluster(VERSION), LIMIT).await.unwrap_err();
        assert!(matches!(refused, ProposeError::Rejected(_)), "{refused}");
        assert!(!refused.is_retryable());
    }
}

#[tokio::test]
async fn a_late_comer_catches_up_through_a_snapshot() {
    let group = Group::start(3).await;
    for round in 0..100 {
        group.members[0].propose(&set("round", &round.to_string()), LIMIT).await.unwrap();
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
    group.leads(0).await;
    let term = group.members[0].leadership().term;
    group.members[0].propose_in_term(&set("term", "now"), term, LIMIT).await.unwrap();
    for wrong in [term - 1, term + 1] {
        let refused =
            group.members[0].propose_in_term(&set("term", "wrong"), wrong, LIMIT).await.unwrap_err();
        assert!(matches!(refused, ProposeError::Unavailable(_)), "{refused}");
    }
    let refused = group.members[1].propose_in_term(&set("term", "wrong"), term, LIMIT).await.unwrap_err();
    assert!(matches!(refused, ProposeError::Unavailable(_)), "a follower passes nothing on: {refused}");
    for member in &group.members {
        let read = member.read(LIMIT).await.unwrap();
        assert_eq!(read.state.config().get("term").map(String::as_str), Some("now"));
    }
}

#[tokio::test]
async fn everything_agreed_on_survives_a_restart_of_all() {
    let group = Group::start(3).await;
    group.members[1].propose(&set("kept", "yes"), LIMIT).await.unwrap();
    for member in &group.members {
        member.shutdown().await;
    }
    for disk in &group.disks {
        disk.disk.crash(0);
    }
    let mut restarted = Group { board: group.board.clone(), members: Vec::new(), disks: Vec::new() };
    for (at, disk) in group.disks.iter().enumerate() {
        restarted.members.push(restarted.member(at as u64 + 1, disk).await);
    }
    let leader = restarted.leader_among(&[0, 1, 2]).await;
    let read = restarted.members[leader].read(LIMIT).await.unwrap();
    assert_eq!(read.state.config().get("kept").map(String::as_str), Some("yes"));
}

#[tokio::test]
async fn one_that_led_leads_again_in_a_later_term_only() {
    for count in [1, 3] {
        let mut group = Group::start(count).await;
        group.leads(0).await;
        let before = group.members[0].leadership();
        group.members[0].shutdown().await;
        group.disks[0].disk.crash(0);
        group.members[0] = group.member(1, &group.disks[0]).await;
        // In what it had not synced there may have been entries that the others committed in its term.
        let all: Vec<usize> = (0..group.members.len()).collect();
        let next = group.leader_among(&all).await;
        assert!(group.members[next].leadership().term > before.term, "of {count}");
        let agreed = group.members[next].propose(&set("led", "by-now"), LIMIT).await.unwrap();
        // Before it has heard of that it may know of no leader.
        group.members[0].watch().wait_for(|published| published.index >= agreed.index).await.unwrap();
        group.members[0].propose(&set("led", "again"), LIMIT).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn however_often_leaders_die_and_return_the_next_one_is_soon_elected() {
    let mut group = Group::start(3).await;
    let mut leader = 0;
    for death in 0..12 {
        group.members[leader].shutdown().await;
        let (died, survivors) = (Instant::now(), [(leader + 1) % 3, (leader + 2) % 3]);
        let next = group.leader_among(&survivors).await;
        // They stood by the dead one for 400 ms, and then one of them stood within 400 ms.
        let took = died.elapsed();
        assert!(took < Duration::from_millis(1000), "death {death}: {took:?}");
        let agreed = group.members[next].propose(&set("death", &death.to_string()), LIMIT).await.unwrap();
        group.members[leader] = group.member(leader as u64 + 1, &group.disks[leader]).await;
        for member in &group.members {
            member.watch().wait_for(|published| published.index >= agreed.index).await.unwrap();
        }
        assert!(
            group.members[next].leadership().is_me,
            "death {death}: the one that returned stood against it"
        );
        leader = next;
    }
}

#[tokio::test]
async fn a_silent_leader_is_replaced_whoever_asks_it_for_something() {
    let group = Group::start(3).await;
    group.leads(0).await;
    let before = group.members[0].leadership();
    let asking = async {
        let limit = std::time::Duration::from_millis(100);
        loop {
            for member in &group.members {
                let _ = member.propose(&set("asked", "again"), limit).await;
                let _ = member.read(limit).await;
            }
            tokio::time::sleep(limit / 10).await;
        }
    };
    tokio::select! {
        changed = group.members[0].let_others_lead(LIMIT) => assert!(changed, "those who ask keep it in office"),
        () = asking => {}
    }
    let next = group.leader_among(&[1, 2]).await;
    assert!(group.members[next].leadership().term > before.term);
}

#[tokio::test]
async fn without_a_majority_nothing_is_agreed_or_read() {
    let group = Group::start(3).await;
    group.leads(0).await;
    group.members[1].shutdown().await;
    group.members[2].shutdown().await;
    let limit = Duration::from_millis(500);
    let proposed = group.members[0].propose(&set("lost", "x"), limit).await.unwrap_err();
    assert!(matches!(proposed, ProposeError::Unknown(_)), "{proposed}");
    let read = group.members[0].read(limit).await.unwrap_err();
    assert!(matches!(read, ProposeError::Unavailable(_)), "{read}");
}

#[tokio::test]
async fn a_voter_whose_answers_take_longer_than_heartbeats_are_apart_is_heard() {
    let group = Group::start(3).await;
    group.leads(0).await;
    let before = group.members[0].leadership();
    group.members[2].shutdown().await;
    group.board.slow_down(&name(2), Duration::from_millis(300));
    group.members[0].channels().forget_all();
    for round in 0..3 {
        group.members[0].propose(&set("round", &round.to_string()), LIMIT).await.unwrap();
        // A majority round begins anew each time, and has to be waited for as long.
        group.members[0].confirm_leadership().await.unwrap();
    }
    assert_eq!(group.members[0].leadership(), before, "nobody else was elected");
}

#[tokio::test(start_paused = true)]
async fn a_read_outlasts_one_late_round_of_heartbeats() {
    let group = Group::start(3).await;
    group.leads(0).await;
    group.members[2].shutdown().await;
    group.board.slow_down(&name(2), Duration::from_millis(60));
    group.members[0].channels().forget_all();
    group.members[0].read(LIMIT).await.unwrap();
}

#[tokio::test]
async fn a_leader_that_is_dropped_steps_down_and_may_follow_again() {
    let group = Group::start(3).await;
    let before = group.members[0].leadership();
    // Without a vote it leads on; without a place it does not. On a busy machine another may lead in between.
    while group.members[group.leader_among(&[0, 1, 2]).await]
        .set_voters(&[2].map(NodeId).into())
        .await
        .is_err()
    {}
    while group.members[group.leader_among(&[0, 1]).await].remove_learner(NodeId(1)).await.is_err() {}
    let leader = group.leader_among(&[1, 2]).await;
    assert_eq!(leader, 1, "the only voter");
    assert!(group.members[1].leadership().term > before.term);
    group.members[1].propose(&set("led-by", "the other"), LIMIT).await.unwrap();
    assert!(!group.members[0].leadership().is_me);
    assert_eq!(group.members[1].members().1, [2, 3].map(NodeId).into());

    group.members[1].add_learner(NodeId(1), &name(1)).await.unwrap();
    let agreed = group.members[1].propose(&set("heard-by", "all"), LIMIT).await.unwrap();
    for member in &group.members {
        member.watch().wait_for(|published| published.index >= agreed.index).await.unwrap();
        assert_eq!(member.leadership().leader, Some(NodeId(2)));
    }
}

#[tokio::test]
async fn a_leader_that_stops_is_followed_at_once_by_one_that_has_all() {
    let group = Group::start(3).await;
    group.leads(0).await;
    // One that has just been elected stands by itself for as long as the others.
    tokio::time::sleep(std::time::Duration::from_millis(450)).await;
    let before = group.members[0].leadership();
    let began = std::time::Instant::now();
    assert!(group.members[0].pass_leadership_on(LIMIT).await);
    println!("passed on after {:?}", began.elapsed());
    let after = group.members[0].leadership();
    assert_eq!((after.term, after.is_me), (before.term + 1, false), "by the first election");
    group.members[0].shutdown().await;
    group.members[1].propose(&set("led", "on"), LIMIT).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_does_not_resend_the_entries_that_its_followers_have() {
    let group = Group::start(3).await;
    for _ in 0..8 {
        group.members[0].propose(&set("long", &"v".repeat(200)), LIMIT).await.unwrap();
    }
    tokio::time::sleep(LIMIT).await;
    group.board.sent_bytes.lock().unwrap().clear();
    assert!(group.members[0].pass_leadership_on(LIMIT).await);
    group.members[1].propose(&set("led", "on"), LIMIT).await.unwrap();
    let sent_bytes = group.board.sent_bytes.lock().unwrap();
    assert!(sent_bytes.iter().all(|bytes| *bytes < 1000), "{sent_bytes:?}");
}

#[tokio::test]
async fn among_five_too_somebody_follows_a_leader_that_stops() {
    let group = Group::start(5).await;
    let leader = &group.members[group.leader_among(&[0, 1, 2, 3, 4]).await];
    tokio::time::sleep(std::time::Duration::from_millis(450)).await;
    // Less than they stand by a leader that is silent: that comes on top.
    assert!(leader.pass_leadership_on(std::time::Duration::from_millis(390)).await);
}

#[tokio::test(start_paused = true)]
async fn who_comes_back_elsewhere_is_found() {
    let mut group = Group::start(3).await;
    group.members[2].shutdown().await;
    group.board.cut(&name(3), true);
    let moved = group.member_at("moved-3:1", 3, &group.disks[2], &[]).await;
    group.members[2] = moved;
    let agreed = group.members[0].propose(&set("moved", "one"), LIMIT).await.unwrap();
    group.members[2].watch().wait_for(|published| published.index >= agreed.index).await.unwrap();
    group.members[2].propose(&set("moved", "heard"), LIMIT).await.unwrap();
}

/// All members stop, start elsewhere, know where the first one is, and agree on something.
async fn all_move(mut group: Group) {
    for member in &group.members {
        member.shutdown().await;
    }
    let nodes = 1..=group.members.len() as u64;
    nodes.clone().for_each(|node| group.board.cut(&name(node), true));
    let moved = |node: u64| format!("moved-{node}:1");
    for (at, node) in nodes.enumerate() {
        group.members[at] = group.member_at(&moved(node), node, &group.disks[at], &[moved(1)]).await;
    }
    let everybody: Vec<usize> = (0..group.members.len()).collect();
    let leader = group.leader_among(&everybody).await;
    let agreed = group.members[leader].propose(&set("moved", "all"), LIMIT).await.unwrap();
    for member in &group.members {
        member.watch().wait_for(|published| published.index >= agreed.index).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn members_that_all_moved_find_each_other_by_one_place() {
    all_move(Group::start(3).await).await;
}

#[tokio::test(start_paused = true)]
async fn they_do_where_the_one_that_all_know_lacks_what_was_agreed_on_last() {
    let group = Group::start(5).await;
    group.members[0].shutdown().await;
    let leader = group.leader_among(&[1, 2, 3, 4]).await;
    group.members[leader].propose(&set("without", "the first"), LIMIT).await.unwrap();
    all_move(group).await;
}

#[tokio::test(start_paused = true)]
async fn members_that_have_each_others_places_find_each_other() {
    let mut group = Group::start(3).await;
    for member in &group.members {
        member.shutdown().await;
    }
    group.board.cut(&name(1), true);
    for (node, place) in [(2, 3), (3, 2)] {
        let at = node as usize - 1;
        group.members[at] = group.member_at(&name(place), node, &group.disks[at], &[]).await;
    }
    let leader = group.leader_among(&[1, 2]).await;
    group.members[leader].propose(&set("changed", "places"), LIMIT).await.unwrap();
}
