//! A command as it was asked for, and what is known of its arguments: the hash of a key, the memory of a value.

use bytes::Bytes;
use predis_resp::{CommandSpec, LONG_BYTES};

/// A command as a client sent it.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// One of those that [`crate::Shard::executes`].
    pub command: &'static CommandSpec,
    /// Its arguments, its name first; whoever looked the command up need not have checked how many.
    pub args: &'a [&'a [u8]],
    /// The same arguments, if each has memory of its own; otherwise empty. Of these a long value is kept, not copied.
    pub owned: &'a [Bytes],
    /// The hash of its first key.
    pub hash: u64,
}

/// A key with its hash.
#[derive(Clone, Copy)]
pub(crate) struct Key<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) hash: u64,
}

/// A value that is to be stored.
#[derive(Clone, Copy)]
pub(crate) struct Arg<'a> {
    pub(crate) bytes: &'a [u8],
    /// The same bytes, if they are long and have memory of their own.
    pub(crate) owned: Option<&'a Bytes>,
}

impl<'a> Request<'a> {
    /// Its first key; it must have one.
    #[inline]
    pub(crate) fn key(&self) -> Key<'a> {
        Key { bytes: self.args[self.command.keys.first], hash: self.hash }
    }

    /// All its keys.
    pub fn keys(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let args = self.args;
        self.command.keys_of(args).map(move |index| args[index])
    }

    /// The argument at `index`, as a value.
    #[inline]
    pub(crate) fn value(&self, index: usize) -> Arg<'a> {
        Arg {
            bytes: self.args[index],
            owned: self.owned.get(index).filter(|owned| owned.len() >= LONG_BYTES),
        }
    }
}

impl<'a> From<&'a [u8]> for Arg<'a> {
    fn from(bytes: &'a [u8]) -> Arg<'a> {
        Arg { bytes, owned: None }
    }
}

impl<'a> From<&'a Bytes> for Arg<'a> {
    fn from(bytes: &'a Bytes) -> Arg<'a> {
        Arg { bytes, owned: (bytes.len() >= LONG_BYTES).then_some(bytes) }
    }
}
