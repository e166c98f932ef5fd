//! What is known of one command: the row of the table and how a row is written.
//!
//! Knows nothing of what a command does, nor of the other rows.

use crate::{Categories, Category, CommandId, Flag, Flags, Group, KeyFlag, Movable, Retry, Role, WrongArity};

/// Where a command's keys are among its arguments, the command's name being argument 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeySpec {
    /// The first key; 0 when the command has none.
    pub first: usize,
    /// The last key; a negative one counts from the end, -1 being the last argument.
    pub last: isize,
    /// From one key to the next.
    pub step: usize,
}

/// A run of keys that a command treats alike: one of Redis's key specifications.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// The first key, as an argument's index.
    pub first: usize,
    /// The last key, relative to the first; -1 is the last argument.
    pub last: isize,
    /// From one key to the next.
    pub step: usize,
    /// What is done with these keys.
    pub flags: &'static [KeyFlag],
}

/// Since when a command is discouraged, and in favour of what.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deprecation {
    /// The Redis version that discouraged it.
    pub since: &'static str,
    /// What to use instead.
    pub replaced_by: &'static str,
}

/// One command or subcommand.
#[derive(Debug)]
pub struct CommandSpec {
    /// Which command.
    pub id: CommandId,
    /// The full name in small letters: `get`, `client|id`.
    pub name: &'static str,
    /// How many arguments it takes, its name (and its container's) included; a negative number is the least.
    pub arity: i32,
    /// How it behaves.
    pub flags: Flags,
    /// Where its keys are.
    pub keys: KeySpec,
    /// The same in more detail: one or two runs of keys.
    pub key_ranges: [Option<KeyRange>; 2],
    /// By which categories access to it is granted, implied ones included.
    pub categories: Categories,
    /// Where keys are that have no fixed place.
    pub(crate) movable: Option<Movable>,
    /// Its chapter.
    pub group: Group,
    /// The Redis version that brought it.
    pub since: &'static str,
    /// Its cost.
    pub complexity: &'static str,
    /// What it does, in a few words.
    pub summary: &'static str,
    /// Its arguments, in the notation of [`crate::syntax`].
    pub(crate) syntax: &'static str,
    /// Hints for clients that send one command to several shards.
    pub tips: &'static [&'static str],
    /// Set when it is discouraged.
    pub deprecated: Option<Deprecation>,
    /// The least a user must be to call it.
    pub role: Role,
    /// Whether its plain form may be sent again; [`CommandSpec::retry_of`] knows about the options.
    pub retry: Retry,
    /// Its subcommands.
    pub subcommands: &'static [CommandSpec],
}

impl CommandSpec {
    /// The name without the container's: `id` of `client|id`.
    pub fn short_name(&self) -> &'static str {
        self.name.split_once('|').map_or(self.name, |(_, short)| short)
    }

    /// Whether it may be called with this many arguments, its name included.
    ///
    /// # Errors
    /// [`WrongArity`], which has Redis's words.
    pub fn check_arity(&self, arg_count: usize) -> Result<(), WrongArity> {
        // A negative arity is a minimum. Negating a positive one wraps to a count that no request reaches.
        let arity = self.arity as isize as usize;
        let fits = arg_count == arity || arg_count >= arity.wrapping_neg();
        if fits { Ok(()) } else { Err(WrongArity { name: self.name }) }
    }

    /// Whether it runs a script or a function.
    #[inline]
    pub fn runs_script(&self) -> bool {
        self.flags.contains(Flag::NoMandatoryKeys)
    }

    /// Whether it may change keys, by itself or by a script.
    #[inline]
    pub fn may_write(&self) -> bool {
        self.flags.contains(Flag::Write) || self.runs_script() && !self.flags.contains(Flag::Readonly)
    }

    /// Whether this call may be sent again when its answer was lost, options considered.
    pub fn retry_of<A: AsRef<[u8]>>(&self, args: &[A]) -> Retry {
        // With a condition, a second execution may have another reply or another effect. A value that is spelled like an
        // option is taken for one, which only costs a retry.
        let has_any = |from: usize, options: &[&[u8]]| {
            args.iter()
                .skip(from)
                .any(|arg| options.iter().any(|option| option.eq_ignore_ascii_case(arg.as_ref())))
        };
        use CommandId::{
            Delex, Expire, Expireat, Hgetex, Hsetex, Msetex, Pexpire, Pexpireat, Set, XgroupSetid, Zadd,
        };
        let is_ambiguous = match self.id {
            Set => has_any(3, &[b"NX", b"XX", b"GET", b"IFEQ", b"IFNE", b"IFDEQ", b"IFDNE"]),
            // After an edit, a filter may match other values.
            CommandId::JsonSet => {
                has_any(4, &[b"NX", b"XX"])
                    || args.get(2).is_some_and(|path| !crate::is_root_json_path(path.as_ref()))
            }
            Delex => args.len() > 2,
            Expire | Pexpire | Expireat | Pexpireat => has_any(3, &[b"NX", b"XX", b"GT", b"LT"]),
            Msetex => !self.is_splittable(args),
            Hsetex => has_any(2, &[b"FNX", b"FXX"]),
            // A time that has passed deletes the fields, so a second execution would not return their values.
            Hgetex => {
                let is_zero_ttl = |option: &[A]| {
                    let name = option[0].as_ref();
                    (name.eq_ignore_ascii_case(b"EX") || name.eq_ignore_ascii_case(b"PX"))
                        && option[1].as_ref() == b"0"
                };
                has_any(2, &[b"EXAT", b"PXAT"]) || args.windows(2).skip(2).any(is_zero_ttl)
            }
            Zadd => args.iter().skip(2).take(6).any(|arg| arg.as_ref().eq_ignore_ascii_case(b"INCR")),
            // A second execution would skip the entries that were added in between.
            XgroupSetid => has_any(4, &[b"$"]),
            _ => false,
        };
        if is_ambiguous { Retry::Ambiguous } else { self.retry }
    }

    pub(crate) const fn new(id: CommandId, arity: i32, group: Group, since: &'static str) -> Self {
        CommandSpec {
            id,
            name: id.name(),
            arity,
            flags: Flags::NONE,
            keys: KeySpec { first: 0, last: 0, step: 0 },
            key_ranges: [None, None],
            categories: Categories::NONE.with(Category::Slow),
            movable: None,
            group,
            since,
            complexity: "",
            summary: "",
            syntax: "",
            tips: &[],
            deprecated: None,
            role: Role::Any,
            retry: Retry::Safe,
            subcommands: &[],
        }
    }

    pub(crate) const fn summary(mut self, summary: &'static str) -> Self {
        self.summary = summary;
        self
    }

    pub(crate) const fn syntax(mut self, syntax: &'static str) -> Self {
        self.syntax = syntax;
        self
    }

    pub(crate) const fn complexity(mut self, complexity: &'static str) -> Self {
        self.complexity = complexity;
        self
    }

    /// Sets the flags and with them what they imply: categories, as in Redis, and the usual role.
    pub(crate) const fn flags(mut self, flags: &[Flag]) -> Self {
        let mut at = 0;
        while at < flags.len() {
            self.flags = self.flags.with(flags[at]);
            at += 1;
        }
        if self.flags.contains(Flag::Readonly) {
            if !matches!(self.group, Group::Scripting) {
                self.categories = self.categories.with(Category::Read);
            }
            self.role = Role::ReadOnly;
        }
        if self.flags.contains(Flag::Write) {
            self.categories = self.categories.with(Category::Write);
            self.role = Role::ReadWrite;
        }
        if self.flags.contains(Flag::Admin) {
            self.categories = self.categories.with(Category::Admin).with(Category::Dangerous);
            self.role = Role::Operator;
        }
        if self.flags.contains(Flag::Fast) {
            self.categories = self.categories.with(Category::Fast).without(Category::Slow);
        }
        self
    }

    pub(crate) const fn categories(mut self, categories: &[Category]) -> Self {
        let mut at = 0;
        while at < categories.len() {
            self.categories = self.categories.with(categories[at]);
            at += 1;
        }
        self
    }

    pub(crate) const fn tips(mut self, tips: &'static [&'static str]) -> Self {
        self.tips = tips;
        self
    }

    /// Adds a key. A second one must follow the first at once.
    pub(crate) const fn key(mut self, index: usize, flags: &'static [KeyFlag]) -> Self {
        let range = Some(KeyRange { first: index, last: 0, step: 1, flags });
        let last = index as isize;
        if self.keys.first == 0 {
            self.keys = KeySpec { first: index, last, step: 1 };
            self.key_ranges[0] = range;
        } else {
            self.keys.last = last;
            self.key_ranges[1] = range;
        }
        self
    }

    /// Makes every `step`th argument a key, from the first to the end.
    pub(crate) const fn keys_to_end(mut self, step: usize, flags: &'static [KeyFlag]) -> Self {
        self.keys = KeySpec { first: 1, last: -1, step };
        self.key_ranges[0] = Some(KeyRange { first: 1, last: -1, step, flags });
        self
    }

    pub(crate) const fn deprecated(mut self, since: &'static str, replaced_by: &'static str) -> Self {
        self.deprecated = Some(Deprecation { since, replaced_by });
        self
    }

    /// Adds the keys from one argument to another, which is counted from the end.
    pub(crate) const fn keys_between(mut self, first: usize, last: isize, flags: &'static [KeyFlag]) -> Self {
        self = self.key(first, flags);
        self.keys.last = last;
        self.key_ranges[(self.keys.first != first) as usize] = Some(KeyRange { first, last, step: 1, flags });
        self
    }

    pub(crate) const fn movable(mut self, movable: Movable) -> Self {
        self.movable = Some(movable);
        self.flags = self.flags.with(Flag::Movablekeys);
        self
    }

    pub(crate) const fn role(mut self, role: Role) -> Self {
        self.role = role;
        self
    }

    pub(crate) const fn retry(mut self, retry: Retry) -> Self {
        self.retry = retry;
        self
    }

    pub(crate) const fn subcommands(mut self, subcommands: &'static [CommandSpec]) -> Self {
        self.subcommands = subcommands;
        self
    }
}
