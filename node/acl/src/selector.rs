//! A selector: command rules, key patterns and channel patterns that together allow a command or do not.

use crate::commands::CommandRules;
use crate::patterns::{Access, Pattern, Patterns};
use crate::{ChannelDefault, RuleError};
use predis_meta::Acl;
use predis_resp::{CommandId, CommandSpec, Flag, Role};
use predis_types::Database;

/// Why a selector does not allow a command. If none does, the greatest reason is reported, as in Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mismatch {
    Command,
    /// The argument at this index names keys that the selector does not allow.
    Key(usize),
    /// The argument at this index is a channel or a pattern that the selector does not allow.
    Channel(usize),
    /// This option of SORT reads keys by a pattern, and the selector does not allow reading all keys.
    SortOption(&'static str),
}

/// A set of permissions. A user has a root selector, and may have more in parentheses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    pub(crate) commands: CommandRules,
    pub(crate) keys: Patterns,
    pub(crate) channels: Patterns,
}

impl Selector {
    /// Returns the selector of a new user.
    pub(crate) fn new(channels: ChannelDefault) -> Selector {
        Selector {
            commands: CommandRules::uniform(false),
            keys: Patterns::NONE,
            channels: if channels == ChannelDefault::All { Patterns::All } else { Patterns::NONE },
        }
    }

    /// Returns the selector with the commands of a role, on all keys and channels.
    pub(crate) fn of_role(role: Role) -> Selector {
        Selector { commands: CommandRules::of_role(role), keys: Patterns::All, channels: Patterns::All }
    }

    /// Returns the selectors of a stored user. There is at least one.
    pub(crate) fn from_stored(acl: Option<&Acl>, role: Role) -> Vec<Selector> {
        let Some(acl) = acl else { return vec![Selector::of_role(role)] };
        let read = |words: &Vec<String>| {
            let mut selector = Selector::new(ChannelDefault::None);
            for word in words {
                // A newer release may have stored the name of a command that this one lacks. Such a rule changes nothing here.
                let _ = selector.apply(&word.chars().map(|byte| byte as u8).collect::<Vec<u8>>());
            }
            selector
        };
        let mut selectors: Vec<Selector> = acl.selectors.iter().map(read).collect();
        if selectors.is_empty() {
            selectors.push(Selector::new(ChannelDefault::None));
        }
        if acl.has_role_commands {
            selectors[0].commands = CommandRules::of_role(role);
        }
        selectors
    }

    /// Returns the rules in the form of [`Acl::selectors`].
    pub(crate) fn to_stored(&self) -> Vec<String> {
        self.words().iter().map(|word| word.iter().copied().map(char::from).collect()).collect()
    }

    /// Applies one rule for commands, keys or channels.
    pub(crate) fn apply(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        match (&rule.to_ascii_lowercase()[..], rule) {
            (b"allkeys" | b"~*", _) => self.keys = Patterns::All,
            (b"resetkeys", _) => self.keys = Patterns::NONE,
            (b"allchannels" | b"&*", _) => self.channels = Patterns::All,
            (b"resetchannels", _) => self.channels = Patterns::NONE,
            (b"allcommands", _) => self.commands = CommandRules::uniform(true),
            (b"nocommands", _) => self.commands = CommandRules::uniform(false),
            // Valkey writes this for a user who may use every database, as every user of Predis may.
            (b"alldbs", _) => {}
            (_, [b'+', name @ ..]) => self.commands.apply(true, name)?,
            (_, [b'-', name @ ..]) => self.commands.apply(false, name)?,
            (_, [b'&', text @ ..]) => {
                self.channels.add(text, Access::BOTH, RuleError::PatternAfterAllChannels)?
            }
            (_, [b'~' | b'%', ..]) if self.keys == Patterns::All => {
                return Err(RuleError::PatternAfterAllKeys);
            }
            (_, [b'~' | b'%', ..]) => {
                let (access, text) = parse_key_pattern(rule).ok_or(RuleError::Syntax)?;
                self.keys.add(text, access, RuleError::PatternAfterAllKeys)?;
            }
            _ => return Err(RuleError::Syntax),
        }
        Ok(())
    }

    /// Returns true if the selector allows everything.
    pub(crate) fn allows_all(&self) -> bool {
        self.commands.allows_all() && self.has_all_keys_and_channels()
    }

    pub(crate) fn has_all_keys_and_channels(&self) -> bool {
        self.keys == Patterns::All && self.channels == Patterns::All
    }

    /// Returns true only if `other` allows everything that this selector allows. Patterns are compared as text, so the result
    /// may be false although it does.
    pub(crate) fn is_within(&self, other: &Selector) -> bool {
        self.commands.is_within(&other.commands)
            && self.keys.is_within(&other.keys)
            && self.channels.is_within(&other.channels)
    }

    /// Checks a command whose arity is valid.
    #[inline]
    pub(crate) fn check<A: AsRef<[u8]>>(&self, spec: &CommandSpec, args: &[A]) -> Result<(), Mismatch> {
        if !self.commands.allows(spec.id, args) && !spec.flags.contains(Flag::NoAuth) {
            return Err(Mismatch::Command);
        }
        if spec.flags.contains(Flag::Pubsub) {
            self.check_channels(spec.id, args)
        } else if matches!(self.keys, Patterns::All) {
            Ok(())
        } else {
            let is_denied = |index: &usize| {
                let access = Access::needed_for(spec.flags_of_key(args, *index));
                !self.keys.allows(args[*index].as_ref(), access)
            };
            spec.keys_of(args).find(is_denied).map_or(Ok(()), |index| Err(Mismatch::Key(index)))?;
            self.check_undeclared_keys(spec.id, args)
        }
    }

    /// Checks the keys that a command reaches although the command table does not list them as its keys.
    fn check_undeclared_keys<A: AsRef<[u8]>>(&self, id: CommandId, args: &[A]) -> Result<(), Mismatch> {
        use CommandId::*;
        let require = |prefix: &[u8], access, index| {
            self.keys.allows_prefix(prefix, access).then_some(()).ok_or(Mismatch::Key(index))
        };
        match id {
            Sort | SortRo if !self.keys.allows_prefix(b"", Access::READ) => {
                sort_option_with_pattern(args).map_or(Ok(()), |option| Err(Mismatch::SortOption(option)))
            }
            PredisLookup => require(b"", Access::READ, 0),
            PredisPut => require(b"", Access::WRITE, 0),
            PredisLookupids => require(args[1].as_ref(), Access::READ, 1),
            PredisContainsids => require(args[1].as_ref(), Access::ANY, 1),
            PredisPutids => require(args[1].as_ref(), Access::WRITE, 1),
            PartitionWatch => {
                let is_denied =
                    |index: &usize| !self.keys.allows(Database::split(args[*index].as_ref()).1, Access::ANY);
                (3..args.len()).find(is_denied).map_or(Ok(()), |index| Err(Mismatch::Key(index)))
            }
            _ => Ok(()),
        }
    }

    fn check_channels<A: AsRef<[u8]>>(&self, id: CommandId, args: &[A]) -> Result<(), Mismatch> {
        let mut indexes = match id {
            CommandId::Publish | CommandId::Spublish => 1..2,
            CommandId::Subscribe | CommandId::Ssubscribe | CommandId::Psubscribe => 1..args.len(),
            _ => return Ok(()),
        };
        let denied =
            indexes.find(|index| !self.allows_channel(args[*index].as_ref(), id == CommandId::Psubscribe));
        denied.map_or(Ok(()), |index| Err(Mismatch::Channel(index)))
    }

    /// Returns true if the selector allows a channel, or a pattern of PSUBSCRIBE, which must equal one of its own.
    pub(crate) fn allows_channel(&self, name: &[u8], is_pattern: bool) -> bool {
        if is_pattern {
            self.channels.contains(name, Access::ANY)
        } else {
            self.channels.allows(name, Access::ANY)
        }
    }

    /// Returns the command rules, beginning with `+@all` or `-@all`.
    pub fn command_rules(&self) -> Vec<Vec<u8>> {
        self.commands.words().collect()
    }

    /// Returns the rules for keys.
    pub fn key_rules(&self) -> Vec<Vec<u8>> {
        let Patterns::Only(patterns) = &self.keys else { return vec![b"~*".to_vec()] };
        let describe = |pattern: &Pattern| {
            let prefix = match pattern.access {
                Access::READ => "%R~",
                Access::WRITE => "%W~",
                _ => "~",
            };
            [prefix.as_bytes(), &pattern.text].concat()
        };
        patterns.iter().map(describe).collect()
    }

    /// Returns the rules for channels.
    pub fn channel_rules(&self) -> Vec<Vec<u8>> {
        let Patterns::Only(patterns) = &self.channels else { return vec![b"&*".to_vec()] };
        patterns.iter().map(|pattern| [b"&", &pattern.text[..]].concat()).collect()
    }

    /// Returns rules that create this selector, whatever `acl-pubsub-default` is.
    pub(crate) fn words(&self) -> Vec<Vec<u8>> {
        let reset = Vec::from_iter((self.channels != Patterns::All).then(|| b"resetchannels".to_vec()));
        [self.key_rules(), reset, self.channel_rules(), self.command_rules()].concat()
    }
}

/// Parses `~pattern`, `%R~pattern`, `%W~pattern` or `%RW~pattern`.
fn parse_key_pattern(rule: &[u8]) -> Option<(Access, &[u8])> {
    let tilde = rule.iter().position(|byte| *byte == b'~').unwrap_or(rule.len());
    let access = match &rule[..tilde].to_ascii_uppercase()[..] {
        b"" | b"%RW" | b"%WR" => Access::BOTH,
        b"%R" => Access::READ,
        b"%W" => Access::WRITE,
        _ => return None,
    };
    Some((access, rule.get(tilde + 1..).unwrap_or_default()))
}

/// Returns the first option of a SORT that reads other keys. As in Redis, every GET counts, and a BY with a star.
fn sort_option_with_pattern<A: AsRef<[u8]>>(args: &[A]) -> Option<&'static str> {
    let mut options = args.iter().skip(2).map(AsRef::as_ref);
    while let Some(option) = options.next() {
        match &option.to_ascii_uppercase()[..] {
            b"GET" => return options.next().map(|_| "GET"),
            b"BY" if options.next()?.contains(&b'*') => return Some("BY"),
            b"STORE" => _ = options.next(),
            _ => {}
        }
    }
    None
}
