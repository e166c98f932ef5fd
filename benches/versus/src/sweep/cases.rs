//! The cases of the sweep, as `cases.txt` lists them.

use bytes::Bytes;
use predis_resp::{CommandSpec, lookup};

use super::data::Content;

/// Some commands that are measured together.
pub(super) struct Case {
    pub(super) line: &'static str,
    commands: Vec<Vec<&'static str>>,
}

/// What the placeholders of one execution stand for.
pub(super) struct Values<'a> {
    pub(super) number: usize,
    pub(super) next: u64,
    pub(super) value: &'a Bytes,
    pub(super) dump: &'a Bytes,
    pub(super) sha: &'a Bytes,
}

pub(super) fn all() -> Vec<Case> {
    let lines = include_str!("cases.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let parse = |line: &'static str| line.split("; ").map(|command| command.split(' ').collect()).collect();
    lines.map(|line| Case { line, commands: parse(line) }).collect()
}

impl Case {
    pub(super) fn name(&self) -> String {
        self.commands[0][0].to_ascii_lowercase()
    }

    pub(super) fn specs(&self) -> impl Iterator<Item = &'static CommandSpec> {
        self.commands.iter().filter_map(|words| lookup(words).ok())
    }

    /// Returns true if replicas have anything to do.
    pub(super) fn writes(&self) -> bool {
        self.specs().any(|spec| spec.may_write())
    }

    /// Returns the arguments of each command.
    pub(super) fn expand<'a>(&'a self, values: &'a Values<'_>) -> impl Iterator<Item = Vec<Bytes>> + 'a {
        let expand = |word: &&'static str| match *word {
            "$value" => values.value.clone(),
            "$dump" => values.dump.clone(),
            "$sha" => values.sha.clone(),
            word if word.contains('$') => word
                .replace("$next", &values.next.to_string())
                .replace("$member", &Content::Text.element(values.number))
                .replace("$id", &Content::Numbers.element(values.number))
                .replace("$n", &values.number.to_string())
                .into(),
            word => word.into(),
        };
        self.commands.iter().map(move |words| words.iter().map(expand).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_resp::commands;

    /// The commands on keys that one connection to one server with its default settings cannot repeat.
    const UNMEASURED: [&str; 4] = ["migrate", "object|freq", "ssubscribe", "sunsubscribe"];

    #[test]
    fn every_command_on_keys_has_a_case() {
        let cases = all();
        let covered: Vec<&str> = cases.iter().flat_map(Case::specs).map(|spec| spec.name).collect();
        let specs = commands().flat_map(|spec| std::iter::once(spec).chain(spec.subcommands));
        // Clients cannot see the commands between nodes, and those for tensors need a GPU.
        let is_for_clients = |name: &&str| !name.starts_with("partition|") && !name.starts_with("predis.");
        let names = specs.filter(|spec| spec.has_keys()).map(|spec| spec.name).filter(is_for_clients);
        let mut missing: Vec<&str> = names.filter(|name| !covered.contains(name)).collect();
        missing.sort_unstable();
        assert_eq!(missing, UNMEASURED, "add a case to benches/versus/src/sweep/cases.txt");
    }

    #[test]
    fn every_case_has_known_commands_with_enough_arguments() {
        for case in all() {
            for words in &case.commands {
                assert!(
                    lookup(words).is_ok_and(|spec| spec.check_arity(words.len()).is_ok()),
                    "{}",
                    case.line
                );
            }
        }
    }
}
