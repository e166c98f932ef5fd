//! Iterates over the keys of the whole cluster, one page of SCAN at a time.

use crate::{client::Client, command::Command, error::CallError};
use bytes::Bytes;
use futures_util::{FutureExt, Stream, StreamExt, future::BoxFuture};
use predis_resp::Reply;
use std::{
    fmt,
    pin::Pin,
    task::{Context, Poll, ready},
};

/// The default number of keys that one request examines.
const PAGE_SIZE: u32 = 1000;

/// A stream of the keys in the client's database. [`Client::scan`] creates it.
///
/// As with SCAN, it yields every key that exists from its start to its end, also across failovers and moves of partitions. It
/// may yield a key twice. It ends after the first error.
#[must_use = "a scan sends nothing until it is polled"]
pub struct Scan {
    client: Client,
    pattern: Option<Vec<u8>>,
    kind: Option<String>,
    page_size: u32,
    /// The cursor of the next request, or `None` after the last one.
    cursor: Option<Bytes>,
    request: Option<BoxFuture<'static, Result<Reply, CallError>>>,
    keys: std::vec::IntoIter<Reply>,
}

impl Client {
    /// Returns a stream of all keys in the cluster.
    ///
    /// ```no_run
    /// # async fn example(client: predis_client::Client) -> Result<(), predis_client::CallError> {
    /// let mut keys = client.scan().matching("session:*").of_type("hash");
    /// while let Some(key) = keys.next_key().await {
    ///     println!("{:?}", key?);
    /// }
    /// # Ok(()) }
    /// ```
    pub fn scan(&self) -> Scan {
        Scan {
            client: self.clone(),
            pattern: None,
            kind: None,
            page_size: PAGE_SIZE,
            cursor: Some("0".into()),
            request: None,
            keys: Vec::new().into_iter(),
        }
    }
}

impl Scan {
    /// Yields only the keys that match a glob pattern.
    pub fn matching(mut self, pattern: impl AsRef<[u8]>) -> Scan {
        self.pattern = Some(pattern.as_ref().to_vec());
        self
    }

    /// Yields only the keys of one type, named as in the reply of TYPE.
    pub fn of_type(mut self, kind: impl Into<String>) -> Scan {
        self.kind = Some(kind.into());
        self
    }

    /// Sets how many keys one request examines. The default is 1000.
    pub fn page_size(mut self, keys: u32) -> Scan {
        self.page_size = keys.max(1);
        self
    }

    /// Returns the next key, or `None` at the end. Cancelling the call loses no key.
    pub async fn next_key(&mut self) -> Option<Result<Bytes, CallError>> {
        self.next().await
    }

    fn command(&self, cursor: &[u8]) -> Command {
        let mut command = Command::new("SCAN").arg(cursor).arg("COUNT").number(self.page_size.into());
        if let Some(pattern) = &self.pattern {
            command = command.arg("MATCH").arg(pattern);
        }
        if let Some(kind) = &self.kind {
            command = command.arg("TYPE").arg(kind);
        }
        command
    }

    fn accept_page(&mut self, page: Reply) -> Result<(), CallError> {
        let Reply::Array(parts) = page else { return Err(CallError::Unexpected("scan")) };
        let Ok([Reply::Bulk(cursor), Reply::Array(keys)]) = <[Reply; 2]>::try_from(parts) else {
            return Err(CallError::Unexpected("scan"));
        };
        self.cursor = Some(cursor).filter(|cursor| cursor != "0");
        self.keys = keys.into_iter();
        Ok(())
    }
}

impl Stream for Scan {
    type Item = Result<Bytes, CallError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            match self.keys.next() {
                Some(Reply::Bulk(key)) => return Poll::Ready(Some(Ok(key))),
                Some(_) => return Poll::Ready(Some(Err(CallError::Unexpected("scan")))),
                None => {}
            }
            if let Some(cursor) = self.cursor.take() {
                let command = self.command(&cursor);
                let client = self.client.clone();
                self.request = Some(async move { client.call(&command).await }.boxed());
            }
            let Some(request) = &mut self.request else { return Poll::Ready(None) };
            let page = ready!(request.poll_unpin(cx));
            self.request = None;
            if let Err(error) = page.and_then(|page| self.accept_page(page)) {
                return Poll::Ready(Some(Err(error)));
            }
        }
    }
}

impl fmt::Debug for Scan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan").field("cursor", &self.cursor).finish_non_exhaustive()
    }
}
