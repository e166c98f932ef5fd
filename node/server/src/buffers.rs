//! Buffers that the connections of one thread take turns with: one that waits for its client has none.
//!
//! Knows nothing of what is in them.

use bytes::BytesMut;
use std::cell::RefCell;

/// The size of a buffer, in bytes.
pub(crate) const BUFFER_BYTES: usize = 16 * 1024;

/// One that grew beyond this is not kept.
const MOST_BYTES: usize = 64 * 1024;

/// How many are kept for each thread.
const SPARE: usize = 8;

thread_local! {
    static BUFFERS: RefCell<Vec<BytesMut>> = const { RefCell::new(Vec::new()) };
}

/// An empty buffer.
pub(crate) fn take() -> BytesMut {
    let spare = BUFFERS.with_borrow_mut(Vec::pop);
    spare.unwrap_or_else(|| BytesMut::with_capacity(BUFFER_BYTES))
}

/// Gives a buffer back, whatever is in it.
pub(crate) fn give(mut buffer: BytesMut) {
    buffer.clear();
    if (BUFFER_BYTES..=MOST_BYTES).contains(&buffer.capacity()) {
        BUFFERS.with_borrow_mut(|spare| {
            if spare.len() < SPARE {
                spare.push(buffer);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_given_back_is_empty_and_of_the_usual_size() {
        let mut buffer = take();
        buffer.extend_from_slice(b"secret");
        let place = buffer.as_ptr();
        give(buffer);
        let again = take();
        assert!(again.is_empty() && again.as_ptr() == place);
        give(BytesMut::with_capacity(MOST_BYTES + 1));
        give(BytesMut::new());
        assert_eq!(take().capacity(), BUFFER_BYTES);
    }
}
