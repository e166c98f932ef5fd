//! A machine loses power. Its disk keeps a random prefix of the unsynced writes, and its connections go silent without
//! closing.

use super::definition::{Fault, Victim};
use crate::{
    address::host_name,
    world::{Cut, Host, World},
};
use predis_types::Rng;

pub(super) const FAULT: Fault = Fault {
    name: "power-loss",
    lasts_ms: (5, 1_500),
    draw: |rng, nodes| Victim::draw(rng, nodes).episode(World::lose_power, World::restart),
};

impl World {
    /// Switches a machine off.
    pub fn lose_power(&mut self, node: u64) {
        if !self.layout().log.is_on() {
            return self.switch_off(node);
        }
        self.note_interrupted_work(node);
        self.switch_off(node);
        // A process that had already ended may have left unsynced writes too.
        let Some(disk) = self.hosts.get_mut(&node).map(Host::log_disk_mut) else { return };
        let before = disk.listing();
        disk.lose_power();
        let after = disk.listing();
        if after != before {
            self.record_fault(format!("torn-log {node} had [{before}], keeps [{after}]"));
        }
    }

    /// Counts the power losses that hit a recovery or a compaction, so that a report shows whether any did.
    fn note_interrupted_work(&self, node: u64) {
        let Some(host) = self.hosts.get(&node).filter(|host| host.is_running()) else { return };
        match host.engine().map(|engine| engine.log.status()).filter(|status| status.loading.is_none()) {
            None => self.record_fault(format!("power-loss-in-recovery {node}")),
            Some(status) if status.is_compacting => {
                self.record_fault(format!("power-loss-in-compaction {node}"))
            }
            Some(_) => {}
        }
    }

    fn switch_off(&mut self, node: u64) {
        let Some(host) = self.hosts.get_mut(&node).filter(|host| host.is_running()) else { return };
        let unsynced = host.disk().unsynced() as u64;
        let kept = self.rng.below(unsynced + 1);
        host.stop(kept);
        self.unplug(node);
        self.record_fault(format!("power-loss {node} keeps {kept} of {unsynced} unsynced writes"));
        if kept < unsynced {
            self.record_fault(format!("torn-write {node} loses {}", unsynced - kept));
        }
    }

    /// Stops a machine's kernel while its links are cut, so that peers see no reset, and then restores the links.
    fn unplug(&mut self, node: u64) {
        let (name, others) = (host_name(node), self.other_names(node));
        for other in &others {
            self.sim.partition(name.as_str(), other.as_str());
        }
        self.sim.crash(name.as_str());
        for other in &others {
            match self.links.of(&name, other) {
                Some(Cut::Both) => {}
                Some(Cut::From(first)) => {
                    let (from, to) = if first { (&name, other) } else { (other, &name) };
                    self.sim.repair_oneway(to.as_str(), from.as_str());
                }
                Some(Cut::Held) => self.sim.hold(name.as_str(), other.as_str()),
                None => self.sim.repair(name.as_str(), other.as_str()),
            }
        }
    }
}
