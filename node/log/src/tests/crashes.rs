//! What a power loss, a full disk and a failed sync leave behind.

use super::*;
use predis_types::{Rng, SplitMix64};
use std::time::Duration;

#[tokio::test]
async fn a_power_loss_keeps_a_prefix_that_includes_everything_synced() {
    let mut torn_tails = 0;
    for seed in 0..200 {
        let mut rng = SplitMix64::new(seed);
        let (directory, mut files) = empty_log().await;
        let mut last = 0;
        for _ in 0..3 {
            let mut synced = last;
            for _ in 0..rng.below(12) {
                let should_sync = rng.below(4) == 0;
                append(&mut files, [entries(last, last + 1, &[&last.to_string()])], should_sync).await;
                last += 1;
                synced = if should_sync { last } else { synced };
                files.confirm_sync().await.unwrap();
            }
            directory.power_loss(rng.next_u64());
            let (keys, recovery) = load(&directory).await.unwrap();
            last = recovery.replicas[&ID].stream.last().0;
            assert!(last >= synced, "seed {seed}");
            assert_eq!(keys.of(ID), (0..last).map(|key| key.to_string()).collect::<Vec<_>>(), "seed {seed}");
            torn_tails += usize::from(recovery.torn_tail.is_some());
            files = reopen(&directory).await;
        }
    }
    assert!(torn_tails > 100, "{torn_tails}");
}

#[tokio::test]
async fn a_possible_loss_is_remembered_until_the_replica_resumes() {
    let (directory, mut files) = empty_log().await;
    let continuity = async || load(&directory).await.unwrap().1.replicas[&ID].continuity;
    files.set_syncs_before_commit(true).await.unwrap();
    assert_eq!(continuity().await, Continuity::Complete);
    files.set_syncs_before_commit(false).await.unwrap();
    assert_eq!(continuity().await, Continuity::MayLackTail);
    reopen(&directory).await.close().await.unwrap();
    assert_eq!(continuity().await, Continuity::MayLackTail, "a clean stop does not undo the crash before it");
    let mut files = reopen(&directory).await;
    append(&mut files, [Record::Resume { lost: 2 }], false).await;
    files.close().await.unwrap();
    assert_eq!(continuity().await, Continuity::Complete);
}

#[tokio::test]
async fn a_write_can_be_repeated_after_a_full_disk_but_not_after_a_failed_sync() {
    let (directory, mut files) = empty_log().await;
    let mut payloads = Payloads::default();
    payloads.push(ID, entries(0, 1, &["a"]));
    directory.set_free_bytes(Some(0));
    assert!(matches!(files.append(&mut payloads, false).await, Err(WriteError::Retryable(_))));
    directory.set_free_bytes(None);
    files.append(&mut payloads, false).await.unwrap();
    assert_eq!(load(&directory).await.unwrap().0.of(ID), ["a"]);

    directory.fail_next_sync();
    assert!(matches!(files.background_sync().unwrap().await, Err(WriteError::SyncFailed(_))));
    assert!(matches!(files.close().await, Err(WriteError::SyncFailed(_))));
}

#[tokio::test]
async fn a_log_can_be_deleted_on_a_full_disk_and_leaves_other_files_alone() {
    let (directory, mut files) = empty_log().await;
    directory.replace("20240101.log", b"not a segment".to_vec()).await.unwrap();
    directory.set_free_bytes(Some(0));
    files.delete().await.unwrap();
    assert_eq!(directory.files().into_keys().collect::<Vec<_>>(), ["20240101.log"]);
}

#[tokio::test(start_paused = true)]
async fn a_crash_while_a_log_is_deleted_on_a_full_disk_leaves_all_of_it_or_nothing() {
    for crash_ms in (2..50).step_by(10) {
        let (directory, mut files) = empty_log().await;
        files.rotate().await.unwrap();
        append(&mut files, [entries(0, 1, &["a"])], true).await;
        directory.set_free_bytes(Some(0));
        directory.slow(Duration::from_millis(10));
        let _ = tokio::time::timeout(Duration::from_millis(crash_ms), files.delete()).await;

        let is_deleted = crash_ms > 5;
        assert_eq!(load(&directory).await.unwrap().0.of(ID).is_empty(), is_deleted, "{crash_ms} ms");
        directory.set_free_bytes(None);
        reopen(&directory).await;
        assert_eq!(directory.files().len(), if is_deleted { 2 } else { 4 }, "{crash_ms} ms");
    }
}
