//! ACL LOAD and ACL SAVE. Each uses the file of the node that receives it, and a load changes the users of the whole cluster.

use super::{Request, config};
use crate::{access::loaded_users, error::Error};
use predis_acl::{LoadedUsers, UserList, action_to_record_file};
use predis_io::TextFile;
use predis_meta::ACL_VERSION;
use predis_resp::Reply;

/// How many invalid lines an error describes.
const MAX_REPORTED_LINES: usize = 10;

fn acl_file<'r>(request: &Request<'r>) -> Result<&'r TextFile, Error> {
    request.require_cluster_scope()?;
    request.server.context.access_config.acl_file.as_ref().ok_or(Error::Message(
        "This Redis instance is not configured to use an ACL file. Set aclfile to use one. Users that ACL SETUSER creates are \
         stored without it.",
    ))
}

/// Executes ACL LOAD. An invalid file changes nothing.
pub(super) async fn load(request: &Request<'_>) -> Result<Reply, Error> {
    let file = acl_file(request)?;
    let _reading = request.server.file_lock.lock().await;
    let text = file
        .read()
        .await
        .map_err(|error| Error::Raw(format!("ERR Error loading ACLs, opening file {error}")))?;
    let unchanged = |problems: String| {
        Error::Raw(format!(
            "ERR {problems}WARNING: ACL errors detected, no change to the previously active ACL rules was performed"
        ))
    };
    let list = UserList::parse(&text, request.channel_default()).map_err(|errors| {
        unchanged(errors.iter().take(MAX_REPORTED_LINES).map(|error| format!("{file}:{error}. ")).collect())
    })?;
    record_file(request, &list).await?;
    let now_ms = request.server.context.clock.wall_ms();
    let proposal = request.propose(|state| {
        if let Some(name) = list.conflict(state) {
            return Err(unchanged(format!(
                "{file}: the user '{name}' has tokens, or belongs to another tenant. "
            )));
        }
        list.action_to_load(state, now_ms).map_err(|error| request.change_error(error))
    });
    proposal.await?;
    remember(request, &list).await;
    if request.requirepass().is_some_and(|digest| list.replaces_password(&digest)) {
        config::clear_requirepass(request).await?;
    }
    Ok(Reply::ok())
}

/// Executes ACL SAVE.
pub(super) async fn save(request: &Request<'_>) -> Result<Reply, Error> {
    let file = acl_file(request)?;
    let _writing = request.server.file_lock.lock().await;
    let list = current_users(request);
    file.replace(list.to_text()).await.map_err(|error| {
        tracing::warn!(%error, "cannot write the ACL file");
        Error::Message(
            "There was an error trying to save the ACLs. Please check the server logs for more information",
        )
    })?;
    record_saved(request, &list).await?;
    Ok(Reply::ok())
}

/// Returns the users that belong in a file.
pub(super) fn current_users(request: &Request<'_>) -> UserList {
    UserList::of_cluster(&request.server.context.meta.published().state, request.requirepass().as_deref())
}

/// Records that a file has these users, so that it is recognized as stale once they have changed.
pub(super) async fn record_saved(request: &Request<'_>, list: &UserList) -> Result<(), Error> {
    let proposal = request.propose(|state| {
        if state.metadata_version() < ACL_VERSION {
            return Ok(None);
        }
        list.action_after_saving(state).map_err(|error| request.change_error(error))
    });
    // The file has changed even if the cluster cannot be told.
    let recorded = async { record_file(request, list).await.and(proposal.await) }.await;
    remember(request, list).await;
    recorded.map(drop)
}

/// Tells the cluster what this node's file has. That comes first, so that the members' files never seem to agree on older users.
async fn record_file(request: &Request<'_>, list: &UserList) -> Result<bool, Error> {
    request.propose(|state| Ok(action_to_record_file(state, request.server.context.node(), list))).await
}

/// Records on this node what its file has now, so that the next start applies only later edits.
async fn remember(request: &Request<'_>, list: &UserList) {
    let meta = &request.server.context.meta;
    loaded_users::write(meta.disk(), &LoadedUsers::new(list, &meta.published().state)).await;
}
