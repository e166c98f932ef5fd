//! The syntax of a command's arguments, which COMMAND DOCS describes and clients show as hints.
//!
//! The command table has it as one line of text:
//!
//! | notation | meaning |
//! |---|---|
//! | `NX`, `$` | a token that is sent as it is |
//! | `member`, `count:integer` | a value, with its type. The names `key` and `pattern` are types too; the default is `string`. |
//! | `EX seconds:integer` | a value or group that a token introduces |
//! | `<a b>`, `<A \| B>` | a group; a choice |
//! | `[a b]`, `[A \| B]` | the same, but optional |
//! | `key...`, `<a b>...` | one or more. In `<GET pattern>...`, the token is repeated too. |

use crate::{CommandSpec, Reply};

#[derive(Debug)]
enum Kind {
    Token(&'static str),
    Value { name: &'static str, type_name: &'static str },
    Block(Vec<Argument>),
    OneOf(Vec<Argument>),
}

#[derive(Debug)]
struct Argument {
    kind: Kind,
    /// The token that precedes it.
    token: Option<&'static str>,
    is_optional: bool,
    is_multiple: bool,
    repeats_token: bool,
}

impl From<Kind> for Argument {
    fn from(kind: Kind) -> Argument {
        Argument { kind, token: None, is_optional: false, is_multiple: false, repeats_token: false }
    }
}

impl CommandSpec {
    /// Returns the arguments as Redis's manual writes them, such as `key [NX | XX] member [member ...]`.
    pub fn usage(&self) -> String {
        join(&self.arguments(), " ")
    }

    /// Returns the `arguments` of COMMAND DOCS, or `None` if the command has none.
    pub(crate) fn arguments_reply(&self) -> Option<Reply> {
        let mut key_specs = 0..self.key_ranges.iter().flatten().count();
        (!self.syntax.is_empty()).then(|| describe_all(&self.arguments(), &mut key_specs))
    }

    fn arguments(&self) -> Vec<Argument> {
        let mut rest = self.syntax;
        let arguments = parse_sequence(&mut rest);
        debug_assert!(rest.is_empty(), "the syntax of {} is unbalanced at `{rest}`", self.name);
        arguments
    }
}

/// Removes `prefix` and the spaces before it from `rest`. Returns false if it is not there.
fn skip(rest: &mut &'static str, prefix: &str) -> bool {
    *rest = rest.trim_start();
    rest.strip_prefix(prefix).map(|after| *rest = after).is_some()
}

/// Parses arguments up to a `|`, a closing bracket or the end.
fn parse_sequence(rest: &mut &'static str) -> Vec<Argument> {
    let mut sequence: Vec<Argument> = Vec::new();
    while let Some(mut argument) = parse_argument(rest) {
        let takes_token =
            !argument.is_optional && argument.token.is_none() && !matches!(argument.kind, Kind::Token(_));
        if takes_token
            && let Some(&Argument { kind: Kind::Token(token), is_optional: false, .. }) = sequence.last()
        {
            sequence.pop();
            argument.token = Some(token);
        }
        sequence.push(argument);
    }
    sequence
}

fn parse_argument(rest: &mut &'static str) -> Option<Argument> {
    let mut argument = if skip(rest, "<") {
        parse_group(rest, ">")
    } else if skip(rest, "[") {
        Argument { is_optional: true, ..parse_group(rest, "]") }
    } else {
        let (word, after) = rest.split_at(rest.find([' ', '|', '>', ']', '.']).unwrap_or(rest.len()));
        *rest = after;
        Argument::from(parse_word(word)?)
    };
    if skip(rest, "...") {
        argument.is_multiple = true;
        argument.repeats_token = argument.token.is_some();
    }
    Some(argument)
}

fn parse_word(word: &'static str) -> Option<Kind> {
    let implied_type = if matches!(word, "key" | "pattern") { word } else { "string" };
    let (name, type_name) = word.split_once(':').unwrap_or((word, implied_type));
    Some(if word.chars().next()?.is_ascii_lowercase() {
        Kind::Value { name, type_name }
    } else {
        Kind::Token(word)
    })
}

/// Parses what follows an opening bracket, including the closing one.
fn parse_group(rest: &mut &'static str, closing: &str) -> Argument {
    let mut choices = vec![wrap(parse_sequence(rest), Kind::Block)];
    while skip(rest, "|") {
        choices.push(wrap(parse_sequence(rest), Kind::Block));
    }
    let is_closed = skip(rest, closing);
    debug_assert!(is_closed, "`{closing}` is missing before `{rest}`");
    wrap(choices, Kind::OneOf)
}

/// Returns the only one of `arguments`, or else a group of them.
fn wrap(mut arguments: Vec<Argument>, group: fn(Vec<Argument>) -> Kind) -> Argument {
    if arguments.len() == 1 { arguments.remove(0) } else { group(arguments).into() }
}

fn join(arguments: &[Argument], separator: &str) -> String {
    arguments.iter().map(Argument::usage).collect::<Vec<_>>().join(separator)
}

/// `key_specs` holds the indexes of the key specifications that no argument has referred to yet.
fn describe_all(arguments: &[Argument], key_specs: &mut std::ops::Range<usize>) -> Reply {
    Reply::Array(arguments.iter().map(|argument| argument.describe(key_specs)).collect())
}

impl Argument {
    fn usage(&self) -> String {
        let is_bracketed = self.is_optional && self.token.is_none() && !self.is_multiple;
        let body = match &self.kind {
            Kind::Token(word) | Kind::Value { name: word, .. } => (*word).to_owned(),
            Kind::Block(arguments) => join(arguments, " "),
            Kind::OneOf(choices) if is_bracketed => join(choices, " | "),
            Kind::OneOf(choices) => format!("<{}>", join(choices, " | ")),
        };
        let mut usage = self.token.map_or_else(|| body.clone(), |token| format!("{token} {body}"));
        if self.is_multiple {
            usage = format!("{usage} [{} ...]", if self.repeats_token { &usage } else { &body });
        }
        if self.is_optional { format!("[{usage}]") } else { usage }
    }

    fn name(&self) -> String {
        match (&self.kind, self.token) {
            (Kind::Value { name, .. }, _) => (*name).to_owned(),
            (&Kind::Token(token), _) | (_, Some(token)) => token.to_ascii_lowercase(),
            (Kind::Block(arguments), None) => {
                arguments.iter().map(Argument::name).collect::<Vec<_>>().join("-")
            }
            (Kind::OneOf(choices), None) => {
                choices.iter().map(Argument::name).collect::<Vec<_>>().join("-or-")
            }
        }
    }

    fn describe(&self, key_specs: &mut std::ops::Range<usize>) -> Reply {
        let (type_name, token) = match self.kind {
            // MIGRATE takes an empty string in place of its key.
            Kind::Token(token) => ("pure-token", Some(token.trim_matches('"'))),
            Kind::Value { type_name, .. } => (type_name, self.token),
            Kind::Block(_) => ("block", self.token),
            Kind::OneOf(_) => ("oneof", self.token),
        };
        let mut facts = vec![("name", Reply::bulk(self.name())), ("type", Reply::text(type_name))];
        if let Kind::Value { name, .. } = self.kind {
            facts.push(("display_text", Reply::text(name)));
        }
        if type_name == "key" {
            facts.extend(key_specs.next().map(|index| ("key_spec_index", Reply::Integer(index as i64))));
        }
        facts.extend(token.map(|token| ("token", Reply::text(token))));
        let flags = [
            ("optional", self.is_optional),
            ("multiple", self.is_multiple),
            ("multiple_token", self.repeats_token),
        ];
        let flags: Vec<Reply> =
            flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| Reply::simple(flag)).collect();
        if !flags.is_empty() {
            facts.push(("flags", Reply::Set(flags)));
        }
        if let Kind::Block(arguments) | Kind::OneOf(arguments) = &self.kind {
            facts.push(("arguments", describe_all(arguments, key_specs)));
        }
        Reply::map(facts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{commands, find};

    /// Returns the lowest number of words that an argument takes.
    fn min_words(argument: &Argument) -> usize {
        let words = match &argument.kind {
            Kind::Token(_) | Kind::Value { .. } => 1,
            Kind::Block(arguments) => arguments.iter().map(min_words).sum(),
            Kind::OneOf(choices) => choices.iter().map(min_words).min().unwrap(),
        };
        if argument.is_optional { 0 } else { words + usize::from(argument.token.is_some()) }
    }

    #[test]
    fn the_required_arguments_of_every_command_agree_with_its_arity() {
        let all = commands().flat_map(|spec| std::iter::once(spec).chain(spec.subcommands));
        for spec in all.filter(|spec| spec.subcommands.is_empty()) {
            let words = spec.name.split('|').count() + spec.arguments().iter().map(min_words).sum::<usize>();
            assert!(spec.check_arity(words).is_ok(), "{} {}", spec.name, spec.usage());
            assert!(spec.arity < 0 || !spec.usage().contains('['), "{} has optional arguments", spec.name);
        }
    }

    #[test]
    fn usage_is_written_as_in_the_manual_of_redis() {
        for (name, expected) in [
            ("dbsize", ""),
            ("mset", "key value [key value ...]"),
            ("zadd", "key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]"),
            ("linsert", "key <BEFORE | AFTER> pivot element"),
            ("hpersist", "key FIELDS numfields field [field ...]"),
            ("bitfield_ro", "key [GET encoding offset [GET encoding offset ...]]"),
            ("bitpos", "key bit [start [end [BYTE | BIT]]]"),
            ("replicaof", "<host port | NO ONE>"),
        ] {
            assert_eq!(find(name.as_bytes()).unwrap().usage(), expected);
        }
    }
}
