//! Steps over what Predis has no place for, so that what follows can be read.

use crate::{IndexChange, Record, error::Error, input::Input, search_module};
use std::io::Read;

const NAME_DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// The tags that end a module's data, and that precede a string in it.
pub(crate) const END_TAG: u64 = 0;
pub(crate) const STRING_TAG: u64 = 5;

/// The type of a module's data: nine characters of six bits each, and then ten bits for the version of its encoding.
#[derive(Clone, Copy)]
pub(crate) struct ModuleId(pub(crate) u64);

impl ModuleId {
    pub(crate) fn name(self) -> String {
        (0..9_u32).map(|digit| char::from(NAME_DIGITS[(self.0 >> (58 - 6 * digit)) as usize & 63])).collect()
    }

    pub(crate) fn version(self) -> u64 {
        self.0 & 0x3ff
    }
}

/// One value in a module's data.
pub(crate) enum Token {
    Number(u64),
    Double(f64),
    Text(Vec<u8>),
}

/// Reads what a module keeps beside keys.
pub(crate) fn module<R: Read>(input: &mut Input<R>) -> Result<Record, Error> {
    let id = ModuleId(input.number()?);
    let mut tokens = || std::iter::from_fn(|| token(input).transpose()).collect::<Result<Vec<Token>, _>>();
    Ok(Record::Indexes(match &*id.name() {
        search_module::TYPE_NAME => search_module::definitions(id.version(), &tokens()?),
        search_module::DICTIONARIES_TYPE_NAME => search_module::dictionaries(&tokens()?),
        search_module::VALKEY_TYPE_NAME => {
            tagged(input)?;
            vec![IndexChange::Omit(
                "the indexes of Valkey's search module: FT._LIST on the source names them".to_owned(),
            )]
        }
        _ => return tagged(input).map(|()| Record::ModuleData(id.name())),
    }))
}

/// Reads the next value in a module's data, or its end.
fn token<R: Read>(input: &mut Input<R>) -> Result<Option<Token>, Error> {
    Ok(Some(match input.number()? {
        END_TAG => return Ok(None),
        1 | 2 => Token::Number(input.number()?),
        3 => Token::Double(f32::from_le_bytes(input.array()?).into()),
        4 => Token::Double(f64::from_le_bytes(input.array()?)),
        STRING_TAG => Token::Text(input.blob()?),
        tag => return Err(Error::invalid("tag in a module's data", tag, "must be 0 to 5")),
    }))
}

/// Skips the rest of a module's data.
pub(crate) fn tagged<R: Read>(input: &mut Input<R>) -> Result<(), Error> {
    while token(input)?.is_some() {}
    Ok(())
}

/// Steps over what modules attached to a key.
pub(crate) fn key_metadata<R: Read>(input: &mut Input<R>) -> Result<(), Error> {
    for _ in 0..input.number()? {
        input.array::<4>()?;
        tagged(input)?;
        input.left_out = Some("auxiliary module data");
    }
    Ok(())
}

/// Steps over an array of Redis 8.8.
pub(crate) fn array<R: Read>(input: &mut Input<R>) -> Result<(), Error> {
    let count = input.number()?;
    let has_cursor = input.number()? != 0;
    input.skip_numbers(has_cursor.into())?;
    for _ in 0..count {
        // The index.
        input.skip_numbers(1)?;
        match input.number()? {
            0 | 3 => input.blob().map(drop)?,
            1 | 2 => input.array::<8>().map(drop)?,
            tag => return Err(Error::invalid("tag in an array", tag, "must be 0 to 3")),
        }
    }
    Ok(())
}

/// Steps over what a stream remembers of its producers: two settings, their messages, two counters.
pub(crate) fn producers<R: Read>(input: &mut Input<R>) -> Result<(), Error> {
    input.skip_numbers(2)?;
    for _ in 0..input.number()? {
        input.blob()?;
        for _ in 0..input.number()? {
            input.blob()?;
            input.skip_numbers(2)?;
            input.left_out = Some("the deduplication IDs of XADD IDMP");
        }
    }
    input.skip_numbers(2)
}
