//! Links carry only a limited number of bytes a second.

use crate::{
    address::host_name,
    world::{Bottleneck, World},
};
use std::sync::Arc;

impl World {
    /// Limits each direction of the link between each pair of regions.
    pub(crate) fn limit_bandwidth(&mut self, bytes_per_second: u64) {
        self.record_fault(format!("bandwidth {bytes_per_second}"));
        let regions = self.regions();
        for from in &regions {
            for to in regions.iter().filter(|to| *to != from) {
                let bottleneck = Arc::new(Bottleneck::new(bytes_per_second));
                for (source, target) in self.links_between(from, to) {
                    self.hosts[&source].egress().limit(host_name(target), bottleneck.clone());
                }
            }
        }
    }

    /// Limits each direction of the link between each pair of nodes.
    pub(crate) fn limit_all_links(&mut self, bytes_per_second: u64) {
        self.record_fault(format!("bandwidth {bytes_per_second}"));
        for (source, host) in &self.hosts {
            for target in self.other_names(*source) {
                host.egress().limit(target, Arc::new(Bottleneck::new(bytes_per_second)));
            }
        }
    }

    /// Lifts all limits.
    pub(crate) fn restore_bandwidth(&mut self) {
        self.hosts.values().for_each(|host| host.egress().lift_limits());
    }
}
