//! Reads one page of a key's value. The cost of a page does not depend on the size of the value, except for JSON.

use super::{
    browse::{Metadata, exists},
    connection::{Args, Touch, args},
    error::Error,
    reply::{Blob, Limits, Reply},
    session::Session,
    text::{self, Text},
};
use crate::web::{
    Console,
    access::{Permission, Viewer},
};
use axum::{
    Json,
    extract::{Query, State},
    http::HeaderMap,
    response::Result as HttpResult,
};
use predis_types::{PartitionId, key_slot};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::Instant;

/// A string of up to this size is one page, so that a JSON document can be formatted.
const WHOLE_STRING_BYTES: u64 = 256 << 10;

/// The size of a page of a longer string.
const STRING_PAGE_BYTES: u64 = 16 << 10;

/// The largest number of elements that is requested for a page.
const PAGE_ELEMENTS: u64 = 100;

/// A collection with large elements has shorter pages, of about this size.
const PAGE_BYTES: u64 = 512 << 10;

/// The bounds of how much is shown of one element. The fewer elements a page has, the more is shown of each.
const MIN_ELEMENT_BYTES: u64 = 4 << 10;
const MAX_ELEMENT_BYTES: u64 = 64 << 10;

/// The COUNT with which a search continues when its first round has found nothing.
const SEARCH_COUNT: u64 = 1000;

/// The time after which a search within a collection returns what it has.
const SEARCH_DURATION: Duration = Duration::from_secs(1);

/// The first bytes of a string that holds a HyperLogLog.
const HYPERLOGLOG_MAGIC: &[u8] = b"HYLL";

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    String,
    Hash,
    List,
    Set,
    Zset,
    Stream,
    #[serde(rename = "ReJSON-RL")]
    Json,
}

impl Kind {
    /// Returns the name that TYPE uses.
    pub(super) fn name(self) -> &'static str {
        match self {
            Kind::String => "string",
            Kind::Hash => "hash",
            Kind::List => "list",
            Kind::Set => "set",
            Kind::Zset => "zset",
            Kind::Stream => "stream",
            Kind::Json => "ReJSON-RL",
        }
    }

    /// Parses the reply to TYPE.
    pub(super) fn named(name: &str) -> Option<Kind> {
        [Kind::String, Kind::Hash, Kind::List, Kind::Set, Kind::Zset, Kind::Stream, Kind::Json]
            .into_iter()
            .find(|kind| kind.name() == name)
    }

    fn length_command(self, key: &[u8]) -> Args {
        match self {
            Kind::String => args!["STRLEN", key],
            Kind::Hash => args!["HLEN", key],
            Kind::List => args!["LLEN", key],
            Kind::Set => args!["SCARD", key],
            Kind::Zset => args!["ZCARD", key],
            Kind::Stream => args!["XLEN", key],
            Kind::Json => args!["JSON.DEBUG", "MEMORY", key],
        }
    }
}

#[derive(Deserialize)]
pub(super) struct ValueQuery {
    #[serde(default)]
    db: i64,
    key: String,
    /// Where the page begins: an offset, a scan cursor or a stream id.
    at: Option<String>,
    /// A pattern for the fields of a hash, or for the members of a set or a sorted set.
    #[serde(default, rename = "match")]
    pattern: String,
    /// Lists a sorted set or a stream from its end.
    #[serde(default)]
    reverse: bool,
}

/// The reply of `/api/keys/value`.
#[derive(Serialize)]
pub(super) struct ValueView {
    key: Text,
    #[serde(flatten)]
    metadata: Metadata,
    encoding: Option<String>,
    /// The number of bytes of a string or a JSON document, or of elements of a collection.
    length: u64,
    slot: u16,
    /// The name of the primary.
    node: Option<String>,
    #[serde(flatten)]
    page: Page,
}

#[derive(Serialize)]
struct Page {
    #[serde(flatten)]
    content: Content,
    #[serde(flatten)]
    position: Position,
}

/// Where a page is in its value.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
struct Position {
    /// The index of the first byte or element, if the value has an order.
    offset: Option<u64>,
    /// The `at` of the previous page, if there is one and the value can be read backwards.
    previous: Option<String>,
    /// The `at` of the next page, if there is one.
    next: Option<String>,
}

impl Position {
    /// Returns the position of `count` elements from `offset` on.
    fn by_offset(offset: u64, count: usize, page_size: u64, length: u64) -> Position {
        let end = offset + count as u64;
        Position {
            offset: Some(offset),
            previous: (offset > 0).then(|| offset.min(length).saturating_sub(page_size).to_string()),
            next: (count > 0 && end < length).then(|| end.to_string()),
        }
    }
}

#[derive(Serialize)]
#[serde(untagged)]
enum Content {
    String {
        /// The escaped bytes of the page.
        text: String,
        /// The estimated number of distinct elements, if the string is a HyperLogLog.
        cardinality: Option<u64>,
    },
    Elements {
        elements: Vec<Element>,
    },
    Stream {
        entries: Vec<StreamEntry>,
        groups: Vec<ConsumerGroup>,
    },
}

/// An element of a hash, a list, a set or a sorted set.
#[derive(Debug, PartialEq, Eq, Serialize)]
struct Element {
    #[serde(skip_serializing_if = "Option::is_none")]
    field: Option<Text>,
    value: Text,
    /// A string, because JSON has no infinity.
    #[serde(skip_serializing_if = "Option::is_none")]
    score: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<u64>,
}

#[derive(Debug, Serialize)]
struct StreamEntry {
    id: String,
    fields: Vec<Element>,
    /// True if the entry has more fields than fit into a page.
    is_truncated: bool,
}

#[derive(Debug, Serialize)]
struct ConsumerGroup {
    name: Text,
    consumers: Option<u64>,
    pending: Option<u64>,
    last_delivered_id: String,
    /// The number of entries that have not been delivered, if the server knows it.
    lag: Option<u64>,
}

/// Handles `GET /api/keys/value`.
pub(super) async fn value(
    State(console): State<Console>,
    viewer: Viewer,
    headers: HeaderMap,
    Query(query): Query<ValueQuery>,
) -> HttpResult<Json<Option<ValueView>>> {
    viewer.require(Permission::ViewValues)?;
    let mut session = Session::open(&console, &viewer, &headers, query.db, Touch::No).await?;
    Ok(Json(read(&mut session, &query).await?))
}

/// Returns `None` if the key does not exist.
async fn read(session: &mut Session, query: &ValueQuery) -> Result<Option<ValueView>, Error> {
    let key = text::unescape(&query.key);
    let partition = session.partition_of(&key);
    if !exists(session, &key).await? {
        return Ok(None);
    }
    let replies = session.call_on(partition, Metadata::commands(&key), Limits::DEFAULT).await?;
    let Some(metadata) = Metadata::parse(&replies)? else { return Ok(None) };
    let kind = metadata.kind;
    let commands = [kind.length_command(&key), args!["OBJECT", "ENCODING", key]];
    let [length, encoding] = session.call_on(partition, commands, Limits::DEFAULT).await?;
    let length = length.unsigned()?.unwrap_or_default();

    let size = PageSize::of(length, metadata.memory_bytes);
    let mut reader = PageReader { session, query, key: &key, partition, length, size };
    let page = match kind {
        Kind::String => reader.string().await?,
        Kind::Json => reader.document().await?,
        Kind::Stream => reader.stream().await?,
        Kind::List => reader.by_rank(kind).await?,
        Kind::Zset if query.pattern.is_empty() => reader.by_rank(kind).await?,
        Kind::Hash | Kind::Set | Kind::Zset => reader.by_scan(kind).await?,
    };
    Ok(Some(ValueView {
        slot: key_slot(&key).number(),
        key: Text::from(&Blob::whole(key)),
        metadata,
        encoding: encoding.blob().ok().map(Blob::to_text),
        length,
        node: session.view().topology.primary(partition).map(|node| session.node_name(node)),
        page,
    }))
}

/// How much of a collection a page has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PageSize {
    elements: u64,
    element_bytes: u64,
}

impl PageSize {
    /// Returns the page size for a collection with `length` elements that takes `memory_bytes`.
    fn of(length: u64, memory_bytes: u64) -> PageSize {
        let mean_bytes = (memory_bytes / length.max(1)).max(1);
        let elements = (PAGE_BYTES / mean_bytes).clamp(1, PAGE_ELEMENTS);
        let element_bytes =
            (PAGE_BYTES / elements.min(length).max(1)).clamp(MIN_ELEMENT_BYTES, MAX_ELEMENT_BYTES);
        PageSize { elements, element_bytes }
    }

    fn limits(self) -> Limits {
        Limits { string_bytes: self.element_bytes as usize, ..Limits::DEFAULT }
    }
}

struct PageReader<'a> {
    session: &'a mut Session,
    query: &'a ValueQuery,
    key: &'a [u8],
    partition: PartitionId,
    length: u64,
    size: PageSize,
}

impl PageReader<'_> {
    async fn call(&mut self, args: Args, limits: Limits) -> Result<Reply, Error> {
        let [reply] = self.session.call_on(self.partition, [args], limits).await?;
        Ok(reply)
    }

    /// Returns `at` as an offset or a scan cursor.
    fn numeric_start(&self) -> Result<u64, Error> {
        let at = self.query.at.as_deref().unwrap_or("0");
        at.parse()
            .map_err(|_| Error::Invalid(format!("The position {at:?} is not a whole number of 0 or more.")))
    }

    fn text_page_bytes(&self) -> u64 {
        if self.length <= WHOLE_STRING_BYTES { WHOLE_STRING_BYTES } else { STRING_PAGE_BYTES }
    }

    /// Reads a page of a JSON document's text. No command returns a range of it, so the rest is read and discarded.
    async fn document(&mut self) -> Result<Page, Error> {
        let offset = self.numeric_start()?.min(self.length);
        let page_bytes = self.text_page_bytes();
        let end = (offset + page_bytes) as usize;
        let limits = Limits { string_bytes: end, total_bytes: end + Limits::DEFAULT.total_bytes };
        let reply = self.call(args!["JSON.GET", self.key], limits).await?;
        let bytes = reply.blob()?.bytes.get(offset as usize..).unwrap_or_default();
        Ok(Page {
            content: Content::String { text: text::escape(bytes), cardinality: None },
            position: Position::by_offset(offset, bytes.len(), page_bytes, self.length),
        })
    }

    async fn string(&mut self) -> Result<Page, Error> {
        let offset = self.numeric_start()?.min(self.length);
        let page_bytes = self.text_page_bytes();
        let range = args!["GETRANGE", self.key, offset.to_string(), (offset + page_bytes - 1).to_string()];
        let reply = self.call(range, Limits { string_bytes: page_bytes as usize, ..Limits::DEFAULT }).await?;
        let bytes = &reply.blob()?.bytes;
        let mut cardinality = None;
        if offset == 0 && bytes.starts_with(HYPERLOGLOG_MAGIC) {
            // PFCOUNT fails for a string that only begins like a HyperLogLog.
            cardinality =
                self.call(args!["PFCOUNT", self.key], Limits::DEFAULT).await?.unsigned().unwrap_or_default();
        }
        Ok(Page {
            content: Content::String { text: text::escape(bytes), cardinality },
            position: Position::by_offset(offset, bytes.len(), page_bytes, self.length),
        })
    }

    /// Reads a list or a sorted set in its order.
    async fn by_rank(&mut self, kind: Kind) -> Result<Page, Error> {
        let offset = self.numeric_start()?.min(self.length);
        let first = offset.to_string();
        let last = (offset + self.size.elements - 1).to_string();
        let range = match kind {
            Kind::List => args!["LRANGE", self.key, first, last],
            _ if self.query.reverse => args!["ZREVRANGE", self.key, first, last, "WITHSCORES"],
            _ => args!["ZRANGE", self.key, first, last, "WITHSCORES"],
        };
        let elements = parse_elements(kind, self.call(range, self.size.limits()).await?.items()?)?;
        let position = Position::by_offset(offset, elements.len(), self.size.elements, self.length);
        Ok(Page { content: Content::Elements { elements }, position })
    }

    /// Reads a hash or a set, or searches a sorted set.
    async fn by_scan(&mut self, kind: Kind) -> Result<Page, Error> {
        let name = match kind {
            Kind::Hash => "HSCAN",
            Kind::Set => "SSCAN",
            _ => "ZSCAN",
        };
        let deadline = Instant::now() + SEARCH_DURATION;
        let mut cursor = self.numeric_start()?.to_string();
        let mut count = self.size.elements;
        let mut max_count = SEARCH_COUNT * self.size.elements / PAGE_ELEMENTS;
        let mut elements = Vec::new();
        let mut kept_bytes = 0;
        loop {
            let mut scan = args![name, self.key, cursor, "COUNT", count.to_string()];
            if !self.query.pattern.is_empty() {
                scan.extend(args!["MATCH", text::glob(&self.query.pattern)]);
            }
            let reply = self.call(scan, self.size.limits()).await?;
            // A cursor cannot point into the middle of a reply, so a reply that is too large is requested again in parts.
            if !reply.has_all_elements() {
                if count == 1 {
                    return Err(Reply::Omitted.unexpected());
                }
                count = count.div_ceil(4);
                max_count = count;
                continue;
            }
            cursor = reply.item(0)?.blob()?.to_text();
            let items = reply.item(1)?.items()?;
            kept_bytes += items.iter().flat_map(Reply::blob).map(|blob| blob.bytes.len() as u64).sum::<u64>();
            elements.extend(parse_elements(kind, items)?);
            let is_full = 2 * elements.len() as u64 > self.size.elements || kept_bytes >= PAGE_BYTES;
            if cursor == "0" || is_full || Instant::now() >= deadline {
                break;
            }
            count = (2 * count).min(max_count);
        }
        if kind == Kind::Hash {
            self.add_field_ttls(&mut elements).await?;
        }
        let position = Position { next: (cursor != "0").then_some(cursor), ..Position::default() };
        Ok(Page { content: Content::Elements { elements }, position })
    }

    async fn add_field_ttls(&mut self, elements: &mut [Element]) -> Result<(), Error> {
        if elements.is_empty() {
            return Ok(());
        }
        let mut command = args!["HPTTL", self.key, "FIELDS", elements.len().to_string()];
        command.extend(
            elements
                .iter()
                .flat_map(|element| &element.field)
                .map(|field| text::unescape(&field.text).into()),
        );
        let reply = self.call(command, Limits::DEFAULT).await?;
        // A node that does not know HPTTL has no fields that expire.
        if matches!(&reply, Reply::Error(line) if line.starts_with("ERR unknown command")) {
            return Ok(());
        }
        for (element, ttl_ms) in elements.iter_mut().zip(reply.items()?) {
            let has_whole_name = element.field.as_ref().is_some_and(|field| !field.is_truncated);
            element.ttl_ms = ttl_ms.unsigned()?.filter(|_| has_whole_name);
        }
        Ok(())
    }

    async fn stream(&mut self) -> Result<Page, Error> {
        let (name, first, last) =
            if self.query.reverse { ("XREVRANGE", "+", "-") } else { ("XRANGE", "-", "+") };
        let start = self.query.at.as_deref().unwrap_or(first);
        // One more entry than the page has tells whether there is a next page.
        let range = args![name, self.key, start, last, "COUNT", (self.size.elements + 1).to_string()];
        let reply = self.call(range, self.size.limits()).await?;
        if matches!(&reply, Reply::Error(line) if line.starts_with("ERR")) {
            return Err(Error::Invalid(format!("The position {start:?} is not a stream id.")));
        }
        let (entries, next) = parse_entries(&reply, self.size.elements as usize)?;
        let groups = self.call(args!["XINFO", "GROUPS", self.key], Limits::DEFAULT).await?;
        let groups = groups.items()?.iter().filter(|group| group.has_all_elements()).map(parse_group);
        Ok(Page {
            content: Content::Stream { entries, groups: groups.collect::<Result<_, _>>()? },
            position: Position { next, ..Position::default() },
        })
    }
}

/// Parses the flat array in which RESP2 returns the elements of a collection of type `kind`.
fn parse_elements(kind: Kind, items: &[Reply]) -> Result<Vec<Element>, Error> {
    let items_per_element = if matches!(kind, Kind::List | Kind::Set) { 1 } else { 2 };
    let parse = |items: &[Reply]| {
        let first = Element { field: None, value: items[0].blob()?.into(), score: None, ttl_ms: None };
        Ok(match kind {
            Kind::List | Kind::Set => first,
            Kind::Zset => Element { score: Some(items[1].blob()?.to_text()), ..first },
            _ => Element { field: Some(first.value), value: items[1].blob()?.into(), ..first },
        })
    };
    items.chunks_exact(items_per_element).map(parse).collect()
}

/// Parses up to `count` entries of the reply to XRANGE, and returns them with the start of the next page.
fn parse_entries(reply: &Reply, count: usize) -> Result<(Vec<StreamEntry>, Option<String>), Error> {
    let Reply::Array { items, len } = reply else { return Err(reply.unexpected()) };
    let mut entries = Vec::new();
    for item in items.iter().take(count) {
        // An entry that does not fit starts the next page, unless it fills a page alone.
        let is_truncated = !item.has_all_elements();
        if is_truncated && !entries.is_empty() {
            break;
        }
        let fields = parse_elements(Kind::Stream, item.item(1)?.items()?)?;
        entries.push(StreamEntry { id: item.item(0)?.blob()?.to_text(), fields, is_truncated });
    }
    let next = entries.last().filter(|_| entries.len() < *len).map(|entry| format!("({}", entry.id));
    Ok((entries, next))
}

fn parse_group(group: &Reply) -> Result<ConsumerGroup, Error> {
    Ok(ConsumerGroup {
        name: group.field("name")?.blob()?.into(),
        consumers: group.field("consumers")?.unsigned()?,
        pending: group.field("pending")?.unsigned()?,
        last_delivered_id: group.field("last-delivered-id")?.blob()?.to_text(),
        lag: group.field("lag")?.unsigned()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn bulks(items: &[&'static str]) -> Vec<Reply> {
        items.iter().map(|item| Reply::bulk(*item)).collect()
    }

    #[test]
    fn large_elements_make_short_pages() {
        assert_eq!(PageSize::of(10_000_000, 500 << 20), PageSize { elements: 100, element_bytes: 5242 });
        assert_eq!(PageSize::of(3, 300), PageSize { elements: 100, element_bytes: 64 << 10 });
        assert_eq!(PageSize::of(1000, 1000 * (32 << 10)), PageSize { elements: 16, element_bytes: 32 << 10 });
        assert_eq!(PageSize::of(5, 1 << 30), PageSize { elements: 1, element_bytes: 64 << 10 });
        assert_eq!(PageSize::of(0, 0).elements, 100);
    }

    #[test]
    fn offsets_lead_to_the_neighbouring_pages() {
        let neighbours = |offset, count| {
            let Position { previous, next, .. } = Position::by_offset(offset, count, 100, 250);
            json!([previous, next])
        };
        assert_eq!(neighbours(0, 100), json!([null, "100"]));
        assert_eq!(neighbours(30, 7), json!(["0", "37"]));
        assert_eq!(neighbours(150, 100), json!(["50", null]));
        assert_eq!(neighbours(250, 0), json!(["150", null]));
    }

    #[test]
    fn elements_are_parsed_by_type() {
        let parse = |kind, items| serde_json::to_value(parse_elements(kind, &bulks(items)).unwrap()).unwrap();
        let text = |text: &str| json!({ "text": text, "size_bytes": text.len(), "is_truncated": false });
        assert_eq!(parse(Kind::List, &["a", "b"]), json!([{ "value": text("a") }, { "value": text("b") }]));
        assert_eq!(parse(Kind::Hash, &["f", "v"]), json!([{ "field": text("f"), "value": text("v") }]));
        assert_eq!(
            parse(Kind::Zset, &["m", "-inf", "no score"]),
            json!([{ "value": text("m"), "score": "-inf" }])
        );
    }

    #[test]
    fn a_stream_continues_after_the_last_entry_that_is_shown() {
        let entry = |id: &'static str, len| {
            Reply::array(vec![Reply::bulk(id), Reply::Array { items: bulks(&["f", "v"]), len }])
        };
        let page = |items: Vec<Reply>, len| {
            let (entries, next) = parse_entries(&Reply::Array { items, len }, 2).unwrap();
            json!([
                entries.iter().map(|entry| json!([entry.id, entry.is_truncated])).collect::<Vec<_>>(),
                next
            ])
        };
        let both = json!([["1-0", false], ["2-0", false]]);
        assert_eq!(page(vec![entry("1-0", 2), entry("2-0", 2)], 2), json!([both, null]));
        assert_eq!(page(vec![entry("1-0", 2), entry("2-0", 2), entry("3-0", 2)], 3), json!([both, "(2-0"]));
        assert_eq!(page(vec![entry("1-0", 2), entry("2-0", 9000)], 2), json!([[["1-0", false]], "(1-0"]));
        assert_eq!(page(vec![entry("2-0", 9000)], 3), json!([[["2-0", true]], "(2-0"]));
    }
}
