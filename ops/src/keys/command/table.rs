//! The command table, for completion and hints.

use super::rules;
use crate::web::access::Viewer;
use axum::Json;
use predis_resp::CommandSpec;
use serde::Serialize;

/// An element of the reply of `/api/keys/commands`.
#[derive(Serialize)]
pub(in crate::keys) struct CommandHelp {
    name: String,
    /// The required arguments, as far as the table knows them.
    arguments: String,
    summary: &'static str,
    complexity: &'static str,
    /// The lowest role that may execute the command.
    role: &'static str,
    /// Why the command does not work in the console.
    unsupported: Option<&'static str>,
}

/// Handles `GET /api/keys/commands`.
pub(in crate::keys) async fn table(_viewer: Viewer) -> Json<Vec<CommandHelp>> {
    // A container such as CONFIG is listed only if it can be called without a subcommand.
    let callable =
        predis_resp::commands().filter(|spec| spec.subcommands.is_empty() || spec.check_arity(1).is_ok());
    let subcommands = predis_resp::commands().flat_map(|spec| spec.subcommands);
    let help = |spec: &'static CommandSpec| CommandHelp {
        name: rules::display_name(spec),
        arguments: arguments(spec),
        summary: spec.summary,
        complexity: spec.complexity,
        role: spec.role.name(),
        unsupported: rules::unsupported(spec),
    };
    let mut table: Vec<CommandHelp> = callable.chain(subcommands).map(help).collect();
    table.sort_by(|left, right| left.name.cmp(&right.name));
    Json(table)
}

/// Derives a command's arguments from its arity and the positions of its keys.
fn arguments(spec: &CommandSpec) -> String {
    let required = spec.arity.unsigned_abs() as usize;
    let keys = spec.keys;
    let last_key = if keys.last < 0 { required.saturating_add_signed(keys.last) } else { keys.last as usize };
    let is_key = |index: usize| {
        keys.first > 0
            && (keys.first..=last_key).contains(&index)
            && (index - keys.first).is_multiple_of(keys.step)
    };
    let name_words = spec.name.split('|').count();
    let mut words: Vec<&str> =
        (name_words..required).map(|index| if is_key(index) { "key" } else { "arg" }).collect();
    if spec.arity < 0 {
        match keys.last {
            -1 if keys.step == 2 => words.push("[key arg ...]"),
            ..0 => words.insert(last_key + 1 - name_words, "[key ...]"),
            _ => words.push("[arg ...]"),
        }
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_follow_the_arity_and_the_keys() {
        for (name, expected) in [
            ("get", "key"),
            ("set", "key arg [arg ...]"),
            ("mget", "key [key ...]"),
            ("mset", "key arg [key arg ...]"),
            ("rename", "key key"),
            ("blpop", "key [key ...] arg"),
            ("memory|usage", "key [arg ...]"),
            ("dbsize", ""),
        ] {
            assert_eq!(arguments(predis_resp::find(name.as_bytes()).unwrap()), expected, "{name}");
        }
    }

    #[test]
    fn every_command_with_fixed_keys_shows_one() {
        for spec in predis_resp::commands().chain(predis_resp::commands().flat_map(|spec| spec.subcommands)) {
            assert_eq!(arguments(spec).contains("key"), spec.keys.first > 0, "{}", spec.name);
        }
    }
}
