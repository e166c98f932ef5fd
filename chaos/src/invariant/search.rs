//! A search that succeeds returns exactly the stored keys that match it, whatever has happened to their nodes.

use super::definition::Invariant;
use crate::{
    oracle::{Entry, Observed},
    world::World,
};

#[derive(Default)]
pub struct SearchAgrees {
    is_active: bool,
    has_found_any: bool,
}

impl Invariant for SearchAgrees {
    fn name(&self) -> &'static str {
        "search-agrees"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        self.is_active = world.layout().has_search;
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        let Observed::Searched { found, stored } = &entry.what else { return Ok(()) };
        self.has_found_any |= !found.is_empty();
        if found == stored { Ok(()) } else { Err(format!("a search found {found:?}, but {stored:?} match")) }
    }

    fn end(&mut self) -> Result<(), String> {
        if self.is_active && !self.has_found_any {
            Err("no search found a document".to_owned())
        } else {
            Ok(())
        }
    }
}
