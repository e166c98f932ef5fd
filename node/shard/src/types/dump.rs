//! DUMP and RESTORE: values of every type as [`predis_rdb`] has them.

use predis_policy::History;
use predis_rdb::{Dialect, HashEncoding, Object, Shape, dump_elements};
use predis_resp::Reply;
use predis_types::packed::pack_reserved;

use super::stream::EarlierPieces;
use super::{Kind, field_expiry, json, list, sorted_set, stream};
use crate::collection::Fields;
use crate::commands::{ensure, integer, next, word};
use crate::error::CommandError;
use crate::request::Request;
use crate::store::Store;

/// `DUMP key`
pub(crate) fn dump(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    // Removes the fields whose time has come.
    field_expiry::kind_of(store, request.key());
    let Some(at) = store.read(request.key()) else { return Ok(Reply::Null) };
    let entry = store.keyspace.entry(at);
    let Some(kind) = entry.form().kind() else {
        let string = entry.value();
        return Ok(Reply::bulk(dump_elements(Shape::String, string.len(), |out| out.string(string))));
    };
    let fields = entry.fields(kind)?;
    store.limits().change(kind).ensure_whole(fields)?;
    store.effects.record_work(fields.work());
    let len = fields.len();
    let size_bytes = fields.cost() as usize;
    Ok(Reply::bulk(match kind {
        Kind::LIST => dump_elements(Shape::List(len), size_bytes, |out| {
            fields.range(0..len).for_each(|(_, element)| out.string(element))
        }),
        Kind::SET => dump_elements(Shape::Set(len), size_bytes, |out| {
            fields.iter().for_each(|(member, _)| out.string(member))
        }),
        Kind::SORTED_SET => dump_elements(Shape::SortedSet(len), size_bytes, |out| {
            fields.range(0..len).for_each(|(member, value)| out.scored(member, sorted_set::score(value)))
        }),
        Kind::STREAM => predis_rdb::dump(&Object::Stream(stream::export(fields))),
        Kind::JSON => predis_rdb::dump(&Object::Json(json::text(fields)?)),
        _ => {
            let earliest_ms = if kind == Kind::HASH { None } else { fields.first_expiry_ms() };
            let encoding = HashEncoding::new(earliest_ms, Dialect::Redis);
            let hash = fields.timed(kind.order());
            dump_elements(Shape::Hash(len, encoding), size_bytes, |out| {
                fields.iter().for_each(|field| {
                    let (expire_at_ms, value) = hash.split(field);
                    out.field(encoding, field.0, value, expire_at_ms);
                })
            })
        }
    }))
}

/// The options of RESTORE.
#[derive(Default)]
struct Options {
    replaces: bool,
    /// Whether the time is one since the Unix epoch.
    is_absolute: bool,
    history: Option<History>,
    /// If the payload is a piece of a collection, the number of elements in the pieces before it.
    piece_offset: Option<i64>,
    /// Whether any piece of this hash may have fields that expire.
    has_field_expiry: bool,
}

fn options(mut args: &[&[u8]]) -> Result<Options, CommandError> {
    let mut options = Options::default();
    let Options { replaces, is_absolute, history, piece_offset, has_field_expiry } = &mut options;
    while let Ok(option) = next(&mut args) {
        match &*word(option) {
            b"REPLACE" => *replaces = true,
            b"ABSTTL" => *is_absolute = true,
            b"PIECE" => {
                let offset = integer(next(&mut args)?)?;
                ensure(offset >= 0, "ERR Invalid PIECE value, must be >= 0")?;
                *piece_offset = Some(offset);
            }
            b"FIELDTTL" if piece_offset.is_some() => *has_field_expiry = true,
            b"IDLETIME" if history.is_none() => {
                let seconds = integer(next(&mut args)?)?;
                ensure(seconds >= 0, "ERR Invalid IDLETIME value, must be >= 0")?;
                *history = Some(History::from_redis(Some(seconds as u64), None));
            }
            b"FREQ" if history.is_none() => {
                let uses = integer(next(&mut args)?)?;
                ensure((0..=255).contains(&uses), "ERR Invalid FREQ value, must be >= 0 and <= 255")?;
                *history = Some(History::from_redis(None, Some(uses as u8)));
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    Ok(options)
}

/// `RESTORE key ttl payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency] [PIECE offset [FIELDTTL]]`
///
/// PIECE is not an option of Redis. Imports use it for collections that are too large for one payload.
pub(crate) fn restore(store: &mut Store<'_>, request: &Request<'_>) -> Result<Reply, CommandError> {
    let key = request.key();
    let Options { replaces, is_absolute, history, piece_offset, has_field_expiry } =
        options(&request.args[4..])?;
    ensure(
        piece_offset.is_none() || store.limits().allows_large,
        "ERR the PIECE option cannot be used until all nodes are upgraded",
    )?;
    let offset = piece_offset.unwrap_or(0);
    let is_there = store.lookup(key).is_some();
    ensure(replaces || !is_there || offset > 0, "BUSYKEY Target key name already exists.")?;
    let ttl = integer(request.args[2])?;
    ensure(ttl >= 0, "ERR Invalid TTL value, must be >= 0")?;
    let object = predis_rdb::undump(request.args[3]).map_err(|error| match error {
        predis_rdb::Error::Envelope => CommandError::Other("ERR DUMP payload version or checksum are wrong"),
        error => CommandError::Worded(format!("ERR Bad data format: {error}")),
    })?;
    if let Object::Json(_) = object {
        ensure(offset == 0, "ERR a JSON document cannot be restored in pieces")?;
        store
            .tuning
            .ensure_known(Kind::JSON)
            .map_err(|reason| CommandError::Worded(format!("ERR {reason}")))?;
    }
    let base_ms = if is_absolute { -store.cx.wall_ahead_ms } else { store.now_ms() as i64 };
    let expire_at_ms = (ttl > 0).then(|| ttl.saturating_add(base_ms).max(0) as u64);
    if expire_at_ms.is_some_and(|at_ms| at_ms <= store.now_ms()) {
        if is_there {
            store.delete(key);
        }
        return Ok(Reply::ok());
    }
    if let Object::String(string) = &object {
        ensure(offset == 0, "ERR a string cannot be restored in pieces")?;
        store.set(key, &string[..], expire_at_ms);
    } else if offset > 0 {
        let mut earlier = EarlierPieces::of(store.lookup_fields(key, Kind::STREAM).unwrap_or(Fields::NONE));
        let (kind, fields) = pack_collection(&object, offset, has_field_expiry, &mut earlier)?;
        store.append_piece(key, kind, &fields, offset.unsigned_abs(), expire_at_ms)?;
    } else {
        let (kind, fields) = pack_collection(&object, 0, has_field_expiry, &mut EarlierPieces::default())?;
        store.set_result(key, kind, &fields, expire_at_ms)?;
    }
    if let Some((history, at)) = history.zip(store.lookup(key)) {
        store.keyspace.restore_history(&store.cx, (key.hash, at), history);
    }
    Ok(Reply::ok())
}

/// Converts a collection, or the piece of one that begins at element `offset`, to its type and its packed fields.
pub(crate) fn pack_collection(
    object: &Object,
    offset: i64,
    has_field_expiry: bool,
    earlier: &mut EarlierPieces,
) -> Result<(Kind, Vec<u8>), CommandError> {
    Ok(match object {
        Object::String(_) => return Err(CommandError::WrongType),
        Object::List(elements) => (Kind::LIST, list::pack(elements.iter().map(Vec::as_slice), offset)),
        Object::Set(members) => {
            (Kind::SET, pack_reserved(members.iter().map(|member| (&member[..], Some(&[][..])))))
        }
        Object::SortedSet(members) => {
            (Kind::SORTED_SET, sorted_set::pack(members.iter().map(|(member, score)| (&member[..], *score))))
        }
        Object::Hash(fields)
            if !has_field_expiry && fields.iter().all(|field| field.expire_at_ms.is_none()) =>
        {
            (Kind::HASH, pack_reserved(fields.iter().map(|field| (&field.name[..], Some(&field.value[..])))))
        }
        Object::Hash(fields) => (
            Kind::EXPIRING_HASH,
            field_expiry::pack(
                fields.iter().map(|field| (&field.name[..], field.expire_at_ms, &field.value[..])),
            ),
        ),
        Object::Stream(stream) => (Kind::STREAM, stream::import(stream, earlier)?),
        Object::Json(text) => (Kind::JSON, json::chunks::pack(text)),
    })
}
