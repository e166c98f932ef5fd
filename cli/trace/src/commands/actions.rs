//! Classifies commands by what they do to their keys.

use predis_policy::WriteKind;
use predis_resp::{CommandId, CommandSpec, Flag, parse_integer};
use predis_shard::write_kind;

/// What a read has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// A value of this size.
    Hit(u64),
    Miss,
    /// The trace does not say. MONITOR shows no replies.
    Unknown,
}

/// What becomes of a key's expiry time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expiry {
    Keep,
    Never,
    /// The key expires in this many milliseconds.
    After(u64),
}

/// What a command does to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Read(Outcome),
    /// It stores a value of this size, or for an update, adds or overwrites this many bytes.
    Write {
        kind: WriteKind,
        size_bytes: u64,
        expiry: Expiry,
    },
    Expire(Expiry),
    Delete,
}

impl Action {
    /// Returns what a command does to the key at position `key`, in order.
    ///
    /// `args` is empty if the trace lacks them. `size_bytes` is the size of what the command writes to that key.
    pub(crate) fn of(
        spec: &CommandSpec,
        args: &[&[u8]],
        key: usize,
        outcome: Outcome,
        size_bytes: u64,
        now_ms: u64,
    ) -> impl Iterator<Item = Action> + use<> {
        use CommandId::*;
        let expiry = expiry(spec, args, now_ms);
        let write = |expiry| Action::Write { kind: write_kind(spec, args), size_bytes, expiry };
        let is_first_key = spec.keys_of(args).next().is_none_or(|first| first == key);
        let action = match spec.id {
            _ if outcome != Outcome::Unknown => Some(Action::Read(outcome)),
            Get | Getex | Getdel => Some(Action::Read(outcome)),
            Set | Setex | Psetex | Setnx | Getset | Mset | Msetex | Msetnx => {
                Some(write(expiry.unwrap_or(Expiry::Never)))
            }
            Del | Unlink => Some(Action::Delete),
            Rename | Renamenx if is_first_key => Some(Action::Delete),
            Rename | Renamenx => Some(write(Expiry::Keep)),
            // An application asks whether a key exists without meaning to compute it.
            Exists | Type | Touch | Ttl | Pttl | Expiretime | Pexpiretime => None,
            // The commands of a script are in the trace themselves, and OBJECT or MEMORY USAGE only inspect a key.
            _ if spec.runs_script() || spec.name.contains('|') => None,
            // A command that combines several keys writes the first.
            _ if spec.flags.contains(Flag::Denyoom) => is_first_key.then(|| write(Expiry::Keep)),
            _ => spec.flags.contains(Flag::Readonly).then_some(Action::Read(outcome)),
        };
        let afterwards = match spec.id {
            Getdel => Some(Action::Delete),
            Getex | Expire | Pexpire | Expireat | Pexpireat | Persist => expiry.map(Action::Expire),
            _ => None,
        };
        action.into_iter().chain(afterwards)
    }
}

/// Returns the expiry time that a command sets, if it sets one.
fn expiry(spec: &CommandSpec, args: &[&[u8]], now_ms: u64) -> Option<Expiry> {
    use CommandId::*;
    let time = |position: usize, unit_ms: u64, since_ms: u64| {
        let time = u64::try_from(parse_integer(args.get(position)?)?).unwrap_or(0);
        Some(Expiry::After(time.saturating_mul(unit_ms).saturating_sub(since_ms)))
    };
    let first_option = match spec.id {
        Setex | Expire => return time(2, 1_000, 0),
        Psetex | Pexpire => return time(2, 1, 0),
        Expireat => return time(2, 1_000, now_ms),
        Pexpireat => return time(2, 1, now_ms),
        Persist => return Some(Expiry::Never),
        Getex => 2,
        Set | Msetex => spec.keys_of(args).last()? + 2,
        _ => return None,
    };
    (first_option..args.len()).find_map(|position| match &args[position].to_ascii_uppercase()[..] {
        b"EX" => time(position + 1, 1_000, 0),
        b"PX" => time(position + 1, 1, 0),
        b"EXAT" => time(position + 1, 1_000, now_ms),
        b"PXAT" => time(position + 1, 1, now_ms),
        b"KEEPTTL" => Some(Expiry::Keep),
        b"PERSIST" => Some(Expiry::Never),
        _ => None,
    })
}
