//! Checks the rules that every row must follow, and the lists of names in the manual.

use crate::*;
use predis_types::{Database, limits::MAX_BULK_BYTES};
use std::collections::BTreeSet;

#[test]
fn names_are_unique_and_in_lowercase() {
    let mut names = BTreeSet::new();
    for name in ALL.iter().flat_map(|row| row.names()) {
        assert!(names.insert(name), "{name}");
        assert!(!name.contains(char::is_uppercase), "{name}");
    }
}

#[test]
fn every_row_has_what_its_interfaces_need() {
    let settings = Settings::default();
    for row in ALL {
        let is_in_file = FILE_FIELDS.iter().any(|field| field.row.id == row.id);
        let needs_name =
            row.config.or(row.standalone).is_some() || row.conf.is_some() || row.ctl_rule.is_some();
        assert!(is_in_file || needs_name, "{row:?}");
        assert_eq!(row.names().next().is_some(), needs_name, "{row:?}");
        assert_eq!(settings.get(row).is_some(), row.standalone.is_some(), "{row:?}");
        assert!(is_in_file || !row.is_standalone_flag, "{row:?}");
        assert!(row.ctl_rule.is_none() || row.scope == Scope::Cluster, "{row:?}");
        assert!(row.summary.ends_with('.') || row.conf == Some(Conf::Tuning), "{row:?}");
    }
}

#[test]
fn the_defaults_of_the_file_have_the_types_of_their_fields() {
    let file = serde_json::to_value(File::default()).unwrap();
    for field in FILE_FIELDS {
        assert_eq!(file[field.name].is_null(), field.row.default.is_none(), "{}", field.name);
        assert!(field.row.default.is_none_or(|text| field.row.kind.accepts(text)), "{}", field.name);
    }
}

#[test]
fn read_only_values_are_the_real_limits() {
    assert_eq!(DATABASES.default.unwrap(), Database::COUNT.to_string());
    assert_eq!(PROTO_MAX_BULK_LEN.default.unwrap(), MAX_BULK_BYTES.to_string());
}

#[test]
fn ctl_accepts_the_defaults_and_sorts_the_names() {
    assert!(ctl_settings().is_sorted_by_key(|row| row.name));
    for row in ctl_settings() {
        assert_eq!(row.check(row.default.unwrap()), Ok(()));
        let error = row.check("\u{1f419}").unwrap_err();
        assert!(error.contains(row.ctl_rule.unwrap()) && error.contains(row.name));
    }
}

#[test]
fn each_interface_keeps_its_own_names_and_grammar() {
    assert!(find_ctl("maxclients").is_err() && find_parameter(b"lost-after").is_none());
    assert!(find_parameter(b"requirepass").is_none() && find_standalone(b"RequirePass").is_some());
    assert!(["", "lost-after", "predis-admin-addr"].iter().all(|name| find_directive(name).is_none()));
    assert!(APPENDONLY.check("YES").is_err() && APPENDONLY.kind.parse(b"YES").is_ok());
    assert!(QUERY_BUFFER.kind.accepts("1tb") && QUERY_BUFFER.kind.parse(b"1tb").is_err());
    assert!(REGION_COPIES.check("-0").is_err());
}

#[test]
fn the_largest_size_is_read_back_unchanged() {
    let largest = u64::MAX.to_string();
    assert_eq!(QUERY_BUFFER.kind.normalize(&largest).unwrap(), largest);
}

#[test]
fn an_exact_directive_takes_precedence_over_its_family() {
    assert_eq!(find_directive("cluster-enabled").unwrap().id, Id::CLUSTER_ENABLED);
    assert_eq!(find_directive("cluster-migration-barrier").unwrap().id, Id::TUNING_FAMILIES);
    assert_eq!(find_directive("cluster-node-timeout").unwrap().id, Id::NODE_TIMEOUT);
    assert_eq!(find_directive("stream-node-max-entries").unwrap().conf, None);
}

/// Returns the names in the first column of the tables whose header begins with `header`.
fn listed<'a>(page: &'a str, header: &str) -> Vec<&'a str> {
    let lines = page.split("\n\n").filter(|block| block.starts_with(header)).flat_map(str::lines);
    let quoted = lines.flat_map(|line| line.split('|').nth(1).unwrap().split('`').skip(1).step_by(2));
    let names: Vec<&str> = quoted.map(|text| text.split(' ').next().unwrap()).collect();
    assert!(!names.is_empty(), "{header}");
    names
}

#[test]
fn the_manual_lists_the_directives_of_the_registry() {
    let page = include_str!("../../../docs/start/standalone.md");
    let supported = listed(page, "| Directives |");
    let rejected = listed(page, "| Rejected |");
    for name in &supported {
        assert!(matches!(find_directive(name).unwrap().conf, None | Some(Conf::Process)), "{name}");
    }
    for name in rejected.iter().filter(|name| **name != "user") {
        assert!(matches!(find_directive(name).unwrap().conf, Some(Conf::Rejected(..))), "{name}");
    }
    for row in ALL {
        let is_documented = match row.conf {
            None => !row.is_server_parameter() || supported.contains(&row.name),
            Some(Conf::Rejected(..)) => row.names().any(|name| rejected.contains(&name)),
            Some(Conf::Warning(..)) => row.names().all(|name| page.contains(name)),
            Some(Conf::Process | Conf::Tuning) => true,
        };
        assert!(is_documented, "add {:?} to docs/start/standalone.md", row.id);
    }
}

#[test]
fn the_parameters_in_the_reference_exist() {
    let page = include_str!("../../../docs/reference/configuration.md");
    for name in listed(page, "| parameter |") {
        assert!(name.ends_with('*') || find_directive(name).is_some(), "{name}");
    }
}
