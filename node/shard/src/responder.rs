//! Where a command's reply goes: into a client's output buffer, or into a value that a script can inspect.

use bytes::Bytes;
use predis_resp::{Aggregate, Reply, encode_array_len, encode_bulk, encode_ok};

use crate::entry::Entry;
use crate::reply_writer::ReplyWriter;
use crate::request::Request;

/// A reply that may borrow strings from the keyspace, so that they are copied only once, into the output buffer.
pub(crate) enum ReplyRef<'a> {
    /// A reply that borrows nothing.
    Owned(Reply),
    /// The simple string `OK`.
    Ok,
    /// A bulk string, or nil.
    String(Option<&'a [u8]>),
    /// An array, set or map of bulk strings. A map's keys and values alternate.
    Strings(Aggregate, Vec<&'a [u8]>),
}

impl From<Reply> for ReplyRef<'_> {
    fn from(reply: Reply) -> Self {
        ReplyRef::Owned(reply)
    }
}

impl ReplyRef<'_> {
    fn into_owned(self) -> Reply {
        let bulk = |string| Reply::Bulk(Bytes::copy_from_slice(string));
        match self {
            ReplyRef::Owned(reply) => reply,
            ReplyRef::Ok => Reply::ok(),
            ReplyRef::String(string) => string.map_or(Reply::Null, bulk),
            ReplyRef::Strings(aggregate, strings) => aggregate.of(strings.into_iter().map(bulk)),
        }
    }
}

/// Receives the reply of one command.
pub(crate) enum Responder<'r, 'o> {
    /// Encodes the reply for a client.
    Client(&'r mut ReplyWriter<'o>),
    /// Stores the reply as a value, in its RESP3 shape. The value must be nil at first.
    Value(&'r mut Reply),
}

impl Responder<'_, '_> {
    /// Sends the whole reply to `request`.
    #[inline]
    pub(crate) fn send<'a>(&mut self, request: &Request<'_>, reply: impl Into<ReplyRef<'a>>) {
        match (self, reply.into()) {
            // This is the reply of SET, so it is worth a path that needs no further call.
            (Responder::Client(out), ReplyRef::Ok) => encode_ok(out.bytes),
            (responder, reply) => responder.send_any(request, reply),
        }
    }

    #[inline(never)]
    fn send_any(&mut self, request: &Request<'_>, reply: ReplyRef<'_>) {
        let out = match self {
            Responder::Client(out) => out,
            Responder::Value(value) => return **value = reply.into_owned(),
        };
        match reply {
            ReplyRef::Owned(reply) => {
                out.write_reply(&request.command.shape(request.args.len(), reply, out.protocol))
            }
            ReplyRef::Ok => encode_ok(out.bytes),
            ReplyRef::String(Some(string)) => encode_bulk(string, out.bytes),
            ReplyRef::String(None) => out.write_reply(&Reply::Null),
            ReplyRef::Strings(aggregate, strings) => aggregate.encode(&strings, out.protocol, out.bytes),
        }
    }

    /// Begins an array reply. The caller must then call [`Responder::send_entry`] `len` times.
    pub(crate) fn begin_array(&mut self, len: usize) {
        match self {
            Responder::Client(out) => encode_array_len(len, out.bytes),
            Responder::Value(value) => **value = Reply::Array(Vec::with_capacity(len)),
        }
    }

    /// Sends an entry's string, or nil, as the whole reply or as the next element of an array. A large string is not copied.
    #[inline(always)]
    pub(crate) fn send_entry(&mut self, entry: Option<Entry<'_>>) {
        match self {
            Responder::Client(out) => out.write_entry(entry),
            Responder::Value(value) => store_entry(value, entry),
        }
    }
}

#[inline(never)]
fn store_entry(value: &mut Reply, entry: Option<Entry<'_>>) {
    let string = entry.map_or(Reply::Null, |entry| Reply::Bulk(entry.to_bytes()));
    match value {
        Reply::Array(elements) => elements.push(string),
        _ => *value = string,
    }
}
