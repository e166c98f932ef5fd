//! `rename-command`: translates the requests that use a new name, and rejects those that use a hidden one.
//!
//! This happens before a request is planned, so everything else, including the other nodes, sees only the original names.

use super::{Requests, execute_range};
use crate::{clients::session::ListenerKind, connection::Connection, transaction};
use bytes::Bytes;
use predis_acl::Resolved;
use predis_resp::LookupError;
use std::io;

/// Executes requests from `index` on, up to the next one with a renamed command, or else that one alone. Returns the index of the
/// next request.
pub(super) async fn execute(
    connection: &mut Connection,
    requests: &Requests<'_>,
    index: usize,
) -> io::Result<usize> {
    let session = &connection.session;
    // Other nodes forward to the internal port under the original names. They never present a password there.
    let applies = session.listener == ListenerKind::Proxy
        || session.identity().as_ref().is_some_and(|identity| identity.has_password());
    if !applies {
        // The next request may be the AUTH that makes the names apply.
        let changes_user = |index: &usize| {
            [&b"AUTH"[..], b"HELLO"].iter().any(|name| requests.get(*index)[0].eq_ignore_ascii_case(name))
        };
        let end = (index..requests.len()).find(changes_user).map_or(requests.len(), |last| last + 1);
        return execute_range(connection, requests, index..end).await;
    }
    let renames = &connection.server.context.access_config.renames;
    let resolve = |index: usize| renames.resolve(requests.get(index)[0]);
    match resolve(index) {
        Resolved::Unchanged => {
            let renamed =
                (index + 1..requests.len()).find(|index| !matches!(resolve(*index), Resolved::Unchanged));
            return execute_range(connection, requests, index..renamed.unwrap_or(requests.len())).await;
        }
        Resolved::Hidden => {
            transaction::abort(connection, None, LookupError::unknown_command(requests.get(index)).into());
            connection.flush_if_full().await?
        }
        Resolved::Alias(spec) => {
            let mut args = requests.to_owned(index);
            args[0] = Bytes::from_static(spec.name.as_bytes());
            execute_range(connection, &Requests::one(&args), 0..1).await?;
        }
    }
    Ok(index + 1)
}
