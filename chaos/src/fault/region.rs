//! A whole region is cut off from all others, or gone for good; or it is made the home of the data.

use crate::{
    address::host_name,
    world::{Cut, World},
};

impl World {
    /// The nodes in a region.
    fn nodes_in(&self, region: &str) -> Vec<u64> {
        self.hosts.keys().copied().filter(|node| self.map.region(*node) == region).collect()
    }

    /// Applies a fault to every node of a region.
    pub(crate) fn for_each_in(&mut self, region: &str, fault: fn(&mut World, u64)) {
        for node in self.nodes_in(region) {
            fault(self, node);
        }
    }

    /// The links from a region to all others.
    fn links_of(&self, region: &str) -> Vec<(u64, u64)> {
        let is_inside = |node| self.map.region(node) == region;
        self.pairs().into_iter().filter(|(a, b)| is_inside(*a) != is_inside(*b)).collect()
    }

    /// Cuts a region off from all others; clients still reach it.
    pub fn isolate_region(&mut self, region: &str) {
        for (a, b) in self.links_of(region) {
            self.partition(a, b);
        }
    }

    /// The nodes of regions that are cut off from all others, and from the majority of those who vote.
    pub fn isolated(&self) -> Vec<u64> {
        let is_cut = |(a, b): &(u64, u64)| self.links.of(&host_name(*a), &host_name(*b)) == Some(Cut::Both);
        let mut isolated = Vec::new();
        for region in self.regions() {
            let links = self.links_of(region);
            if links.is_empty() || !links.iter().all(is_cut) {
                continue;
            }
            let nodes = self.nodes_in(region);
            if self.is_minority(&nodes) {
                isolated.extend(nodes);
            }
        }
        isolated
    }

    /// Whether the others are a majority of those who vote.
    fn is_minority(&self, nodes: &[u64]) -> bool {
        let voters = self.voters();
        2 * nodes.iter().filter(|node| voters.contains(node)).count() < voters.len()
    }

    /// Heals all links of a region.
    pub fn rejoin_region(&mut self, region: &str) {
        for (a, b) in self.links_of(region) {
            self.heal_link(a, b);
        }
    }

    /// Powers a region off permanently, if the other regions have a majority of the voters.
    pub fn lose_region(&mut self, region: &str) {
        let is_there = |node: &u64| self.hosts.get(node).is_some_and(|host| !host.is_given_up());
        let lost: Vec<u64> = self.nodes_in(region).into_iter().filter(is_there).collect();
        if lost.is_empty() || !self.is_minority(&lost) {
            return;
        }
        self.record_fault(format!("lose-region {region}"));
        for node in lost {
            self.lose_power(node);
            self.give_up(node);
        }
    }

    /// Changes the home region. The cluster rejects this while partitions wait to be recovered.
    pub fn move_home(&mut self, region: &str) {
        self.record_fault(format!("move-home {region}"));
        self.set("home-region", region);
    }
}
