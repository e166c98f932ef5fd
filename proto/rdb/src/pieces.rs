//! Reads a large collection in pieces, so that memory does not grow with the collection.
//!
//! Each piece is a valid object of the collection's type. The elements of a list and the entries of a stream keep their
//! order, and a stream's counters and groups come with its last pieces. Duplicate members are detected only within a piece.

use crate::{
    error::{Error, ensure},
    format::kind,
    input::Input,
    object::{Id, Object, Stream},
    packed::Packing,
    read, read_stream, split,
};
use std::{collections::VecDeque, io::Read};

/// The approximate size of a piece. It ends as soon as it reaches either bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PieceSize {
    /// The number of elements.
    pub elements: usize,
    /// The size of their strings, in bytes.
    pub bytes: usize,
}

/// The position of a piece in its collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Piece {
    /// The number of elements in the earlier pieces. A stream's elements are its entries and its pending entries.
    pub offset: u64,
    /// Whether the collection is a hash in which fields may expire, even if none in this piece does.
    pub has_field_expiry: bool,
}

/// What a collection's header counts.
#[derive(Clone, Copy)]
enum Part {
    ListElement,
    ListNode(Packing),
    Member,
    ScoredMember,
    Field,
    ExpiringField { earliest_ms: u64 },
    ValkeyField,
    StreamNode,
}

impl Part {
    /// Reads what precedes the count in a value of the type `code`. Returns `None` for a type that is stored in one string.
    fn of<R: Read>(input: &mut Input<R>, code: u8) -> Result<Option<Part>, Error> {
        Ok(Some(match code {
            kind::VALKEY_EXPIRING if input.is_valkey() => Part::ValkeyField,
            _ if input.is_valkey() && code > kind::VALKEY_EXPIRING => return Ok(None),
            kind::LIST => Part::ListElement,
            kind::LIST_OF_ZIPLISTS => Part::ListNode(Packing::Ziplist),
            kind::LIST_OF_LISTPACKS => Part::ListNode(Packing::Listpack),
            kind::SET => Part::Member,
            kind::SORTED | kind::SORTED_TEXT => Part::ScoredMember,
            kind::HASH => Part::Field,
            kind::EARLY_EXPIRING => Part::ExpiringField { earliest_ms: 1 },
            kind::EXPIRING => Part::ExpiringField { earliest_ms: u64::from_le_bytes(input.array()?) },
            kind::STREAM
            | kind::STREAM_COUNTERS
            | kind::STREAM_ACTIVE
            | kind::STREAM_PRODUCERS
            | kind::STREAM_RELEASED => Part::StreamNode,
            _ => return Ok(None),
        }))
    }
}

/// The part of a collection that is still to be read.
struct Unread {
    code: u8,
    part: Part,
    parts_left: u64,
    size: PieceSize,
    /// The number of elements that have been read.
    count: u64,
    /// The ids of the first and the last entry that have been read from a stream.
    ids: Option<(u128, u128)>,
}

impl Unread {
    /// Reads the next piece. It is empty if only empty nodes were left.
    fn read<R: Read>(&mut self, input: &mut Input<R>) -> Result<Object, Error> {
        let code = self.code;
        Ok(match self.part {
            Part::ListElement => Object::List(self.fill(input, |input| Ok([input.string()?]))?),
            Part::ListNode(packing) => {
                Object::List(self.fill(input, |input| read::list_node(input, packing))?)
            }
            Part::Member => Object::Set(self.fill(input, |input| Ok([input.string()?]))?),
            Part::ScoredMember => {
                Object::SortedSet(self.fill(input, |input| Ok([read::scored(input, code)?]))?)
            }
            Part::Field => Object::Hash(self.fill(input, |input| Ok([read::field(input, None)?]))?),
            Part::ExpiringField { earliest_ms } => {
                Object::Hash(self.fill(input, |input| Ok([read::expiring_field(input, earliest_ms)?]))?)
            }
            Part::ValkeyField => Object::Hash(self.fill(input, |input| Ok([read::valkey_field(input)?]))?),
            Part::StreamNode => Object::Stream(self.read_stream(input)?),
        })
    }

    /// Reads parts until their elements fill a piece.
    fn fill<R: Read, Elements: IntoIterator>(
        &mut self,
        input: &mut Input<R>,
        read_part: impl Fn(&mut Input<R>) -> Result<Elements, Error>,
    ) -> Result<Vec<Elements::Item>, Error> {
        let mut elements = Vec::new();
        let mut size_bytes = 0;
        while self.parts_left > 0
            && (elements.is_empty() || elements.len() < self.size.elements && size_bytes < self.size.bytes)
        {
            input.renew_for_part();
            elements.extend(read_part(input)?);
            size_bytes += input.kept_bytes();
            self.parts_left -= 1;
        }
        self.count += elements.len() as u64;
        Ok(elements)
    }

    fn read_stream<R: Read>(&mut self, input: &mut Input<R>) -> Result<Stream, Error> {
        let entries = self.fill(input, |input| {
            let mut node = Stream::default();
            read_stream::node(input, &mut node).map(|()| node.entries)
        })?;
        if let (Some((first, _)), Some((last, _))) = (entries.first(), entries.last()) {
            let (stream_first, previous) = self.ids.unwrap_or((*first, 0));
            ensure(*first > previous, "id", Id(*first), "must be greater than the previous id")?;
            self.ids = Some((stream_first, *last));
        }
        let (first_id, last_id) = self.ids.unwrap_or_default();
        let mut stream = Stream { entries, last_id, entries_added: self.count, ..Stream::default() };
        if self.parts_left == 0 {
            input.renew_for_part();
            read_stream::tail(input, self.code, &mut stream, self.count, first_id)?;
            ensure(
                last_id <= stream.last_id,
                "id",
                Id(last_id),
                "must not be greater than the stream's last id",
            )?;
        }
        Ok(stream)
    }
}

/// The pieces of one value.
pub(crate) struct Pieces {
    unread: Option<Unread>,
    /// The pieces that have been read but not returned.
    ready: VecDeque<Object>,
    size: PieceSize,
    /// The position of the next piece, or `None` if the value is a single piece.
    position: Option<Piece>,
}

impl Pieces {
    /// Reads the first piece of a value of the type `code`. After [`Error::Foreign`] and [`Error::Empty`], the input stands
    /// behind the value.
    pub(crate) fn begin<R: Read>(input: &mut Input<R>, code: u8, size: PieceSize) -> Result<Pieces, Error> {
        let mut pieces = Pieces { unread: None, ready: VecDeque::new(), size, position: None };
        let has_field_expiry = match Part::of(input, code)? {
            Some(part) => {
                pieces.unread =
                    Some(Unread { code, part, parts_left: input.number()?, size, count: 0, ids: None });
                pieces.read_more(input)?;
                matches!(part, Part::ExpiringField { .. } | Part::ValkeyField)
            }
            None => {
                input.renew_for_part();
                let object = read::object(input, code)?;
                let expires = matches!(&object, Object::Hash(fields) if fields.iter().any(|field| field.expire_at_ms.is_some()));
                pieces.ready = split::split(object, size).into();
                expires
            }
        };
        if pieces.unread.is_some() || pieces.ready.len() > 1 {
            pieces.position = Some(Piece { offset: 0, has_field_expiry });
        }
        Ok(pieces)
    }

    fn read_more<R: Read>(&mut self, input: &mut Input<R>) -> Result<(), Error> {
        let Some(mut unread) = self.unread.take() else { return Ok(()) };
        let object = unread.read(input)?;
        match object.check() {
            Ok(()) => self.ready = split::split(object, self.size).into(),
            // A list may end with empty nodes.
            Err(Error::Empty { .. }) if unread.count > 0 => {}
            Err(error) => return Err(error),
        }
        self.unread = (unread.parts_left > 0).then_some(unread);
        Ok(())
    }

    /// Returns the next piece with its position, which is `None` if the piece is the whole value.
    pub(crate) fn next<R: Read>(
        &mut self,
        input: &mut Input<R>,
    ) -> Result<Option<(Object, Option<Piece>)>, Error> {
        if self.ready.is_empty() {
            self.read_more(input)?;
        }
        let Some(object) = self.ready.pop_front() else { return Ok(None) };
        let position = self.position;
        if let Some(next) = &mut self.position {
            next.offset += split::element_count(&object) as u64;
        }
        Ok(Some((object, position)))
    }
}
