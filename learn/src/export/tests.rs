//! Tests of the access logs on a real disk: their location and contents, failures, and jumps of the clock.

use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::{fs, io};

use predis_proto::admin::AccessEvent;
use predis_types::ManualClock;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use tempfile::TempDir;

use super::*;

const HOUR_MS: u64 = 3_600_000;
const ONE_IN: u32 = 5;

struct Rig {
    root: TempDir,
    clock: Arc<ManualClock>,
    time: Time,
    spool: Spool,
}

impl Rig {
    fn new() -> Rig {
        let (root, clock) = (tempfile::tempdir().unwrap(), Arc::new(ManualClock::new(951_782_400_000)));
        let limits = Limits { keep_ms: HOUR_MS, keep_bytes: u64::MAX, free_bytes: 0, waiting_bytes: 400 };
        let spool = Spool::new(Folder::open(root.path(), Path::new(".")).unwrap(), [7; 32], limits);
        Rig { root, time: Time::new(clock.clone()), clock, spool }
    }

    fn export(&mut self) -> Result<(), ExportError> {
        let event = AccessEvent {
            at_us: 1_000_002,
            command: "get".into(),
            key_hash: 255,
            hit: Some(true),
            ..Default::default()
        };
        self.spool.add(3, ONE_IN, &[event], 0);
        self.spool.close_batch(&self.time)
    }

    fn files(&self) -> usize {
        fs::read_dir(self.root.path()).unwrap().count()
    }
}

#[test]
fn a_file_is_private_and_has_the_documented_format() {
    let mut rig = Rig::new();
    let outside_of_sample = AccessEvent { command: "del".into(), key_hash: 7, ..Default::default() };
    rig.spool.add(4, ONE_IN, &[outside_of_sample], 0);
    rig.export().unwrap();
    let path = rig.root.path().join("access_log_20000229_000000.csv.gz.enc");
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    let mut bytes = fs::read(path).unwrap();
    let (head, body) = bytes.split_at_mut(20);
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &[7; 32]).unwrap());
    let nonce = Nonce::try_assume_unique_for_key(&head[8..]).unwrap();
    let packed = key.open_in_place(nonce, Aad::from(b"PREDISA1"), body).unwrap();
    assert_eq!(
        io::read_to_string(flate2::read::GzDecoder::new(&*packed)).unwrap(),
        "time,key,size,command,hit,latency_ns,tenant,node,arm,keys_one_in\n\
         0.000000,0000000000000007,0,del,,0,0,4,control,\n\
         1.000002,00000000000000ff,0,get,1,0,0,3,control,5\n"
    );
}

#[test]
fn no_path_leads_out_of_the_root() {
    let (root, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    symlink(elsewhere.path(), root.path().join("link")).unwrap();
    for path in ["..", "new/../..", "link", "link/below"].map(Path::new).into_iter().chain([elsewhere.path()])
    {
        assert!(matches!(Folder::open(root.path(), path), Err(ExportError::Outside(..))), "{path:?}");
    }
    let folder = Folder::open(root.path(), &root.path().join("a/b")).unwrap();
    assert!(matches!(Folder::open(root.path(), Path::new("a/b")), Err(ExportError::InUse(_))));
    symlink(elsewhere.path().join("file"), root.path().join("a/b/.partial")).unwrap();
    folder.write(0, b"log").unwrap();
    assert_eq!(fs::read_dir(elsewhere.path()).unwrap().count(), 0);
}

#[test]
fn the_error_names_a_missing_root() {
    let parent = tempfile::tempdir().unwrap();
    let root = parent.path().join("missing");
    assert!(matches!(Folder::open(&root, Path::new("logs")), Err(ExportError::Io(path, _)) if path == root));
}

#[test]
fn files_wait_while_the_disk_fails_and_what_cannot_wait_is_counted() {
    let mut rig = Rig::new();
    rig.spool.limits.free_bytes = u64::MAX;
    assert!(matches!(rig.export(), Err(ExportError::Full(..))));
    rig.spool.limits.free_bytes = 0;
    fs::create_dir(rig.root.path().join(".partial")).unwrap();
    (0..4).for_each(|_| assert!(matches!(rig.export(), Err(ExportError::Io(..)))));
    fs::remove_dir(rig.root.path().join(".partial")).unwrap();
    rig.export().unwrap();
    assert_eq!((rig.files(), rig.spool.finish()), (3, Counts { files: 3, written: 3, dropped: 3 }));
}

#[test]
fn only_expired_logs_are_removed_even_if_the_clock_jumps() {
    let mut rig = Rig::new();
    fs::write(rig.root.path().join("access_log_19990101_000000.txt"), "notes").unwrap();
    rig.export().unwrap();
    rig.clock.jump_ms(100 * HOUR_MS as i64);
    rig.export().unwrap();
    assert_eq!(rig.files(), 3);
    rig.clock.advance_ms(2 * HOUR_MS);
    rig.export().unwrap();
    assert_eq!(rig.files(), 3);
    rig.spool.limits.keep_bytes = 1;
    rig.export().unwrap();
    assert_eq!(rig.files(), 2);
}
