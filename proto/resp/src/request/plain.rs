//! The decoder's fast path, which parses a complete, ordinary multibulk request in one pass without copying.

use crate::Limits;

/// Parses a complete command whose lengths are short decimal numbers within the limits, and returns its size in bytes.
/// For any other input, returns `None` and leaves `args` unchanged, so that the general decoder can take over.
#[inline]
pub(super) fn read_plain<'b>(buf: &'b [u8], limits: &Limits, args: &mut Vec<&'b [u8]>) -> Option<usize> {
    let (count, mut position) = parse_length_line(buf, 0, b'*')?;
    let initial_len = args.len();
    if count > limits.max_args {
        return None;
    }
    for _ in 0..count {
        let Some((len, start)) = parse_length_line(buf, position, b'$') else { break };
        let end = start + len;
        if len > limits.max_bulk_bytes || end + 2 > buf.len() {
            break;
        }
        args.push(&buf[start..end]);
        position = end + 2;
    }
    if args.len() - initial_len < count || position > limits.max_request_bytes {
        args.truncate(initial_len);
        return None;
    }
    Some(position)
}

/// Parses a length line that starts with `kind`, and returns the number and the offset of the next line. Returns `None`
/// unless the number has at most 8 digits and no leading zero, and at least 10 bytes are available at `at`.
#[inline]
fn parse_length_line(buf: &[u8], at: usize, kind: u8) -> Option<(usize, usize)> {
    let line: &[u8; 10] = buf.get(at..)?.first_chunk()?;
    if line[0] != kind || line[1] == b'0' {
        return None;
    }
    let mut number = 0;
    for (index, byte) in line.iter().enumerate().skip(1) {
        let digit = byte.wrapping_sub(b'0');
        if digit > 9 {
            return (*byte == b'\r' && index > 1).then_some((number, at + index + 2));
        }
        number = number * 10 + usize::from(digit);
    }
    None
}
