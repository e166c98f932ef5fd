//! Strings in canonical text, where only quotes, backslashes and control characters are escaped.

use std::borrow::Cow;

/// The characters that have a short escape, each with the letter that follows the backslash.
const SHORT_ESCAPES: [(u8, u8); 7] =
    [(b'"', b'"'), (b'\\', b'\\'), (b'\n', b'n'), (b'\r', b'r'), (b'\t', b't'), (8, b'b'), (12, b'f')];

/// Returns the position of the first quote, backslash or control character from `at` on, or else the end of the text.
#[inline(always)]
pub(crate) fn next_special(text: &[u8], mut at: usize) -> usize {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    // The lowest flagged byte is exact. A borrow can flag higher ones wrongly, but those are ignored.
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word;
    while let Some(bytes) = text.get(at..).and_then(<[u8]>::first_chunk) {
        let word = u64::from_le_bytes(*bytes);
        // Flipping one bit turns a quote into 0x20, next to the control characters.
        let flags = below(word ^ (ONES * 2), 0x21) | below(word ^ (ONES * u64::from(b'\\')), 1);
        let flags = flags & (ONES << 7);
        if flags != 0 {
            return at + flags.trailing_zeros() as usize / 8;
        }
        at += 8;
    }
    (at..text.len()).find(|at| matches!(text[*at], b'"' | b'\\' | ..0x20)).unwrap_or(text.len())
}

/// Returns the position after the string whose opening quote is at `start`.
#[inline]
pub(crate) fn end(text: &[u8], start: usize) -> usize {
    let mut at = start + 1;
    loop {
        at = next_special(text, at);
        match text.get(at) {
            Some(b'"') => return at + 1,
            Some(_) => at += 2,
            None => return at,
        }
    }
}

/// Returns the character that a backslash and this letter stand for.
pub(crate) fn short_escape(letter: u8) -> Option<u8> {
    SHORT_ESCAPES.iter().find(|(_, known)| *known == letter).map(|(byte, _)| *byte)
}

/// Parses the four digits of a `\u` escape.
pub(crate) fn code_unit(digits: &[u8]) -> Option<u32> {
    digits.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)?))
}

/// Appends the canonical spelling of a string's contents.
pub(crate) fn escape(contents: &[u8], out: &mut Vec<u8>) {
    let mut at = 0;
    loop {
        let special = next_special(contents, at);
        out.extend_from_slice(&contents[at..special]);
        let Some(byte) = contents.get(special) else { return };
        match SHORT_ESCAPES.iter().find(|(known, _)| known == byte) {
            Some((_, letter)) => out.extend([b'\\', *letter]),
            None => out.extend(format!("\\u{byte:04x}").bytes()),
        }
        at = special + 1;
    }
}

/// Returns the canonical text of a string.
pub(crate) fn quote(contents: &[u8]) -> Vec<u8> {
    let mut text = Vec::with_capacity(contents.len() + 2);
    text.push(b'"');
    escape(contents, &mut text);
    text.push(b'"');
    text
}

/// Reverses [`quote`].
pub(crate) fn unquote(text: &[u8]) -> Cow<'_, [u8]> {
    let [_, escaped @ .., _] = text else { return Cow::default() };
    if !escaped.contains(&b'\\') {
        return Cow::Borrowed(escaped);
    }
    let mut contents = Vec::with_capacity(escaped.len());
    let mut rest = escaped;
    loop {
        let (byte, spelling_len) = match *rest {
            [b'\\', b'u', _, _, high, low, ..] => (code_unit(&[high, low]).unwrap_or(0) as u8, 6),
            [b'\\', letter, ..] => (short_escape(letter).unwrap_or(letter), 2),
            [byte, ..] => (byte, 1),
            [] => return Cow::Owned(contents),
        };
        contents.push(byte);
        rest = &rest[spelling_len..];
    }
}
