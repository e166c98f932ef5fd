//! Replies that a proxy passes on without decoding them.
//!
//! Nodes reply to a proxy in RESP3. A *plain* reply has the same bytes in RESP2, and cannot be a redirect: it is `OK`, an integer,
//! a string, or an array of those.

use bytes::BytesMut;
use predis_resp::{LONG_BYTES, Reply, ReplyDecoder, parse_integer};

/// A node's reply to a proxy.
#[derive(Debug, PartialEq)]
pub enum Relayed {
    /// A reply that is still encoded.
    Plain(PlainReply),
    /// Any other reply. A plain one may have been decoded too, for example because it arrived in pieces.
    Decoded(Reply),
}

impl Relayed {
    /// Decodes the reply if that has not been done.
    pub fn into_reply(self) -> Reply {
        match self {
            Relayed::Plain(plain) => plain.decode(),
            Relayed::Decoded(reply) => reply,
        }
    }
}

/// One complete reply that is valid in RESP2 and in RESP3, and is not an error.
#[derive(Debug, PartialEq)]
pub struct PlainReply(BytesMut);

impl PlainReply {
    /// Takes a plain reply off the front of `input`, if one has arrived in full. Long strings are left to the decoder, whose
    /// results can be sent without a copy.
    pub(crate) fn split_from(input: &mut BytesMut) -> Option<PlainReply> {
        let window = &input[..input.len().min(LONG_BYTES)];
        let len = window.len() - skip_reply(window)?.len();
        Some(PlainReply(input.split_to(len)))
    }

    /// Returns the encoded reply.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    fn decode(mut self) -> Reply {
        let decoded = ReplyDecoder::default().decode(&mut self.0);
        decoded.ok().flatten().expect("a plain reply is complete and valid")
    }
}

/// Returns what follows the plain reply at the start of `input`.
fn skip_reply(input: &[u8]) -> Option<&[u8]> {
    let Some(header) = input.strip_prefix(b"*") else { return skip_scalar(input) };
    let (count, elements) = take_number(header)?;
    (0..usize::try_from(count).ok()?).try_fold(elements, |rest, _| skip_scalar(rest))
}

fn skip_scalar(input: &[u8]) -> Option<&[u8]> {
    match input.split_first()? {
        (b'+', text) => text.strip_prefix(b"OK\r\n"),
        (b':', number) => Some(take_number(number)?.1),
        (b'$', header) => {
            let (len, string) = take_number(header)?;
            string.get(usize::try_from(len).ok()?..)?.strip_prefix(b"\r\n")
        }
        _ => None,
    }
}

/// Returns the integer on the first line, and what follows that line.
fn take_number(input: &[u8]) -> Option<(i64, &[u8])> {
    let (digits, rest) = input.split_at(input.iter().position(|byte| *byte == b'\r')?);
    Some((parse_integer(digits)?, rest.strip_prefix(b"\r\n")?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_resp::{Protocol, commands};

    const PLAIN: [&str; 6] =
        ["+OK\r\n", ":-12\r\n", "$0\r\n\r\n", "$4\r\n\r\n\r\n\r\n", "*0\r\n", "*2\r\n$1\r\na\r\n:1\r\n"];

    fn split(bytes: &[u8]) -> Option<PlainReply> {
        PlainReply::split_from(&mut bytes.into())
    }

    #[test]
    fn passing_a_reply_on_equals_decoding_and_encoding_it() {
        for text in PLAIN {
            let plain = split(format!("{text}+next").as_bytes()).unwrap();
            assert_eq!(plain.as_bytes(), text.as_bytes());
            let reply = plain.decode();
            for spec in commands().filter(|spec| !spec.reshapes_plain_replies()) {
                for protocol in [Protocol::Resp2, Protocol::Resp3] {
                    let mut encoded = BytesMut::new();
                    spec.shape_for(&[spec.name; 4], reply.clone(), protocol).encode(protocol, &mut encoded);
                    assert_eq!(encoded, text, "{}", spec.name);
                }
            }
        }
    }

    #[test]
    fn other_replies_are_left_to_the_decoder() {
        let long = format!("${LONG_BYTES}\r\n{}\r\n", "v".repeat(LONG_BYTES));
        for text in [
            "-MOVED 1 a:1\r\n",
            "_\r\n",
            "$-1\r\n",
            "*-1\r\n",
            "*1\r\n_\r\n",
            "*1\r\n*0\r\n",
            "%0\r\n",
            &long,
        ] {
            assert_eq!(split(text.as_bytes()), None, "{text:.20}");
        }
    }

    #[test]
    fn no_partial_or_damaged_reply_is_taken_unless_the_decoder_accepts_it() {
        for bytes in PLAIN.map(str::as_bytes) {
            for position in 0..bytes.len() {
                assert_eq!(split(&bytes[..position]), None);
                for byte in 0..=u8::MAX {
                    let mut damaged = BytesMut::from(bytes);
                    damaged[position] = byte;
                    if let Some(plain) = split(&damaged) {
                        assert_eq!(ReplyDecoder::default().decode(&mut damaged), Ok(Some(plain.decode())));
                    }
                }
            }
        }
    }
}
