//! Durable, bounded FIFO queues.
//!
//! Items are lines of JSON, compressed in chunks. Every chunk stays in memory, so a queue works without its disk, and a
//! full queue of 100,000 points takes about a megabyte.

use predis_types::lock;
use serde::{Serialize, de::DeserializeOwned};
use std::{
    collections::VecDeque,
    marker::PhantomData,
    sync::{Arc, Mutex},
};

/// The newest items are compressed into a chunk once they take this much memory.
const CHUNK_BYTES: usize = 32 * 1024;

const COMPRESSION_LEVEL: i32 = 1;

/// Consecutive items of a queue.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Chunk {
    /// The position of the first item.
    pub(super) start: u64,
    /// The position after the last item.
    pub(super) end: u64,
    pub(super) compressed: Arc<[u8]>,
}

impl Chunk {
    /// Returns the items' lines, or nothing if the chunk is damaged.
    fn lines(&self) -> Vec<u8> {
        zstd::decode_all(&*self.compressed).unwrap_or_default()
    }
}

/// A queue as it is on disk, or the part of it that has to be written.
#[derive(Debug, Default, PartialEq)]
pub(super) struct StoredQueue {
    /// The position of the oldest item.
    pub(super) head: u64,
    pub(super) chunks: Vec<Chunk>,
}

/// What has changed in a queue since it was last written.
pub(super) struct QueueChange {
    pub(super) queue: StoredQueue,
    /// Chunks that start before this position are no longer needed.
    pub(super) obsolete_end: u64,
    end: u64,
}

/// The items of one queue, whatever their type.
#[derive(Default)]
pub(super) struct Items {
    /// The position of the oldest item. The first chunk may begin with items that have been removed.
    head: u64,
    /// The position that the next item gets.
    end: u64,
    chunks: VecDeque<Chunk>,
    /// The lines of the items from `tail_start` to `end`.
    tail: Vec<u8>,
    tail_start: u64,
    dropped: u64,
    stored_head: u64,
    stored_end: u64,
}

impl Items {
    fn len(&self) -> u64 {
        self.end - self.head
    }

    fn push(&mut self, json: &[u8]) {
        self.tail.extend_from_slice(json);
        self.tail.push(b'\n');
        self.end += 1;
        if self.tail.len() >= CHUNK_BYTES {
            self.chunks.push_back(self.tail_chunk());
            self.clear_tail();
        }
    }

    fn tail_chunk(&self) -> Chunk {
        let compressed = zstd::bulk::compress(&self.tail, COMPRESSION_LEVEL)
            .expect("compressing into memory at a valid level cannot fail");
        Chunk { start: self.tail_start, end: self.end, compressed: compressed.into() }
    }

    fn clear_tail(&mut self) {
        self.tail = Vec::new();
        self.tail_start = self.end;
    }

    /// Removes the items before a position, and returns how many there were.
    fn remove_before(&mut self, position: u64) -> u64 {
        let count = position.clamp(self.head, self.end) - self.head;
        self.head += count;
        while self.chunks.front().is_some_and(|chunk| chunk.end <= self.head) {
            self.chunks.pop_front();
        }
        if self.head == self.end {
            self.clear_tail();
        }
        count
    }

    pub(super) fn clear(&mut self) {
        self.remove_before(self.end);
    }

    fn drop_before(&mut self, position: u64) {
        self.dropped += self.remove_before(position);
    }

    /// Calls `visit` with each item's position and JSON, oldest first, for as long as it returns true.
    fn visit(&self, mut visit: impl FnMut(u64, &[u8]) -> bool) {
        let mut visit_lines = |start: u64, lines: &[u8]| {
            let items = (start..).zip(lines.split_inclusive(|byte| *byte == b'\n'));
            items
                .filter(|(position, _)| *position >= self.head)
                .all(|(position, line)| visit(position, line.strip_suffix(b"\n").unwrap_or(line)))
        };
        if self.chunks.iter().all(|chunk| visit_lines(chunk.start, &chunk.lines())) {
            visit_lines(self.tail_start, &self.tail);
        }
    }

    /// Adds the items that an earlier process left.
    pub(super) fn restore(&mut self, stored: StoredQueue) {
        let end = stored.chunks.last().map_or(0, |chunk| chunk.end).max(stored.head);
        let restored = Items {
            head: stored.head,
            end,
            chunks: stored.chunks.into_iter().filter(|chunk| chunk.end > stored.head).collect(),
            tail_start: end,
            stored_head: stored.head,
            stored_end: end,
            ..Items::default()
        };
        if self.end == 0 {
            *self = restored;
            return;
        }
        // The disk became readable after this process had begun to use the queue. The consumer may hold positions, so
        // they must not change, and the stored items go to the back.
        restored.visit(|_, json| {
            self.push(json);
            true
        });
    }

    pub(super) fn change(&self) -> Option<QueueChange> {
        if (self.head, self.end) == (self.stored_head, self.stored_end) {
            return None;
        }
        let mut chunks: Vec<Chunk> =
            self.chunks.iter().filter(|chunk| chunk.end > self.stored_end).cloned().collect();
        if !self.tail.is_empty() && self.end > self.stored_end {
            chunks.push(self.tail_chunk());
        }
        let first_chunk = self.chunks.front().map_or(self.tail_start, |chunk| chunk.start);
        // Chunks that were restored late have new positions, so the first write replaces everything.
        let obsolete_end = if self.stored_end == 0 { u64::MAX } else { first_chunk };
        Some(QueueChange { queue: StoredQueue { head: self.head, chunks }, obsolete_end, end: self.end })
    }

    pub(super) fn mark_stored(&mut self, change: &QueueChange) {
        self.stored_head = change.queue.head;
        self.stored_end = change.end;
    }
}

/// An item, and its position in the queue. Positions only grow.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Queued<T> {
    pub(crate) position: u64,
    pub(crate) item: T,
}

/// A durable FIFO queue. Changes reach the disk within about a second, so after a crash an item may be delivered again.
pub(crate) struct Queue<T> {
    items: Arc<Mutex<Items>>,
    capacity: u64,
    item: PhantomData<fn(T) -> T>,
}

impl<T> Clone for Queue<T> {
    fn clone(&self) -> Queue<T> {
        Queue { items: self.items.clone(), capacity: self.capacity, item: PhantomData }
    }
}

impl<T> Queue<T> {
    pub(super) fn new(items: Arc<Mutex<Items>>, capacity: usize) -> Queue<T> {
        let queue = Queue { items, capacity: capacity as u64, item: PhantomData };
        queue.enforce_capacity(&mut lock(&queue.items));
        queue
    }

    fn enforce_capacity(&self, items: &mut Items) {
        items.drop_before(items.end.saturating_sub(self.capacity));
    }

    pub(crate) fn len(&self) -> usize {
        lock(&self.items).len() as usize
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns how many items this process has dropped, because the queue was full or they could not be decoded.
    pub(crate) fn dropped(&self) -> u64 {
        lock(&self.items).dropped
    }

    /// Removes all items up to and including a position, and returns how many of them were still queued.
    pub(crate) fn remove_through(&self, position: u64) -> usize {
        lock(&self.items).remove_before(position.saturating_add(1)) as usize
    }
}

impl<T: Serialize + DeserializeOwned> Queue<T> {
    /// Appends an item. If the queue is full, the oldest item is dropped.
    pub(crate) fn push(&self, item: &T) {
        let json = serde_json::to_vec(item);
        let mut items = lock(&self.items);
        match json {
            Ok(json) => items.push(&json),
            Err(_) => items.dropped += 1,
        }
        self.enforce_capacity(&mut items);
    }

    /// Returns the oldest items, at most `max` of them. They stay in the queue.
    pub(crate) fn peek(&self, max: usize) -> Vec<Queued<T>> {
        let mut items = lock(&self.items);
        let mut batch: Vec<Queued<T>> = Vec::new();
        if max == 0 {
            return batch;
        }
        // Unreadable items can only be dropped from the front, so a batch ends before the first one within it.
        items.visit(|position, json| {
            if batch.last().is_some_and(|last| last.position + 1 != position) {
                return false;
            }
            batch.extend(serde_json::from_slice(json).ok().map(|item| Queued { position, item }));
            batch.len() < max
        });
        let first_readable = batch.first().map_or(items.end, |first| first.position);
        items.drop_before(first_readable);
        batch
    }
}
