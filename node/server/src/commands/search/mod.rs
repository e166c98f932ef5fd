//! The FT commands. Any node accepts them, on any port, and replies for the whole cluster.
//!
//! ```text
//! FT.CREATE, ALTER, DROPINDEX   definitions.rs changes the cluster metadata
//! FT.SEARCH, FT.INFO            coordinator.rs asks each primary -> PARTITION SEARCH -> participant.rs -> the engine
//! ```

mod coordinator;
mod definitions;
mod participant;

pub(crate) use definitions::drop_indexes_after_flush;

use super::Request;
use crate::access::NoPermission;
use crate::error::{Error, quoted};
use predis_engine::LocalIndex;
use predis_resp::{CommandId, KeyFlag, Reply};
use predis_search::{Schema, Search};
use predis_types::Database;
use std::sync::Arc;

/// Clients recognize a missing index by Redis's texts, which differ between commands.
const UNKNOWN_INDEX: &str = "Unknown index name";

pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let protocol = request.session.protocol();
    match request.spec.id {
        CommandId::FtCreate => definitions::create(request).await,
        CommandId::FtAlter => definitions::alter(request).await,
        CommandId::FtDropindex => definitions::drop_index(request).await,
        CommandId::FtList => Ok(definitions::list(request)),
        CommandId::FtInfo => {
            let index = open(request, &request.args[1])?;
            let summary = coordinator::summarize(request, &index).await?;
            let library = request.session.labels().lib_name.clone();
            Ok(summary.into_reply(request.args[1].clone(), &index.schema, protocol, &library))
        }
        CommandId::FtSearch => {
            let index = open(request, &request.args[1])?;
            let search = Search::parse(&index.schema, &request.args[2..])?;
            let results = coordinator::search(request, &index, &search, &request.args[1..]).await?;
            Ok(results.into_reply(&search, protocol))
        }
        _ => participant::run(request).await,
    }
}

impl From<predis_search::Error> for Error {
    fn from(error: predis_search::Error) -> Error {
        Error::Raw(error.to_string())
    }
}

/// Returns one of the client's indexes, if it may read the keys.
fn open(request: &Request<'_>, name: &[u8]) -> Result<Arc<LocalIndex>, Error> {
    let text = str::from_utf8(name).ok().filter(|_| request.session.database() == Database::FIRST);
    let index =
        text.and_then(|name| request.server.context.engine.indexes.get(request.session.tenant(), name));
    let index = index.ok_or_else(|| match request.spec.id {
        CommandId::FtSearch => Error::Raw(format!("No such index {}", quoted(name))),
        CommandId::FtDropindex => Error::Raw("Unknown Index name".to_owned()),
        // The coordinator's metadata is newer or older than this node's.
        CommandId::PartitionSearch => Error::TryAgain,
        _ => Error::Raw(UNKNOWN_INDEX.to_owned()),
    })?;
    authorize(request, &index.schema, KeyFlag::Access)?;
    Ok(index)
}

/// Checks that the client may access every key that an index could cover.
fn authorize(request: &Request<'_>, schema: &Schema, access: KeyFlag) -> Result<(), Error> {
    let identity = request.session.identity();
    let identity = identity.as_ref().ok_or(Error::NotAuthenticated)?;
    let checked =
        identity.request_permissions.check_prefixes(request.spec, request.args, &schema.prefixes, access);
    checked.map_err(|denied| Error::NoPermission(NoPermission::new(identity, denied)))
}
