//! Groups that mix two releases: every member must be able to read every log entry and snapshot.

use super::{
    faulty_disk::{FaultyDisk, versions_in},
    group::{Group, TIMEOUT, command, name, set},
};
use crate::{
    SNAPSHOT_FILE,
    error::ProposeError,
    metadata::{CommittedCommand, LeaderResult},
    snapshot::Applied,
    state_machine::StateMachine,
    types::{Entry, Proposal, log_id},
};
use openraft::{EntryPayload, storage::RaftStateMachine};
use predis_io::{Disk, MemoryDisk, disk::Space};
use predis_meta::{Action, Addresses, MetaCommand, NewMember, OLDEST_WRITTEN, VERSION};
use predis_types::{Incarnation, NodeId, probe::NoProbe};
use std::{collections::BTreeSet, sync::Arc};

/// The newest metadata version that members read before their upgrade.
const OLD: u32 = OLDEST_WRITTEN;

/// The newest metadata version that upgraded members read.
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
    async fn commit(&self, member: usize, command: &MetaCommand) -> CommittedCommand {
        self.members[member].propose(command, TIMEOUT).await.unwrap()
    }

    /// Waits until all members have applied the log up to `index`, and asserts that their states are equal.
    async fn converge(&self, index: u64) {
        let mut digests = BTreeSet::new();
        for member in &self.members {
            let mut watch = member.watch();
            let seen = tokio::time::timeout(TIMEOUT, watch.wait_for(|published| published.index >= index));
            digests.insert(seen.await.expect("a member has stopped").unwrap().state.digest());
        }
        assert_eq!(digests.len(), 1, "at {index}");
    }

    /// Returns the metadata versions in a member's log, and those in its snapshot.
    fn stored_versions(&self, member: usize) -> (BTreeSet<u32>, BTreeSet<u32>) {
        let disk = &self.disks[member].disk;
        let entries = disk.range(Space::Log, &[], &[0xff; 9]).unwrap();
        let snapshot = disk.get_file(SNAPSHOT_FILE).unwrap().unwrap_or_default();
        let log = entries.iter().flat_map(|(_, value)| versions_in(value)).collect();
        (log, versions_in(&snapshot).collect())
    }

    /// Commits commands until every member's log and snapshot use only metadata format `version`. Returns the last log index.
    async fn write_until_only_version(&self, version: u32) -> u64 {
        for round in 0..1000 {
            let index =
                self.commit(round % self.members.len(), &set("round", &round.to_string())).await.index;
            let only = BTreeSet::from([version]);
            if (0..self.members.len())
                .all(|member| self.stored_versions(member) == (only.clone(), only.clone()))
            {
                return index;
            }
        }
        panic!("something of another version than {version} stays");
    }

    async fn add(&mut self, node: u64, max_version: u32) {
        let disk = FaultyDisk::default();
        disk.read_up_to(max_version);
        let member = self.member(node, &disk).await;
        self.members[0].add_learner(NodeId(node), &name(node)).await.unwrap();
        self.members.push(member);
        self.disks.push(disk);
    }
}

/// Starts three members with the old version, and upgrades the first two.
async fn two_of_three_upgraded() -> Group {
    let group = Group::start_at(3, OLD).await;
    for node in 2..=3 {
        group.commit(0, &issue(node)).await;
        group.commit(0, &boot(node, 1, OLD)).await;
    }
    for node in 1..=2 {
        group.disks[node as usize - 1].read_up_to(NEW);
        group.commit(0, &boot(node, 2, NEW)).await;
    }
    group
}

#[tokio::test]
async fn members_of_two_versions_converge_throughout_an_upgrade() {
    let mut group = two_of_three_upgraded().await;
    group.write_until_only_version(OLD).await;
    group.add(4, OLD).await;
    group.converge(group.write_until_only_version(OLD).await).await;
    assert_eq!(group.members[3].published().state.metadata_version(), OLD);

    group.disks.iter().for_each(|disk| disk.read_up_to(NEW));
    group.commit(2, &boot(3, 2, NEW)).await;
    assert_eq!(group.members[2].published().state.metadata_version(), NEW);
    group.converge(group.write_until_only_version(VERSION).await).await;

    // A member with an older version now fails, which also proves that the disks above were checking versions.
    group.add(5, VERSION - 1).await;
    let failed = tokio::time::timeout(TIMEOUT, group.members[4].failed()).await.unwrap();
    let message = format!("version {VERSION} for one that reads {}", VERSION - 1);
    assert!(failed.contains(&message), "{failed}");
}

#[tokio::test]
async fn the_leader_reencodes_a_command_so_that_all_can_read_it() {
    let group = Group::start(3).await;
    // This is a bootstrap command in the first release's encoding, which is no longer written.
    let log = include_str!("../../meta/tests/golden/encoding/v4/log.jsonl");
    let bootstrap = log.lines().next().unwrap().to_owned();
    assert!(bootstrap.contains("\"version\":3"));
    let leader = group.leader_among(&[0, 1, 2]).await;
    let LeaderResult::Done((index, _)) =
        group.members[leader].propose_locally(Proposal { command: bootstrap, term: None }).await.unwrap()
    else {
        panic!("leadership was lost")
    };
    group.converge(index).await;
    // A bootstrap command is written in the oldest version, so that any member that joins can read it.
    assert_eq!(group.stored_versions(2).0, [OLD, VERSION].into());
}

fn entry_of_version_10() -> Entry {
    let command = r#"{"version":10,"body":{}}"#.to_owned();
    Entry { log_id: log_id(1, 1, 1), payload: EntryPayload::Normal(Proposal { command, term: None }) }
}

#[tokio::test]
async fn a_version_that_is_too_new_fails_with_an_error_naming_both_versions() {
    let disk = Arc::new(MemoryDisk::new());
    let mut machine = StateMachine::open(NodeId(1), disk.clone(), Arc::new(NoProbe)).unwrap();
    let message =
        "the data has metadata version 10, but this release reads versions up to 9: upgrade this node";
    let error = machine
        .apply(futures_util::stream::iter([Ok((entry_of_version_10(), None))]))
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains(&format!("entry 1: {message}")), "{error}");

    let group = Group::start(1).await;
    let text = r#"{"version":10,"body":{}}"#.to_owned();
    let result = group.members[0].propose_locally(Proposal { command: text, term: None }).await;
    assert!(matches!(result, Err(ProposeError::Invalid(reason)) if reason == message));

    let written = String::from_utf8(Applied::default().encode().unwrap()).unwrap();
    let newer = written[9..].replace("\\\"version\\\":4", "\\\"version\\\":10");
    let sum = crc::Crc::<u32>::new(&crc::CRC_32_ISCSI).checksum(newer.as_bytes());
    disk.put_file(SNAPSHOT_FILE, format!("{sum:08x}\n{newer}").into_bytes()).await.unwrap();
    let Err(error) = StateMachine::open(NodeId(1), disk, Arc::new(NoProbe)) else { panic!("it was read") };
    assert_eq!(error.to_string(), format!("file snapshot: snapshot: {message}"));
}
