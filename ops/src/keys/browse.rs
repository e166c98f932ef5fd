//! Lists the viewer's databases, and the keys that match a pattern with their type, TTL and size.

use super::{
    connection::{Args, Touch, args},
    error::Error,
    reply::{Blob, Limits, Reply},
    scan::Scan,
    session::{Routed, Session},
    text::{self, Text},
    value::Kind,
};
use crate::web::{
    Console,
    access::{Permission, Viewer},
};
use axum::{
    Json,
    extract::{Query, State},
    http::HeaderMap,
    response::Result as HttpResult,
};
use predis_types::ScanCursor;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, time::Duration};

/// The number of keys after which a page ends. The last round of the scan can add more.
const PAGE_KEYS: usize = 100;

/// The time after which a page ends, so that the viewer sees progress while few keys match.
const PAGE_DURATION: Duration = Duration::from_millis(300);

/// Handles `GET /api/keys/tenants`, which returns the names of all tenants.
pub(super) async fn tenants(State(console): State<Console>, _viewer: Viewer) -> Json<Vec<String>> {
    Json(console.ops.latest().snapshot.status.tenants.iter().map(|tenant| tenant.name.clone()).collect())
}

/// The reply of `/api/keys/keyspace`.
#[derive(Serialize)]
pub(super) struct KeyspaceView {
    tenant: String,
    /// The databases that have keys.
    databases: Vec<DatabaseView>,
    /// False if the keys of some partitions could not be counted.
    is_complete: bool,
    /// The names of the nodes that are up.
    nodes: Vec<String>,
}

#[derive(Serialize)]
struct DatabaseView {
    db: u8,
    keys: u64,
}

/// Handles `GET /api/keys/keyspace`.
pub(super) async fn keyspace(
    State(console): State<Console>,
    viewer: Viewer,
    headers: HeaderMap,
) -> HttpResult<Json<KeyspaceView>> {
    viewer.require(Permission::ViewValues)?;
    let mut session = Session::open(&console, &viewer, &headers, 0, Touch::No).await?;
    let topology = &session.view().topology;
    let mut is_complete =
        session.partitions().into_iter().all(|partition| topology.primary(partition).is_some());
    let pipelines =
        session.primaries().into_iter().map(|node| (node, vec![args!["INFO", "keyspace"]])).collect();
    let mut counts = BTreeMap::new();
    for outcome in session.call_nodes(pipelines, Limits::DEFAULT).await.into_values() {
        match outcome.and_then(|replies| Ok(replies[0].blob()?.to_text())) {
            Ok(info) => parse_keyspace(&info)
                .for_each(|DatabaseView { db, keys }| *counts.entry(db).or_default() += keys),
            // A viewer who may not run INFO can still list keys.
            Err(error) if error.is_about_credentials() && !matches!(error, Error::Denied(_)) => {
                return Err(error.into());
            }
            Err(_) => is_complete = false,
        }
    }
    Ok(Json(KeyspaceView {
        tenant: session.tenant_name().await?,
        databases: counts.into_iter().map(|(db, keys)| DatabaseView { db, keys }).collect(),
        is_complete,
        nodes: session.live_nodes().into_iter().map(|node| session.node_name(node)).collect(),
    }))
}

/// Parses lines such as `db0:keys=5,expires=0,avg_ttl=0`.
fn parse_keyspace(info: &str) -> impl Iterator<Item = DatabaseView> {
    info.lines().filter_map(|line| {
        let (db, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
        Some(DatabaseView { db: db.parse().ok()?, keys: rest.split(',').next()?.parse().ok()? })
    })
}

#[derive(Deserialize)]
pub(super) struct KeysQuery {
    #[serde(default)]
    db: i64,
    #[serde(default)]
    pattern: String,
    #[serde(rename = "type")]
    kind: Option<Kind>,
    cursor: Option<String>,
}

/// The reply of `/api/keys`.
#[derive(Serialize)]
pub(super) struct KeysView {
    keys: Vec<KeyView>,
    /// The cursor of the next page, unless the scan is complete.
    cursor: Option<String>,
    /// The share of the keyspace that has been scanned, from 0 to 1.
    progress: f64,
}

#[derive(Serialize)]
struct KeyView {
    key: Text,
    /// Absent for a key whose name is too long to be read as a whole, and if the viewer may not ask for it.
    #[serde(flatten)]
    metadata: Option<Metadata>,
}

/// What is known about a key without reading its value.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Metadata {
    #[serde(rename = "type")]
    pub(super) kind: Kind,
    pub(super) ttl_ms: Option<u64>,
    pub(super) memory_bytes: u64,
}

impl Metadata {
    /// Returns the commands whose replies [`Metadata::parse`] takes.
    pub(super) fn commands(key: &[u8]) -> [Args; 3] {
        [args!["TYPE", key], args!["PTTL", key], args!["MEMORY", "USAGE", key]]
    }

    /// Returns `None` if the key does not exist.
    pub(super) fn parse([kind, ttl_ms, memory_bytes]: &[Reply; 3]) -> Result<Option<Metadata>, Error> {
        let kind = Kind::named(kind.status()?);
        let ttl_ms = ttl_ms.unsigned()?;
        Ok(kind.zip(memory_bytes.unsigned()?).map(|(kind, memory_bytes)| Metadata {
            kind,
            ttl_ms,
            memory_bytes,
        }))
    }
}

/// Handles `GET /api/keys`.
pub(super) async fn keys(
    State(console): State<Console>,
    viewer: Viewer,
    headers: HeaderMap,
    Query(query): Query<KeysQuery>,
) -> HttpResult<Json<KeysView>> {
    viewer.require(Permission::ViewValues)?;
    let from = ScanCursor::parse(query.cursor.as_deref().unwrap_or("0").as_bytes())
        .ok_or_else(|| Error::Invalid("cursor must come from the previous page.".to_owned()))?;
    let mut session = Session::open(&console, &viewer, &headers, query.db, Touch::No).await?;

    // A pattern without a wildcard names one key, which needs no scan.
    if !query.pattern.is_empty() && !text::has_wildcard(&query.pattern) {
        let key = Blob::whole(text::unescape(&query.pattern));
        let mut keys = Vec::new();
        if exists(&mut session, &key.bytes).await? {
            keys = describe(&mut session, &[key], query.kind).await?;
        }
        return Ok(Json(KeysView { keys, cursor: None, progress: 1.0 }));
    }

    let mut filter = Args::new();
    if !query.pattern.is_empty() {
        filter.extend(args!["MATCH", text::glob(&query.pattern)]);
    }
    if let Some(kind) = query.kind {
        filter.extend(args!["TYPE", kind.name()]);
    }
    let mut scan = Scan::new(session.partitions(), from, filter, PAGE_KEYS);
    scan.run(&mut session, PAGE_DURATION).await?;
    Ok(Json(KeysView {
        keys: describe(&mut session, &scan.keys, query.kind).await?,
        cursor: scan.cursor().map(|cursor| cursor.number().to_string()),
        progress: scan.progress(),
    }))
}

/// Returns true if the key exists. Unlike EXISTS and TYPE, MEMORY USAGE does not count a miss.
pub(super) async fn exists(session: &mut Session, key: &[u8]) -> Result<bool, Error> {
    let [size] =
        session.call_on(session.partition_of(key), [args!["MEMORY", "USAGE", key]], Limits::DEFAULT).await?;
    Ok(size.unsigned()?.is_some())
}

/// Adds each key's metadata. Keys that no longer exist, that do not have the type `kind`, or that the viewer may not read are left out.
async fn describe(session: &mut Session, keys: &[Blob], kind: Option<Kind>) -> Result<Vec<KeyView>, Error> {
    let (truncated, whole): (Vec<&Blob>, Vec<&Blob>) = keys.iter().partition(|key| key.is_truncated());
    let mut commands = Vec::new();
    for key in &whole {
        let partition = session.partition_of(&key.bytes);
        commands.extend(Metadata::commands(&key.bytes).map(|args| Routed { partition, args }));
    }
    let replies = session.call(&commands, Limits::DEFAULT).await?;

    let mut views = Vec::with_capacity(keys.len());
    for (key, replies) in whole.into_iter().zip(replies.as_chunks().0) {
        match Metadata::parse(replies) {
            Ok(Some(metadata)) if kind.is_none_or(|kind| kind == metadata.kind) => {
                views.push(KeyView { key: key.into(), metadata: Some(metadata) });
            }
            Ok(_) => {}
            Err(Error::Denied(line)) if line.ends_with("access a key") => {}
            // The viewer may not run one of the commands.
            Err(Error::Denied(_)) => views.push(KeyView { key: key.into(), metadata: None }),
            Err(error) => return Err(error),
        }
    }
    views.extend(truncated.into_iter().map(|key| KeyView { key: key.into(), metadata: None }));
    Ok(views)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn info_keyspace_is_parsed() {
        let info = "# Keyspace\r\ndb0:keys=5,expires=1,avg_ttl=0\r\ndb12:keys=70,expires=0,avg_ttl=0\r\n";
        assert_eq!(
            parse_keyspace(info).map(|view| (view.db, view.keys)).collect::<Vec<_>>(),
            [(0, 5), (12, 70)]
        );
    }

    #[test]
    fn a_key_that_disappears_between_commands_is_missing() {
        let parse = |kind: &str, ttl_ms, size| {
            Metadata::parse(&[Reply::Status(kind.into()), Reply::Integer(ttl_ms), size])
        };
        let persistent = Metadata { kind: Kind::Zset, ttl_ms: None, memory_bytes: 80 };
        assert_eq!(parse("zset", -1, Reply::Integer(80)), Ok(Some(persistent)));
        assert_eq!(parse("hash", 900, Reply::Integer(80)).unwrap().unwrap().ttl_ms, Some(900));
        assert_eq!(parse("none", -2, Reply::Nil), Ok(None));
        assert_eq!(parse("hash", -2, Reply::Nil), Ok(None));
        assert_eq!(
            parse("hash", -1, Reply::Error("NOPERM no".into())),
            Err(Error::Denied("NOPERM no".into()))
        );
    }
}
