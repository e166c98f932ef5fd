//! The definitions of search indexes in files and in a replication stream.

use super::*;
use crate::foreign::Token;
use bytes::Bytes;
use predis_types::IndexDefinitions;

fn texts(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

fn define(name: &str, definition: &str) -> IndexChange {
    IndexChange::Define(name.to_owned(), texts(definition))
}

/// A word is a double if it has a point, and a string unless it is a number.
fn tokens(line: &str) -> Vec<Token> {
    let token = |word: &str| match (word.parse(), word.parse()) {
        (Ok(number), _) => Token::Number(number),
        (_, Ok(double)) => Token::Double(double),
        _ => Token::Text([word.as_bytes(), &[0]].concat()),
    };
    line.split_whitespace().map(token).collect()
}

/// An index in encoding 25, with a text, a tag and a graph, a list of stop words and an alias.
const INDEX: &str = "shop 8 3  title 1 $.t 1 1 0 0 2.0  kind 0 8 0 0 1 ;  v 0 16 0 0 16 2 1 1024 0 4 2 0 16 200 10 0.01 \
    JSON 1 p: 0 0 0 0 1.0 0 0 1 the 0 1 live";

#[test]
fn the_search_modules_data_becomes_definitions() {
    let definition = "ON JSON PREFIX 1 p: SCORE 1 LANGUAGE english STOPWORDS 1 the SCHEMA $.t AS title TEXT WEIGHT 2 SORTABLE \
        kind AS kind TAG CASESENSITIVE SEPARATOR ; v AS v VECTOR HNSW 14 TYPE FLOAT32 DIM 4 DISTANCE_METRIC COSINE M 16 \
        EF_CONSTRUCTION 200 EF_RUNTIME 10 EPSILON 0.01";
    let changes = search_module::definitions(25, &tokens(&format!("1 1 {INDEX}")));
    assert_eq!(changes, [define("shop", definition), define("live", "ALIAS shop")]);
}

#[test]
fn an_index_that_cannot_be_read_is_named() {
    let all = tokens(&format!("1 2 {INDEX}"));
    for (version, tokens) in (3..all.len()).map(|len| (25, &all[..len])).chain([(99, &all[..])]) {
        let [IndexChange::Omit(what)] = &search_module::definitions(version, tokens)[..] else { panic!() };
        assert!(what.contains("\"shop\" and 1 more"), "{what}");
    }
}

#[test]
fn a_file_has_the_definitions_with_aliases_last() {
    let all = [("a", texts("ALIAS b")), ("b", texts("PREFIX 1  SCHEMA é\r\n TAG"))];
    let mut file = Encoder::default();
    file.header(Dialect::default(), false);
    file.indexes(all.iter().map(|(name, definition)| (*name, &definition[..])));
    let mut bytes = file.into_bytes();
    bytes.extend([format::mark::END, 0, 0, 0, 0, 0, 0, 0, 0]);
    let expected = all
        .into_iter()
        .rev()
        .map(|(name, words)| Record::Indexes(vec![IndexChange::Define(name.into(), words)]));
    assert_eq!(records(&bytes).unwrap(), expected.collect::<Vec<_>>());
}

#[test]
fn replicated_commands_change_the_definitions() {
    let mut indexes = IndexDefinitions::default();
    for (command, expected) in [
        ("FT._CREATEIFNX i SCHEMA a TAG", "i: SCHEMA a TAG"),
        ("FT._ALIASADDIFNX x i", "i: SCHEMA a TAG, x: ALIAS i"),
        ("ft.alter x SCHEMA add b GEO", "i: SCHEMA a TAG b GEO, x: ALIAS i"),
        ("FT.SYNUPDATE i group one two", "i: SCHEMA a TAG b GEO, x: ALIAS i"),
        ("FT._ALIASDELIFX x", "i: SCHEMA a TAG b GEO"),
        ("FT.ALIASUPDATE y i", "i: SCHEMA a TAG b GEO, y: ALIAS i"),
        ("FT._DROPINDEXIFX y DD", ""),
    ] {
        let args: Vec<Bytes> = command.split(' ').map(Bytes::from).collect();
        IndexChange::of_command(&args).unwrap().apply_to(&mut indexes);
        let all: Vec<String> =
            indexes.iter().map(|(name, words)| format!("{name}: {}", words.join(" "))).collect();
        assert_eq!(all.join(", "), expected, "{command}");
    }
}

#[test]
fn the_changes_between_two_sets_of_definitions_travel_in_pings() {
    let sets = [
        &[][..],
        &[("a", "SCHEMA n TAG"), ("live", "ALIAS a")],
        &[("a", "SCHEMA n TAG m TAG"), ("live", "ALIAS a"), ("z", "SCHEMA t TEXT")],
        &[("a", "ALIAS z"), ("live", "ALIAS z"), ("z", "SCHEMA t TEXT")],
    ];
    let owned = |set: &[(&str, &str)]| -> IndexDefinitions {
        set.iter().map(|(name, line)| ((*name).into(), texts(line))).collect()
    };
    for (before, after) in sets.into_iter().flat_map(|before| sets.map(|after| (before, after))) {
        let mut indexes = owned(before);
        let changes = IndexChange::between(&indexes, &owned(after));
        assert_eq!(changes.is_empty(), before == after);
        for change in changes {
            IndexChange::of_command(&change.to_ping().unwrap()).unwrap().apply_to(&mut indexes);
        }
        assert_eq!(indexes, owned(after));
    }
    assert_eq!(IndexChange::of_command(&["PING".into(), "hello".into()]), None);
}

#[test]
fn a_shape_has_a_coordinate_system_only_in_newer_encodings() {
    for (version, coordinates) in [(21, ""), (23, "0")] {
        let index = format!("1 1 map 0 1 area 0 32 0 0 {coordinates} HASH 0 0 0 0 0 1.0 0 0 0");
        let definition = "ON HASH PREFIX 0 SCORE 1 LANGUAGE english SCHEMA area AS area GEOSHAPE";
        assert_eq!(search_module::definitions(version, &tokens(&index)), [define("map", definition)]);
    }
}

#[test]
fn only_dictionaries_that_exist_are_reported() {
    assert_eq!(search_module::dictionaries(&tokens("2 0")), []);
    assert_eq!(search_module::dictionaries(&tokens("2 1 words 0")).len(), 1);
}

#[test]
fn a_quoted_command_keeps_its_words_apart() {
    assert_eq!(
        quote_command(&["FT.CREATE", "", "a b", "it's", "$.t[*]"]),
        r#"FT.CREATE "" "a b" "it\'s" $.t[*]"#
    );
}
