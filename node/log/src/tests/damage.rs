//! Damage is found, located and repaired.

use super::*;
use crate::manifest::FILE as MANIFEST;

/// Returns a log with one synced frame for each of the keys `a` to `c`, and the offsets at which its frames begin and end.
async fn three_keys() -> (MemoryDirectory, LogFiles, Vec<u64>) {
    let (directory, mut files) = empty_log().await;
    let mut offsets = vec![0, files.size_bytes()];
    for (after, key) in (0..).zip(["a", "b", "c"]) {
        append(&mut files, [entries(after, after + 1, &[key])], true).await;
        offsets.push(files.size_bytes());
    }
    files.confirm_sync().await.unwrap();
    (directory, files, offsets)
}

async fn damage_of(directory: &MemoryDirectory) -> Damage {
    match load(directory).await {
        Err(ReadError::Damaged(damage)) => damage,
        other => panic!("no damage was found: {:?}", other.map(|(_, recovery)| recovery)),
    }
}

#[tokio::test]
async fn a_flipped_bit_in_any_synced_frame_is_reported_with_the_frames_offset() {
    let (directory, _, offsets) = three_keys().await;
    for frame in offsets.windows(2) {
        for offset in frame[0]..frame[1] {
            directory.flip_bit(FIRST_SEGMENT, offset as usize);
            let damage = damage_of(&directory).await;
            assert_eq!((damage.file, damage.offset), (directory.path_of(FIRST_SEGMENT), frame[0]));
            directory.flip_bit(FIRST_SEGMENT, offset as usize);
        }
    }
}

#[tokio::test]
async fn a_shortened_or_missing_file_is_damage() {
    let (directory, files, offsets) = three_keys().await;
    files.close().await.unwrap();
    directory.truncate(FIRST_SEGMENT, offsets[2]).await.unwrap();
    assert_eq!(damage_of(&directory).await.offset, offsets[2]);
    directory.remove(FIRST_SEGMENT).await.unwrap();
    assert_eq!(damage_of(&directory).await.reason, "the file is missing");
}

#[tokio::test]
async fn a_repair_cuts_or_skips_and_the_log_goes_on() {
    for (mode, expected, continuity) in [
        (RepairMode::Cut, &["a"][..], Continuity::Cut),
        (RepairMode::SkipDamaged, &["a", "c", "d"], Continuity::HasGaps),
    ] {
        let (directory, mut files, offsets) = three_keys().await;
        files.rotate().await.unwrap();
        append(&mut files, [entries(3, 4, &["d"])], true).await;
        directory.flip_bit(FIRST_SEGMENT, offsets[2] as usize + 5);
        let repair = repair_now(&directory, mode).await.unwrap();
        assert_eq!(repair.dropped_bytes + repair.recovery.manifest.readable_bytes(), files.size_bytes());
        reopen(&directory).await.close().await.unwrap();
        let (keys, recovery) = load(&directory).await.unwrap();
        assert_eq!(keys.of(ID), expected);
        assert_eq!(recovery.replicas[&ID].continuity, continuity);
    }
}

#[tokio::test]
async fn a_changed_or_missing_manifest_is_rebuilt() {
    let (directory, _, _) = three_keys().await;
    let text = String::from_utf8(directory.files()[MANIFEST].clone()).unwrap();
    directory.replace(MANIFEST, text.replace("false", "true").into()).await.unwrap();
    assert_eq!(damage_of(&directory).await.reason, "the checksum does not match");
    directory.remove(MANIFEST).await.unwrap();
    assert_eq!(damage_of(&directory).await.file, directory.path_of(MANIFEST));
    repair_now(&directory, RepairMode::Cut).await.unwrap();
    assert_eq!(load(&directory).await.unwrap().0.of(ID), ["a", "b", "c"]);
}
