//! What is sent and what must come back, in either protocol: made before it is measured, compared as bytes.

use crate::servers::Kind;
use bytes::BytesMut;
use predis_resp::encode_command;
use predis_types::{Rng, SplitMix64};

/// How long a key is.
pub(crate) const KEY_BYTES: usize = 16;

/// The number of keys, the size of their values and the number of connections, unless a table says otherwise.
pub(crate) const KEYS: usize = 1_000_000;
pub(crate) const VALUE_BYTES: usize = 64;
pub(crate) const CONNECTIONS: usize = 50;

/// What servers are asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Operation {
    Get,
    Set,
}

impl Operation {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Operation::Get => "GET",
            Operation::Set => "SET",
        }
    }
}

/// Keys whose slots differ, and keys that a cluster has in one slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keys {
    Spread,
    Together,
}

impl Keys {
    /// The key with this number.
    pub(crate) fn key(self, number: usize) -> String {
        match self {
            Keys::Spread => format!("key:{number:012}"),
            Keys::Together => format!("{{k}}:{number:012}"),
        }
    }
}

/// The protocol of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Protocol {
    Resp,
    Memcached,
}

impl Protocol {
    pub(crate) fn of(kind: Kind) -> Protocol {
        if kind == Kind::Memcached { Protocol::Memcached } else { Protocol::Resp }
    }

    fn get(self, key: &str, out: &mut BytesMut) {
        match self {
            Protocol::Resp => encode_command(&["GET", key], out),
            // Unlike `get`, it has replies of several requests sent together.
            Protocol::Memcached => out.extend_from_slice(format!("mg {key} v\r\n").as_bytes()),
        }
    }

    fn set(self, key: &str, value: &[u8], expiry_s: Option<u32>, out: &mut BytesMut) {
        match self {
            Protocol::Resp => match expiry_s {
                None => encode_command(&[b"SET", key.as_bytes(), value], out),
                Some(seconds) => {
                    let seconds = seconds.to_string();
                    encode_command(&[b"SET", key.as_bytes(), value, b"EX", seconds.as_bytes()], out);
                }
            },
            Protocol::Memcached => {
                let head = format!("set {key} 0 {} {}\r\n", expiry_s.unwrap_or_default(), value.len());
                out.extend_from_slice(head.as_bytes());
                out.extend_from_slice(value);
                out.extend_from_slice(b"\r\n");
            }
        }
    }

    fn stored(self) -> Reply {
        Reply::exactly(if self == Protocol::Resp { b"+OK\r\n" } else { b"STORED\r\n" })
    }

    /// Returns the reply to a read of an existing key.
    fn value(self, value_bytes: usize) -> Reply {
        let prefix = if self == Protocol::Resp { "$" } else { "VA " };
        Reply::exactly(format!("{prefix}{value_bytes}\r\n{}\r\n", "v".repeat(value_bytes)).as_bytes())
    }
}

/// The reply that every request must get.
#[derive(Clone, Debug)]
pub(crate) struct Reply(Vec<u8>);

impl Reply {
    fn exactly(whole: &[u8]) -> Reply {
        Reply(whole.to_vec())
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether this is the reply, or the beginning of it.
    pub(crate) fn matches(&self, got: &[u8]) -> bool {
        self.0.starts_with(got)
    }
}

/// Requests of one kind, one after the other, and round again.
pub(crate) struct Requests {
    pub(crate) reply: Reply,
    bytes: BytesMut,
    /// Where each ends.
    ends: Vec<usize>,
    next: usize,
}

impl Requests {
    fn new(reply: Reply) -> Requests {
        Requests { reply, bytes: BytesMut::new(), ends: Vec::new(), next: 0 }
    }

    /// Returns an empty list of requests, each of which must get `reply`.
    pub(crate) fn expecting(reply: &[u8]) -> Requests {
        Requests::new(Reply::exactly(reply))
    }

    /// Appends a request that consists of these RESP commands.
    pub(crate) fn push(&mut self, commands: &[&[&str]]) {
        commands.iter().for_each(|args| encode_command(args, &mut self.bytes));
        self.ends.push(self.bytes.len());
    }

    /// So many of an operation on keys drawn from so many.
    pub(crate) fn drawn(
        protocol: Protocol,
        operation: Operation,
        count: usize,
        keys: usize,
        value_bytes: usize,
    ) -> Requests {
        let mut rng = SplitMix64::new(1);
        let mut draw = || Keys::Spread.key(rng.below(keys as u64) as usize);
        let value = vec![b'v'; value_bytes];
        let mut requests = Requests::new(match operation {
            Operation::Get => protocol.value(value_bytes),
            Operation::Set => protocol.stored(),
        });
        for _ in 0..count {
            match operation {
                Operation::Get => protocol.get(&draw(), &mut requests.bytes),
                Operation::Set => protocol.set(&draw(), &value, None, &mut requests.bytes),
            }
            requests.ends.push(requests.bytes.len());
        }
        requests
    }

    /// Sets each of these keys to a value of that size.
    pub(crate) fn sets(
        protocol: Protocol,
        pairs: impl Iterator<Item = (String, usize)>,
        expiry_s: Option<u32>,
    ) -> Requests {
        let mut requests = Requests::new(protocol.stored());
        let mut value = Vec::new();
        for (key, value_bytes) in pairs {
            value.resize(value_bytes, b'v');
            protocol.set(&key, &value, expiry_s, &mut requests.bytes);
            requests.ends.push(requests.bytes.len());
        }
        requests
    }

    /// The least that can be asked.
    pub(crate) fn pings(protocol: Protocol, count: usize) -> Requests {
        let (request, reply): (&[u8], &[u8]) = match protocol {
            Protocol::Resp => (b"*1\r\n$4\r\nPING\r\n", b"+PONG\r\n"),
            Protocol::Memcached => (b"mn\r\n", b"MN\r\n"),
        };
        let mut requests = Requests::expecting(reply);
        requests.bytes.extend_from_slice(&request.repeat(count));
        requests.ends.extend((1..=count).map(|number| number * request.len()));
        requests
    }

    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    /// The next ones, at most `len` at a time.
    pub(crate) fn take(&mut self, count: usize) -> &[u8] {
        if self.next + count > self.ends.len() {
            self.next = 0;
        }
        let begin = self.next.checked_sub(1).map_or(0, |before| self.ends[before]);
        self.next += count;
        &self.bytes[begin..self.ends[self.next - 1]]
    }
}
