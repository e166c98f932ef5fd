//! Payloads of DUMP and FUNCTION DUMP: a body, its version, and the checksum of both.

use crate::{
    error::{Error, ensure},
    foreign,
    format::{CRC, Dialect, REDIS_VERSIONS, VALKEY_VERSION, mark},
    input::Input,
    object::Object,
    pieces::{Piece, PieceSize, Pieces},
    read,
    write::{Encoder, plainest},
    write_file::Shape,
};

/// The first version with functions.
const FUNCTIONS_VERSION: u16 = 10;

/// Returns the payload of an object in Redis's dialect.
pub fn dump(object: &Object) -> Vec<u8> {
    dump_for(Dialect::Redis, object)
}

/// Returns the payload of an object, in the oldest version that can hold it.
pub fn dump_for(dialect: Dialect, object: &Object) -> Vec<u8> {
    let (code, version) = plainest(object, dialect);
    let mut out = Encoder::default();
    out.object(code, object);
    seal(out.0, version)
}

/// Returns the payload of a value whose elements `write` appends. `size_bytes` is about what they take.
pub fn dump_elements(shape: Shape, size_bytes: usize, write: impl FnOnce(&mut Encoder)) -> Vec<u8> {
    /// The type, the header of the value, the version and the checksum take no more.
    const ENVELOPE_BYTES: usize = 32;
    let (code, version) = shape.code_and_version();
    let mut out = Encoder(Vec::with_capacity(size_bytes + ENVELOPE_BYTES));
    out.0.push(code);
    out.value_header(shape);
    write(&mut out);
    seal(out.0, version)
}

/// The object in a payload.
///
/// # Errors
/// [`Error::Envelope`] for a wrong version or checksum, others for what is inside.
pub fn undump(payload: &[u8]) -> Result<Object, Error> {
    undump_noting(payload).map(|(object, _)| object)
}

/// The same, and in words what the payload has that an object has no place for.
///
/// # Errors
/// As [`undump`].
pub fn undump_noting(payload: &[u8]) -> Result<(Object, Option<&'static str>), Error> {
    let (mut input, code) = open_value(payload)?;
    let object = read::object(&mut input, code)?;
    Ok((object, close_value(&input)?))
}

/// Passes the object in a payload to `take` in pieces, each with its position unless it is the whole object. Returns in words
/// what the payload has that an object has no place for.
///
/// # Errors
/// As [`undump`]. Some pieces may have been passed before the error is found.
pub fn undump_pieces(
    payload: &[u8],
    size: PieceSize,
    mut take: impl FnMut(Object, Option<Piece>),
) -> Result<Option<&'static str>, Error> {
    let (mut input, code) = open_value(payload)?;
    let mut pieces = Pieces::begin(&mut input, code, size)?;
    while let Some((object, piece)) = pieces.next(&mut input)? {
        take(object, piece);
    }
    close_value(&input)
}

/// Opens the payload of a value, and reads its type.
fn open_value(payload: &[u8]) -> Result<(Input<&[u8]>, u8), Error> {
    let mut input = open(payload)?;
    let mut code = input.byte()?;
    if code == mark::KEY_METADATA && !input.is_valkey() {
        foreign::key_metadata(&mut input)?;
        code = input.byte()?;
    }
    Ok((input, code))
}

/// Checks that nothing follows the value, and returns what was left out of it.
fn close_value(input: &Input<&[u8]>) -> Result<Option<&'static str>, Error> {
    ensure(
        input.source.is_empty(),
        "count of trailing bytes after the value",
        input.source.len(),
        "must be 0",
    )?;
    Ok(input.left_out)
}

/// The payload of libraries, each given by its source.
pub fn dump_functions(libraries: &[&[u8]]) -> Vec<u8> {
    let mut out = Encoder::default();
    libraries.iter().for_each(|library| out.library(library));
    seal(out.0, FUNCTIONS_VERSION)
}

/// The sources of the libraries in a payload.
///
/// # Errors
/// As [`undump`].
pub fn undump_functions(payload: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
    let mut input = open(payload)?;
    let mut libraries = Vec::new();
    while !input.source.is_empty() {
        let code = input.byte()?;
        ensure(code == mark::LIBRARY, "type", code, "must be the type of a function library")?;
        input.charge(1)?;
        libraries.push(input.string()?);
    }
    Ok(libraries)
}

pub(crate) fn seal(mut body: Vec<u8>, version: u16) -> Vec<u8> {
    body.extend(version.to_le_bytes());
    let sum = CRC.checksum(&body);
    body.extend(sum.to_le_bytes());
    body
}

fn open(payload: &[u8]) -> Result<Input<&[u8]>, Error> {
    let (summed, sum) = payload.split_last_chunk::<8>().ok_or(Error::Envelope)?;
    let (body, version) = summed.split_last_chunk::<2>().ok_or(Error::Envelope)?;
    let version = u16::from_le_bytes(*version);
    let known = REDIS_VERSIONS.contains(&version) || version == VALKEY_VERSION;
    if !known || CRC.checksum(summed) != u64::from_le_bytes(*sum) {
        return Err(Error::Envelope);
    }
    Ok(Input::new(body, if version == VALKEY_VERSION { Dialect::Valkey } else { Dialect::Redis }))
}
