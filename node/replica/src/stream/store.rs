//! The storage for the payloads of log entries, which the user of a stream provides.

/// The payloads of consecutive log entries. A stream only counts them, copies ranges, and drops them at either end. Their
/// content and memory layout are up to the implementation.
pub trait EntryStore: Default {
    /// Returns the number of entries.
    fn len(&self) -> usize;

    /// Returns true if there are no entries.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the total size of the entries, in bytes.
    fn size_bytes(&self) -> usize;

    /// Returns the size of the largest entry if it is about 1 MiB or more, and 0 otherwise.
    fn largest_bytes(&self) -> usize;

    /// Copies up to `max_count` entries and `max_bytes`, starting at index `from`. The first entry may exceed `max_bytes`.
    #[must_use]
    fn copy(&self, from: usize, max_count: usize, max_bytes: usize) -> Self;

    /// Appends the entries of `others`, starting at index `from`.
    fn append(&mut self, others: &Self, from: usize);

    /// Drops all but the first `len` entries.
    fn truncate(&mut self, len: usize);

    /// Drops up to `max_count` of the oldest entries until at most `keep_bytes` remain, and returns how many it dropped.
    /// Slightly more may remain if entries can only be freed in groups.
    fn trim(&mut self, max_count: usize, keep_bytes: usize) -> usize;
}

/// A store for tests, in which each element counts as one byte.
impl<T: Clone> EntryStore for Vec<T> {
    fn len(&self) -> usize {
        Vec::len(self)
    }

    fn size_bytes(&self) -> usize {
        Vec::len(self)
    }

    fn largest_bytes(&self) -> usize {
        0
    }

    fn copy(&self, from: usize, max_count: usize, max_bytes: usize) -> Self {
        self.iter().skip(from).take(max_count.min(max_bytes.max(1))).cloned().collect()
    }

    fn append(&mut self, others: &Self, from: usize) {
        self.extend(others.iter().skip(from).cloned());
    }

    fn truncate(&mut self, len: usize) {
        Vec::truncate(self, len);
    }

    fn trim(&mut self, max_count: usize, keep_bytes: usize) -> usize {
        let dropped = Vec::len(self).saturating_sub(keep_bytes).min(max_count);
        self.drain(..dropped);
        dropped
    }
}
