//! A per-thread pool of I/O buffers. An idle connection returns its buffers to the pool, so it holds no buffer memory.

use bytes::BytesMut;
use std::cell::RefCell;

/// The capacity of a new buffer, in bytes.
pub(crate) const BUFFER_BYTES: usize = 16 * 1024;

/// A buffer that has grown beyond this capacity is freed instead of pooled.
const MAX_POOLED_BYTES: usize = 64 * 1024;

/// The maximum number of buffers in each thread's pool. Clients that wait for a commit or for another node keep two buffers each,
/// and return many at once.
const MAX_POOLED_BUFFERS: usize = 128;

/// A buffer that has grown is pooled only while there are fewer buffers than this.
const MAX_GROWN_BUFFERS: usize = 8;

thread_local! {
    static POOL: RefCell<Vec<BytesMut>> = const { RefCell::new(Vec::new()) };
}

/// Returns an empty buffer from this thread's pool, or allocates one.
#[inline]
pub(crate) fn acquire() -> BytesMut {
    let pooled = POOL.with_borrow_mut(Vec::pop);
    pooled.unwrap_or_else(|| BytesMut::with_capacity(BUFFER_BYTES))
}

/// Clears a buffer and returns it to this thread's pool. Frees it if it is too small, too large or the pool is full.
#[inline]
pub(crate) fn release(mut buffer: BytesMut) {
    buffer.clear();
    if (BUFFER_BYTES..=MAX_POOLED_BYTES).contains(&buffer.capacity()) {
        POOL.with_borrow_mut(|pool| {
            let limit = if buffer.capacity() > BUFFER_BYTES { MAX_GROWN_BUFFERS } else { MAX_POOLED_BUFFERS };
            if pool.len() < limit {
                pool.push(buffer);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reused_buffers_are_empty_and_of_the_usual_size() {
        let mut buffer = acquire();
        buffer.extend_from_slice(b"secret");
        let address = buffer.as_ptr();
        release(buffer);
        let reused = acquire();
        assert!(reused.is_empty() && reused.as_ptr() == address);
        release(BytesMut::with_capacity(MAX_POOLED_BYTES + 1));
        release(BytesMut::new());
        assert_eq!(acquire().capacity(), BUFFER_BYTES);
    }
}
