//! Applies the edit of a user's line to a user whom a command has changed meanwhile.
//!
//! ```text
//! the line that was loaded (base) --edit of the file--> the new line
//!                                 '--ACL SETUSER------> the current user
//! ```
//! A part that the edit leaves alone stays as it is now. An edited part is taken from the line, without what the command has removed.
//! So both sides' revocations hold.

use crate::commands::CommandRules;
use crate::patterns::Patterns;
use crate::{Definition, Selector};

/// The three versions of one part of a user.
#[derive(Clone, Copy)]
pub(crate) struct Versions<'a, T> {
    pub(crate) base: &'a T,
    pub(crate) line: &'a T,
    pub(crate) current: &'a T,
}

impl<'a, T> Versions<'a, T> {
    fn part<U>(&self, of: impl Fn(&'a T) -> &'a U) -> Versions<'a, U> {
        Versions { base: of(self.base), line: of(self.line), current: of(self.current) }
    }
}

impl<T: Clone + PartialEq> Versions<'_, T> {
    /// Returns the part that only one side has changed, and otherwise the result of `combine`.
    fn choose(&self, combine: impl FnOnce(&Self) -> T) -> T {
        if self.line == self.base {
            self.current.clone()
        } else if self.current == self.base {
            self.line.clone()
        } else {
            combine(self)
        }
    }
}

/// Returns the user after the edit.
pub(crate) fn merge(user: Versions<'_, Definition>) -> Definition {
    let root = user.part(Definition::root);
    let root = Selector {
        commands: root.part(|root| &root.commands).choose(combine_commands),
        keys: root.part(|root| &root.keys).choose(combine_patterns),
        channels: root.part(|root| &root.channels).choose(combine_patterns),
    };
    let [base, line, current] =
        [user.base, user.line, user.current].map(|one| one.other_selectors().to_vec());
    let others = Versions { base: &base, line: &line, current: &current }.choose(combine_lists);

    let mut merged = user.line.clone();
    merged.selectors = [vec![root], others].concat();
    // If both sides have changed a flag, they agree.
    merged.is_enabled = user.part(|one| &one.is_enabled).choose(|flag| *flag.line);
    merged.passwords = user.part(|one| &one.passwords).choose(combine_lists);
    merged.nopass = user.part(|one| &one.nopass).choose(|flag| *flag.line) && merged.passwords.is_empty();
    merged
}

fn combine_lists<T: Clone + PartialEq>(list: &Versions<'_, Vec<T>>) -> Vec<T> {
    let is_kept = |item: &&T| !list.base.contains(item) || list.current.contains(item);
    list.line.iter().filter(is_kept).cloned().collect()
}

fn combine_commands(rules: &Versions<'_, CommandRules>) -> CommandRules {
    let mut combined = rules.line.clone();
    for spec in rules.base.beyond(rules.current).filter(|spec| rules.line.contains(spec.id)) {
        combined.apply(false, spec.name.as_bytes()).expect("the name is from the command table");
    }
    combined
}

fn combine_patterns(patterns: &Versions<'_, Patterns>) -> Patterns {
    let Patterns::Only(line) = patterns.line else { return Patterns::All };
    let kept = line.iter().filter(|pattern| {
        let is_in = |other: &Patterns| other.contains(&pattern.text, pattern.access);
        !is_in(patterns.base) || is_in(patterns.current)
    });
    Patterns::Only(kept.cloned().collect())
}
