//! Reads an object in ranges, one of them ahead of the reader.
//!
//! One long response would time out whenever the reader pauses, as a restore does during a failover.

use crate::{
    bucket::Bucket,
    error::explain,
    task::{Limits, Task},
};
use futures_util::TryStreamExt;
use object_store::{GetOptions, ObjectStoreExt};
use std::{
    io::{self, Cursor, ErrorKind, Read},
    mem,
};

const RANGE_BYTES: u64 = 4 << 20;

pub(crate) struct Download {
    bucket: Bucket,
    name: String,
    limits: Limits,
    pub(crate) size_bytes: u64,
    latest: Cursor<Vec<u8>>,
    /// The offset at which the latest range ends.
    end: u64,
    next: Option<Task<Range>>,
}

struct Range {
    bytes: Vec<u8>,
    object_bytes: u64,
}

impl Download {
    pub(crate) fn open(bucket: Bucket, name: &str, offset: u64, limits: Limits) -> io::Result<Download> {
        let name = name.to_owned();
        let mut download = Download {
            bucket,
            name,
            limits,
            size_bytes: 0,
            latest: Cursor::default(),
            end: offset,
            next: None,
        };
        let first = download.request(Vec::new())?.wait()?;
        download.size_bytes = first.object_bytes;
        download.accept(first)?;
        Ok(download)
    }

    pub(crate) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let is_used_up = self.latest.position() == self.latest.get_ref().len() as u64;
        if is_used_up && self.end < self.size_bytes {
            let next = match self.next.take() {
                Some(next) => next,
                None => self.request(Vec::new())?,
            };
            self.accept(next.wait()?)?;
        }
        self.latest.read(buffer)
    }

    fn accept(&mut self, range: Range) -> io::Result<()> {
        if range.object_bytes != self.size_bytes {
            return Err(io::Error::other("the object was replaced while it was read"));
        }
        self.end += range.bytes.len() as u64;
        let spare = mem::replace(&mut self.latest, Cursor::new(range.bytes)).into_inner();
        if self.end < self.size_bytes {
            self.next = Some(self.request(spare)?);
        }
        Ok(())
    }

    /// Starts reading the next range into `bytes`. Buffers are allocated and freed by the reader's thread, because the allocator is
    /// slow to reclaim what other threads free.
    fn request(&self, mut bytes: Vec<u8>) -> io::Result<Task<Range>> {
        bytes.clear();
        bytes.reserve(RANGE_BYTES as usize);
        let (store, key, start) = (self.bucket.store.clone(), self.bucket.key(&self.name), self.end);
        self.limits.spawn(async move {
            let options =
                GetOptions { range: Some((start..start + RANGE_BYTES).into()), ..GetOptions::default() };
            match store.get_opts(&key, options).await.map_err(explain) {
                Ok(reply) => {
                    let object_bytes = reply.meta.size;
                    let mut chunks = reply.into_stream();
                    while let Some(chunk) = chunks.try_next().await.map_err(explain)? {
                        bytes.extend_from_slice(&chunk);
                    }
                    Ok(Range { bytes, object_bytes })
                }
                // An empty object has no range to return.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                    Ok(Range { bytes, object_bytes: store.head(&key).await.map_err(explain)?.size })
                }
                Err(error) => Err(error),
            }
        })
    }
}
