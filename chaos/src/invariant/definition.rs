//! The trait that every invariant implements.

use crate::{oracle::Entry, world::World};

/// Something that must hold in every run.
pub trait Invariant {
    /// Its name, for reports.
    fn name(&self) -> &'static str;

    /// Inspects the world after a tick, before the tick's observations.
    ///
    /// # Errors
    /// What does not hold.
    fn poll(&mut self, _world: &World) -> Result<(), String> {
        Ok(())
    }

    /// Sees one observation.
    ///
    /// # Errors
    /// What does not hold.
    fn observe(&mut self, _entry: &Entry) -> Result<(), String> {
        Ok(())
    }

    /// Checks that the cluster has converged. It is called repeatedly after all faults have healed.
    ///
    /// # Errors
    /// What is still missing.
    fn settled(&self, _world: &World) -> Result<(), String> {
        Ok(())
    }

    /// Checks the whole run, once the cluster has converged and the last client has finished.
    ///
    /// # Errors
    /// What does not hold.
    fn end(&mut self) -> Result<(), String> {
        Ok(())
    }
}
