//! Case-insensitive glob matching for the names of configuration parameters and commands.
//!
//! These names are lowercase, so lowercasing the pattern is enough to ignore case.

/// Returns true if `pattern` matches all of `name`, which must be lowercase.
pub(crate) fn matches(pattern: &[u8], name: &str) -> bool {
    predis_resp::glob_matches(&pattern.to_ascii_lowercase(), name.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn patterns_match_whole_names() {
        for (pattern, name, expected) in [
            ("*", "maxmemory", true),
            ("", "maxmemory", false),
            ("maxmemory", "maxmemory", true),
            ("MaxMemory*", "maxmemory-policy", true),
            ("maxmemory", "maxmemory-policy", false),
            ("*mem*ol*y", "maxmemory-policy", true),
            ("max?emory", "maxmemory", true),
            ("[a-m]ax*", "maxclients", true),
            ("[^a-m]ax*", "maxclients", false),
            (r"max\memory", "maxmemory", true),
            ("get[", "get", false),
            ("client|*", "client|id", true),
        ] {
            assert_eq!(matches(pattern.as_bytes(), name), expected, "{pattern} {name}");
        }
        // A matcher that backtracks exponentially would never finish this case.
        let long = "a".repeat(5_000);
        assert!(!matches("*a".repeat(1_000).as_bytes(), &(long + "b")));
    }
}
