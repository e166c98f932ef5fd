//! A disk fills up during a save, or saved keys are damaged while their node is down.

use crate::world::{DamagedSave, World};
use predis_io::MemoryDisk;
use predis_types::{PartitionId, Rng};
use std::collections::BTreeMap;

/// The file that describes a save. The names of the files with its keys begin with the same word.
const INDEX: &str = "keys";

fn saved_files(disk: &MemoryDisk) -> BTreeMap<String, Vec<u8>> {
    let mut files = disk.files();
    files.retain(|name, content| name.starts_with(INDEX) && !content.is_empty());
    files
}

fn saved_partitions(index: &[u8]) -> Vec<PartitionId> {
    #[derive(serde::Deserialize)]
    struct Index {
        copies: Vec<(PartitionId, serde::de::IgnoredAny)>,
    }
    let index: Index = serde_json::from_slice(index).expect("the index lists its replicas");
    index.copies.into_iter().map(|(id, _)| id).collect()
}

impl World {
    /// Leaves space for `percent` of a node's last save. [`World::clear_disk`] ends that.
    pub fn fill_disk_during_save(&mut self, node: u64, percent: u64) {
        let Some(host) = self.hosts.get(&node) else { return };
        let saved_bytes: usize = saved_files(host.disk()).values().map(Vec::len).sum();
        let free_bytes = saved_bytes * percent as usize / 100;
        host.disk().limit_file_space(Some(free_bytes));
        self.record_fault(format!("save-full {node} has {free_bytes} bytes free"));
    }

    /// Deletes, truncates or flips a bit in one file of the keys that a stopped node has saved. It does so once in a run.
    pub fn damage_save(&mut self, node: u64) {
        if self.has_fired(&["save-damage"]) {
            return;
        }
        let Some(host) = self.hosts.get_mut(&node).filter(|host| !host.is_running()) else { return };
        let files = saved_files(host.disk());
        let Some(partitions) = files.get(INDEX).map(|index| saved_partitions(index)) else { return };
        let choice = self.rng.below(files.len() as u64) as usize;
        let Some((name, mut content)) = files.into_iter().nth(choice) else { return };
        let offset = self.rng.below(content.len() as u64) as usize;
        let (damage, content) = match self.rng.below(3) {
            0 => ("is missing".to_owned(), None),
            1 => (format!("ends at offset {offset}"), Some(content[..offset].to_vec())),
            _ => {
                content[offset] ^= 1 << self.rng.below(8);
                (format!("has a flipped bit at offset {offset}"), Some(content))
            }
        };
        host.disk().set_file(&name, content);
        let mut files = saved_files(host.disk());
        files.remove(INDEX);
        host.note_damaged_save(DamagedSave { files, partitions });
        self.record_fault(format!("save-damage {node} {name} {damage}"));
    }
}
