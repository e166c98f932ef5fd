//! The table is in order, and what breaks it is found.

use super::*;
use crate::metadata::Dependency;

/// The whole house without dependencies, and one more dependency planted.
fn house(package: &str, dependency: &str, kind: Option<&str>) -> Vec<Package> {
    let dependency = Dependency { name: dependency.into(), kind: kind.map(str::to_string) };
    let package_of = |room: &Room| Package {
        name: room.package.into(),
        manifest_path: format!("/root-of-it/{}/Cargo.toml", room.folder),
        dependencies: if room.package == package { vec![dependency.clone()] } else { vec![] },
        ..Package::default()
    };
    ROOMS.iter().map(package_of).collect()
}

fn found(package: &str, dependency: &str, kind: Option<&str>) -> usize {
    check(&house(package, dependency, kind), &[], "/root-of-it").len()
}

#[test]
fn arrows_go_down_only() {
    for (index, room) in ROOMS.iter().enumerate() {
        for known in room.may_know {
            assert!(ROOMS[..index].iter().any(|lower| lower.package == *known), "{}: {known}", room.package);
        }
    }
}

#[test]
fn a_pure_room_knows_pure_rooms_only() {
    for room in ROOMS.iter().filter(|room| room.pure_room) {
        for known in room.may_know {
            assert!(ROOMS.iter().any(|other| other.package == *known && other.pure_room));
        }
    }
}

#[test]
fn a_house_in_order_passes() {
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
fn pure_rooms_take_no_worldly_crate() {
    assert_eq!(found("predis-replica", "tokio", Some("dev")), 1);
    assert_eq!(found("predis-router", "futures-util", None), 1);
    assert_eq!(found("predis-meta", "rand_core", None), 1);
    assert_eq!(found("predis-meta", "randomised-names", None), 0);
    assert_eq!(found("predis-node", "tokio", None), 0);
}

#[test]
fn strangers_and_empty_rooms_are_found() {
    let mut packages = house("", "", None);
    packages.push(Package { name: "predis-attic".into(), ..Package::default() });
    packages.retain(|package| package.name != "predis-router");
    let messages: Vec<String> =
        check(&packages, &[], "/root-of-it").into_iter().map(|found| found.message).collect();
    assert_eq!(messages.len(), 2);
    assert!(messages[0].contains("predis-attic") && messages[1].contains("predis-router"));
}

#[test]
fn a_crate_in_the_wrong_folder_is_found() {
    let mut packages = house("", "", None);
    packages[0].manifest_path = "/root-of-it/elsewhere/Cargo.toml".into();
    assert_eq!(check(&packages, &[], "/root-of-it").len(), 1);
}

#[test]
fn the_manifest_line_is_named() {
    let manifest = "[dependencies]\nserde.workspace = true\nsled.workspace = true\n";
    let files = [File::new("node/Cargo.toml", manifest)];
    let violations = check(&house("predis-node", "sled", None), &files, "/root-of-it");
    assert_eq!((violations[0].path.as_str(), violations[0].line), ("node/Cargo.toml", 3));
}
