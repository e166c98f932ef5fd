//! The FT commands. Any node accepts them, on any port, and replies for the whole cluster.
//!
//! ```text
//! FT.CREATE, ALTER, DROPINDEX, ALIAS*   definitions.rs changes the cluster metadata
//! FT.SEARCH, AGGREGATE, INFO            coordinator.rs asks each primary -> PARTITION SEARCH -> participant.rs -> the engine
//! FT.CURSOR                             cursors.rs, on the node that has coordinated the aggregation
//! ```

mod coordinator;
mod cursors;
mod definitions;
mod participant;

pub(crate) use cursors::Cursors;
pub(super) use definitions::drop_indexes_after_flush;

use super::Request;
use crate::access::NoPermission;
use crate::error::{Error, quoted};
use predis_engine::LocalIndex;
use predis_resp::{CommandId, KeyFlag, Reply};
use predis_search::{Aggregation, Schema, Search};
use predis_types::Database;
use std::sync::Arc;

pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    match request.spec.id {
        CommandId::FtInfo => coordinator::retry(request, || info(request)).await,
        CommandId::FtSearch => coordinator::retry(request, || search(request)).await,
        CommandId::FtAggregate => coordinator::retry(request, || aggregate(request)).await,
        CommandId::FtCursorRead | CommandId::FtCursorDel => cursors::run(request).await,
        CommandId::PartitionSearch => participant::run(request).await,
        _ => definitions::run(request).await,
    }
}

/// `FT.INFO index`
async fn info(request: &Request<'_>) -> Result<Reply, Error> {
    let (name, index) = open(request, &request.args[1])?;
    let summary = coordinator::summarize(request, &index).await?;
    let library = request.session.labels().lib_name.clone();
    let cursors = request.server.cursors.counts(request.session.tenant(), &name);
    let protocol = request.session.protocol();
    Ok(summary.into_reply(name.to_string().into(), &index.schema, cursors, protocol, &library))
}

/// `FT.SEARCH index query [option ...]`
async fn search(request: &Request<'_>) -> Result<Reply, Error> {
    let (_, index) = open(request, &request.args[1])?;
    let search = Search::parse(&index.schema, &request.args[2..])?;
    let results = coordinator::search(request, &index, &search, &request.args[1..]).await?;
    Ok(results.into_reply(&search, request.session.protocol()))
}

/// `FT.AGGREGATE index query [option ...]`
async fn aggregate(request: &Request<'_>) -> Result<Reply, Error> {
    let (name, index) = open(request, &request.args[1])?;
    request.server.context.meta.published().state.ensure_search(true).map_err(Error::Message)?;
    let aggregation = Aggregation::parse(&index.schema, &request.args[2..])?;
    let mut table = coordinator::aggregate(request, &index, &aggregation).await?;
    match aggregation.cursor {
        Some(options) => cursors::open_cursor(request, name, table, options),
        None => Ok(table.read(usize::MAX).into_reply(request.session.protocol())),
    }
}

impl From<predis_search::Error> for Error {
    fn from(error: predis_search::Error) -> Error {
        Error::Raw(error.to_string())
    }
}

/// Waits until this node has a lease, which it renews only once it has the latest cluster metadata. After a stall, it would otherwise
/// reply that an index or a field is unknown, and no client retries that.
async fn wait_for_definitions(request: &Request<'_>) -> Result<(), Error> {
    request.server.context.lease.wait_while_lapsed().await.ok_or(Error::ClusterDown)
}

/// Returns one of the client's indexes and its name, given that or an alias, if the client may read the keys.
fn open(request: &Request<'_>, name: &[u8]) -> Result<(Arc<str>, Arc<LocalIndex>), Error> {
    let text = str::from_utf8(name).ok().filter(|_| request.session.database() == Database::FIRST);
    let found =
        text.and_then(|name| request.server.context.engine.indexes.get(request.session.tenant(), name));
    let (name, index) = found.ok_or_else(|| unknown_index(request, name))?;
    authorize(request, &index.schema, KeyFlag::Access)?;
    Ok((name, index))
}

/// Clients recognize a missing index by Redis's texts, which differ between commands and releases. So most errors have an old text and
/// the new one. Some clients compare that of FT.DROPINDEX as a whole.
fn unknown_index(request: &Request<'_>, name: &[u8]) -> Error {
    let name = quoted(name);
    match request.spec.id {
        CommandId::FtSearch | CommandId::FtAggregate => {
            Error::Raw(format!("No such index {name} (Index not found)"))
        }
        CommandId::FtDropindex => Error::Raw("Unknown Index name".to_owned()),
        // The coordinator's metadata is newer or older than this node's.
        CommandId::PartitionSearch => Error::TryAgain,
        _ => Error::Raw(format!("Unknown index name (Index not found: {name})")),
    }
}

/// Checks that the client may access every key that an index could cover.
fn authorize(request: &Request<'_>, schema: &Schema, access: KeyFlag) -> Result<(), Error> {
    let identity = request.session.identity();
    let identity = identity.as_ref().ok_or(Error::NotAuthenticated)?;
    let checked =
        identity.request_permissions.check_prefixes(request.spec, request.args, &schema.prefixes, access);
    checked.map_err(|denied| Error::NoPermission(NoPermission::new(identity, denied)))
}
