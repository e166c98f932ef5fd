//! A restore that has ended left every key in the cluster, unless the key's partition was declared lost.

use super::{definition::Invariant, losses::Losses};
use crate::{
    oracle::{Entry, Observed},
    world::World,
};

#[derive(Default)]
pub struct RestoreComplete {
    losses: Losses,
}

impl Invariant for RestoreComplete {
    fn name(&self) -> &'static str {
        "restore-complete"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        if world.layout().has_restore {
            self.losses.poll(world);
        }
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        let Observed::Restored { started, missing } = &entry.what else { return Ok(()) };
        match missing.iter().find(|key| !self.losses.explain(key, *started, entry.at)) {
            Some(key) => Err(format!("the restore since {started:?} has ended, but {key} is missing")),
            None => Ok(()),
        }
    }
}
