//! The state of standalone mode that decides when and how the keys are saved.

use predis_io::Pending;
use predis_rdb::Dialect;
use predis_settings::{RdbDialect, Settings};
use predis_types::lock;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use tokio::sync::watch;

/// What a SHUTDOWN command says about saving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShutdownMode {
    /// The node saves if it has a `save` rule.
    Default,
    /// The node saves.
    Save,
    /// The node does not save.
    NoSave,
}

/// A reason why the keys are incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Import {
    /// This node loads Redis's files before it serves.
    AtStart = 1,
    /// This node loads the snapshot of the Redis that it follows.
    Resync = 2,
    /// The cluster metadata says that a primary has begun to load such a snapshot, and has not finished.
    Recorded = 4,
}

/// How a standalone node saves its keys. All of its incarnations share it.
pub struct StandaloneSaving {
    settings: watch::Receiver<Settings>,
    /// The dialect of the server that the keys came from.
    origin_dialect: Mutex<Dialect>,
    /// One bit for each [`Import`] that is in progress.
    imports: AtomicU8,
    shutdown: watch::Sender<Option<ShutdownMode>>,
}

impl StandaloneSaving {
    /// Creates the state of a starting node, which may begin with an import.
    pub fn new(settings: watch::Receiver<Settings>, is_importing: bool) -> StandaloneSaving {
        StandaloneSaving {
            settings,
            origin_dialect: Mutex::default(),
            imports: AtomicU8::new(if is_importing { Import::AtStart as u8 } else { 0 }),
            shutdown: watch::Sender::new(None),
        }
    }

    /// Returns the current settings. Drop the guard soon, because it blocks changes.
    pub(super) fn settings(&self) -> watch::Ref<'_, Settings> {
        self.settings.borrow()
    }

    /// Returns the dialect in which RDB files are written.
    pub fn rdb_dialect(&self) -> Dialect {
        match self.settings().rdb_dialect {
            RdbDialect::Auto => self.origin_dialect(),
            RdbDialect::Redis => Dialect::Redis,
            RdbDialect::Valkey => Dialect::Valkey,
        }
    }

    /// Returns the dialect of the server that the keys came from.
    pub(super) fn origin_dialect(&self) -> Dialect {
        *lock(&self.origin_dialect)
    }

    /// Records the dialect of the server that the keys came from.
    pub(super) fn set_origin_dialect(&self, dialect: Dialect) {
        *lock(&self.origin_dialect) = dialect;
    }

    /// Begins or ends an import.
    pub fn set_importing(&self, import: Import, is_importing: bool) {
        if is_importing {
            self.imports.fetch_or(import as u8, Relaxed);
        } else {
            self.imports.fetch_and(!(import as u8), Relaxed);
        }
    }

    /// Returns true while the keys are being replaced by those of an RDB file. They are then neither served nor saved.
    pub fn is_importing(&self) -> bool {
        self.imports.load(Relaxed) != 0
    }

    /// Returns true if this node has yet to load Redis's files.
    pub fn is_importing_at_start(&self) -> bool {
        self.imports.load(Relaxed) & Import::AtStart as u8 != 0
    }

    /// Returns true if the keys are incomplete because of a full sync from a Redis, which may begin while clients are connected.
    #[inline]
    pub fn is_resyncing(&self) -> bool {
        self.imports.load(Relaxed) & !(Import::AtStart as u8) != 0
    }

    /// Resolves when a client has sent SHUTDOWN. The program should then stop the node.
    pub fn shutdown_requested(&self) -> Pending<'_, ()> {
        Box::pin(async move {
            // The sender is a field of `self`, so the channel cannot close.
            let _ = self.shutdown.subscribe().wait_for(Option::is_some).await;
        })
    }

    /// Records that a client has sent SHUTDOWN.
    pub fn request_shutdown(&self, mode: ShutdownMode) {
        self.shutdown.send_replace(Some(mode));
    }

    /// Returns true if the node saves its keys when it stops. As in Redis, it does if it has a `save` rule, unless SHUTDOWN
    /// says otherwise.
    pub fn saves_at_stop(&self) -> bool {
        let mode = *self.shutdown.borrow();
        self.saves_in(mode.unwrap_or(ShutdownMode::Default))
    }

    /// Returns true if a stop in this mode saves the keys.
    pub(super) fn saves_in(&self, mode: ShutdownMode) -> bool {
        match mode {
            ShutdownMode::Save => true,
            ShutdownMode::NoSave => false,
            ShutdownMode::Default => !self.settings().save.is_empty(),
        }
    }
}
