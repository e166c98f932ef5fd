//! Encodes values, either as whole objects or element by element. It compresses nothing and checks nothing.

use crate::{
    format::{Dialect, VALKEY_VERSION, flag, integer_of, kind},
    listpack::Listpack,
    object::{Group, HashField, Object, Pending, Stream},
    write_file::Shape,
};

/// The most entries in a node of a stream. Redis keeps the nodes that it is given, so they have its usual size.
pub const NODE_ENTRIES: usize = 100;

/// The approximate size of a node of a stream, in bytes.
pub const NODE_BYTES: usize = 4096;

type Entries = [(u128, Vec<Vec<u8>>)];

/// A buffer to which parts of a payload or of a file are appended.
#[derive(Debug, Default)]
pub struct Encoder(pub(crate) Vec<u8>);

/// How the fields of a hash are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HashEncoding {
    /// No field expires.
    Plain,
    /// Expiry times precede the fields, and are relative to the earliest one.
    Redis {
        /// The earliest expiry time of any field, in milliseconds since the Unix epoch.
        earliest_ms: u64,
    },
    /// Expiry times follow the fields.
    Valkey,
}

impl HashEncoding {
    /// Returns the encoding of a hash whose first field expires at `earliest_ms`, if any does.
    pub fn new(earliest_ms: Option<u64>, dialect: Dialect) -> HashEncoding {
        match (earliest_ms, dialect) {
            (None, _) => HashEncoding::Plain,
            (Some(earliest_ms), Dialect::Redis) => HashEncoding::Redis { earliest_ms },
            (Some(_), Dialect::Valkey) => HashEncoding::Valkey,
        }
    }

    fn of(fields: &[HashField], dialect: Dialect) -> HashEncoding {
        HashEncoding::new(fields.iter().filter_map(|field| field.expire_at_ms).min(), dialect)
    }

    /// Returns the type's number, and the first version with DUMP that has it.
    pub(crate) fn code_and_version(self) -> (u8, u16) {
        match self {
            HashEncoding::Plain => (kind::HASH, 6),
            HashEncoding::Redis { .. } => (kind::EXPIRING, 12),
            HashEncoding::Valkey => (kind::VALKEY_EXPIRING, VALKEY_VERSION),
        }
    }
}

/// The type that an object is written as, and the first version with DUMP that has it.
pub(crate) fn plainest(object: &Object, dialect: Dialect) -> (u8, u16) {
    match object {
        Object::String(_) => Shape::String.code_and_version(),
        Object::Json(text) => Shape::Json(text.len()).code_and_version(),
        Object::List(elements) => Shape::List(elements.len()).code_and_version(),
        Object::Set(members) => Shape::Set(members.len()).code_and_version(),
        Object::SortedSet(members) => Shape::SortedSet(members.len()).code_and_version(),
        Object::Hash(fields) => HashEncoding::of(fields, dialect).code_and_version(),
        Object::Stream(stream) => {
            let mut consumers = stream.groups.iter().flat_map(|group| &group.consumers);
            if consumers.any(|consumer| consumer.active_ms != Some(consumer.seen_ms)) {
                return (kind::STREAM_ACTIVE, 11);
            }
            let presumed = stream.max_deleted_id == 0
                && stream.entries_added == stream.entries.len() as u64
                && stream
                    .groups
                    .iter()
                    .all(|group| group.entries_read == stream.presumed_read(group.last_id));
            if presumed { (kind::STREAM, 9) } else { (kind::STREAM_COUNTERS, 10) }
        }
    }
}

impl Encoder {
    /// Returns the number of bytes in the buffer.
    pub fn size_bytes(&self) -> usize {
        self.0.len()
    }

    /// Returns the buffer.
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    /// Writes the type that [`plainest`] chose, and the value.
    pub(crate) fn object(&mut self, code: u8, object: &Object) {
        self.0.push(code);
        match object {
            Object::String(string) => self.string(string),
            Object::List(strings) | Object::Set(strings) => {
                self.many(strings, |out, string| out.string(string))
            }
            Object::SortedSet(members) => {
                self.many(members, |out, (member, score)| out.scored(member, *score))
            }
            Object::Hash(fields) => {
                let dialect = if code == kind::VALKEY_EXPIRING { Dialect::Valkey } else { Dialect::Redis };
                let encoding = HashEncoding::of(fields, dialect);
                self.hash_header(encoding, fields.len());
                fields
                    .iter()
                    .for_each(|field| self.field(encoding, &field.name, &field.value, field.expire_at_ms));
            }
            Object::Stream(stream) => self.stream(code, stream),
            Object::Json(text) => {
                self.json_header(text.len());
                self.json_text(text);
                self.json_end();
            }
        }
    }

    #[inline]
    fn headed(&mut self, head: u8, rest: &[u8]) {
        self.0.push(head);
        self.0.extend_from_slice(rest);
    }

    pub(crate) fn number(&mut self, number: u64) {
        let bytes = number.to_be_bytes();
        match number {
            0..0x40 => self.0.push(bytes[7]),
            0x40..0x4000 => self.headed(0x40 | bytes[6], &bytes[7..]),
            0x4000..0x1_0000_0000 => self.headed(0x80, &bytes[4..]),
            _ => self.headed(0x81, &bytes),
        }
    }

    /// Appends the length of a string whose bytes the caller sends after this buffer.
    pub fn string_length(&mut self, length: usize) {
        self.number(length as u64);
    }

    /// Appends a string: a value, an element of a list or a member of a set.
    #[inline]
    pub fn string(&mut self, string: &[u8]) {
        // Most strings are short and no numbers.
        if let [b'A'..=u8::MAX, ..] = string
            && string.len() < 0x40
        {
            return self.headed(string.len() as u8, string);
        }
        self.any_string(string);
    }

    fn any_string(&mut self, string: &[u8]) {
        match integer_of(string).and_then(|integer| i32::try_from(integer).ok()) {
            Some(small) if i8::try_from(small).is_ok() => self.headed(0xc0, &small.to_le_bytes()[..1]),
            Some(small) if i16::try_from(small).is_ok() => self.headed(0xc1, &small.to_le_bytes()[..2]),
            Some(integer) => self.headed(0xc2, &integer.to_le_bytes()),
            None => {
                // With room for the length and a payload's end, so that a long string is not moved again.
                self.0.reserve(string.len() + 20);
                self.number(string.len() as u64);
                self.0.extend_from_slice(string);
            }
        }
    }

    fn many<T>(&mut self, elements: &[T], one: impl Fn(&mut Encoder, &T)) {
        self.number(elements.len() as u64);
        for element in elements {
            one(self, element);
        }
    }

    /// Appends a member of a sorted set.
    pub fn scored(&mut self, member: &[u8], score: f64) {
        self.string(member);
        self.0.extend(score.to_le_bytes());
    }

    pub(crate) fn hash_header(&mut self, encoding: HashEncoding, count: usize) {
        if let HashEncoding::Redis { earliest_ms } = encoding {
            self.0.extend(earliest_ms.to_le_bytes());
        }
        self.number(count as u64);
    }

    /// Appends a field of a hash.
    pub fn field(&mut self, encoding: HashEncoding, name: &[u8], value: &[u8], expire_at_ms: Option<u64>) {
        if let HashEncoding::Redis { earliest_ms } = encoding {
            self.number(expire_at_ms.map_or(0, |at_ms| (at_ms - earliest_ms).saturating_add(1)));
        }
        self.string(name);
        self.string(value);
        if encoding == HashEncoding::Valkey {
            self.0.extend(expire_at_ms.unwrap_or(u64::MAX).to_le_bytes());
        }
    }

    fn id(&mut self, id: u128) {
        self.number((id >> 64) as u64);
        self.number(id as u64);
    }

    fn stream(&mut self, code: u8, stream: &Stream) {
        self.many(&nodes(&stream.entries), |out, entries| out.stream_node(entries));
        self.counters_and_groups(code, stream, stream.entries.len(), stream.first_id());
    }

    /// Appends what follows the nodes of a [`Shape::Stream`](crate::Shape::Stream) with `count` entries, the first of which has
    /// the id `first_id`. The entries of `stream` are ignored.
    pub fn stream_end(&mut self, stream: &Stream, count: usize, first_id: u128) {
        self.counters_and_groups(kind::STREAM_ACTIVE, stream, count, first_id);
    }

    fn counters_and_groups(&mut self, code: u8, stream: &Stream, count: usize, first_id: u128) {
        self.number(count as u64);
        self.id(stream.last_id);
        if code >= kind::STREAM_COUNTERS {
            self.id(first_id);
            self.id(stream.max_deleted_id);
            self.number(stream.entries_added);
        }
        self.many(&stream.groups, |out, group| out.group(code, group));
    }

    /// Appends a node of a stream. Each entry is an id, and names and values in turn. There must be at least one.
    pub fn stream_node<T: AsRef<[u8]> + PartialEq>(&mut self, entries: &[(u128, Vec<T>)]) {
        let Some((base, first)) = entries.first() else { return };
        let mut pack = Listpack::default();
        for count in [entries.len(), 0, first.len() / 2] {
            pack.integer(count as i64);
        }
        first.iter().step_by(2).for_each(|name| pack.text(name.as_ref()));
        pack.integer(0);
        for (id, fields) in entries {
            let began = pack.count;
            let same = fields.iter().step_by(2).eq(first.iter().step_by(2));
            pack.integer(if same { flag::SAME_NAMES } else { 0 });
            pack.integer((id >> 64).wrapping_sub(base >> 64) as i64);
            pack.integer(id.wrapping_sub(*base) as i64);
            if same {
                fields.iter().skip(1).step_by(2).for_each(|value| pack.text(value.as_ref()));
            } else {
                pack.integer((fields.len() / 2) as i64);
                fields.iter().for_each(|text| pack.text(text.as_ref()));
            }
            pack.integer((pack.count - began) as i64);
        }
        self.string(&base.to_be_bytes());
        self.string(&pack.finish());
    }

    fn group(&mut self, code: u8, group: &Group) {
        self.string(&group.name);
        self.id(group.last_id);
        if code >= kind::STREAM_COUNTERS {
            self.number(group.entries_read.unwrap_or(u64::MAX));
        }
        let mut all: Vec<&Pending> = group.consumers.iter().flat_map(|consumer| &consumer.pending).collect();
        all.sort_unstable_by_key(|pending| pending.id);
        self.many(&all, |out, pending| {
            out.0.extend(pending.id.to_be_bytes());
            out.0.extend(pending.delivered_ms.to_le_bytes());
            out.number(pending.deliveries);
        });
        self.many(&group.consumers, |out, consumer| {
            out.string(&consumer.name);
            out.0.extend(consumer.seen_ms.to_le_bytes());
            if code >= kind::STREAM_ACTIVE {
                out.0.extend(consumer.active_ms.unwrap_or(u64::MAX).to_le_bytes());
            }
            out.many(&consumer.pending, |out, pending| out.0.extend(pending.id.to_be_bytes()));
        });
    }
}

/// Cuts entries into nodes, none empty.
fn nodes(entries: &Entries) -> Vec<&Entries> {
    let (mut nodes, mut from, mut bytes) = (Vec::new(), 0, 0);
    for (index, (_, fields)) in entries.iter().enumerate() {
        bytes += fields.iter().map(Vec::len).sum::<usize>();
        let to = index + 1;
        if bytes >= NODE_BYTES || to - from == NODE_ENTRIES || to == entries.len() {
            nodes.push(&entries[from..to]);
            (from, bytes) = (to, 0);
        }
    }
    nodes
}
