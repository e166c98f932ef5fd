//! From a type and the bytes behind it to an object. Does not know whether they are of a payload or of a file.

use crate::{
    error::{Error, ensure},
    foreign,
    format::kind,
    input::Input,
    json,
    object::{HashField, Object},
    packed::{Item, Items, Packing},
    read_stream,
};
use std::io::Read;

/// Reads and checks a value. After [`Error::Foreign`] and [`Error::Empty`] the input stands behind it.
pub(crate) fn object<R: Read>(input: &mut Input<R>, code: u8) -> Result<Object, Error> {
    let unknown = || Error::invalid("type", code, "must be a type known to Redis 4 to 8 or Valkey 7 to 9");
    let object = match code {
        kind::VALKEY_EXPIRING if input.is_valkey() => Object::Hash(input.many(valkey_field)?),
        _ if input.is_valkey() && code > kind::VALKEY_EXPIRING => return Err(unknown()),
        kind::STRING => Object::String(input.string()?),
        kind::LIST => Object::List(input.many(Input::string)?),
        kind::LIST_ZIPLIST => Object::List(strings(input, Packing::Ziplist)?),
        kind::LIST_OF_ZIPLISTS => quicklist(input, Packing::Ziplist)?,
        kind::LIST_OF_LISTPACKS => quicklist(input, Packing::Listpack)?,
        kind::SET => Object::Set(input.many(Input::string)?),
        kind::SET_INTSET => Object::Set(strings(input, Packing::Intset)?),
        kind::SET_LISTPACK => Object::Set(strings(input, Packing::Listpack)?),
        kind::SORTED | kind::SORTED_TEXT => Object::SortedSet(input.many(|input| scored(input, code))?),
        kind::SORTED_ZIPLIST => packed_sorted(input, Packing::Ziplist)?,
        kind::SORTED_LISTPACK => packed_sorted(input, Packing::Listpack)?,
        kind::HASH => Object::Hash(input.many(|input| field(input, None))?),
        kind::HASH_ZIPMAP => packed_hash(input, Packing::Zipmap, false)?,
        kind::HASH_ZIPLIST => packed_hash(input, Packing::Ziplist, false)?,
        kind::HASH_LISTPACK => packed_hash(input, Packing::Listpack, false)?,
        kind::EARLY_EXPIRING => expiring_hash(input, 1)?,
        kind::EARLY_EXPIRING_LISTPACK => packed_hash(input, Packing::Listpack, true)?,
        kind::EXPIRING => {
            let earliest = u64::from_le_bytes(input.array()?);
            expiring_hash(input, earliest)?
        }
        kind::EXPIRING_LISTPACK => {
            // The earliest expiry, which the fields tell too.
            input.time()?;
            packed_hash(input, Packing::Listpack, true)?
        }
        kind::STREAM
        | kind::STREAM_COUNTERS
        | kind::STREAM_ACTIVE
        | kind::STREAM_PRODUCERS
        | kind::STREAM_RELEASED => Object::Stream(read_stream::stream(input, code)?),
        kind::MODULE => json::module_value(input)?,
        kind::ARRAY => {
            foreign::array(input)?;
            return Err(Error::Foreign { name: "array".to_owned() });
        }
        _ => return Err(unknown()),
    };
    object.check()?;
    Ok(object)
}

/// The elements in one string of items.
fn unpack<R: Read, T>(
    input: &mut Input<R>,
    packing: Packing,
    one: impl Fn(&mut Input<R>, &mut Items<'_>) -> Result<T, Error>,
) -> Result<Vec<T>, Error> {
    let blob = input.blob()?;
    let mut items = Items::open(packing, &blob)?;
    let mut elements = Vec::new();
    while items.has_more()? {
        input.charge(1)?;
        let element = one(input, &mut items)?;
        // The first element shows how many items each of them takes.
        if elements.is_empty() {
            elements.reserve_exact(items.size_hint() / items.taken);
        }
        elements.push(element);
    }
    Ok(elements)
}

fn strings<R: Read>(input: &mut Input<R>, packing: Packing) -> Result<Vec<Vec<u8>>, Error> {
    unpack(input, packing, |input, items| input.keep(items.item()?))
}

fn quicklist<R: Read>(input: &mut Input<R>, packing: Packing) -> Result<Object, Error> {
    let mut elements = Vec::new();
    for _ in 0..input.number()? {
        elements.extend(list_node(input, packing)?);
    }
    Ok(Object::List(elements))
}

/// Reads the elements of one node of a quicklist.
pub(crate) fn list_node<R: Read>(input: &mut Input<R>, packing: Packing) -> Result<Vec<Vec<u8>>, Error> {
    const PLAIN: u64 = 1;
    const PACKED: u64 = 2;
    let node = if packing == Packing::Ziplist { PACKED } else { input.number()? };
    match node {
        PACKED => strings(input, packing),
        PLAIN => {
            input.charge(1)?;
            Ok(vec![input.string()?])
        }
        _ => Err(Error::invalid("container type of a list node", node, "must be 1 or 2")),
    }
}

/// Reads a member and its score, of a sorted set of the type `code`.
pub(crate) fn scored<R: Read>(input: &mut Input<R>, code: u8) -> Result<(Vec<u8>, f64), Error> {
    let member = input.string()?;
    let score =
        if code == kind::SORTED_TEXT { text_score(input)? } else { f64::from_le_bytes(input.array()?) };
    Ok((member, score))
}

fn text_score<R: Read>(input: &mut Input<R>) -> Result<f64, Error> {
    match input.byte()? {
        253 => Ok(f64::NAN),
        254 => Ok(f64::INFINITY),
        255 => Ok(f64::NEG_INFINITY),
        length => Item::Text(&input.bytes(length.into())?).score(),
    }
}

fn packed_sorted<R: Read>(input: &mut Input<R>, packing: Packing) -> Result<Object, Error> {
    unpack(input, packing, |input, items| Ok((input.keep(items.item()?)?, items.item()?.score()?)))
        .map(Object::SortedSet)
}

#[inline(always)]
pub(crate) fn field<R: Read>(input: &mut Input<R>, expire_at_ms: Option<u64>) -> Result<HashField, Error> {
    Ok(HashField { name: input.string()?, value: input.string()?, expire_at_ms })
}

fn packed_hash<R: Read>(input: &mut Input<R>, packing: Packing, expiring: bool) -> Result<Object, Error> {
    let fields = unpack(input, packing, |input, items| {
        let (name, value) = (input.keep(items.item()?)?, input.keep(items.item()?)?);
        let at = if expiring { items.unsigned()? } else { 0 };
        Ok(HashField { name, value, expire_at_ms: (at != 0).then_some(at) })
    });
    fields.map(Object::Hash)
}

fn expiring_hash<R: Read>(input: &mut Input<R>, earliest: u64) -> Result<Object, Error> {
    input.many(|input| expiring_field(input, earliest)).map(Object::Hash)
}

/// Before each field stands 0 for no expiry, 1 for `earliest`, and so on.
pub(crate) fn expiring_field<R: Read>(input: &mut Input<R>, earliest: u64) -> Result<HashField, Error> {
    let Some(later) = input.number()?.checked_sub(1) else { return field(input, None) };
    let at = earliest.saturating_add(later);
    ensure(i64::try_from(at).is_ok(), "expiry of a field", at, "must be below 2^63")?;
    field(input, Some(at))
}

/// Valkey writes a field's expiry time after its value.
pub(crate) fn valkey_field<R: Read>(input: &mut Input<R>) -> Result<HashField, Error> {
    let field = field(input, None)?;
    Ok(HashField { expire_at_ms: input.time()?, ..field })
}
