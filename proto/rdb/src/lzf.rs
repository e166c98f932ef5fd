//! Expands LZF: runs of literal bytes, and references to what came before. Does not compress.

use crate::{
    error::{Error, ensure},
    packed::Cursor,
};

/// Three bytes refer to 264 at most.
const BEST_RATIO: usize = 88;

/// The `length` bytes that `packed` stands for.
pub(crate) fn expand(packed: &[u8], length: usize) -> Result<Vec<u8>, Error> {
    let agrees = |holds| ensure(holds, "length", length, "must match the decompressed length");
    agrees(length <= packed.len().saturating_mul(BEST_RATIO))?;
    let mut plain = Vec::with_capacity(length);
    let mut rest = Cursor(packed);
    while !rest.0.is_empty() {
        let head = usize::from(rest.byte()?);
        let mut count = match head >> 5 {
            0 => head + 1,
            7 => usize::from(rest.byte()?) + 9,
            short => short + 2,
        };
        agrees(plain.len() + count <= length)?;
        if head >> 5 == 0 {
            plain.extend_from_slice(rest.take(count)?);
            continue;
        }
        let back = ((head & 0x1f) << 8) + usize::from(rest.byte()?) + 1;
        ensure(
            back <= plain.len(),
            "distance",
            back,
            "must not point before the start of the decompressed data",
        )?;
        let from = plain.len() - back;
        // A reference may reach into what it makes.
        while count > 0 {
            let piece = count.min(plain.len() - from);
            plain.extend_from_within(from..from + piece);
            count -= piece;
        }
    }
    agrees(plain.len() == length)?;
    Ok(plain)
}
