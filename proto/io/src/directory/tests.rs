//! Checks that the simulated directories behave as a real one does.

use super::*;
use crate::MemoryDisk;

async fn check_contract(directory: &dyn Directory) {
    directory.lock().await.unwrap();
    assert_eq!(directory.read_all("a").await.unwrap(), None);
    assert!(directory.write("a", 0, vec!["x".into()], true).await.is_err());

    directory.replace("a", b"abc".to_vec()).await.unwrap();
    directory.write("a", 2, vec!["de".into(), "fg".into()], true).await.unwrap();
    directory.truncate("a", 5).await.unwrap();
    directory.uncache("a", 0).await.unwrap();
    assert_eq!(directory.read("a", 1, 2).await.unwrap(), "bd");
    assert_eq!(directory.read("a", 9, 2).await.unwrap(), "");

    directory.rename("a", "b").await.unwrap();
    directory.remove("a").await.unwrap();
    assert_eq!(directory.list().await.unwrap(), BTreeMap::from([("b".to_owned(), 5)]));

    directory.preserve("b", "kept").await.unwrap();
    directory.replace("b", b"new".to_vec()).await.unwrap();
    directory.remove("b").await.unwrap();
    assert_eq!(directory.read_all("b").await.unwrap(), None);
    assert_eq!(directory.read_all("kept/b").await.unwrap().unwrap(), "abdef");
    assert!(directory.space().await.unwrap().free_bytes > 0);
}

#[tokio::test]
async fn all_directories_keep_the_same_contract() {
    let root = tempfile::tempdir().unwrap();
    check_contract(&FileDirectory::new(root.path().join("new"))).await;
    check_contract(&MemoryDirectory::default()).await;
    check_contract(&MemoryDisk::new()).await;
}

#[tokio::test]
async fn a_failed_replacement_names_its_file_and_leaves_no_temporary_one() {
    let root = tempfile::tempdir().unwrap();
    std::fs::create_dir(root.path().join("a")).unwrap();
    let directory = FileDirectory::new(root.path().to_owned());
    let error = directory.replace("a", b"abc".to_vec()).await.unwrap_err();
    assert!(error.to_string().contains(&directory.path_of("a")), "{error}");
    assert!(directory.list().await.unwrap().keys().eq(["a"]));
}
