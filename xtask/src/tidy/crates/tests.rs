//! The table is in order, and what breaks it is found.

use super::*;

/// The whole workspace without dependencies, and one more dependency planted.
fn workspace(package: &str, dependency: &str, kind: Option<&str>) -> Vec<Package> {
    let dependency = Dependency { name: dependency.into(), kind: kind.map(str::to_string) };
    let package_of = |row: &Crate| Package {
        name: row.package.into(),
        manifest_path: format!("/root-of-it/{}/Cargo.toml", row.folder),
        dependencies: if row.package == package { vec![dependency.clone()] } else { vec![] },
        ..Package::default()
    };
    CRATES.iter().map(package_of).collect()
}

fn found(package: &str, dependency: &str, kind: Option<&str>) -> usize {
    check(&workspace(package, dependency, kind), &[], "/root-of-it").len()
}

#[test]
fn arrows_go_down_only() {
    for (index, row) in CRATES.iter().enumerate() {
        for known in row.may_use {
            assert!(CRATES[..index].iter().any(|lower| lower.package == *known), "{}: {known}", row.package);
        }
    }
}

#[test]
fn the_top_folders_are_layers() {
    let layers = [
        "proto", "router", "raft", "kernels", "learn", "node", "deploy", "ops", "cli", "chaos", "benches",
        "xtask",
    ];
    let layer =
        |row: &Crate| layers.iter().position(|top| row.folder.split('/').next() == Some(top)).unwrap();
    for row in CRATES {
        for used in CRATES.iter().filter(|other| row.may_use.contains(&other.package)) {
            assert!(layer(used) <= layer(row), "{} uses {}, in a higher folder", row.folder, used.folder);
        }
    }
}

#[test]
fn a_pure_crate_uses_pure_crates_only() {
    for row in CRATES.iter().filter(|row| row.is_pure) {
        for known in row.may_use {
            assert!(CRATES.iter().any(|other| other.package == *known && other.is_pure));
        }
    }
}

#[test]
fn a_workspace_in_order_passes() {
    assert_eq!(found("predis-node", "predis-shard", None), 0);
    assert_eq!(found("predis-raft", "openraft", None), 0);
    assert_eq!(found("predis-shard", "proptest", Some("dev")), 0);
}

#[test]
fn an_arrow_up_is_found_whatever_its_kind() {
    assert_eq!(found("predis-shard", "predis-node", None), 1);
    assert_eq!(found("predis-shard", "predis-node", Some("dev")), 1);
    assert_eq!(found("predis-types", "predis-meta", Some("build")), 1);
}

#[test]
fn owned_crates_stay_with_their_owner() {
    assert_eq!(found("predis-node", "openraft", None), 1);
    assert_eq!(found("predis-node", "sled", None), 1);
    assert_eq!(found("predis-node", "turmoil", Some("dev")), 1);
}

#[test]
fn is_pures_take_no_worldly_crate() {
    assert_eq!(found("predis-replica", "tokio", Some("dev")), 1);
    assert_eq!(found("predis-router", "futures-util", None), 1);
    assert_eq!(found("predis-meta", "rand_core", None), 1);
    assert_eq!(found("predis-meta", "randomised-names", None), 0);
    assert_eq!(found("predis-node", "tokio", None), 0);
}

#[test]
fn strangers_and_empty_crates_are_found() {
    let mut packages = workspace("", "", None);
    packages.push(Package { name: "predis-attic".into(), ..Package::default() });
    packages.retain(|package| package.name != "predis-router");
    let messages: Vec<String> =
        check(&packages, &[], "/root-of-it").into_iter().map(|found| found.message).collect();
    assert_eq!(messages.len(), 2);
    assert!(messages[0].contains("predis-attic") && messages[1].contains("predis-router"));
}

#[test]
fn a_crate_in_the_wrong_folder_is_found() {
    let mut packages = workspace("", "", None);
    packages[0].manifest_path = "/root-of-it/elsewhere/Cargo.toml".into();
    assert_eq!(check(&packages, &[], "/root-of-it").len(), 1);
}

#[test]
fn the_manifest_line_is_named() {
    let manifest = "[dependencies]\nserde.workspace = true\nsled.workspace = true\n";
    let files = [File::new("node/Cargo.toml", manifest)];
    let violations = check(&workspace("predis-node", "sled", None), &files, "/root-of-it");
    assert_eq!((violations[0].path.as_str(), violations[0].line), ("node/Cargo.toml", 3));
}
