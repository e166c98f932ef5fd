//! The data of the sweep: collections of every type and size, and the keys that the cases use.

use crate::client::Client;
use anyhow::bail;
use bytes::Bytes;
use predis_resp::Reply;
use predis_types::{Rng, SplitMix64};

/// The most elements in one command, and the most commands in one pipeline.
const BATCH: usize = 500;

/// The most entries of `stream` that are pending in its group.
const PENDING: &str = "1000";

const SCRIPT: &str = "return(redis.call('GET',KEYS[1]))";
const LIBRARY: &str = "#!lua name=sweep\nredis.register_function{function_name='get', flags={'no-writes'}, \
    callback=function(keys) return redis.call('GET', keys[1]) end}";

/// What the elements of a collection look like.
#[derive(Clone, Copy)]
pub(super) enum Content {
    Numbers,
    Text,
}

impl Content {
    pub(super) const ALL: [Content; 2] = [Content::Numbers, Content::Text];

    pub(super) fn name(self) -> &'static str {
        match self {
            Content::Numbers => "numbers",
            Content::Text => "text",
        }
    }

    pub(super) fn element(self, number: usize) -> String {
        match self {
            Content::Numbers => (1_000_000 + 7 * number).to_string(),
            Content::Text => format!("member:{number}"),
        }
    }

    /// Returns the value of a hash's or a stream's field.
    fn value(self, number: usize) -> String {
        match self {
            Content::Numbers => (13 * number % 10_000).to_string(),
            Content::Text => format!("the value of field {number}"),
        }
    }
}

/// The types of collections.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Hash,
    ExpiringHash,
    List,
    Set,
    SortedSet,
    Stream,
    Json,
}

impl Shape {
    pub(super) const ALL: [Shape; 7] = [
        Shape::Hash,
        Shape::ExpiringHash,
        Shape::List,
        Shape::Set,
        Shape::SortedSet,
        Shape::Stream,
        Shape::Json,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Shape::Hash => "hash",
            Shape::ExpiringHash => "expiring",
            Shape::List => "list",
            Shape::Set => "set",
            Shape::SortedSet => "zset",
            Shape::Stream => "stream",
            Shape::Json => "json",
        }
    }

    /// Returns the command that creates one, and the one that returns its length.
    pub(super) fn commands(self) -> [&'static str; 2] {
        match self {
            Shape::Hash => ["HSET", "HLEN"],
            Shape::ExpiringHash => ["HSETEX", "HLEN"],
            Shape::List => ["RPUSH", "LLEN"],
            Shape::Set => ["SADD", "SCARD"],
            Shape::SortedSet => ["ZADD", "ZCARD"],
            Shape::Stream => ["XADD", "XLEN"],
            Shape::Json => ["JSON.SET", "JSON.OBJLEN"],
        }
    }

    /// Writes a collection with `len` elements. The last commands may remain queued.
    pub(super) fn write(
        self,
        client: &mut Client,
        key: &str,
        content: Content,
        len: usize,
    ) -> anyhow::Result<()> {
        let start = [self.commands()[0], key];
        match self {
            Shape::Hash => {
                write_batches(client, &start, len, |at| vec![content.element(at), content.value(at)])
            }
            Shape::List | Shape::Set => write_batches(client, &start, len, |at| vec![content.element(at)]),
            Shape::SortedSet => {
                write_batches(client, &start, len, |at| vec![at.to_string(), content.element(at)])
            }
            Shape::ExpiringHash => (0..len).try_for_each(|at| {
                let field = ["EX", "100000", "FIELDS", "1", &content.element(at), &content.value(at)];
                send(client, &[&start[..], &field].concat())
            }),
            Shape::Stream => (0..len).try_for_each(|at| {
                send(client, &[start[0], key, &format!("{}-0", at + 1), "field", &content.value(at)])
            }),
            Shape::Json => {
                let item = |at| match content {
                    Content::Numbers => content.element(at),
                    Content::Text => format!("\"{}\"", content.element(at)),
                };
                let items = (0..len).map(item).collect::<Vec<_>>().join(",");
                send(
                    client,
                    &[
                        start[0],
                        key,
                        "$",
                        &format!(r#"{{"n":1,"s":"s","b":true,"o":{{"a":1}},"items":[{items}]}}"#),
                    ],
                )
            }
        }
    }
}

/// Queues a command, and sends the pipeline once it is long.
fn send(client: &mut Client, args: &[impl AsRef<[u8]>]) -> anyhow::Result<()> {
    client.queue(args);
    if client.pending() >= BATCH {
        client.flush()?;
    }
    Ok(())
}

/// Sends commands that begin with `start`, and together have the arguments of `len` elements.
fn write_batches(
    client: &mut Client,
    start: &[&str],
    len: usize,
    mut arguments_of: impl FnMut(usize) -> Vec<String>,
) -> anyhow::Result<()> {
    (0..len).step_by(BATCH).try_for_each(|first| {
        let mut args: Vec<String> = start.iter().map(|word| (*word).to_owned()).collect();
        args.extend((first..len.min(first + BATCH)).flat_map(&mut arguments_of));
        send(client, &args)
    })
}

/// One size of all the data.
#[derive(Clone, Copy)]
pub(super) struct Size {
    pub(super) name: &'static str,
    /// The elements of each collection, and the number of keys named `key:N`.
    pub(super) len: usize,
    pub(super) string_bytes: usize,
}

pub(super) const SIZES: [Size; 3] = [
    Size { name: "small", len: 10, string_bytes: 64 },
    Size { name: "medium", len: 400, string_bytes: 4_000 },
    Size { name: "large", len: 100_000, string_bytes: 100_000 },
];

const COLLECTIONS: [(&str, Shape, Content); 14] = {
    use {Content::*, Shape::*};
    [
        ("hash", Hash, Text),
        ("counters", Hash, Numbers),
        ("floats", Hash, Numbers),
        ("expiring", ExpiringHash, Text),
        ("list", List, Text),
        ("numbers", List, Numbers),
        ("set", Set, Text),
        ("other:set", Set, Text),
        ("popped", Set, Text),
        ("ids", Set, Numbers),
        ("zset", SortedSet, Text),
        ("scores", SortedSet, Text),
        ("stream", Stream, Text),
        ("json", Json, Text),
    ]
};

/// The data on one server.
pub(super) struct Fixtures {
    pub(super) value: Bytes,
    pub(super) dump: Bytes,
    pub(super) sha: Bytes,
    collections: Vec<(&'static str, Shape)>,
    lengths: Vec<Reply>,
}

impl Fixtures {
    /// Replaces all data of a server. It omits the types that the server lacks.
    pub(super) fn write(client: &mut Client, size: Size) -> anyhow::Result<Fixtures> {
        let Size { len, string_bytes, .. } = size;
        client.call(&["FLUSHALL"])?;
        let mut collections = vec![("lex", Shape::SortedSet), ("geo", Shape::SortedSet)];
        for (key, shape, content) in COLLECTIONS {
            if client.has_command(shape.commands()[0])? {
                shape.write(client, key, content, len)?;
                collections.push((key, shape));
            }
        }
        let member = |at| Content::Text.element(at);
        let mut rng = SplitMix64::new(1);
        let mut degrees = |from: f64| (from + rng.below(1 << 20) as f64 / f64::from(1 << 20)).to_string();
        write_batches(client, &["GEOADD", "geo"], len, |at| vec![degrees(10.0), degrees(50.0), member(at)])?;
        write_batches(client, &["ZADD", "lex"], len, |at| vec!["0".to_owned(), member(at)])?;
        write_batches(client, &["PFADD", "hll"], len, |at| vec![member(at)])?;
        write_batches(client, &["PFADD", "other:hll"], len, |at| vec![member(at + len / 2)])?;
        write_batches(client, &["MSET"], len, |at| vec![format!("key:{at}"), "v".repeat(64)])?;
        let value: Bytes = (0..string_bytes).map(|_| rng.below(256) as u8).collect();
        let zeros = vec![0; string_bytes];
        client.queue(&[&b"MSET"[..], b"string", &value, b"bits", &value, b"zeros", &zeros]);
        client.queue(&[&b"MSET"[..], b"short", &value[..40], b"other:short", &value[10..50]]);
        client.queue(&["XGROUP", "CREATE", "stream", "g", "0"]);
        client.queue(&["XREADGROUP", "GROUP", "g", "c", "COUNT", PENDING, "STREAMS", "stream", ">"]);
        client.queue(&["XGROUP", "CREATE", "jobs", "g", "0", "MKSTREAM"]);
        client.queue(&["FUNCTION", "LOAD", "REPLACE", LIBRARY]);
        let (Reply::Bulk(dump), Reply::Bulk(sha)) =
            (client.call(&["DUMP", "hash"])?, client.call(&["SCRIPT", "LOAD", SCRIPT])?)
        else {
            bail!("DUMP or SCRIPT LOAD returned no string");
        };
        let mut fixtures = Fixtures { value, dump, sha, collections, lengths: Vec::new() };
        fixtures.lengths = fixtures.read_lengths(client)?;
        Ok(fixtures)
    }

    fn read_lengths(&self, client: &mut Client) -> anyhow::Result<Vec<Reply>> {
        self.collections.iter().for_each(|(key, shape)| client.queue(&[shape.commands()[1], key]));
        client.flush()
    }

    /// Removes what a case has left, and fails if it has changed the length of a collection.
    pub(super) fn reset(&self, client: &mut Client) -> anyhow::Result<()> {
        client.queue(&["DEL", "new", "out", "merged"]);
        client.call(&[&b"SET"[..], b"string", &self.value])?;
        let lengths = self.read_lengths(client)?;
        match (0..lengths.len()).find(|at| lengths[*at] != self.lengths[*at]) {
            Some(at) => bail!("the length of `{}` has changed", self.collections[at].0),
            None => Ok(()),
        }
    }
}
