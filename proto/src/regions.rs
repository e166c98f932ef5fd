//! What a cluster's status says about its regions. `predis ctl` and the console both show it.

use crate::admin::{Node, Partition, StatusReply, Wait, WaitReason};
use std::collections::{BTreeMap, BTreeSet};

/// The members of a cluster in one region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Region<'a> {
    /// The region's name.
    pub name: &'a str,
    /// Whether this is the home region.
    pub is_home: bool,
    /// The number of members.
    pub members: usize,
    /// The number of members that are up.
    pub members_up: usize,
    /// The number of Raft voters, up or down.
    pub voters: usize,
    /// Whether the loss of this region would stop the cluster, because the voters that are up elsewhere are no majority.
    pub is_critical: bool,
}

impl StatusReply {
    /// Returns the regions that have members, ordered by name.
    pub fn regions(&self) -> Vec<Region<'_>> {
        let voters = || self.nodes.iter().filter(|node| node.is_voter());
        let names: BTreeSet<&str> = self.nodes.iter().map(|node| node.region.as_str()).collect();
        let mut regions = Vec::new();
        for name in names {
            let members = || self.nodes.iter().filter(|node| node.region == name);
            let remaining = voters().filter(|node| node.is_up() && node.region != name).count();
            regions.push(Region {
                name,
                is_home: !name.is_empty() && name == self.home_region,
                members: members().count(),
                members_up: members().filter(|node| node.is_up()).count(),
                voters: members().filter(|node| node.is_voter()).count(),
                is_critical: 2 * remaining <= voters().count(),
            });
        }
        regions
    }

    /// Returns true if there is a home region and `node` is outside it, so that its replicas are asynchronous.
    pub fn is_remote(&self, node: &Node) -> bool {
        !self.home_region.is_empty() && node.region != self.home_region
    }

    /// Counts the assigned replicas of a partition that have yet to join its in-sync set. Asynchronous ones never join it.
    pub fn pending_replicas(&self, partition: &Partition) -> usize {
        let lagging = partition.replicas.iter().filter(|id| !partition.in_sync.contains(id));
        lagging.filter(|id| self.node(**id).is_none_or(|node| !self.is_remote(node))).count()
    }

    /// Returns how to end a wait whose reason is `recovery`, with the complete command.
    pub fn recovery_advice(&self, wait: &Wait) -> String {
        let holders: Vec<&Node> = wait.nodes.iter().filter_map(|id| self.node(*id)).collect();
        let running = holders.iter().find(|node| node.is_up());
        let region = match running {
            Some(node) => self.best_standby().unwrap_or(&node.region),
            None => holders.first().map_or("REGION", |node| &node.region),
        };
        let mut command = format!("predis ctl cluster recover {region}");
        let lost = self.lost_members();
        if !lost.is_empty() {
            command += &format!(" --lost {}", lost.join(","));
        }
        match running {
            Some(_) if lost.is_empty() => format!("resume from those replicas with `{command}`"),
            Some(_) => format!("restart the nodes that are down, or give up their data with `{command}`"),
            None => format!(
                "restart those nodes and run `{command}`, or give them up with `predis ctl cluster leave NODE`"
            ),
        }
    }

    /// Returns the region whose running nodes have the most advanced replica of the most waiting partitions.
    fn best_standby(&self) -> Option<&str> {
        let mut counts = BTreeMap::<&str, usize>::new();
        for wait in self.waits.iter().filter(|wait| wait.reason() == WaitReason::Recovery) {
            let running = wait.nodes.iter().filter_map(|id| self.node(*id)).filter(|node| node.is_up());
            for region in running.map(|node| node.region.as_str()).collect::<BTreeSet<_>>() {
                *counts.entry(region).or_default() += wait.partitions.len();
            }
        }
        counts.into_iter().max_by_key(|(_, count)| *count).map(|(region, _)| region)
    }

    /// Returns the names of the members that are down in the regions where the waiting partitions were last served.
    fn lost_members(&self) -> Vec<String> {
        let vacant = self.partitions.iter().filter(|partition| partition.in_sync.is_empty());
        let last_primaries = vacant.filter_map(|partition| self.node(*partition.replicas.first()?));
        let failed: BTreeSet<&str> = last_primaries.map(|node| node.region.as_str()).collect();
        let lost = self.nodes.iter().filter(|node| node.is_down() && failed.contains(node.region.as_str()));
        // A node that has rejoined with an empty directory has the name of the member that it replaces.
        let is_ambiguous =
            |node: &Node| self.nodes.iter().any(|other| other.name == node.name && other.id != node.id);
        lost.map(|node| if is_ambiguous(node) { node.id.to_string() } else { node.name.clone() }).collect()
    }

    fn node(&self, id: u64) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns two nodes in the home region, a standby and a witness. The only partition has no in-sync replica.
    fn status(down: &[&str]) -> StatusReply {
        let node = |(id, name): (u64, &str)| Node {
            id,
            name: name.to_owned(),
            region: name[..2].to_owned(),
            role: if name == "eu-2" { "learner" } else { "voter" }.to_owned(),
            status: if down.contains(&name) { "down" } else { "up" }.to_owned(),
            ..Node::default()
        };
        StatusReply {
            home_region: "eu".to_owned(),
            nodes: (1..).zip(["eu-1", "eu-2", "us-1", "ap-1"]).map(node).collect(),
            partitions: vec![Partition { replicas: vec![1, 2, 3], ..Partition::default() }],
            ..StatusReply::default()
        }
    }

    #[test]
    fn regions_become_critical_when_another_one_is_down() {
        for (down, expected) in [("eu-2", vec![]), ("ap-1", vec!["eu", "us"])] {
            let status = status(&[down]);
            let critical = status.regions().into_iter().filter(|region| region.is_critical);
            assert_eq!(critical.map(|region| region.name).collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn asynchronous_replicas_are_not_pending() {
        let status = status(&[]);
        assert_eq!(status.pending_replicas(&status.partitions[0]), 2);
    }

    #[test]
    fn the_advice_has_the_complete_command() {
        let advice = |down| status(down).recovery_advice(&Wait { nodes: vec![3], ..Wait::default() });
        assert!(advice(&[]).ends_with("`predis ctl cluster recover us`"));
        assert!(advice(&["eu-1", "eu-2", "ap-1"]).ends_with("recover us --lost eu-1,eu-2`"));
        assert!(
            advice(&["eu-1", "us-1"])
                .starts_with("restart those nodes and run `predis ctl cluster recover us")
        );
    }
}
