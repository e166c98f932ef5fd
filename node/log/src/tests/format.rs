//! The bytes of format 1, on a real disk. Once the format is released, its golden files must never change.

use super::*;
use std::{fs, path::PathBuf};

#[tokio::test]
async fn format_1_is_written_and_read_as_its_golden_files() {
    let golden = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden/v1");
    let temporary = tempfile::tempdir().unwrap();
    let mut files = create(Arc::new(FileDirectory::new(temporary.path().to_owned()))).await;
    let mut records = every_kind();
    let later = records.split_off(5);
    append(&mut files, records, true).await;
    files.confirm_sync().await.unwrap();
    files.rotate().await.unwrap();
    append(&mut files, later, true).await;
    for name in ["manifest", FIRST_SEGMENT, "00000002.log"] {
        let written = fs::read(temporary.path().join(name)).unwrap();
        if std::env::var_os("PREDIS_BLESS").is_some() {
            fs::create_dir_all(&golden).unwrap();
            fs::write(golden.join(name), &written).unwrap();
        }
        assert_eq!(written, fs::read(golden.join(name)).unwrap(), "{name}");
    }

    let (keys, recovery) = load_from(Arc::new(FileDirectory::new(golden))).await.unwrap();
    assert_eq!(keys.of(ID), ["a", "b", "c", "d"]);
    assert_eq!(keys.last_times, (AT_MS, Some(EXPIRES_MS)));
    let replica = &recovery.replicas[&ID];
    assert_eq!((replica.lost, replica.committed, replica.stream.last()), (300, Sequence(13), Sequence(14)));
}

#[tokio::test]
async fn a_newer_format_is_neither_read_nor_repaired() {
    let directory = MemoryDirectory::default();
    directory.replace("manifest", br#"{"format": 2, "checksum": 0, "log": []}"#.to_vec()).await.unwrap();
    let repaired = repair_now(&directory, RepairMode::Cut).await;
    assert!(matches!(repaired, Err(ReadError::UnknownFormat { format: 2, .. })));
}

#[tokio::test]
async fn frames_may_be_larger_than_a_read() {
    let (directory, mut files) = empty_log().await;
    let long = "k".repeat(5 << 20);
    append(&mut files, [entries(0, 2, &["a", &long]), entries(2, 3, &["b"])], true).await;
    assert!(load(&directory).await.unwrap().0.of(ID) == ["a", &long, "b"]);
}

#[tokio::test]
async fn a_directory_has_one_user_at_a_time() {
    let temporary = tempfile::tempdir().unwrap();
    let [first, second] = [(); 2].map(|()| FileDirectory::new(temporary.path().join("new/log")));
    first.lock().await.unwrap();
    assert!(
        second
            .lock()
            .await
            .unwrap_err()
            .to_string()
            .ends_with("new/log: the directory is in use by another process")
    );
}
