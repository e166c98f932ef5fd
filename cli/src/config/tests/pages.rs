//! Checks that the generated pages are current and that the example file has every setting.
//!
//! `PREDIS_BLESS=1` regenerates the pages.

use super::{
    super::{fields::fields, problem::Origin, reference, schema_text},
    resolve,
};
use std::path::{Path, PathBuf};

const BEGIN: &str = "<!-- settings: from here on written by `PREDIS_BLESS=1 cargo test -p predis` -->\n";
const END: &str = "<!-- settings: to here -->\n";

fn page(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(name)
}

/// Checks or writes a whole page.
fn assert_current(name: &str, wanted: &str) {
    let path = page(name);
    if std::env::var_os("PREDIS_BLESS").is_some() {
        std::fs::write(&path, wanted).unwrap();
    }
    let found = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(found == wanted, "docs/{name} is not current: run PREDIS_BLESS=1 cargo test -p predis");
}

#[test]
fn the_published_schema_is_current() {
    assert_current("predis.schema.json", &format!("{}\n", schema_text()));
}

/// Checks or writes the table between the markers of a page.
fn assert_table_current(name: &str, table: &str) {
    let text = std::fs::read_to_string(page(name)).unwrap();
    let (before, rest) = text.split_once(BEGIN).expect("the first marker");
    let (_, after) = rest.split_once(END).expect("the second marker");
    assert_current(name, &format!("{before}{BEGIN}\n{table}\n\n{END}{after}"));
}

#[test]
fn the_reference_is_current() {
    assert_table_current("reference/configuration.md", &reference::render(fields()));
}

#[test]
fn the_reference_of_cluster_settings_is_current() {
    let mut table = "| Setting | Accepted values | Default | Meaning |\n|---|---|---|---|".to_owned();
    for row in predis_settings::ctl_settings() {
        let summary = row.ctl_summary.unwrap_or(row.summary);
        table +=
            &format!("\n| `{row}` | {} | `{}` | {summary} |", row.ctl_rule.unwrap(), row.default.unwrap());
    }
    assert_table_current("reference/cluster-settings.md", &table);
}

#[test]
fn the_reference_has_a_whole_row_for_every_field() {
    let table = reference::render(fields());
    assert_eq!(table.lines().count(), 2 + fields().len());
    for (row, field) in table.lines().skip(2).zip(fields()) {
        assert_eq!(row.matches(" | ").count(), 5, "{row}");
        assert!(row.starts_with(&format!("| `{}` | `--{}` |", field.name.key, field.name.flag)), "{row}");
        assert!(
            field.row.summary.len() > 10 && field.row.summary.ends_with('.'),
            "{}: {}",
            field.key,
            field.row.summary
        );
    }
}

#[test]
fn the_example_has_every_field_and_is_taken() {
    let example = include_str!("../../../../docs/predis.example.toml");
    let resolved = resolve(example).unwrap_or_else(|problems| panic!("{problems}"));
    // Whoever copied a digest would found a cluster that nobody has the token of.
    for setting in resolved.settings.iter().filter(|setting| setting.field.key != "admin_sha256") {
        assert!(matches!(setting.origin, Origin::File(..)), "{} is missing", setting.field.key);
    }
}
