//! Writes an object in parts, of which one is filled while the previous one is sent.
//!
//! The parts of an unfinished upload are billed, but no listing shows them. So the upload's ID is stored in a marker object beside
//! the file, with which another process can abort the upload after this one was killed.

use crate::{
    bucket::{Bucket, ignore_missing},
    error::explain,
    task::{Limits, Task},
};
use bytes::{Bytes, BytesMut};
use object_store::{MultipartId, ObjectStoreExt, multipart::PartId};
use std::{io, mem};

/// S3 takes up to 10,000 parts of at least 5 MiB, so a file can have 78 GiB.
const PART_BYTES: usize = 8 << 20;

/// What a marker's name adds to that of its file.
pub(crate) const MARKER_SUFFIX: &str = ".upload";

pub(crate) struct Upload {
    bucket: Bucket,
    name: String,
    limits: Limits,
    buffer: BytesMut,
    /// `None` while the file fits into one request, and after the upload is complete.
    id: Option<MultipartId>,
    sent: Vec<PartId>,
    /// The part is kept, so that this thread reuses or frees its buffer. The allocator is slow to reclaim what other threads free.
    sending: Option<(Task<PartId>, Bytes)>,
}

impl Upload {
    pub(crate) fn new(bucket: Bucket, name: &str, limits: Limits) -> Upload {
        Upload {
            bucket,
            name: name.to_owned(),
            limits,
            buffer: BytesMut::new(),
            id: None,
            sent: Vec::new(),
            sending: None,
        }
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == PART_BYTES {
            self.send_part()?;
        }
        // Growing the buffer step by step would copy it. Memory that is not written to costs nothing.
        self.buffer.reserve(PART_BYTES - self.buffer.len());
        let count = bytes.len().min(PART_BYTES - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    /// Makes the object appear.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        let Some(id) = self.id.clone() else {
            let whole = mem::take(&mut self.buffer).freeze();
            return self.bucket.put(&self.name, &whole, &self.limits);
        };
        self.send_part()?;
        self.wait_for_part()?;
        let (store, key) = (self.bucket.store.clone(), self.bucket.key(&self.name));
        let parts = mem::take(&mut self.sent);
        self.limits.run(async move { store.complete_multipart(&key, &id, parts).await.map_err(explain) })?;
        self.id = None;
        // A user who may not delete can still write backups. The marker then stays until the file is removed.
        let _ = self.bucket.delete(&[&marker_name(&self.name)], &self.limits);
        Ok(())
    }

    fn begin(&mut self) -> io::Result<MultipartId> {
        let (store, key) = (self.bucket.store.clone(), self.bucket.key(&self.name));
        let id = self.limits.run(async move { store.create_multipart(&key).await.map_err(explain) })?;
        self.id = Some(id.clone());
        self.bucket.put(&marker_name(&self.name), &Bytes::from(id.clone()), &self.limits)?;
        Ok(id)
    }

    fn send_part(&mut self) -> io::Result<()> {
        let id = match self.id.clone() {
            Some(id) => id,
            None => self.begin()?,
        };
        let spare = self.wait_for_part()?;
        let (store, key) = (self.bucket.store.clone(), self.bucket.key(&self.name));
        let part = mem::replace(&mut self.buffer, spare).freeze();
        let (number, payload) = (self.sent.len(), part.clone().into());
        let send = async move { store.put_part(&key, &id, number, payload).await.map_err(explain) };
        self.sending = Some((self.limits.spawn(send)?, part));
        Ok(())
    }

    /// Waits until the previous part is stored, and returns an empty buffer.
    fn wait_for_part(&mut self) -> io::Result<BytesMut> {
        let Some((task, part)) = self.sending.take() else { return Ok(BytesMut::new()) };
        self.sent.push(task.wait()?);
        let mut buffer = part.try_into_mut().unwrap_or_default();
        buffer.clear();
        Ok(buffer)
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        let Some(id) = self.id.take() else { return };
        self.sending = None;
        // If this fails, the marker stays for a later attempt.
        let _ = abort(&self.bucket, &self.name, id, &Limits::for_cleanup());
    }
}

fn marker_name(name: &str) -> String {
    format!("{name}{MARKER_SUFFIX}")
}

/// Aborts the upload that the marker of the file `name` records, and deletes the marker.
pub(crate) fn abort_marked(bucket: &Bucket, name: &str, limits: &Limits) -> io::Result<()> {
    let (store, marker) = (bucket.store.clone(), bucket.key(&marker_name(name)));
    let id =
        limits.run(async move { store.get(&marker).await.map_err(explain)?.bytes().await.map_err(explain) });
    ignore_missing(id.and_then(|id| abort(bucket, name, String::from_utf8_lossy(&id).into_owned(), limits)))
}

fn abort(bucket: &Bucket, name: &str, id: MultipartId, limits: &Limits) -> io::Result<()> {
    let (store, key) = (bucket.store.clone(), bucket.key(name));
    match limits.run(async move { store.abort_multipart(&key, &id).await.map_err(explain) }) {
        // Aborting is a permission of its own. Without it, the bucket's lifecycle rule has to remove the parts.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
        aborted => ignore_missing(aborted)?,
    }
    bucket.delete(&[&marker_name(name)], limits)
}
