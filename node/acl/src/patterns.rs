//! The key patterns and channel patterns of a selector.

use crate::RuleError;
use predis_resp::{KeyFlag, glob_matches};

/// The kinds of access that a pattern grants, or that a command needs. A command that only checks whether a key exists needs
/// neither kind, but still needs a pattern that matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Access(u8);

impl Access {
    pub(crate) const ANY: Access = Access(0);
    pub(crate) const READ: Access = Access(1);
    pub(crate) const WRITE: Access = Access(2);
    pub(crate) const BOTH: Access = Access(3);

    /// Returns the access that a command needs to a key with these flags.
    #[inline]
    pub(crate) fn needed_for(flags: &[KeyFlag]) -> Access {
        flags.iter().fold(Access::ANY, |access, flag| match flag {
            KeyFlag::Access => access.with(Access::READ),
            KeyFlag::Insert | KeyFlag::Update | KeyFlag::Delete => access.with(Access::WRITE),
            _ => access,
        })
    }

    pub(crate) fn with(self, other: Access) -> Access {
        Access(self.0 | other.0)
    }

    pub(crate) fn includes(self, other: Access) -> bool {
        self.0 & other.0 == other.0
    }
}

/// A glob pattern with the access that it grants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pattern {
    pub(crate) text: Vec<u8>,
    pub(crate) access: Access,
    /// The length of the part before the first special character.
    literal_len: usize,
    /// The first eight bytes of that part, and the mask that selects as many bytes of a name. Comparing them rules out most
    /// patterns in two instructions.
    head: u64,
    head_mask: u64,
}

/// Returns the first eight bytes of a name, padded with zeros.
#[inline]
fn head_of(name: &[u8]) -> u64 {
    match name.first_chunk() {
        Some(head) => u64::from_le_bytes(*head),
        None => name.iter().rev().fold(0, |head, byte| head << 8 | u64::from(*byte)),
    }
}

/// Returns true if `text` has a byte that would end a word in an ACL file.
pub(crate) fn has_blank(text: &[u8]) -> bool {
    text.iter().any(|byte| matches!(byte, 0 | b' ' | b'\t'..=b'\r'))
}

impl Pattern {
    fn new(text: &[u8], access: Access) -> Pattern {
        let literal_len = text.iter().take_while(|byte| !b"*?[\\".contains(byte)).count();
        let head_len = literal_len.min(8);
        Pattern {
            text: text.to_vec(),
            access,
            literal_len,
            head: head_of(&text[..head_len]),
            head_mask: head_of(&[0xff; 8][..head_len]),
        }
    }

    /// Returns true if the pattern is a literal prefix and a star.
    fn is_prefix(&self) -> bool {
        self.text[self.literal_len..] == *b"*"
    }

    fn matches(&self, name: &[u8]) -> bool {
        let literal = &self.text[..self.literal_len];
        // Patterns often have a long beginning in common, so the end of the literal part is the best next test.
        literal.last().is_none_or(|last| name.get(literal.len() - 1) == Some(last))
            && name.starts_with(literal)
            && (self.is_prefix() && !name.is_empty() || glob_matches(&self.text, name))
    }
}

/// The keys or the channels that a selector allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Patterns {
    /// `allkeys` or `allchannels`.
    All,
    Only(Vec<Pattern>),
}

impl Patterns {
    pub(crate) const NONE: Patterns = Patterns::Only(Vec::new());

    /// Adds a pattern, or more access to an equal one. Returns `if_all` if all names are allowed already.
    pub(crate) fn add(&mut self, text: &[u8], access: Access, if_all: RuleError) -> Result<(), RuleError> {
        let Patterns::Only(patterns) = self else { return Err(if_all) };
        if has_blank(text) {
            return Err(RuleError::Syntax);
        }
        match patterns.iter_mut().find(|pattern| pattern.text == text) {
            Some(pattern) => pattern.access = pattern.access.with(access),
            None => patterns.push(Pattern::new(text, access)),
        }
        // `%RW~*` is shown as `~*`, so it has to mean the same when it is read back.
        if patterns.iter().any(|pattern| pattern.text == b"*" && pattern.access == Access::BOTH) {
            *self = Patterns::All;
        }
        Ok(())
    }

    /// Returns true if one pattern matches `name` and grants `access`.
    #[inline]
    pub(crate) fn allows(&self, name: &[u8], access: Access) -> bool {
        let head = head_of(name);
        self.any(|pattern| {
            head & pattern.head_mask == pattern.head
                && pattern.access.includes(access)
                && pattern.matches(name)
        })
    }

    /// Returns true if one pattern grants `access` to every name that begins with `prefix`.
    pub(crate) fn allows_prefix(&self, prefix: &[u8], access: Access) -> bool {
        self.any(|pattern| {
            pattern.is_prefix()
                && pattern.access.includes(access)
                && prefix.starts_with(&pattern.text[..pattern.literal_len])
        })
    }

    /// Returns true if `text` is itself one of the patterns, and grants `access`.
    pub(crate) fn contains(&self, text: &[u8], access: Access) -> bool {
        self.any(|pattern| pattern.text == text && pattern.access.includes(access))
    }

    /// Returns true if `other` allows all names, or has each of these patterns.
    pub(crate) fn is_within(&self, other: &Patterns) -> bool {
        match self {
            Patterns::All => *other == Patterns::All,
            Patterns::Only(patterns) => patterns.iter().all(|own| other.contains(&own.text, own.access)),
        }
    }

    #[inline]
    fn any(&self, grants: impl Fn(&Pattern) -> bool) -> bool {
        match self {
            Patterns::All => true,
            Patterns::Only(patterns) => patterns.iter().any(grants),
        }
    }
}
