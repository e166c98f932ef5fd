//! Tests of the store as a whole, and what they share.

mod faults;
mod format;
mod history;
mod import;
mod records;

use super::{
    Store, StoreError,
    space::{Space, SpaceProbe},
    worker::Disk,
};
use crate::series::{Metric, Point, SeriesId, Signals, TimeRange, UnixSeconds};
use predis_types::lock;
use std::{
    io,
    path::PathBuf,
    sync::{Arc, Condvar, Mutex},
    time::Duration,
};

/// A midnight, so that it begins a bucket of every size.
const START: UnixSeconds = 1_799_971_200.0;
const MINUTE: f64 = 60.0;
const HOUR: f64 = 3600.0;
const DAY: f64 = 24.0 * HOUR;
const WEEK: f64 = 7.0 * DAY;

const ALL_TIME: TimeRange = TimeRange { from: 0.0, to: 1e11 };

#[derive(Clone, Copy, Default, PartialEq)]
enum Condition {
    #[default]
    Healthy,
    /// The disk has room to open a database, but less than the store leaves to others.
    NearlyFull,
    Full,
    Failing,
    Hanging,
}

/// A disk whose condition a test controls. The worker meets it whenever it checks the free space.
#[derive(Clone, Default)]
pub(super) struct TestDisk {
    condition: Arc<Mutex<Condition>>,
    changed: Arc<Condvar>,
}

impl TestDisk {
    fn set(&self, condition: Condition) {
        *lock(&self.condition) = condition;
        self.changed.notify_all();
    }

    pub(super) fn probe(&self) -> SpaceProbe {
        let disk = self.clone();
        Arc::new(move |_| {
            let condition =
                disk.changed.wait_while(lock(&disk.condition), |now| *now == Condition::Hanging).unwrap();
            let available_bytes = match *condition {
                Condition::Healthy | Condition::Hanging => 1 << 30,
                Condition::NearlyFull => 10 << 20,
                Condition::Full => 0,
                Condition::Failing => return Err(io::Error::other("input/output error")),
            };
            Ok(Space { total_bytes: 1 << 30, available_bytes })
        })
    }
}

/// A place for a store.
struct Place {
    folder: tempfile::TempDir,
    disk: TestDisk,
    stall_timeout: Duration,
}

impl Place {
    fn new() -> Place {
        Place {
            folder: tempfile::tempdir().unwrap(),
            disk: TestDisk::default(),
            stall_timeout: Duration::from_secs(600),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn try_open(&self) -> Result<Store, StoreError> {
        Store::open_on(
            &self.path("ops.json"),
            Disk { space: self.disk.probe(), stall_timeout: self.stall_timeout },
        )
    }

    fn open(&self) -> Store {
        self.try_open().unwrap()
    }

    fn open_error(&self) -> String {
        self.try_open().err().unwrap().to_string()
    }

    async fn reopen(&self, store: Store) -> Store {
        store.close().await;
        self.open()
    }
}

impl Store {
    /// Waits until the worker has tried to write everything.
    async fn flush(&self) {
        self.link.as_ref().unwrap().flush().await;
    }

    /// Records `count` polls of one series, `interval_s` apart.
    fn record(
        &self,
        id: &SeriesId,
        from: UnixSeconds,
        interval_s: f64,
        count: usize,
        value: impl Fn(UnixSeconds) -> f64,
    ) {
        for at in (0..count).map(|index| from + index as f64 * interval_s) {
            let mut signals = Signals::new(interval_s);
            signals.set(id.clone(), value(at));
            self.history().record(at, &signals);
        }
    }

    async fn points(&self, id: &SeriesId, range: TimeRange) -> Vec<Point> {
        self.history().query(std::slice::from_ref(id), range, 720).await.series.remove(0).1
    }
}

fn calls() -> SeriesId {
    Metric::Calls.id()
}

fn since_start(at: UnixSeconds) -> f64 {
    at - START
}

#[track_caller]
fn assert_close(actual: f64, expected: f64) {
    assert!((actual - expected).abs() <= 1e-6 * expected.abs(), "{actual} is not {expected}");
}
