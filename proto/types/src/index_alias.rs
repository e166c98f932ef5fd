//! An alias of a search index is stored as an index whose definition is `ALIAS name`, so it goes wherever definitions go.

const KEYWORD: &str = "ALIAS";

/// Returns the definition of an alias for `index`.
pub fn definition(index: &str) -> Vec<String> {
    vec![KEYWORD.to_owned(), index.to_owned()]
}

/// Returns the index that a definition stands for, if it is that of an alias.
pub fn target(definition: &[String]) -> Option<&str> {
    match definition {
        [keyword, index] if keyword == KEYWORD => Some(index),
        _ => None,
    }
}
