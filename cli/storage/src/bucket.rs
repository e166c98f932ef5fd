//! A prefix in a bucket, and the operations on it that need one request or a few.

use crate::{Listing, error::explain, task::Limits};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use object_store::{ObjectStore, ObjectStoreExt, multipart::MultipartStore, path::Path as Key};
use std::{
    fmt,
    io::{self, ErrorKind},
    sync::Arc,
};

/// The number of objects that one operation deletes. Azure's batches have this size.
const DELETE_BATCH: usize = 256;

/// The client of one bucket.
pub(crate) trait Store: ObjectStore + MultipartStore {}

impl<T: ObjectStore + MultipartStore> Store for T {}

#[derive(Clone)]
pub(crate) struct Bucket {
    pub(crate) store: Arc<dyn Store>,
    /// The URL without the prefix.
    pub(crate) url: String,
    pub(crate) prefix: Key,
}

impl Bucket {
    pub(crate) fn key(&self, name: &str) -> Key {
        self.prefix.clone().join(name)
    }

    pub(crate) fn list(&self, limits: &Limits) -> io::Result<Listing> {
        let Bucket { store, prefix, .. } = self.clone();
        limits.run(async move {
            let found = store.list_with_delimiter(Some(&prefix)).await.map_err(explain);
            // A prefix without objects is listed as empty, so it is the bucket that is missing.
            let found = found.map_err(|error| io::Error::other(error.to_string()))?;
            // Consoles represent an empty folder by an object with the folder's own name.
            let name = |key: &Key| key.filename().filter(|_| *key != prefix).map(str::to_owned);
            Ok(Listing {
                files: found
                    .objects
                    .iter()
                    .filter_map(|file| Some((name(&file.location)?, file.size)))
                    .collect(),
                directories: found.common_prefixes.iter().filter_map(name).collect(),
            })
        })
    }

    pub(crate) fn put(&self, name: &str, bytes: &Bytes, limits: &Limits) -> io::Result<()> {
        let (store, key, payload) = (self.store.clone(), self.key(name), bytes.clone().into());
        limits.run(async move { store.put(&key, payload).await.map(drop).map_err(explain) })
    }

    /// Deletes objects. Those that do not exist are skipped.
    pub(crate) fn delete(&self, names: &[&str], limits: &Limits) -> io::Result<()> {
        for batch in names.chunks(DELETE_BATCH) {
            let keys: Vec<_> = batch.iter().map(|name| Ok(self.key(name))).collect();
            let store = self.store.clone();
            limits.run(async move {
                let mut results = store.delete_stream(stream::iter(keys).boxed());
                while let Some(result) = results.next().await {
                    if !matches!(result, Err(object_store::Error::NotFound { .. })) {
                        result.map_err(explain)?;
                    }
                }
                Ok(())
            })?;
        }
        Ok(())
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.prefix.as_ref() {
            "" => write!(f, "{}", self.url),
            prefix => write!(f, "{}/{prefix}", self.url),
        }
    }
}

/// Treats the absence of what was to be removed as success.
pub(crate) fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
