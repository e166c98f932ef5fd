//! Where a command's reply goes: into a client's output buffer, into a value, or into a script's interpreter.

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
pub(crate) trait Responder {
    /// Whether [`Responder::send_entry`] accepts a string that is still on the device.
    const DEFERS_DEVICE_READS: bool;

    /// Sends the whole reply to `request`.
    fn send(&mut self, request: &Request<'_>, reply: ReplyRef<'_>);

    /// Sends `OK` as the whole reply.
    fn send_ok(&mut self);

    /// Begins an array reply. The caller must then call [`Responder::send_entry`] `len` times.
    fn begin_array(&mut self, len: usize);

    /// Sends an entry's string, or nil, as the whole reply or as the next element of an array. A large string is not copied.
    fn send_entry(&mut self, entry: Option<Entry<'_>>);
}

/// Encodes the reply for a client.
impl Responder for ReplyWriter<'_> {
    // The reply gets a gap for the string, which the engine fills after it has released the lock.
    const DEFERS_DEVICE_READS: bool = true;

    fn send(&mut self, request: &Request<'_>, reply: ReplyRef<'_>) {
        match reply {
            ReplyRef::Owned(reply) => {
                self.write_reply(&request.command.shape_for(request.args, reply, self.protocol))
            }
            ReplyRef::Ok => self.send_ok(),
            ReplyRef::String(Some(string)) => encode_bulk(string, self.bytes),
            ReplyRef::String(None) => self.write_reply(&Reply::Null),
            ReplyRef::Strings(aggregate, strings) => aggregate.encode(&strings, self.protocol, self.bytes),
        }
    }

    #[inline(always)]
    fn send_ok(&mut self) {
        encode_ok(self.bytes);
    }

    fn begin_array(&mut self, len: usize) {
        encode_array_len(len, self.bytes);
    }

    #[inline(always)]
    fn send_entry(&mut self, entry: Option<Entry<'_>>) {
        self.write_entry(entry);
    }
}

/// Stores the reply as a value, in its RESP3 shape. The value must be nil at first.
impl Responder for Reply {
    const DEFERS_DEVICE_READS: bool = false;

    fn send(&mut self, _: &Request<'_>, reply: ReplyRef<'_>) {
        *self = reply.into_owned();
    }

    fn send_ok(&mut self) {
        *self = Reply::ok();
    }

    fn begin_array(&mut self, len: usize) {
        *self = Reply::Array(Vec::with_capacity(len));
    }

    fn send_entry(&mut self, entry: Option<Entry<'_>>) {
        let string = entry.map_or(Reply::Null, |entry| Reply::Bulk(entry.to_bytes()));
        match self {
            Reply::Array(elements) => elements.push(string),
            _ => *self = string,
        }
    }
}

/// Receives the reply of one command without taking ownership of the keyspace's strings. A script's interpreter copies them
/// straight into values of its own. A command that fails after it has begun a reply sends its error as a second, final reply.
pub trait ReplySink {
    /// Receives a whole reply, in its RESP3 shape.
    fn reply(&mut self, reply: Reply);

    /// Receives a bulk string as the whole reply.
    fn string(&mut self, string: &[u8]);

    /// Receives an array, a set or a map of bulk strings as the whole reply. A map's keys and values alternate.
    fn strings(&mut self, kind: Aggregate, strings: &[&[u8]]);

    /// Begins an array reply. [`ReplySink::element`] is then called `len` times.
    fn begin_array(&mut self, len: usize);

    /// Receives a bulk string, or nil, as the next element of the array.
    fn element(&mut self, string: Option<&[u8]>);
}

/// Passes a reply on to a [`ReplySink`].
pub(crate) struct SinkResponder<'s> {
    pub(crate) sink: &'s mut dyn ReplySink,
    pub(crate) is_in_array: bool,
}

impl Responder for SinkResponder<'_> {
    const DEFERS_DEVICE_READS: bool = false;

    fn send(&mut self, _: &Request<'_>, reply: ReplyRef<'_>) {
        match reply {
            ReplyRef::Owned(reply) => self.sink.reply(reply),
            ReplyRef::Ok => self.send_ok(),
            ReplyRef::String(Some(string)) => self.sink.string(string),
            ReplyRef::String(None) => self.sink.reply(Reply::Null),
            ReplyRef::Strings(aggregate, strings) => self.sink.strings(aggregate, &strings),
        }
    }

    fn send_ok(&mut self) {
        self.sink.reply(Reply::ok());
    }

    fn begin_array(&mut self, len: usize) {
        self.is_in_array = true;
        self.sink.begin_array(len);
    }

    fn send_entry(&mut self, entry: Option<Entry<'_>>) {
        match entry.map(|entry| entry.value()) {
            string if self.is_in_array => self.sink.element(string),
            Some(string) => self.sink.string(string),
            None => self.sink.reply(Reply::Null),
        }
    }
}
