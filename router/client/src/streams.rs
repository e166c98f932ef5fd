//! Makes a blocking XREAD safe to send again.
//!
//! The id `$` means "the last entry at this moment". If another attempt resolved it again, it would skip the entries that were
//! added in between, so it is replaced with the id that it stands for before the first attempt.

use crate::{client::Client, error::CallError};
use bytes::Bytes;
use predis_resp::{CommandId, CommandSpec, Reply, lookup};
use predis_types::planted::{self, Bug};

/// Returns true if a command is a blocking XREAD with an id that [`Client::pin_stream_ids`] may have to replace.
pub(crate) fn needs_pinning(spec: &CommandSpec, args: &[&[u8]]) -> bool {
    spec.id == CommandId::Xread
        && matches!(spec.timeout_of(args), Ok(Some(_)))
        && args[args.len() - spec.keys_of(args).len()..].iter().any(|id| is_relative(id))
        && !planted::active(Bug::StreamIdNotPinned)
}

fn is_relative(id: &[u8]) -> bool {
    matches!(id, b"$" | b"+")
}

impl Client {
    /// Replaces the ids of an XREAD that mean "from now on" with the streams' last ids. Every call does this by itself. Call it
    /// to get arguments that you can send several times without skipping an entry. Other commands stay unchanged.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn pin_stream_ids(&self, args: &mut [Bytes]) -> Result<(), CallError> {
        let Some(spec) = lookup(args).ok().filter(|spec| spec.id == CommandId::Xread) else { return Ok(()) };
        let keys = spec.keys_of(args);
        let count = keys.len();
        for key in keys {
            let Some(id) = args.get(key + count).filter(|id| is_relative(id)) else { continue };
            if let Some(pinned) = self.resolve_stream_id(&args[key], id).await? {
                args[key + count] = pinned;
            }
        }
        Ok(())
    }

    /// Returns the id that `$` or `+` stands for, or `None` if XREAD will reply without blocking.
    async fn resolve_stream_id(&self, key: &[u8], id: &[u8]) -> Result<Option<Bytes>, CallError> {
        // A replica may lag, and an earlier id would return entries that are not new.
        let primary = self.on_primary();
        let xinfo = [&b"XINFO"[..], b"STREAM", key];
        let info = match primary.run(&xinfo).await {
            // XINFO reads little, so it cannot be why the primary stopped responding, and is safe to retry.
            Err(CallError::Ambiguous { .. }) => primary.run(&xinfo).await,
            info => info,
        };
        let fields = match info {
            Ok(Reply::Map(fields)) => fields,
            Ok(_) => return Err(CallError::Unexpected("xinfo|stream")),
            Err(CallError::Server(line)) if line.starts_with("ERR no such key") => {
                return Ok(Some("0-0".into()));
            }
            Err(CallError::Server(line)) if line.starts_with("WRONGTYPE") => return Ok(None),
            Err(error) => return Err(error),
        };
        let field = |name: &str| {
            fields.iter().find(|(field, _)| text_of(field) == Some(name.as_bytes())).map(|(_, value)| value)
        };
        if id == b"+" && field("length") != Some(&Reply::Integer(0)) {
            return Ok(None);
        }
        let last =
            field("last-generated-id").and_then(text_of).ok_or(CallError::Unexpected("xinfo|stream"))?;
        Ok(Some(Bytes::copy_from_slice(last)))
    }
}

fn text_of(reply: &Reply) -> Option<&[u8]> {
    match reply {
        Reply::Bulk(text) => Some(text),
        Reply::Simple(text) => Some(text.as_bytes()),
        _ => None,
    }
}
