//! Case-insensitive glob matching for the names of configuration parameters and commands.
//!
//! These names are lowercase, so lowercasing the pattern is enough to ignore case.

/// A pattern in lowercase.
pub(crate) struct Pattern {
    text: Vec<u8>,
    /// Whether it has no special characters, so that it matches only itself.
    is_literal: bool,
}

impl Pattern {
    pub(crate) fn new(pattern: &[u8]) -> Pattern {
        let is_literal = !pattern.iter().any(|byte| b"*?[\\".contains(byte));
        Pattern { text: pattern.to_ascii_lowercase(), is_literal }
    }

    /// Returns true if the pattern matches all of `name`, which must be lowercase.
    #[inline]
    pub(crate) fn matches(&self, name: &str) -> bool {
        let name = name.as_bytes();
        if self.is_literal { self.text == name } else { predis_resp::glob_matches(&self.text, name) }
    }
}

#[cfg(test)]
mod tests {
    use super::Pattern;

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
            assert_eq!(Pattern::new(pattern.as_bytes()).matches(name), expected, "{pattern} {name}");
        }
        // A matcher that backtracks exponentially would never finish this case.
        let long = "a".repeat(5_000);
        assert!(!Pattern::new("*a".repeat(1_000).as_bytes()).matches(&(long + "b")));
    }
}
