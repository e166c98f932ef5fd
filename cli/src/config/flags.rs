//! Turns the settings into command-line flags. Values are collected as strings and validated later, by
//! [`super::rules`].

use super::fields::{Field, Kind, Name, fields};
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use serde_json::Value;
use std::collections::BTreeMap;

/// The flags that were given, by the key of the name that was used.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Flags(pub(crate) BTreeMap<&'static str, String>);

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Flags, clap::Error> {
        let mut flags = Flags::default();
        flags.update_from_arg_matches(matches)?;
        Ok(flags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for name in fields().iter().flat_map(Field::names) {
            if let Some(given) = matches.get_many::<String>(&name.key) {
                self.0.insert(&name.key, given.cloned().collect::<Vec<_>>().join(","));
            }
        }
        Ok(())
    }
}

impl Args for Flags {
    fn augment_args(mut command: Command) -> Command {
        for field in fields() {
            let default = match &field.default {
                None | Some(Value::Bool(_)) => String::new(),
                Some(Value::String(text)) if text.is_empty() => String::new(),
                Some(Value::String(text)) => format!(" [default: {text}]"),
                Some(value) => format!(" [default: {value}]"),
            };
            let choices = match &field.kind {
                Kind::Choice(choices) => format!(" [possible values: {}]", choices.join(", ")),
                _ => String::new(),
            };
            let meaning = field.row.summary.trim_end_matches('.');
            let mut help = format!("{meaning}{default}{choices} [env: {}]", field.name.variable);
            if let Some(alias) = &field.alias {
                help += &format!(" [alias: --{}] [env: {}]", alias.flag, alias.variable);
                // A separate argument rather than a clap alias, so that errors can name the flag that was used.
                command = command.arg(arg(field, alias).hide(true).conflicts_with(&*field.name.key));
            }
            command = command.arg(arg(field, &field.name).help(help));
        }
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

/// Builds the flag for one name of a setting.
fn arg(field: &'static Field, name: &'static Name) -> Arg {
    let arg = Arg::new(&*name.key).long(&*name.flag);
    match field.kind {
        Kind::Switch => arg
            .value_name("BOOL")
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true")
            .hide_possible_values(true),
        Kind::List => arg.action(ArgAction::Append).value_name(field.value_name.unwrap_or("LIST")),
        _ => arg.value_name(field.value_name.unwrap_or("VALUE")),
    }
}
