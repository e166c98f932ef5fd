//! A parsed request, and the key and value arguments that commands take from it.

use bytes::Bytes;
use predis_resp::{CommandSpec, LONG_BYTES};

/// A client's command with its arguments.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The command. [`crate::Shard::executes`] must be true for it.
    pub command: &'static CommandSpec,
    /// The arguments, starting with the command name. Their number need not have been checked.
    pub args: &'a [&'a [u8]],
    /// The same arguments as `args` if the caller owns them, and otherwise empty. A large owned value is stored without
    /// being copied.
    pub owned: &'a [Bytes],
    /// The hash of the first key.
    pub hash: u64,
}

/// A key with its hash.
#[derive(Clone, Copy)]
pub(crate) struct Key<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) hash: u64,
}

/// An argument that is to be stored as a value.
#[derive(Clone, Copy)]
pub(crate) struct Arg<'a> {
    pub(crate) bytes: &'a [u8],
    /// The same bytes, if they are large and have their own allocation, which the shard can then share.
    pub(crate) owned: Option<&'a Bytes>,
}

impl<'a> Request<'a> {
    /// Returns the first key. The request must have one.
    #[inline]
    pub(crate) fn key(&self) -> Key<'a> {
        Key { bytes: self.args[self.command.keys.first], hash: self.hash }
    }

    /// Returns all keys of the request.
    #[inline]
    pub fn keys(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let args = self.args;
        self.command.keys_of(args).map(move |index| args[index])
    }

    /// Returns the argument at `index` as a value to store.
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
