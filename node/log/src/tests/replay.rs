//! What sequences of records mean.

use super::*;

#[tokio::test]
async fn uncommitted_entries_are_held_back_and_can_be_replaced() {
    let (directory, mut files) = empty_log().await;
    append(&mut files, [entries(0, 1, &["a", "deposed", "too"]), entries(1, 2, &["b", "pending"])], true)
        .await;
    let (keys, recovery) = load(&directory).await.unwrap();
    assert_eq!(keys.of(ID), ["a", "b"]);
    assert_eq!(recovery.replicas[&ID].stream.unapplied().into_payloads(), sets(&["pending"]));
}

#[tokio::test]
async fn a_gap_or_a_replaced_committed_entry_is_damage() {
    for after in [0, 2] {
        let (directory, mut files) = empty_log().await;
        append(&mut files, [entries(0, 1, &["a"]), entries(after, 1, &["b"])], true).await;
        assert!(matches!(load(&directory).await, Err(ReadError::Damaged(_))));
    }
}

#[tokio::test]
async fn every_stage_of_a_compaction_has_each_key_once() {
    let (directory, mut files) = empty_log().await;
    let assert_keys = async || assert_eq!(load(&directory).await.unwrap().0.of(ID), ["a", "b", "c"]);
    append(&mut files, [entries(0, 1, &["a"])], false).await;
    files.rotate().await.unwrap();
    let first_half =
        [entries(1, 2, &["b"]), snapshot(2, true), page(2, &["a", "b"], false), entries(2, 3, &["c"])];
    append(&mut files, first_half, false).await;
    assert_keys().await;
    append(&mut files, [page(3, &[], true)], true).await;
    assert_keys().await;
    let deletion = files.drop_old_segments().await.unwrap();
    assert_keys().await;
    deletion.await.unwrap();
    assert_keys().await;
    assert!(!directory.files().contains_key(FIRST_SEGMENT));
}

#[tokio::test]
async fn an_interrupted_first_full_sync_leaves_no_replica() {
    let directory = MemoryDirectory::default();
    let mut files = create(Arc::new(directory.clone())).await;
    append(&mut files, [snapshot(9, false), page(9, &["a"], false)], true).await;
    let (keys, recovery) = load(&directory).await.unwrap();
    assert!(keys.of(ID).is_empty() && recovery.replicas.is_empty());
}

#[tokio::test]
async fn a_jump_of_the_wall_clock_applies_to_earlier_segments() {
    let (directory, mut files) = empty_log().await;
    append(&mut files, [entries(0, 1, &["a"])], false).await;
    files.rotate().await.unwrap();
    files.set_wall_ahead_ms(-60_000).await.unwrap();
    assert_eq!(load(&directory).await.unwrap().0.last_times, (AT_MS - 60_000, Some(EXPIRES_MS - 60_000)));
}

#[tokio::test]
async fn a_replica_is_recovered_until_the_full_sync_that_supersedes_it_is_complete() {
    let (directory, mut files) = empty_log().await;
    append(&mut files, [entries(0, 1, &["old"])], true).await;
    for _ in 0..2 {
        append(&mut files, [snapshot(9, false), page(9, &["new"], false)], true).await;
        let (keys, recovery) = load(&directory).await.unwrap();
        assert_eq!(keys.of(ID), ["old"]);
        assert!(recovery.replicas[&ID].is_superseded && recovery.replicas[&ID].continuity == Continuity::Cut);
    }
    append(&mut files, [page(9, &[], true)], true).await;
    let (keys, recovery) = load(&directory).await.unwrap();
    assert_eq!((keys.of(ID), recovery.replicas[&ID].is_superseded), (vec!["new"], false));

    append(&mut files, [snapshot(9, false), Record::Drop], true).await;
    assert!(load(&directory).await.unwrap().1.replicas.is_empty());
}

#[tokio::test]
async fn the_pages_of_an_interrupted_compaction_are_reclaimed() {
    let (directory, mut files) = empty_log().await;
    append(&mut files, [entries(0, 1, &["a"])], true).await;
    files.rotate().await.unwrap();
    append(&mut files, [snapshot(1, true), page(1, &["a"; 1000], false)], true).await;
    append(&mut files, [entries(1, 2, &["b"]), page(2, &["b"], false)], true).await;

    let (_, Recovery { mut manifest, redundant_records, .. }) = load(&directory).await.unwrap();
    reclaim(&directory, &mut manifest, &redundant_records).await.unwrap();
    let (keys, recovery) = load(&directory).await.unwrap();
    assert_eq!((keys.of(ID), recovery.replicas[&ID].continuity), (vec!["a", "b"], Continuity::MayLackTail));
    assert!(directory.files().values().all(|content| content.len() < 1000));
}

#[tokio::test]
async fn the_cached_pages_of_a_failed_sync_are_not_loaded() {
    let (directory, mut files) = empty_log().await;
    append(&mut files, [entries(0, 1, &["cached"])], false).await;
    directory.fail_next_sync();
    files.background_sync().unwrap().await.unwrap_err();

    append(&mut reopen(&directory).await, [entries(0, 1, &["durable"])], true).await;
    directory.power_loss(1);
    assert_eq!(load(&directory).await.unwrap().0.of(ID), ["durable"]);
}
