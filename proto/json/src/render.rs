//! Turns values into replies: JSON text with optional indentation, or nested RESP values.

use crate::value::{Type, Value};
use crate::{Error, MAX_VALUES, string};
use predis_resp::Reply;
use predis_types::limits::{MAX_BULK_BYTES, MAX_REPLY_DEPTH};

/// The most levels of a value that is returned as nested replies. The matches, the paths and a transaction add further ones.
const MAX_NESTED_DEPTH: usize = MAX_REPLY_DEPTH - 8;

/// How a value is returned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Format {
    /// As JSON text.
    #[default]
    Text,
    /// `FORMAT EXPAND1`: numbers, booleans and null as RESP values, and anything else as text.
    Scalars,
    /// `FORMAT EXPAND`: as RESP values throughout.
    Nested,
    /// JSON.RESP: like that, but each container is an array that begins with its opening bracket.
    Bracketed,
}

/// The strings with which JSON.GET lays its text out.
#[derive(Clone, Copy, Default)]
pub(crate) struct Layout<'a> {
    pub(crate) indent: &'a [u8],
    pub(crate) newline: &'a [u8],
    pub(crate) space: &'a [u8],
}

/// Builds one reply, and bounds its size. Paths can match a value many times, so a reply may be far larger than its document.
#[derive(Default)]
pub(crate) struct Renderer<'a> {
    pub(crate) format: Format,
    pub(crate) layout: Layout<'a>,
    size_bytes: usize,
    values: usize,
}

impl Renderer<'_> {
    pub(crate) fn new(format: Format) -> Self {
        Renderer { format, ..Renderer::default() }
    }

    /// Accounts for bytes that the reply is going to have.
    pub(crate) fn reserve(&mut self, bytes: usize) -> Result<(), Error> {
        self.size_bytes += bytes;
        if self.size_bytes > MAX_BULK_BYTES {
            Err(Error::Other("the reply would have more than 512 MiB"))
        } else {
            Ok(())
        }
    }

    fn count_value(&mut self) -> Result<(), Error> {
        self.values += 1;
        if self.values > MAX_VALUES { Err(Error::TooManyValues) } else { Ok(()) }
    }

    /// Returns the name of a member.
    pub(crate) fn name(&mut self, member: Value<'_>) -> Result<Reply, Error> {
        self.count_value()?;
        self.reserve(member.name.len())?;
        Ok(Reply::bulk(string::unquote(member.name).into_owned()))
    }

    pub(crate) fn value(&mut self, value: Value<'_>) -> Result<Reply, Error> {
        self.reserve(value.text.len())?;
        self.nested(Value::root(value.text))
    }

    fn nested(&mut self, value: Value<'_>) -> Result<Reply, Error> {
        self.count_value()?;
        Ok(match (self.format, value.kind()) {
            (Format::Text, _) | (Format::Scalars, Type::String | Type::Array | Type::Object) => {
                self.text(value.text.to_vec())?
            }
            (_, Type::Null | Type::Number) => value.number().map_or(Reply::Null, Reply::from),
            (Format::Bracketed, Type::Boolean) => {
                Reply::simple(if value.is_true() { "true" } else { "false" })
            }
            (_, Type::Boolean) => Reply::Boolean(value.is_true()),
            (_, Type::String) => Reply::bulk(string::unquote(value.text).into_owned()),
            _ if value.depth == MAX_NESTED_DEPTH => {
                return Err(Error::Other("the value has too many levels for a nested reply: get it as text"));
            }
            (Format::Nested, Type::Array) => {
                Reply::Array(value.children().map(|element| self.nested(element)).collect::<Result<_, _>>()?)
            }
            (Format::Nested, Type::Object) => {
                let pairs = value.children().map(|member| Ok((self.name(member)?, self.nested(member)?)));
                Reply::Map(pairs.collect::<Result<_, Error>>()?)
            }
            (Format::Bracketed, kind) => {
                let mut items = vec![Reply::simple(if kind == Type::Array { "[" } else { "{" })];
                for child in value.children() {
                    if kind == Type::Object {
                        items.push(self.name(child)?);
                    }
                    items.push(self.nested(child)?);
                }
                Reply::Array(items)
            }
        })
    }

    /// Lays out canonical text whose own bytes have been reserved.
    pub(crate) fn text(&mut self, text: Vec<u8>) -> Result<Reply, Error> {
        let Layout { indent, newline, space } = self.layout;
        if indent.is_empty() && newline.is_empty() && space.is_empty() {
            return Ok(Reply::bulk(text));
        }
        let mut out = Vec::with_capacity(2 * text.len());
        let mut depth = 0_usize;
        let mut rest = &text[..];
        while !rest.is_empty() {
            let token_len = match rest {
                [b'"', ..] => string::end(rest, 0),
                [b'[', b']', ..] | [b'{', b'}', ..] => 2,
                _ => 1,
            };
            let token = &rest[..token_len];
            rest = &rest[token_len..];
            if let b"]" | b"}" = token {
                depth = depth.saturating_sub(1);
                self.break_line(depth, &mut out)?;
            }
            out.extend_from_slice(token);
            match token {
                b"[" | b"{" => {
                    depth += 1;
                    self.break_line(depth, &mut out)?;
                }
                b"," => self.break_line(depth, &mut out)?,
                b":" => {
                    self.reserve(space.len())?;
                    out.extend_from_slice(space);
                }
                _ => {}
            }
        }
        Ok(Reply::bulk(out))
    }

    fn break_line(&mut self, depth: usize, out: &mut Vec<u8>) -> Result<(), Error> {
        let Layout { indent, newline, .. } = self.layout;
        self.reserve(newline.len() + depth * indent.len())?;
        out.extend_from_slice(newline);
        out.extend(indent.iter().cycle().take(depth * indent.len()));
        Ok(())
    }
}
