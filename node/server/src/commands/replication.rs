//! ROLE, and the fields of INFO that concern Redis's replication.

use super::{Request, info::primary_info, is_keyword, parameters};
use crate::error::Error;
use crate::standalone::redis_primary::{LinkPhase, LinkStatus};
use crate::standalone::redis_replicas::ReplicaSummary;
use bytes::Bytes;
use predis_persistence::following;
use predis_resp::Reply;
use predis_settings::{ADMIN_ADDR, RedisPrimary};
use predis_types::lock;

/// The INFO fields that describe the link. A node that is not the primary takes them from the primary's INFO.
const LINK_FIELDS: [&str; 8] = [
    "master_link_status",
    "master_last_io_seconds_ago",
    "master_sync_in_progress",
    "slave_read_repl_offset",
    "slave_repl_offset",
    "master_link_down_since_seconds",
    "master_link_error",
    "master_replid",
];

/// Returns the Redis that the client's tenant follows, if there is one.
pub(super) fn followed_redis(request: &Request<'_>) -> Option<RedisPrimary> {
    let context = &request.server.context;
    let follows = context.engine.partitions.tuning.follows_redis(request.session.tenant());
    follows.then(|| following::followed(&context.meta.published().state))?
}

/// Rejects a change of functions or indexes while the server follows a Redis, which is then their only source.
pub(super) fn ensure_not_following(request: &Request<'_>) -> Result<(), Error> {
    match followed_redis(request) {
        Some(_) => Err(Error::WritesDisabled(predis_engine::ReadOnlyReason::Replica)),
        None => Ok(()),
    }
}

/// Returns the Redis replicas of the client's tenant on this node, and the offset of its replication stream.
pub(super) fn replicas_and_offset(request: &Request<'_>) -> (Vec<ReplicaSummary>, Option<u64>) {
    let feed = request.server.redis_replicas.feed(request.session.tenant());
    feed.map(|feed| (feed.replicas(), Some(feed.offset()))).unwrap_or_default()
}

/// Returns the ID of this node's stream for Redis replicas, if it is the primary. The stream of another node lacks the latest writes,
/// so a replica that has reached its end may not take over.
pub(super) fn own_replication_id(request: &Request<'_>) -> Option<String> {
    let context = &request.server.context;
    let primary = context.topology.load().primary(request.session.colocated_partition()?);
    let feed = request.server.redis_replicas.feed(request.session.tenant())?;
    (primary == Some(context.node())).then(|| feed.id.clone())
}

/// Returns the names and values of the fields that describe the link. `primary_info` is the INFO of the partition's primary, if
/// that is another node.
pub(super) fn link_fields(request: &Request<'_>, primary_info: Option<&str>) -> Vec<(&'static str, String)> {
    let context = &request.server.context;
    if let Some(info) = primary_info {
        let find = |name: &str| info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        return LINK_FIELDS.into_iter().filter_map(|name| Some((name, find(name)?.to_owned()))).collect();
    }
    let status = context.standalone.as_ref().map(|standalone| lock(&standalone.link).clone());
    let LinkStatus { phase, id, offset, active_us, error } = status.unwrap_or_default();
    let is_up = phase == LinkPhase::Up;
    let idle_s = active_us
        .map_or(-1, |active_us| (context.clock.mono_us().saturating_sub(active_us) / 1_000_000) as i64);
    let values = [
        Some(if is_up { "up" } else { "down" }.to_owned()),
        Some(if is_up { idle_s } else { -1 }.to_string()),
        Some(u8::from(phase == LinkPhase::Syncing).to_string()),
        Some(offset.to_string()),
        Some(offset.to_string()),
        (!is_up).then(|| idle_s.to_string()),
        error.filter(|_| request.has_cluster_scope()).map(|error| error.replace(['\r', '\n'], " ")),
        id,
    ];
    LINK_FIELDS.into_iter().zip(values).filter_map(|(name, value)| Some((name, value?))).collect()
}

/// Returns true for `REPLCONF GET predis-admin-addr`. The user that Redis recommends for replicas may run no other query.
pub(crate) fn asks_for_admin_address(args: &[Bytes]) -> bool {
    matches!(args, [_, verb, name] if is_keyword(verb, "GET") && name == ADMIN_ADDR.name)
}

/// Replies to that command as CONFIG GET would.
pub(crate) fn admin_address(request: &Request<'_>) -> Result<Reply, Error> {
    request.require_cluster_scope()?;
    Ok(Reply::Array(vec![
        Reply::text(ADMIN_ADDR.name),
        Reply::bulk(parameters::current_value(request, ADMIN_ADDR)),
    ]))
}

/// Executes ROLE.
pub(super) async fn role(request: &Request<'_>) -> Reply {
    if let Some(standalone) =
        request.server.context.standalone.as_ref().filter(|_| request.session.is_on_sentinel_port)
    {
        let names = standalone.settings().sentinel_names.iter().cloned().map(Reply::bulk).collect();
        return Reply::Array(vec![Reply::text("sentinel"), Reply::Array(names)]);
    }
    let Some(RedisPrimary { host, port }) = followed_redis(request) else {
        if let Some(primary) = request.server.primary_for_replica_client(request.session) {
            return replica_role(primary.host, primary.port, "connected", 0);
        }
        let (replicas, offset) = replicas_and_offset(request);
        let describe = |replica: &ReplicaSummary| {
            let texts =
                [replica.addr.ip().to_string(), replica.addr.port().to_string(), replica.offset.to_string()];
            Reply::Array(texts.into_iter().map(Reply::bulk).collect())
        };
        let online = replicas.iter().filter(|replica| replica.is_online).map(describe).collect();
        return Reply::Array(vec![
            Reply::text("master"),
            Reply::Integer(offset.unwrap_or(0) as i64),
            Reply::Array(online),
        ]);
    };
    let fields = link_fields(request, primary_info(request, &["replication"]).await.as_deref());
    let field = |wanted| fields.iter().find(|(name, _)| *name == wanted).map_or("", |(_, value)| value);
    let (state, offset) = match (field("master_link_status"), field("master_sync_in_progress")) {
        ("up", _) => ("connected", field("slave_repl_offset").parse().unwrap_or(0)),
        (_, "1") => ("sync", -1),
        _ => ("connect", -1),
    };
    replica_role(host, port, state, offset)
}

fn replica_role(host: String, port: u16, state: &'static str, offset: i64) -> Reply {
    Reply::Array(vec![
        Reply::text("slave"),
        Reply::bulk(host),
        Reply::Integer(port.into()),
        Reply::text(state),
        Reply::Integer(offset),
    ])
}
