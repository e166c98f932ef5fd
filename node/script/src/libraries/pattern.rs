//! Lua's patterns. Its own search recurses without a bound, and may take years without a pause.

use super::{ensure, ensure_room};
use crate::port::Port;
use mlua::{Error, Lua, LuaString, MultiValue, Result, Value, Variadic};

const MAX_DEPTH: usize = 200;
const MAX_CAPTURES: usize = 32;

#[derive(Clone, Copy)]
enum Capture {
    Position(usize),
    Open(usize),
    Closed(usize, usize),
}

struct Search<'a> {
    port: &'a Port,
    text: &'a [u8],
    captures: Vec<Capture>,
}

/// Whether a byte is what `%` and a letter stand for.
fn is_of_class(letter: u8, byte: u8) -> bool {
    letter.is_ascii_lowercase()
        == match letter.to_ascii_lowercase() {
            b'a' => byte.is_ascii_alphabetic(),
            b'c' => byte.is_ascii_control(),
            b'd' => byte.is_ascii_digit(),
            b'l' => byte.is_ascii_lowercase(),
            b'p' => byte.is_ascii_punctuation(),
            b's' => matches!(byte, b' ' | 9..=13),
            b'u' => byte.is_ascii_uppercase(),
            b'w' => byte.is_ascii_alphanumeric(),
            b'x' => byte.is_ascii_hexdigit(),
            b'z' => byte == 0,
            _ => return letter == byte,
        }
}

fn is_in_set(mut set: &[u8], byte: u8) -> bool {
    let mut is_in = false;
    while !is_in {
        (is_in, set) = match set {
            [] => break,
            [b'%', letter, rest @ ..] => (is_of_class(*letter, byte), rest),
            [low, b'-', high, rest @ ..] => ((low..=high).contains(&&byte), rest),
            [one, rest @ ..] => (*one == byte, rest),
        };
    }
    is_in
}

/// Whether an item that stands for one byte stands for this one.
fn fits(item: &[u8], byte: u8) -> bool {
    match item {
        [b'%', letter] => is_of_class(*letter, byte),
        [b'[', b'^', set @ .., _] => !is_in_set(set, byte),
        [b'[', set @ .., _] => is_in_set(set, byte),
        _ => matches!(item, [one] if *one == b'.' || *one == byte),
    }
}

/// Splits off the first item of a pattern, which stands for one byte.
fn first_item(pattern: &[u8]) -> Result<(&[u8], &[u8])> {
    let behind = |at: usize| at + 1 + usize::from(pattern.get(at) == Some(&b'%'));
    if !pattern.starts_with(b"[") {
        return pattern
            .split_at_checked(behind(0))
            .ok_or_else(|| Error::runtime("malformed pattern (ends with '%')"));
    }
    let mut end = behind(1 + usize::from(pattern.starts_with(b"[^")));
    while *pattern.get(end).ok_or_else(|| Error::runtime("malformed pattern (missing ']')"))? != b']' {
        end = behind(end);
    }
    Ok(pattern.split_at(end + 1))
}

impl Search<'_> {
    fn fits_at(&self, item: &[u8], at: usize) -> Result<bool> {
        self.port.record_work(item.len()).map(|()| self.text.get(at).is_some_and(|byte| fits(item, *byte)))
    }

    /// Where a match of a pattern ends that begins here.
    fn end(&mut self, mut at: usize, mut pattern: &[u8], depth: usize) -> Result<Option<usize>> {
        ensure(depth < MAX_DEPTH, "pattern too complex")?;
        loop {
            let ahead = &self.text[at..];
            let (taken, rest) = match pattern {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok(ahead.is_empty().then_some(at)),
                [b'(' | b')', ..] => return self.capture(at, pattern, depth + 1),
                [b'%', b'b', open, close, rest @ ..] => (self.balanced(ahead, *open, *close)?, rest),
                [b'%', b'b', ..] => return Err(Error::runtime("unbalanced pattern")),
                [b'%', b'f', rest @ ..] => {
                    ensure(rest.starts_with(b"["), "missing '[' after '%f' in pattern")?;
                    let (set, rest) = first_item(rest)?;
                    self.port.record_work(set.len())?;
                    let [before, next] =
                        [self.text[..at].last(), ahead.first()].map(|byte| fits(set, *byte.unwrap_or(&0)));
                    ((next && !before).then_some(0), rest)
                }
                [b'%', digit @ b'0'..=b'9', rest @ ..] => {
                    let (start, end) = match self.captures.get(usize::from(digit.wrapping_sub(b'1'))) {
                        Some(&Capture::Closed(start, end)) => (start, end),
                        Some(Capture::Position(_)) => return Ok(None),
                        _ => return Err(Error::runtime("invalid capture index")),
                    };
                    self.port.record_work(1 + end - start)?;
                    (ahead.starts_with(&self.text[start..end]).then_some(end - start), rest)
                }
                _ => match first_item(pattern)? {
                    (item, [how @ (b'?' | b'*' | b'+' | b'-'), rest @ ..]) => {
                        return self.repeated(at, (item, *how), rest, depth + 1);
                    }
                    (item, rest) => (self.fits_at(item, at)?.then_some(1), rest),
                },
            };
            let Some(taken) = taken else { return Ok(None) };
            (at, pattern) = (at + taken, rest);
        }
    }

    fn balanced(&self, ahead: &[u8], open: u8, close: u8) -> Result<Option<usize>> {
        let (inner, mut level) = (ahead.strip_prefix(&[open]).unwrap_or_default(), 1);
        let found = inner.iter().position(|byte| {
            level += if *byte == close { -1 } else { i64::from(*byte == open) };
            level == 0
        });
        self.port.record_work(1 + found.unwrap_or(inner.len())).map(|()| found.map(|at| at + 2))
    }

    fn repeated(
        &mut self,
        at: usize,
        (item, how): (&[u8], u8),
        rest: &[u8],
        depth: usize,
    ) -> Result<Option<usize>> {
        let mut count = 0;
        while (how != b'?' || count == 0) && self.fits_at(item, at + count)? {
            if how == b'-'
                && let Some(end) = self.end(at + count, rest, depth)?
            {
                return Ok(Some(end));
            }
            count += 1;
        }
        let least = if how == b'-' { count } else { usize::from(how == b'+') };
        (least..=count).rev().find_map(|count| self.end(at + count, rest, depth).transpose()).transpose()
    }

    /// Opens or closes a capture, and takes that back if the rest does not match.
    fn capture(&mut self, at: usize, pattern: &[u8], depth: usize) -> Result<Option<usize>> {
        self.port.record_work(1)?;
        let (before, is_position) = (self.captures.clone(), pattern.starts_with(b"()"));
        if pattern[0] == b'(' {
            ensure(before.len() < MAX_CAPTURES, "too many captures")?;
            self.captures.push(if is_position { Capture::Position(at) } else { Capture::Open(at) });
        } else {
            let open = self
                .captures
                .iter_mut()
                .rev()
                .find_map(|one| if let Capture::Open(start) = *one { Some((start, one)) } else { None });
            let (start, open) = open.ok_or_else(|| Error::runtime("invalid pattern capture"))?;
            *open = Capture::Closed(start, at);
        }
        let end = self.end(at, &pattern[1 + usize::from(is_position)..], depth)?;
        if end.is_none() {
            self.captures = before;
        }
        Ok(end)
    }
}

/// `string.find`
pub(super) fn search(
    lua: &Lua,
    port: &Port,
    (text, pattern, from, is_plain): (LuaString, LuaString, Option<f64>, bool),
) -> Result<MultiValue> {
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    let from = (from.map_or(0.0, |from| if from < 0.0 { text.len() as f64 + from } else { from - 1.0 })
        as usize)
        .min(text.len());
    let mut search = Search { port, text: &text, captures: Vec::new() };
    let found = if is_plain || !pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte)) {
        port.record_work((text.len() - from) / 256)?;
        memchr::memmem::find(&text[from..], &pattern).map(|at| (from + at, from + at + pattern.len()))
    } else {
        let (pattern, last) =
            pattern.strip_prefix(b"^").map_or((&pattern[..], text.len()), |rest| (rest, from));
        (from..=last)
            .find_map(|start| search.end(start, pattern, 0).map(|end| Some((start, end?))).transpose())
            .transpose()?
    };
    let Some((start, end)) = found else { return lua.pack_multi(Value::Nil) };
    let captures = search.captures.into_iter().map(|capture| match capture {
        Capture::Position(at) => lua.pack(at + 1),
        Capture::Closed(start, end) => lua.create_string(&text[start..end]).map(Value::String),
        Capture::Open(_) => Err(Error::runtime("unfinished capture")),
    });
    [lua.pack(start + 1), lua.pack(end)].into_iter().chain(captures).collect()
}

/// A replacement of `string.gsub`, given what `%0`, `%1` and so on stand for.
pub(super) fn expand(
    lua: &Lua,
    port: &Port,
    (template, captures): (LuaString, Variadic<LuaString>),
) -> Result<LuaString> {
    let (template, mut out) = (template.as_bytes(), Vec::new());
    let mut bytes = template.iter().copied();
    while let Some(byte) = bytes.next() {
        port.record_work(1).and_then(|()| ensure_room(out.len()))?;
        match if byte == b'%' { bytes.next() } else { None } {
            Some(digit @ b'0'..=b'9') => {
                let capture = captures
                    .get(usize::from(digit - b'0'))
                    .ok_or_else(|| Error::runtime("invalid capture index"))?;
                out.extend_from_slice(&capture.as_bytes());
            }
            escaped => out.push(escaped.unwrap_or(byte)),
        }
    }
    lua.create_string(out)
}
