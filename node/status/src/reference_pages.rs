//! Test support for the reference pages that are generated from this crate's tables.

use std::path::Path;

const BEGIN: &str =
    "<!-- generated: from here on written by `PREDIS_BLESS=1 cargo test -p predis-status` -->\n";
const END: &str = "<!-- generated: to here -->\n";

/// Asserts that `docs/reference/{name}` has `generated` between its markers. With `PREDIS_BLESS` set, rewrites that
/// part of the page instead.
pub(crate) fn assert_current(name: &str, generated: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference").join(name);
    let actual = std::fs::read_to_string(&path).unwrap();
    let (before, rest) = actual.split_once(BEGIN).expect("the page has the first marker");
    let (_, after) = rest.split_once(END).expect("the page has the second marker");
    let expected = format!("{before}{BEGIN}\n{}\n\n{END}{after}", generated.trim_end());
    if std::env::var_os("PREDIS_BLESS").is_some() {
        std::fs::write(&path, expected).unwrap();
    } else {
        assert!(
            actual == expected,
            "docs/reference/{name} is not current: run PREDIS_BLESS=1 cargo test -p predis-status"
        );
    }
}
