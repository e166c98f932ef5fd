//! Keys and values are bytes, and JSON and URLs hold text. This file converts between the two without loss.
//!
//! Visible UTF-8 stays as it is. A backslash becomes `\\`, and all other bytes become `\n`, `\r`, `\t` or `\xHH`, as between
//! double quotes in redis-cli.

use super::reply::Blob;
use serde::Serialize;
use std::fmt::Write;

/// The characters that have a meaning in a glob pattern.
const GLOB_CHARACTERS: &[u8] = b"*?[]\\";

/// A key or a value, or its beginning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Text {
    /// The [escaped](escape) bytes.
    pub(super) text: String,
    /// The size of the whole.
    pub(super) size_bytes: usize,
    /// True if `text` is only the beginning.
    pub(super) is_truncated: bool,
}

impl From<&Blob> for Text {
    fn from(blob: &Blob) -> Text {
        Text { text: escape(&blob.bytes), size_bytes: blob.len, is_truncated: blob.is_truncated() }
    }
}

/// Returns true for characters that cannot be seen or that reorder the text around them. They could make two different keys
/// look the same.
fn is_invisible(character: char) -> bool {
    character.is_control()
        || character.is_whitespace() && character != ' '
        || matches!(character,
            '\u{ad}' | '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}'
        )
}

/// Returns `bytes` as text that [`unescape`] reverses. A space at either end is escaped too, because it could not be seen.
pub(super) fn escape(bytes: &[u8]) -> String {
    fn push_hex(text: &mut String, bytes: &[u8]) {
        for byte in bytes {
            write!(text, "\\x{byte:02x}").expect("writing to a string does not fail");
        }
    }
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\\' => text.push_str("\\\\"),
                '\n' => text.push_str("\\n"),
                '\r' => text.push_str("\\r"),
                '\t' => text.push_str("\\t"),
                ' ' if text.is_empty() => push_hex(&mut text, b" "),
                _ if is_invisible(character) => {
                    push_hex(&mut text, character.encode_utf8(&mut [0; 4]).as_bytes())
                }
                _ => text.push(character),
            }
        }
        push_hex(&mut text, chunk.invalid());
    }
    if text.ends_with(' ') {
        text.pop();
        push_hex(&mut text, b" ");
    }
    text
}

/// A byte of escaped text.
enum Token {
    /// The byte stands for itself.
    Plain(u8),
    /// The byte was written as an escape sequence.
    Escaped(u8),
}

/// Splits text into bytes. A backslash before any character without a special meaning stands for that character.
fn tokens(text: &str) -> impl Iterator<Item = Token> {
    let hex_digit = |digit: &u8| char::from(*digit).to_digit(16).map(|value| value as u8);
    let mut rest = text.as_bytes();
    std::iter::from_fn(move || {
        let hex = match rest {
            [b'\\', b'x', high, low, ..] => hex_digit(high).zip(hex_digit(low)),
            _ => None,
        };
        let (token, length) = match (rest, hex) {
            ([], _) => return None,
            (_, Some((high, low))) => (Token::Escaped(high << 4 | low), 4),
            ([b'\\', b'n', ..], _) => (Token::Escaped(b'\n'), 2),
            ([b'\\', b'r', ..], _) => (Token::Escaped(b'\r'), 2),
            ([b'\\', b't', ..], _) => (Token::Escaped(b'\t'), 2),
            ([b'\\', byte, ..], _) => (Token::Escaped(*byte), 2),
            ([byte, ..], _) => (Token::Plain(*byte), 1),
        };
        rest = &rest[length..];
        Some(token)
    })
}

/// Reverses [`escape`], and also `escape_ascii`.
pub(super) fn unescape(text: &str) -> Vec<u8> {
    tokens(text).map(|(Token::Plain(byte) | Token::Escaped(byte))| byte).collect()
}

/// Converts a pattern that a user typed to a glob pattern. An escaped byte matches only itself.
pub(super) fn glob(pattern: &str) -> Vec<u8> {
    let mut glob = Vec::with_capacity(pattern.len());
    for token in tokens(pattern) {
        match token {
            Token::Escaped(byte) if GLOB_CHARACTERS.contains(&byte) || b"^-".contains(&byte) => {
                glob.extend([b'\\', byte]);
            }
            Token::Plain(byte) | Token::Escaped(byte) => glob.push(byte),
        }
    }
    glob
}

/// Returns true if a pattern that a user typed can match more than one key.
pub(super) fn has_wildcard(pattern: &str) -> bool {
    tokens(pattern).any(|token| matches!(token, Token::Plain(b'*' | b'?' | b'[')))
}

/// Returns `bytes` between double quotes, exactly as redis-cli prints them.
pub(super) fn quote(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() + 2);
    text.push('"');
    for &byte in bytes {
        match byte {
            b'\'' => text.push('\''),
            0x07 => text.push_str("\\a"),
            0x08 => text.push_str("\\b"),
            _ => text.extend(byte.escape_ascii().map(char::from)),
        }
    }
    text.push('"');
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use proptest::prelude::*;

    #[test]
    fn visible_text_stays_and_the_rest_is_escaped() {
        for (bytes, text) in [
            ("user:1 <b>é日本🙂".as_bytes(), "user:1 <b>é日本🙂"),
            (b"", ""),
            (b"a\\x41", r"a\\x41"),
            (b"\0\xff\r\n\t\x7f", r"\x00\xff\r\n\t\x7f"),
            (b" a b ", r"\x20a b\x20"),
            (b" ", r"\x20"),
            ("a\u{202e}b\u{a0}".as_bytes(), r"a\xe2\x80\xaeb\xc2\xa0"),
            (b"\xe6\x97", r"\xe6\x97"),
        ] {
            assert_eq!(escape(bytes), text);
            assert_eq!(unescape(text), bytes);
        }
    }

    #[test]
    fn incomplete_escapes_are_read_as_in_redis_cli() {
        assert_eq!(unescape(r"\x4"), b"x4");
        assert_eq!(unescape(r"\xzz\q"), b"xzzq");
        assert_eq!(unescape("a\\"), b"a\\");
    }

    #[test]
    fn escaped_bytes_are_no_wildcards() {
        assert_eq!(glob(r"user:*:[a-c]?"), b"user:*:[a-c]?");
        assert_eq!(glob(r"\x2a\*\\\xff\n*"), b"\\*\\*\\\\\xff\n*");
        assert!(has_wildcard("a*") && has_wildcard("a?") && has_wildcard("[ab]") && has_wildcard(r"\\*"));
        assert!(!has_wildcard("user:1") && !has_wildcard(r"a\*\x3f"));
    }

    #[test]
    fn quoting_matches_redis_cli() {
        assert_eq!(quote("it's \"é\"\\\n\x07\x08\0".as_bytes()), r#""it's \"\xc3\xa9\"\\\n\a\b\x00""#);
    }

    /// Bytes in which the characters with a special meaning are frequent.
    fn awkward_bytes() -> impl Strategy<Value = Vec<u8>> {
        let special = prop::sample::select(b"\\xn41 \"'\xe2\x80\xae".to_vec());
        prop::collection::vec(prop_oneof![special, any::<u8>()], 0..40)
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn every_encoding_round_trips(bytes in awkward_bytes()) {
            let text = escape(&bytes);
            prop_assert!(!text.chars().any(is_invisible));
            prop_assert_eq!(&unescape(&text), &bytes);
            prop_assert_eq!(&unescape(&bytes.escape_ascii().to_string()), &bytes);
            prop_assert_eq!(predis_resp::split_inline(&quote(&bytes).into()), Ok(vec![Bytes::from(bytes)]));
        }
    }
}
