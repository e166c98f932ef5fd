//! What `ops` keeps across restarts: the history of its series, tables of records, and the exporters' queues.
//!
//! Callers only ever change memory. One thread copies the changes to a sled database, and reads old history from it, so a
//! full, failing or hanging disk cannot block anything else. ADR 45 gives the reasons.

mod database;
mod error;
mod folder;
mod format;
mod health;
mod history;
mod legacy;
mod link;
mod persist;
mod queue;
mod space;
mod table;
#[cfg(test)]
mod tests;
mod worker;

pub(crate) use error::StoreError;
pub(crate) use history::{History, Mean};
pub(crate) use queue::Queue;
pub(crate) use table::Table;

use history::Timeline;
use link::Link;
use predis_types::lock;
use queue::Items;
use std::{
    collections::BTreeMap,
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};
use table::Tables;
use worker::Disk;

/// Everything that the store holds in memory. The worker thread shares it.
#[derive(Default)]
struct Contents {
    timeline: Arc<Mutex<Timeline>>,
    tables: Arc<Mutex<Tables>>,
    queues: Mutex<BTreeMap<String, Arc<Mutex<Items>>>>,
    /// The part of an old state file that other modules import.
    legacy: Mutex<Option<serde_json::Value>>,
    /// True until they have done so.
    is_import_pending: AtomicBool,
}

impl Contents {
    fn queue(&self, name: &str) -> Arc<Mutex<Items>> {
        lock(&self.queues).entry(name.to_owned()).or_default().clone()
    }
}

/// A handle to the stored state. Clones share it.
#[derive(Clone)]
pub(crate) struct Store {
    contents: Arc<Contents>,
    history: Arc<History>,
    /// `None` if the store has no disk.
    link: Option<Link>,
}

impl Store {
    fn new(contents: Arc<Contents>, link: Option<Link>) -> Store {
        let history = Arc::new(History::new(contents.timeline.clone(), link.clone()));
        Store { contents, history, link }
    }

    /// Opens the database beside a state file, and imports that file if this is the first time.
    ///
    /// A full, failing or hanging disk is not an error. The store then works in memory, and [`Store::error`] says why.
    pub(crate) fn open(state_file: &Path) -> Result<Store, StoreError> {
        Store::open_on(state_file, Disk::default())
    }

    fn open_on(state_file: &Path, disk: Disk) -> Result<Store, StoreError> {
        let contents = Arc::new(Contents::default());
        let link = worker::start(state_file, contents.clone(), disk)?;
        Ok(Store::new(contents, Some(link)))
    }

    /// Returns an empty store without a disk.
    pub(crate) fn in_memory() -> Store {
        Store::new(Arc::default(), None)
    }

    /// Returns why changes do not reach the disk at the moment, as a sentence for the operator.
    pub(crate) fn error(&self) -> Option<String> {
        self.link.as_ref()?.health().error()
    }

    /// Returns the old state file without its history, if it has not been imported yet. The caller puts what it needs into
    /// tables, and then calls [`Store::finish_import`].
    pub(crate) fn take_legacy(&self) -> Option<serde_json::Value> {
        lock(&self.contents.legacy).take()
    }

    /// Declares that the tables hold everything from the old state file. Until they are on disk too, a restart imports the
    /// file again from the beginning.
    pub(crate) fn finish_import(&self) {
        if lock(&self.contents.legacy).is_none() {
            self.contents.is_import_pending.store(false, Ordering::SeqCst);
        }
    }

    pub(crate) fn history(&self) -> &History {
        &self.history
    }

    pub(crate) fn table<T>(&self, name: &str) -> Table<T> {
        Table::new(name, self.contents.tables.clone())
    }

    /// Returns a queue that holds at most `capacity` items, beginning with those that the previous process left.
    pub(crate) fn queue<T>(&self, name: &str, capacity: usize) -> Queue<T> {
        Queue::new(self.contents.queue(name), capacity)
    }

    /// Empties all queues except the named ones.
    pub(crate) fn retain_queues(&self, names: &[impl AsRef<str>]) {
        for (name, items) in lock(&self.contents.queues).iter() {
            if !names.iter().any(|kept| kept.as_ref() == name) {
                lock(items).clear();
            }
        }
    }

    /// Writes the last changes and releases the database. It gives up on a disk that does not respond.
    pub(crate) async fn close(&self) {
        if let Some(link) = &self.link {
            link.close().await;
        }
        if let Some(error) = self.error() {
            tracing::warn!("the latest state is lost at shutdown: {error}");
        }
    }
}
