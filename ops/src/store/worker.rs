//! The thread that owns the disk. It opens the store, writes changes every second, reads for queries, and retries after
//! faults. It is never joined, so if it hangs, it takes nothing else with it.

use super::{
    Contents,
    database::Database,
    error::{Fault, StoreError},
    folder::{self, Folder},
    health::Health,
    history::{ColumnKey, Columns, Resolution},
    legacy,
    link::{Link, Request},
    persist,
    space::{Space, SpaceGuard, SpaceProbe},
};
use predis_types::lock;
use std::{
    collections::{BTreeSet, VecDeque},
    fs::File,
    io::{self, ErrorKind},
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::Ordering,
        mpsc::{self, RecvTimeoutError},
    },
    time::{Duration, Instant},
};
use tokio::sync::oneshot;

const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// Reopening a database reads much of it, so the pause between attempts doubles up to this.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// How the worker sees its disk. Tests replace it.
pub(super) struct Disk {
    pub(super) space: SpaceProbe,
    /// An operation that takes longer than this is reported as not responding.
    pub(super) stall_timeout: Duration,
}

impl Default for Disk {
    fn default() -> Disk {
        Disk { space: Arc::new(Space::of), stall_timeout: Duration::from_secs(5) }
    }
}

/// Starts the worker, and waits until it has loaded the contents, has failed to, or has stopped responding.
pub(super) fn start(state_file: &Path, contents: Arc<Contents>, disk: Disk) -> Result<Link, StoreError> {
    let folder_path = folder::path_beside(state_file);
    let health = Arc::new(Health::new(&folder_path, disk.stall_timeout));
    let (sender, requests) = mpsc::channel();
    let mut worker = Worker {
        state_file: state_file.to_owned(),
        folder_path,
        contents,
        health: health.clone(),
        space: disk.space,
        requests,
        deferred: VecDeque::new(),
        has_read_state_file: false,
        phase: Phase::Unopened,
        database: None,
        folder: None,
        retry_interval: WRITE_INTERVAL,
    };
    let (opened, open_result) = mpsc::channel();
    let work = move || match without_panic(|| worker.open()) {
        Err(Fault::Unusable(error)) => {
            worker.health.set_failure(error.to_string());
            worker.health.note_idle();
            drop(worker);
            opened.send(Err(error)).ok();
        }
        result => {
            result.unwrap_or_else(|fault| worker.handle_fault(fault));
            opened.send(Ok(())).ok();
            worker.run();
        }
    };
    std::thread::Builder::new().name("ops-store".to_owned()).spawn(work).map_err(StoreError::Thread)?;
    loop {
        match open_result.recv_timeout(Duration::from_millis(50)) {
            Ok(result) => break result?,
            Err(RecvTimeoutError::Timeout) if health.stalled_for() < health.open_timeout() => {}
            Err(_) => break health.log_stall(),
        }
    }
    Ok(Link::new(sender, health))
}

/// Turns a panic into a fault. sled panics on some damaged files and failed system calls.
fn without_panic<T>(operation: impl FnOnce() -> Result<T, Fault>) -> Result<T, Fault> {
    catch_unwind(AssertUnwindSafe(operation))
        .unwrap_or_else(|_| Err(Fault::Damaged("sled panicked".to_owned())))
}

/// How far the contents and the database have been brought together.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The database has not been created or loaded yet.
    Unopened,
    /// The database is new, and does not have all of the state file yet.
    Importing,
    Complete,
}

struct Worker {
    state_file: PathBuf,
    folder_path: PathBuf,
    contents: Arc<Contents>,
    health: Arc<Health>,
    space: SpaceProbe,
    requests: mpsc::Receiver<Request>,
    /// Requests other than reads that arrived during a write.
    deferred: VecDeque<Request>,
    has_read_state_file: bool,
    phase: Phase,
    /// `None` after a fault, because sled keeps failing once a write has failed. It is dropped before the folder's lock.
    database: Option<Database>,
    folder: Option<Folder>,
    retry_interval: Duration,
}

impl Worker {
    fn run(mut self) {
        let mut write_at = Instant::now();
        let closed = loop {
            if Instant::now() >= write_at {
                self.write();
                write_at = Instant::now() + self.retry_interval;
            }
            self.health.note_idle();
            let timeout = write_at.saturating_duration_since(Instant::now());
            match self.deferred.pop_front().map_or_else(|| self.requests.recv_timeout(timeout), Ok) {
                Ok(Request::Read { keys, reply }) => self.read(keys, reply),
                #[cfg(test)]
                Ok(Request::Flush { reply }) => {
                    self.write();
                    reply.send(()).ok();
                }
                Ok(Request::Close { reply }) => break Some(reply),
                Err(RecvTimeoutError::Disconnected) => break None,
                Err(RecvTimeoutError::Timeout) => {}
            }
        };
        self.write();
        self.close_database();
        self.folder = None;
        self.health.note_idle();
        if let Some(reply) = closed {
            reply.send(()).ok();
        }
    }

    /// Does whatever is still necessary to have an open database whose contents are in memory.
    fn open(&mut self) -> Result<(), Fault> {
        self.health.note_progress();
        if self.database.is_some() {
            return Ok(());
        }
        // The state file comes first, so that it is available even if the folder cannot be created.
        if self.phase == Phase::Unopened
            && !self.has_read_state_file
            && folder::needs_import(&self.folder_path)
        {
            self.read_state_file()?;
        }
        let folder = match &self.folder {
            Some(folder) => folder,
            None => self.folder.insert(Folder::open(&self.folder_path)?),
        };
        let mut space = SpaceGuard::new(&self.folder_path, self.space.clone());
        if self.phase == Phase::Unopened && folder::needs_import(&self.folder_path) {
            space.keep_reserve()?;
            folder.initialize()?;
            self.phase = Phase::Importing;
        }
        let database = Database::open(&folder.database_path(), space, self.health.clone())?;
        if self.phase == Phase::Unopened {
            persist::load(&database, &self.contents)?;
            self.phase = Phase::Complete;
        }
        self.database = Some(database);
        Ok(())
    }

    fn read_state_file(&mut self) -> Result<(), StoreError> {
        let imported = File::open(&self.state_file)
            .and_then(|file| legacy::import(Watched { file, health: &self.health }));
        match imported {
            Ok(imported) => {
                tracing::info!("importing {} into {}", self.state_file.display(), self.folder_path.display());
                lock(&self.contents.timeline).prepend(imported.timeline);
                *lock(&self.contents.legacy) = Some(imported.rest);
                self.contents.is_import_pending.store(true, Ordering::SeqCst);
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(cause) => return Err(StoreError::StateFile { path: self.state_file.clone(), cause }),
        }
        self.has_read_state_file = true;
        Ok(())
    }

    fn write(&mut self) {
        match without_panic(|| self.try_write()) {
            Ok(()) => {
                self.retry_interval = WRITE_INTERVAL;
                self.health.note_success();
            }
            Err(fault) => self.handle_fault(fault),
        }
    }

    fn try_write(&mut self) -> Result<(), Fault> {
        self.open()?;
        // This is read first, so that the tables which are written below include everything that was imported.
        let is_import_pending = self.contents.is_import_pending.load(Ordering::SeqCst);
        let (Some(database), Some(folder)) = (&mut self.database, &self.folder) else { return Ok(()) };
        database.space.require(0)?;
        database.space.keep_reserve()?;
        for resolution in Resolution::ALL {
            while persist::write_block(database, &self.contents, resolution)? {
                // An import writes many blocks, and queries must not wait for all of them.
                for request in self.requests.try_iter() {
                    match request {
                        Request::Read { keys, reply } => {
                            drop(reply.send(persist::read_columns(database, keys)?))
                        }
                        other => self.deferred.push_back(other),
                    }
                }
            }
        }
        persist::write_changes(database, &self.contents)?;
        if self.phase == Phase::Importing && !is_import_pending {
            folder.finish_import()?;
            self.phase = Phase::Complete;
        }
        Ok(())
    }

    fn read(&mut self, keys: BTreeSet<ColumnKey>, reply: oneshot::Sender<Columns>) {
        let Some(database) = self.database.as_ref().filter(|_| !reply.is_closed()) else { return };
        match without_panic(|| persist::read_columns(database, keys)) {
            Ok(columns) => drop(reply.send(columns)),
            Err(fault) => self.handle_fault(fault),
        }
    }

    fn handle_fault(&mut self, fault: Fault) {
        self.health.note_failure(fault.to_string());
        if matches!(fault, Fault::LowSpace { .. }) {
            self.retry_interval = WRITE_INTERVAL;
        } else {
            self.retry_interval = (2 * self.retry_interval).min(MAX_RETRY_INTERVAL);
            self.close_database();
        }
    }

    fn close_database(&mut self) {
        self.health.note_progress();
        let database = self.database.take();
        // sled syncs its file as it is dropped, and panics if that fails.
        catch_unwind(AssertUnwindSafe(|| drop(database))).ok();
    }
}

/// A file whose reads count as progress.
struct Watched<'h> {
    file: File,
    health: &'h Health,
}

impl io::Read for Watched<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.health.note_progress();
        self.file.read(buffer)
    }
}
