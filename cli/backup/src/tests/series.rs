//! Which backup of a series counts, and which are removed.

use super::{change, directory::tenant, set};
use crate::{Create, INDEX, Series, file_name};
use predis_types::{ClusterId, PartitionCount};
use std::{collections::BTreeMap, fs, num::NonZeroUsize, path::Path};

const OURS: ClusterId = ClusterId(0xaa << 120);
const THEIRS: ClusterId = ClusterId(0xbb << 120);
const HOUR_MS: u64 = 3_600_000;

#[derive(Clone, Copy, PartialEq)]
enum Made {
    Complete,
    Empty,
    Lost,
    Unfinished,
    Damaged,
}

fn add(root: &Path, cluster: ClusterId, hour: u64, made: Made) -> String {
    let at_ms = hour * HOUR_MS;
    let name = Series::name(cluster, at_ms);
    let path = root.join(&name);
    let create = Create::begin(&path, cluster, PartitionCount::new(1).unwrap(), at_ms).unwrap();
    let mut file = create.partition(0).unwrap();
    if made != Made::Empty {
        file.page(&change(0, vec![set("key", "value", None)])).unwrap();
    }
    let files = vec![file.finish(1, 1).unwrap()];
    if made != Made::Unfinished {
        let lost = if made == Made::Lost { vec![0] } else { Vec::new() };
        create.finish(files, vec![tenant(0, "default", "spread")], BTreeMap::new(), lost, at_ms).unwrap();
    }
    if made == Made::Damaged {
        fs::remove_file(path.join(file_name(0))).unwrap();
    }
    name
}

/// Returns the hour of the newest backup, and the names that were skipped.
fn newest(series: &Series) -> (u64, Vec<String>) {
    let mut skipped = Vec::new();
    let backup = series.newest(24 * HOUR_MS, |name, _| skipped.push(name.to_owned())).unwrap().unwrap();
    (backup.index().begun_at_ms / HOUR_MS, skipped)
}

#[test]
fn only_complete_backups_count_or_displace_others() {
    let root = tempfile::tempdir().unwrap();
    let series = Series::new(root.path().into());
    let kinds = [Made::Damaged, Made::Complete, Made::Complete, Made::Lost, Made::Damaged, Made::Unfinished];
    let names: Vec<String> =
        (1..).zip(kinds).map(|(hour, made)| add(root.path(), OURS, hour, made)).collect();
    assert_eq!(names[0], "19700101T010000Z-aa000000");
    assert_eq!(newest(&series), (3, vec![names[4].clone(), names[3].clone()]));
    assert_eq!(series.remove_unfinished(OURS).unwrap(), [names[5].clone()]);

    let latest = add(root.path(), OURS, 7, Made::Complete);
    let prune = |keep| series.prune(OURS, &latest, NonZeroUsize::new(keep).unwrap()).unwrap();
    assert!(prune(4).is_empty());
    assert_eq!(prune(2), [names[1].clone(), names[0].clone()]);
    assert_eq!(prune(1).len(), 3);
    assert_eq!(series.names(None).unwrap(), [latest]);
}

#[test]
fn what_belongs_to_others_is_never_removed() {
    let root = tempfile::tempdir().unwrap();
    let series = Series::new(root.path().into());
    let theirs = [add(root.path(), THEIRS, 1, Made::Complete), add(root.path(), THEIRS, 2, Made::Unfinished)];
    let renamed = root.path().join("before-the-upgrade");
    fs::rename(root.path().join(add(root.path(), OURS, 3, Made::Complete)), &renamed).unwrap();
    std::os::unix::fs::symlink(&renamed, root.path().join(Series::name(OURS, 0))).unwrap();
    let annotated = root.path().join(add(root.path(), OURS, 4, Made::Complete));
    fs::write(annotated.join("partition-notes.pbk"), "mine").unwrap();
    let latest = add(root.path(), OURS, 5, Made::Complete);

    assert_eq!(series.prune(OURS, &latest, NonZeroUsize::MIN).unwrap().len(), 1);
    assert!(series.remove_unfinished(OURS).unwrap().is_empty());
    assert!(theirs.iter().all(|name| root.path().join(name).join(file_name(0)).exists()));
    assert!(renamed.join(INDEX).exists() && annotated.join("partition-notes.pbk").exists());
    assert!(!annotated.join(INDEX).exists());
}

#[test]
fn a_backup_from_the_future_neither_postpones_nor_displaces_others() {
    let root = tempfile::tempdir().unwrap();
    let series = Series::new(root.path().into());
    add(root.path(), OURS, 1000, Made::Complete);
    assert!(series.last_success(Some(OURS), 5 * HOUR_MS).unwrap().is_none());
    let latest = add(root.path(), OURS, 5, Made::Complete);
    assert!(series.prune(OURS, &latest, NonZeroUsize::MIN).unwrap().is_empty());
    let last = series.last_success(Some(OURS), 6 * HOUR_MS).unwrap().unwrap();
    assert_eq!(last.index().begun_at_ms, 5 * HOUR_MS);
}

#[test]
fn the_empty_backup_of_a_new_cluster_does_not_hide_the_lost_clusters() {
    let root = tempfile::tempdir().unwrap();
    let series = Series::new(root.path().into());
    add(root.path(), OURS, 2, Made::Complete);
    let empty = add(root.path(), OURS, 3, Made::Empty);
    assert_eq!(newest(&series), (3, Vec::new()));
    add(root.path(), THEIRS, 1, Made::Complete);
    assert_eq!(newest(&series), (1, vec![empty]));
}
