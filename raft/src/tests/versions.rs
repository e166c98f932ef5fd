//! Members of which some read no newer version than the oldest that is written: all must be able to read what all must
//! read.

use super::{
    faulty_disk::{FaultyDisk, versions_in},
    group::{Group, LIMIT, command, name, set},
};
use crate::{
    SNAPSHOT_FILE,
    disk::{Disk, MemoryDisk, Space},
    error::ProposeError,
    metadata::{Agreed, Step},
    snapshot::Applied,
    state_machine::StateMachine,
    types::{Entry, LogId, Proposal},
};
use openraft::{CommittedLeaderId, EntryPayload, storage::RaftStateMachine};
use predis_meta::{Action, Addresses, MetaCommand, NewMember, OLDEST_WRITTEN, VERSION};
use predis_types::{Incarnation, NodeId, probe::NoProbe};
use std::{collections::BTreeSet, sync::Arc};

/// What members read whose program was not replaced yet.
const OLD: u32 = OLDEST_WRITTEN;

/// What the others read.
const NEW: u32 = VERSION;

fn addresses(node: u64) -> Addresses {
    Addresses { resp: "a:1".into(), grpc: name(node), metrics: "a:3".into() }
}

fn issue(node: u64) -> MetaCommand {
    command(Action::IssueNode {
        member: NewMember {
            id: NodeId(node),
            name: format!("n{node}"),
            addrs: addresses(node),
            zone: String::new(),
            region: String::new(),
            weight: 100,
            metadata_version: OLD,
        },
    })
}

fn boot(node: u64, incarnation: u64, metadata_version: u32) -> MetaCommand {
    command(Action::Boot {
        node: NodeId(node),
        incarnation: Incarnation(incarnation),
        addrs: addresses(node),
        zone: String::new(),
        region: String::new(),
        metadata_version,
    })
}

impl Group {
    async fn agree(&self, member: usize, command: &MetaCommand) -> Agreed {
        self.members[member].propose(command, LIMIT).await.unwrap()
    }

    /// Waits until all members have applied the log up to here, and compares what came of it.
    async fn converge(&self, index: u64) {
        let mut digests = BTreeSet::new();
        for member in &self.members {
            let mut watch = member.watch();
            let seen = tokio::time::timeout(LIMIT, watch.wait_for(|published| published.index >= index));
            digests.insert(seen.await.expect("a member has stopped").unwrap().state.digest());
        }
        assert_eq!(digests.len(), 1, "at {index}");
    }

    /// The versions of everything that a member's disk holds.
    fn versions_kept(&self, member: usize) -> (BTreeSet<u32>, BTreeSet<u32>) {
        let disk = &self.disks[member].disk;
        let entries = disk.range(Space::Log, &[], &[0xff; 9]).unwrap();
        let snapshot = disk.get_file(SNAPSHOT_FILE).unwrap().unwrap_or_default();
        let log = entries.iter().flat_map(|(_, value)| versions_in(value)).collect();
        (log, versions_in(&snapshot).collect())
    }

    /// Has one setting after another agreed on, until every disk holds log and snapshot in this version alone.
    async fn write_until_all_is_of(&self, version: u32) -> u64 {
        for round in 0..1000 {
            let index = self.agree(round % self.members.len(), &set("round", &round.to_string())).await.index;
            let only = BTreeSet::from([version]);
            if (0..self.members.len())
                .all(|member| self.versions_kept(member) == (only.clone(), only.clone()))
            {
                return index;
            }
        }
        panic!("something of another version than {version} stays");
    }

    async fn add(&mut self, node: u64, reads: u32) {
        let disk = FaultyDisk::default();
        disk.read_up_to(reads);
        let member = self.member(node, &disk).await;
        self.members[0].add_learner(NodeId(node), &name(node)).await.unwrap();
        self.members.push(member);
        self.disks.push(disk);
    }
}

/// Three members of the old version, of which the first two were replaced since.
async fn two_of_three_replaced() -> Group {
    let group = Group::start_at(3, OLD).await;
    for node in 2..=3 {
        group.agree(0, &issue(node)).await;
        group.agree(0, &boot(node, 1, OLD)).await;
    }
    for node in 1..=2 {
        group.disks[node as usize - 1].read_up_to(NEW);
        group.agree(0, &boot(node, 2, NEW)).await;
    }
    group
}

#[tokio::test]
async fn members_of_two_versions_stay_in_agreement_until_the_last_one_is_replaced() {
    let mut group = two_of_three_replaced().await;
    group.write_until_all_is_of(OLD).await;
    group.add(4, OLD).await;
    group.converge(group.write_until_all_is_of(OLD).await).await;
    assert_eq!(group.members[3].published().state.level(), OLD);

    group.disks.iter().for_each(|disk| disk.read_up_to(NEW));
    group.agree(2, &boot(3, 2, NEW)).await;
    assert_eq!(group.members[2].published().state.level(), NEW);
    group.converge(group.write_until_all_is_of(VERSION).await).await;

    // Whoever reads less is lost from here on, and shows that the disks above were watching.
    group.add(5, VERSION - 1).await;
    let failed = tokio::time::timeout(LIMIT, group.members[4].failed()).await.unwrap();
    let words = format!("version {VERSION} for one that reads {}", VERSION - 1);
    assert!(failed.contains(&words), "{failed}");
}

#[tokio::test]
async fn a_leader_writes_what_all_read_whatever_it_was_given() {
    let group = Group::start(3).await;
    // A founding in the words of the first release, which nobody writes any more.
    let log = include_str!("../../meta/tests/golden/encoding/v4/log.jsonl");
    let founding = log.lines().next().unwrap().to_owned();
    assert!(founding.contains("\"version\":3"));
    let leader = group.leader_among(&[0, 1, 2]).await;
    let Step::Done((index, _)) =
        group.members[leader].propose_here(Proposal { command: founding, term: None }).await.unwrap()
    else {
        panic!("leadership was lost")
    };
    group.converge(index).await;
    // What founds a cluster is written for whoever may join it.
    assert_eq!(group.versions_kept(2).0, [OLD, VERSION].into());
}

fn entry_of_version_9() -> Entry {
    let command = r#"{"version":9,"body":{}}"#.to_owned();
    Entry {
        log_id: LogId::new(CommittedLeaderId::new(1, 1), 1),
        payload: EntryPayload::Normal(Proposal { command, term: None }),
    }
}

#[tokio::test]
async fn what_is_too_new_stops_a_member_which_names_both_versions() {
    let disk = Arc::new(MemoryDisk::new());
    let mut machine = StateMachine::open(NodeId(1), disk.clone(), Arc::new(NoProbe)).unwrap();
    let words = "the data has metadata version 9, but this release reads versions up to 8: upgrade this node";
    let error = machine.apply([entry_of_version_9()]).await.unwrap_err().to_string();
    assert!(error.contains(&format!("entry 1: {words}")), "{error}");

    let (group, text) = (Group::start(1).await, r#"{"version":9,"body":{}}"#.to_owned());
    let refused = group.members[0].propose_here(Proposal { command: text, term: None }).await;
    assert!(matches!(refused, Err(ProposeError::Invalid(reason)) if reason == words));

    let written = String::from_utf8(Applied::default().encode().unwrap()).unwrap();
    let newer = written[9..].replace("\\\"version\\\":4", "\\\"version\\\":9");
    let sum = crc::Crc::<u32>::new(&crc::CRC_32_ISCSI).checksum(newer.as_bytes());
    disk.put_file(SNAPSHOT_FILE, format!("{sum:08x}\n{newer}").into_bytes()).await.unwrap();
    let Err(error) = StateMachine::open(NodeId(1), disk, Arc::new(NoProbe)) else { panic!("it was read") };
    assert_eq!(error.to_string(), format!("file snapshot: snapshot: {words}"));
}
