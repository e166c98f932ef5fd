//! The command rules of a selector, such as `+@read -keys +config|get`, and the set of commands that they allow.

use crate::RuleError;
use predis_resp::{Category, CommandId, CommandSpec, Flag, Role, commands, find};

/// The commands and categories of Redis, Valkey, their modules and Sentinel that Predis does not have. Real files name them, so a
/// rule may too.
const FOREIGN_NAMES: &str = include_str!("foreign_names.txt");

/// The subcommands of PARTITION, each with the command whose work it does. A rule for that command also applies to the
/// subcommand, so that `-flushall` cannot be evaded, and so that the Rust client works for a user with `+dbsize`.
const PARTITION_EQUIVALENTS: [(CommandId, CommandId); 16] = [
    (CommandId::PartitionAcks, CommandId::Wait),
    (CommandId::PartitionAcquire, CommandId::Exec),
    (CommandId::PartitionAwait, CommandId::Exec),
    (CommandId::PartitionCall, CommandId::Exec),
    (CommandId::PartitionCommit, CommandId::Exec),
    (CommandId::PartitionExec, CommandId::Exec),
    (CommandId::PartitionFlush, CommandId::Flushall),
    (CommandId::PartitionFlushdb, CommandId::Flushdb),
    (CommandId::PartitionKeys, CommandId::Keys),
    (CommandId::PartitionLen, CommandId::Dbsize),
    (CommandId::PartitionLock, CommandId::Exec),
    (CommandId::PartitionRandomkey, CommandId::Randomkey),
    (CommandId::PartitionScan, CommandId::Scan),
    (CommandId::PartitionSearch, CommandId::FtSearch),
    (CommandId::PartitionUnlock, CommandId::Exec),
    (CommandId::PartitionWatch, CommandId::Watch),
];

/// PARTITION RESUBSCRIBE is allowed exactly when one of these is, even after `-partition`. It only withholds messages, and the Rust
/// client cannot restore its subscriptions without it.
const SUBSCRIBING: [CommandId; 3] = [CommandId::Subscribe, CommandId::Psubscribe, CommandId::Ssubscribe];

const BITMAP_WORDS: usize = CommandId::ALL.len().div_ceil(64);

/// Returns true for the lowercase name of a command, subcommand or `@category` that only Redis or Valkey has.
pub(crate) fn is_foreign(name: &[u8]) -> bool {
    FOREIGN_NAMES.split_whitespace().any(|foreign| foreign.as_bytes() == name)
}

/// Iterates over all commands and subcommands.
fn all_specs() -> impl Iterator<Item = &'static CommandSpec> {
    commands().flat_map(|spec| std::iter::once(spec).chain(spec.subcommands))
}

/// The commands that a selector allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommandRules {
    /// One bit for each [`CommandId`].
    allowed: [u64; BITMAP_WORDS],
    /// The commands that are allowed only with a certain first argument, as by `+select|0`. The argument is in lowercase.
    first_args: Vec<(CommandId, Vec<u8>)>,
    /// Whether the rules begin with `+@all`, and not with `-@all`.
    starts_with_all: bool,
    /// The later rules in lowercase, without those that have been overridden.
    rules: Vec<Vec<u8>>,
}

impl CommandRules {
    /// Returns `+@all` or `-@all`.
    pub(crate) fn uniform(allows: bool) -> CommandRules {
        CommandRules {
            allowed: [if allows { u64::MAX } else { 0 }; BITMAP_WORDS],
            first_args: Vec::new(),
            starts_with_all: allows,
            rules: Vec::new(),
        }
    }

    /// Returns rules that allow exactly the commands of a role.
    pub(crate) fn of_role(role: Role) -> CommandRules {
        let mut rules = CommandRules::uniform(role == Role::Admin);
        if role != Role::Admin {
            for spec in all_specs().filter(|spec| spec.role <= role && spec.subcommands.is_empty()) {
                rules.set(spec.id, true);
                rules.rules.push(format!("+{}", spec.name).into_bytes());
            }
            // COMMAND is the only container that is a command itself. Its subcommands need no role either.
            rules.set(CommandId::Command, true);
            rules.rules.insert(0, b"+command".to_vec());
        }
        rules
    }

    /// Returns true if every command is allowed.
    pub(crate) fn allows_all(&self) -> bool {
        self.allowed == [u64::MAX; BITMAP_WORDS]
    }

    /// Returns true if the command is allowed with any arguments.
    #[inline]
    pub(crate) fn contains(&self, id: CommandId) -> bool {
        self.allowed[id as usize / 64] & (1 << (id as usize % 64)) != 0
    }

    /// Returns true if the command is allowed with these arguments.
    #[inline]
    pub(crate) fn allows<A: AsRef<[u8]>>(&self, id: CommandId, args: &[A]) -> bool {
        let is_first =
            |allowed: &[u8]| args.get(1).is_some_and(|arg| arg.as_ref().eq_ignore_ascii_case(allowed));
        self.contains(id) || self.first_args.iter().any(|(command, arg)| *command == id && is_first(arg))
    }

    /// Returns true if `other` allows everything that these rules allow.
    pub(crate) fn is_within(&self, other: &CommandRules) -> bool {
        CommandId::ALL.iter().all(|id| !self.contains(*id) || other.contains(*id))
            && self.first_args.iter().all(|entry| other.contains(entry.0) || other.first_args.contains(entry))
    }

    /// Iterates over the commands and subcommands that these rules allow, and `other` does not. Those that Predis derives from
    /// others are left out.
    pub(crate) fn beyond(&self, other: &CommandRules) -> impl Iterator<Item = &'static CommandSpec> {
        let is_named =
            |spec: &CommandSpec| spec.subcommands.is_empty() && !spec.name.starts_with("partition|");
        all_specs().filter(move |spec| is_named(spec) && self.contains(spec.id) && !other.contains(spec.id))
    }

    /// Returns the rules in the form in which Redis shows them.
    pub(crate) fn words(&self) -> impl Iterator<Item = Vec<u8>> {
        let start = if self.starts_with_all { b"+@all" } else { b"-@all" };
        std::iter::once(start.to_vec()).chain(self.rules.iter().cloned())
    }

    /// Applies `+name` or `-name`, where `name` is a command, `command|subcommand`, `command|argument` or `@category`.
    pub(crate) fn apply(&mut self, allows: bool, name: &[u8]) -> Result<(), RuleError> {
        let name = name.to_ascii_lowercase();
        if name == b"@all" {
            *self = CommandRules::uniform(allows);
            return Ok(());
        }
        let category = name.strip_prefix(b"@").and_then(|name| {
            Category::ALL.iter().copied().find(|category| category.name().as_bytes() == name)
        });
        if let Some(category) = category {
            let is_derived = |id| PARTITION_EQUIVALENTS.iter().any(|(subcommand, _)| *subcommand == id);
            all_specs()
                .filter(|spec| spec.categories.contains(category) && !is_derived(spec.id))
                .for_each(|spec| self.set_with_subcommands(spec, allows));
        } else if let Some(spec) = find(&name) {
            self.set_with_subcommands(spec, allows);
        } else if !is_foreign(&name) {
            // A first argument can only be allowed.
            let entry =
                if allows { parse_first_argument(&name)? } else { return Err(RuleError::UnknownName) };
            if !self.first_args.contains(&entry) {
                self.first_args.push(entry);
            }
        }
        let may_subscribe = SUBSCRIBING.iter().any(|id| self.contains(*id))
            || self.first_args.iter().any(|(id, _)| SUBSCRIBING.contains(id));
        self.set(CommandId::PartitionResubscribe, may_subscribe);
        // A proxy sends this before a user's writes, and it affects only their miss costs.
        let may_store = all_specs().any(|spec| spec.flags.contains(Flag::Denyoom) && self.contains(spec.id));
        self.set(CommandId::PartitionRebuilds, may_store);
        // A rule overrides the earlier ones for the same name and for its subcommands.
        self.rules.retain(|rule| !matches!(rule[1..].strip_prefix(&name[..]), Some([] | [b'|', ..])));
        self.rules.push([if allows { b"+" } else { b"-" }, &name[..]].concat());
        Ok(())
    }

    fn set_with_subcommands(&mut self, spec: &CommandSpec, allows: bool) {
        self.first_args.retain(|(id, _)| *id != spec.id);
        for id in std::iter::once(spec).chain(spec.subcommands).map(|spec| spec.id) {
            self.set(id, allows);
            for (subcommand, _) in PARTITION_EQUIVALENTS.iter().filter(|(_, equivalent)| *equivalent == id) {
                self.set(*subcommand, allows);
            }
        }
    }

    fn set(&mut self, id: CommandId, allows: bool) {
        let (word, bit) = (&mut self.allowed[id as usize / 64], 1 << (id as usize % 64));
        *word = if allows { *word | bit } else { *word & !bit };
    }
}

/// Parses `command|argument` for a command that has no subcommands.
fn parse_first_argument(name: &[u8]) -> Result<(CommandId, Vec<u8>), RuleError> {
    let bar = name.iter().rposition(|byte| *byte == b'|').ok_or(RuleError::UnknownName)?;
    let (spec, argument) = (find(&name[..bar]).ok_or(RuleError::UnknownName)?, &name[bar + 1..]);
    if spec.name.contains('|') {
        Err(RuleError::ArgumentOfSubcommand)
    } else if argument.is_empty() || crate::patterns::has_blank(argument) {
        Err(RuleError::Syntax)
    } else if spec.subcommands.is_empty() {
        Ok((spec.id, argument.to_vec()))
    } else {
        Err(RuleError::UnknownName)
    }
}
