//! Creates, changes and drops indexes and their aliases. A definition consists of the arguments of FT.CREATE, and is part of the cluster metadata.

use super::{authorize, coordinator, open, unknown_index, wait_for_definitions};
use crate::commands::{Request, is_keyword, replication::ensure_not_following};
use crate::{error::Error, proxy};
use bytes::Bytes;
use predis_engine::LocalIndex;
use predis_meta::{Action, ClusterState};
use predis_resp::{CommandId, KeyFlag, Reply};
use predis_search::{Results, Schema, Search};
use predis_types::{Database, index_alias};
use std::iter::once;

/// The search that finds the next documents for DD to delete.
const NEXT_DOCUMENTS: [&str; 7] = ["*", "NOCONTENT", "LIMIT", "0", "100000", "TIMEOUT", "0"];

const DELETIONS_PER_CALL: usize = 1024;

pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    // The others look an index up on this node, while FT.CREATE reads only the committed metadata.
    if request.spec.id != CommandId::FtCreate {
        wait_for_definitions(request).await?;
    }
    match request.spec.id {
        CommandId::FtCreate => create(request).await,
        CommandId::FtAlter => alter(request).await,
        CommandId::FtDropindex => drop_index(request).await,
        CommandId::FtAliasadd | CommandId::FtAliasupdate => set_alias(request).await,
        CommandId::FtAliasdel => remove_alias(request).await,
        _ => Ok(list(request)),
    }
}

/// `FT.CREATE index [option ...] SCHEMA field ...`
async fn create(request: &Request<'_>) -> Result<Reply, Error> {
    if request.session.database() != Database::FIRST {
        return Err(Error::Raw("Cannot create index on db != 0".to_owned()));
    }
    let definition = texts(&request.args[2..])?;
    authorize(request, &Schema::parse(&definition)?, KeyFlag::Access)?;
    change(request, &request.args[1], |current| match current {
        Some(_) => Err(Error::Raw("Index already exists".to_owned())),
        None => Ok(Some(definition.clone())),
    })
    .await
}

/// `FT.ALTER index SCHEMA ADD field ...`
async fn alter(request: &Request<'_>) -> Result<Reply, Error> {
    let (name, _) = open(request, &request.args[1])?;
    let added = match &request.args[2..] {
        [schema, add, fields @ ..] if is_keyword(schema, "SCHEMA") && is_keyword(add, "ADD") => {
            texts(fields)?
        }
        [option, ..] if is_keyword(option, "SKIPINITIALSCAN") => {
            return Err(Error::Message("SKIPINITIALSCAN is not supported"));
        }
        _ => return Err(Error::Message("ALTER must be followed by SCHEMA ADD")),
    };
    Schema::count_fields(&added)?;
    change(request, name.as_bytes(), |current| {
        let definition = [current.ok_or_else(|| unknown_index(request, name.as_bytes()))?, &added].concat();
        Schema::parse(&definition)?;
        Ok(Some(definition))
    })
    .await
}

/// `FT.DROPINDEX index [DD]`. The documents are deleted first, so that the command can be repeated after a failure.
async fn drop_index(request: &Request<'_>) -> Result<Reply, Error> {
    let (name, index) = open(request, &request.args[1])?;
    match &request.args[2..] {
        [] => {}
        // Older versions of redis-py send an empty argument in place of DD.
        [option] if option.is_empty() => {}
        [option] if is_keyword(option, "DD") => delete_documents(request, &name, &index).await?,
        _ => return Err(Error::Syntax),
    }
    change(request, name.as_bytes(), |current| match current {
        Some(_) => Ok(None),
        None => Err(unknown_index(request, name.as_bytes())),
    })
    .await
}

/// `FT.ALIASADD alias index` and `FT.ALIASUPDATE alias index`
async fn set_alias(request: &Request<'_>) -> Result<Reply, Error> {
    let (name, _) = open(request, &request.args[2])?;
    ensure_may_change_alias(request)?;
    change(request, &request.args[1], |current| match current.map(index_alias::target) {
        Some(None) => Err(Error::Raw("Alias conflicts with an existing index name".to_owned())),
        Some(Some(other)) if request.spec.id == CommandId::FtAliasadd && *other != *name => {
            Err(Error::Raw("Alias already exists".to_owned()))
        }
        _ => Ok(Some(index_alias::definition(&name))),
    })
    .await
}

/// `FT.ALIASDEL alias`
async fn remove_alias(request: &Request<'_>) -> Result<Reply, Error> {
    ensure_may_change_alias(request)?;
    change(request, &request.args[1], |current| match current.and_then(index_alias::target) {
        Some(_) => Ok(None),
        None => Err(Error::Raw("Alias does not exist".to_owned())),
    })
    .await
}

/// Checks that the client may read the index for which an existing alias stands.
fn ensure_may_change_alias(request: &Request<'_>) -> Result<(), Error> {
    match open(request, &request.args[1]) {
        Err(denied @ Error::NoPermission(_)) => Err(denied),
        _ => Ok(()),
    }
}

/// `name` is the index's own, because an alias may be switched to another index meanwhile.
async fn delete_documents(request: &Request<'_>, name: &str, index: &LocalIndex) -> Result<(), Error> {
    let args: Vec<Bytes> = once(name.to_owned().into()).chain(NEXT_DOCUMENTS.map(Bytes::from)).collect();
    loop {
        let results = coordinator::retry(request, || next_documents(request, index, &args)).await?;
        for hits in results.hits.chunks(DELETIONS_PER_CALL) {
            let unlink = coordinator::command_on("UNLINK", hits);
            if let Reply::Error(line) = proxy::call_split(request.server, request.session, &unlink).await {
                return Err(Error::Raw(line.into_owned()));
            }
        }
        if results.hits.len() as u64 == results.total {
            return Ok(());
        }
    }
}

/// Searches the latest version of an index. Fails if another index has taken its name, whose documents must stay.
async fn next_documents(
    request: &Request<'_>,
    dropped: &LocalIndex,
    args: &[Bytes],
) -> Result<Results, Error> {
    let (_, index) = open(request, &args[0])?;
    if !index.is_version_of(dropped) {
        return Err(unknown_index(request, &args[0]));
    }
    authorize(request, &index.schema, KeyFlag::Delete)?;
    coordinator::search(request, &index, &Search::parse(&index.schema, &args[1..])?, args).await
}

/// `FT._LIST`
fn list(request: &Request<'_>) -> Reply {
    let all = request.server.context.engine.indexes.of(request.session.tenant());
    let visible = all.keys().filter(|name| open(request, name.as_bytes()).is_ok());
    Reply::Set(visible.map(|name| Reply::bulk(name.to_string())).collect())
}

/// Drops the client's indexes if the request was a FLUSHALL, or a FLUSHDB of their database. Redis does that too, and test
/// suites rely on it when they create their indexes again.
pub(in crate::commands) async fn drop_indexes_after_flush(request: &Request<'_>) -> Result<(), Error> {
    let is_flush = request.spec.id == CommandId::Flushall
        || request.spec.id == CommandId::Flushdb && request.session.database() == Database::FIRST;
    let tenant = request.session.tenant();
    let has_indexes = || request.server.context.meta.published().state.indexes().contains_key(&tenant);
    while is_flush
        && has_indexes()
        && request.propose(|state| Ok(state.plan_dropping_indexes(tenant))).await?
    {}
    Ok(())
}

fn text(arg: &[u8]) -> Result<String, Error> {
    String::from_utf8(arg.to_vec())
        .map_err(|_| Error::Message("the definition of an index must be valid UTF-8"))
}

fn texts(args: &[Bytes]) -> Result<Vec<String>, Error> {
    args.iter().map(|arg| text(arg)).collect()
}

/// Replaces the definition of an index with what `update` makes of it. `None` stands for no index.
async fn change(
    request: &Request<'_>,
    name: &[u8],
    update: impl Fn(Option<&[String]>) -> Result<Option<Vec<String>>, Error> + Sync,
) -> Result<Reply, Error> {
    ensure_not_following(request)?;
    let tenant = request.session.tenant();
    let name = text(name)?;
    let build_action = |state: &ClusterState| -> Result<Option<Action>, Error> {
        let definition = update(state.index(tenant, &name))?;
        state
            .ensure_search(definition.as_deref().is_some_and(predis_search::is_extended))
            .map_err(Error::Message)?;
        Ok(state.plan_index_change(tenant, &name, definition))
    };
    request.propose(build_action).await.map(|_| Reply::ok())
}
