//! `cjson.decode`. Its errors name the unexpected token and its position as Redis's do, because scripts match on them.

use super::{ARRAY_METATABLE, ESCAPES, JsonSettings, MAX_DEPTH, number};
use crate::{libraries::ensure, port::Port};
use mlua::{Error, Lua, Result, Table, Value};

/// Returns the Lua value of a JSON text.
pub(super) fn decode(lua: &Lua, port: &Port, settings: &JsonSettings, text: &[u8]) -> Result<Value> {
    ensure(!matches!(text, [0, _, ..] | [_, 0, ..]), "JSON parser does not support UTF-16 or UTF-32")?;
    // As in a C string, the text ends at a zero byte.
    let text = &text[..memchr::memchr(0, text).unwrap_or(text.len())];
    port.record_work(text.len() / 256)?;
    let array_metatable =
        settings.marks_arrays.then(|| lua.named_registry_value(ARRAY_METATABLE)).transpose()?;
    let mut decoder = Decoder { lua, port, settings, array_metatable, text, position: 0, token_start: 0 };
    let token = decoder.next_token()?;
    let value = decoder.value(token, 0)?;
    match decoder.next_token()? {
        Token::End => Ok(value),
        token => Err(decoder.unexpected(&token, "the end")),
    }
}

enum Token {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    Colon,
    Comma,
    /// A string, a number, a boolean or null.
    Scalar(Value),
    End,
    /// Text that is no token, with the reason.
    Invalid(&'static str),
}

impl Token {
    /// Returns how error messages refer to the token.
    fn name(&self) -> &'static str {
        match self {
            Token::ObjectBegin => "T_OBJ_BEGIN",
            Token::ObjectEnd => "T_OBJ_END",
            Token::ArrayBegin => "T_ARR_BEGIN",
            Token::ArrayEnd => "T_ARR_END",
            Token::Colon => "T_COLON",
            Token::Comma => "T_COMMA",
            Token::Scalar(Value::String(_)) => "T_STRING",
            Token::Scalar(Value::Number(_)) => "T_NUMBER",
            Token::Scalar(Value::Boolean(_)) => "T_BOOLEAN",
            Token::Scalar(_) => "T_NULL",
            Token::End => "T_END",
            Token::Invalid(reason) => reason,
        }
    }
}

struct Decoder<'a> {
    lua: &'a Lua,
    port: &'a Port,
    settings: &'a JsonSettings,
    /// The metatable that arrays get, if any.
    array_metatable: Option<Table>,
    text: &'a [u8],
    /// The offset of the next byte to read.
    position: usize,
    /// The offset at which the latest token begins, or at which it turned out to be invalid.
    token_start: usize,
}

impl<'a> Decoder<'a> {
    fn unexpected(&self, token: &Token, expected: &str) -> Error {
        Error::runtime(format!(
            "Expected {expected} but found {} at character {}",
            token.name(),
            self.token_start + 1
        ))
    }

    /// Decodes the value that begins with `token`, and is nested in `depth` arrays and objects.
    fn value(&mut self, token: Token, depth: usize) -> Result<Value> {
        match token {
            Token::Scalar(value) => Ok(value),
            Token::ObjectBegin | Token::ArrayBegin
                if depth >= self.settings.decode_max_depth.min(MAX_DEPTH) =>
            {
                Err(Error::runtime(format!(
                    "Found too many nested data structures ({}) at character {}",
                    depth + 1,
                    self.position
                )))
            }
            Token::ObjectBegin => self.object(depth + 1).map(Value::Table),
            Token::ArrayBegin => self.array(depth + 1).map(Value::Table),
            _ => Err(self.unexpected(&token, "value")),
        }
    }

    fn object(&mut self, depth: usize) -> Result<Table> {
        let table = self.lua.create_table()?;
        let mut token = self.next_token()?;
        if matches!(token, Token::ObjectEnd) {
            return Ok(table);
        }
        loop {
            let Token::Scalar(key @ Value::String(_)) = token else {
                return Err(self.unexpected(&token, "object key string"));
            };
            let first = match self.next_token()? {
                Token::Colon => self.next_token()?,
                other => return Err(self.unexpected(&other, "colon")),
            };
            table.raw_set(key, self.value(first, depth)?)?;
            token = match self.next_token()? {
                Token::Comma => self.next_token()?,
                Token::ObjectEnd => return Ok(table),
                other => return Err(self.unexpected(&other, "comma or object end")),
            };
        }
    }

    fn array(&mut self, depth: usize) -> Result<Table> {
        let table = self.lua.create_table()?;
        if self.array_metatable.is_some() {
            table.set_metatable(self.array_metatable.clone())?;
        }
        let mut token = self.next_token()?;
        if matches!(token, Token::ArrayEnd) {
            return Ok(table);
        }
        let mut index = 0_usize;
        loop {
            index += 1;
            table.raw_set(index, self.value(token, depth)?)?;
            token = match self.next_token()? {
                Token::Comma => self.next_token()?,
                Token::ArrayEnd => return Ok(table),
                other => return Err(self.unexpected(&other, "comma or array end")),
            };
        }
    }

    fn rest(&self) -> &'a [u8] {
        &self.text[self.position..]
    }

    fn next_token(&mut self) -> Result<Token> {
        self.port.record_work(1)?;
        self.position += self.rest().iter().take_while(|byte| b" \t\n\r".contains(byte)).count();
        self.token_start = self.position;
        let rest = self.rest();
        let (token, len) = match rest {
            [] => (Token::End, 0),
            [b'{', ..] => (Token::ObjectBegin, 1),
            [b'}', ..] => (Token::ObjectEnd, 1),
            [b'[', ..] => (Token::ArrayBegin, 1),
            [b']', ..] => (Token::ArrayEnd, 1),
            [b':', ..] => (Token::Colon, 1),
            [b',', ..] => (Token::Comma, 1),
            [b'"', ..] => return self.string(),
            [b'-' | b'0'..=b'9', ..] => return Ok(self.number()),
            _ if rest.starts_with(b"true") => (Token::Scalar(Value::Boolean(true)), 4),
            _ if rest.starts_with(b"false") => (Token::Scalar(Value::Boolean(false)), 5),
            _ if rest.starts_with(b"null") => (Token::Scalar(Value::NULL), 4),
            _ if self.settings.decodes_invalid_numbers && number::is_beyond_json(rest) => {
                return Ok(self.number());
            }
            _ => (Token::Invalid("invalid token"), 0),
        };
        self.position += len;
        Ok(token)
    }

    fn number(&mut self) -> Token {
        let is_allowed = self.settings.decodes_invalid_numbers || !number::is_beyond_json(self.rest());
        match number::parse_prefix(self.rest()).filter(|_| is_allowed) {
            Some((number, len)) => {
                self.position += len;
                Token::Scalar(Value::Number(number))
            }
            None => Token::Invalid("invalid number"),
        }
    }

    /// Reads the string whose opening quote is next.
    fn string(&mut self) -> Result<Token> {
        self.position += 1;
        let mut bytes = Vec::new();
        let reason = loop {
            let rest = self.rest();
            let plain_len = memchr::memchr2(b'"', b'\\', rest).unwrap_or(rest.len());
            self.port.record_work(1 + plain_len / 64)?;
            bytes.extend_from_slice(&rest[..plain_len]);
            self.position += plain_len;
            self.position += match self.rest() {
                [] => break "unexpected end of string",
                [b'"', ..] => {
                    self.position += 1;
                    return Ok(Token::Scalar(Value::String(self.lua.create_string(bytes)?)));
                }
                escape @ [_, b'u', ..] => {
                    let Some(character) = unicode_escape(escape) else { break "invalid unicode escape code" };
                    bytes.extend(character.encode_utf8(&mut [0; 4]).bytes());
                    UNICODE_ESCAPE_LEN * character.len_utf16()
                }
                escape => {
                    let known = ESCAPES.iter().find(|(letter, _)| escape.get(1) == Some(letter));
                    let Some((_, byte)) = known else { break "invalid escape code" };
                    bytes.push(*byte);
                    2
                }
            };
        };
        self.token_start = self.position;
        Ok(Token::Invalid(reason))
    }
}

/// The length of `\uXXXX`.
const UNICODE_ESCAPE_LEN: usize = 6;

/// Decodes the `\uXXXX` at the start of `text`, or the two of them that form a surrogate pair.
fn unicode_escape(text: &[u8]) -> Option<char> {
    let units = text.as_chunks::<UNICODE_ESCAPE_LEN>().0.iter().map_while(|escape| {
        let mut digits = escape.strip_prefix(b"\\u")?.iter().map(|digit| char::from(*digit).to_digit(16));
        digits.try_fold(0, |unit: u16, digit| Some(unit << 4 | digit? as u16))
    });
    char::decode_utf16(units).next()?.ok()
}
