//! Runs every script in `tests/golden/scripts`, and compares its output with the recorded output.
//!
//! `PREDIS_BLESS=1` rewrites the files. Review the diff afterwards.

use crate::script;
use std::{fs, path::PathBuf};

#[test]
fn scripts_produce_the_recorded_output() {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden/scripts");
    let mut paths: Vec<PathBuf> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(paths.len() >= 6, "scripts are missing");
    let mut mismatches = Vec::new();
    for path in paths {
        let expected = fs::read_to_string(&path).unwrap();
        let actual = script::run(&expected);
        if actual == expected {
            continue;
        }
        if std::env::var_os("PREDIS_BLESS").is_some() {
            fs::write(&path, actual).unwrap();
        } else {
            let line = actual.lines().zip(expected.lines()).position(|(a, b)| a != b).unwrap_or_default();
            let now = actual.lines().nth(line);
            let then = expected.lines().nth(line);
            mismatches.push(format!(
                "{} line {}:\n  now  {now:?}\n  then {then:?}",
                path.display(),
                line + 1
            ));
        }
    }
    assert!(mismatches.is_empty(), "{}\nPREDIS_BLESS=1 accepts it", mismatches.join("\n"));
}
