//! The cursors of FT.AGGREGATE. The node that has coordinated an aggregation keeps its rows. A cursor's id names that node, so any
//! other can forward FT.CURSOR to it.

use super::{coordinator, open};
use crate::commands::{Request, is_keyword};
use crate::error::Error;
use predis_resp::{CommandId, Reply, parse_integer};
use predis_search::{CursorCounts, CursorOptions, Page, Table};
use predis_types::{NodeId, TenantId, lock};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The most cursors that a tenant may have on one node.
const MAX_CURSORS: usize = 1024;

/// The random bits of an id, which follow the node's id. JavaScript clients read it as a number, which has 53 bits.
const RANDOM_BITS: u32 = 32;

struct Cursor {
    index: Arc<str>,
    table: Table,
    options: CursorOptions,
    expires_us: u64,
}

/// The open cursors of this node, by tenant and id.
#[derive(Default)]
pub(crate) struct Cursors(Mutex<BTreeMap<(TenantId, u64), Cursor>>);

fn of_tenant(
    all: &BTreeMap<(TenantId, u64), Cursor>,
    tenant: TenantId,
) -> impl Iterator<Item = &Cursor> + Clone {
    all.range((tenant, 0)..=(tenant, u64::MAX)).map(|(_, cursor)| cursor)
}

impl Cursors {
    /// Removes the cursors that have been idle for too long.
    pub(crate) fn expire(&self, now_us: u64) {
        lock(&self.0).retain(|_, cursor| now_us < cursor.expires_us);
    }

    pub(super) fn counts(&self, tenant: TenantId, index: &str) -> CursorCounts {
        let all = lock(&self.0);
        let own = of_tenant(&all, tenant);
        CursorCounts {
            open: own.clone().count() as u64,
            of_index: own.filter(|cursor| *cursor.index == *index).count() as u64,
            capacity: MAX_CURSORS as u64,
        }
    }
}

/// Replies with the first rows of an aggregation, and keeps the others.
pub(super) fn open_cursor(
    request: &Request<'_>,
    index: Arc<str>,
    mut table: Table,
    options: CursorOptions,
) -> Result<Reply, Error> {
    let page = table.read(options.count);
    if table.is_empty() {
        return Ok(reply(request, page, 0));
    }
    let context = &request.server.context;
    let tenant = request.session.tenant();
    let max_bytes = context.engine.executor.aggregation_limit_bytes();
    let mut all = lock(&request.server.cursors.0);
    let kept_bytes: usize = of_tenant(&all, tenant).map(|cursor| cursor.table.size_bytes()).sum();
    if of_tenant(&all, tenant).count() >= MAX_CURSORS || kept_bytes + table.size_bytes() > max_bytes {
        return Err(Error::Raw(format!(
            "ERR Too many cursors allocated: a node keeps at most {MAX_CURSORS}, with {} MiB of rows. Read them to their end, or \
             use FT.CURSOR DEL",
            max_bytes >> 20
        )));
    }
    let mut id = context.node().0 << RANDOM_BITS | context.random() >> (u64::BITS - RANDOM_BITS + 1);
    while all.contains_key(&(tenant, id)) {
        id += 1;
    }
    all.insert((tenant, id), Cursor { index, table, options, expires_us: expiry_us(request, options) });
    Ok(reply(request, page, id))
}

fn expiry_us(request: &Request<'_>, options: CursorOptions) -> u64 {
    request.server.context.clock.mono_us() + 1000 * options.max_idle_ms
}

fn reply(request: &Request<'_>, page: Page, id: u64) -> Reply {
    Reply::Array(vec![page.into_reply(request.session.protocol()), Reply::Integer(id as i64)])
}

/// `FT.CURSOR READ index cursor [COUNT count]` and `FT.CURSOR DEL index cursor`
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let (index, _) = open(request, &request.args[2])?;
    let natural = |text: &[u8]| parse_integer(text).and_then(|number| u64::try_from(number).ok());
    let id = natural(&request.args[3]).ok_or(Error::Message("Bad cursor ID"))?;
    let count = match &request.args[4..] {
        [] => None,
        [option, count] if is_keyword(option, "COUNT") => {
            Some(natural(count).ok_or(Error::Message("Bad value for COUNT"))?)
        }
        _ => return Err(Error::Syntax),
    };
    let is_read = request.spec.id == CommandId::FtCursorRead;
    let not_found = || {
        Error::Raw(if is_read {
            format!("Cursor not found, id: {id}")
        } else {
            "Cursor does not exist".to_owned()
        })
    };
    let context = &request.server.context;
    let owner = NodeId(id >> RANDOM_BITS);
    if owner != context.node() {
        if !context.meta.published().state.node(owner).is_some_and(|member| member.is_up()) {
            return Err(not_found());
        }
        return forward(request, owner).await;
    }
    let key = (request.session.tenant(), id);
    let mut cursor = {
        let mut all = lock(&request.server.cursors.0);
        let is_valid = all
            .get(&key)
            .is_some_and(|cursor| cursor.index == index && context.clock.mono_us() < cursor.expires_us);
        is_valid.then(|| all.remove(&key)).flatten().ok_or_else(not_found)?
    };
    if !is_read {
        return Ok(Reply::ok());
    }
    // As in Redis, a new count stays in force.
    cursor.options.count =
        count.filter(|count| *count > 0).map_or(cursor.options.count, |count| count as usize);
    let page = cursor.table.read(cursor.options.count);
    if cursor.table.is_empty() {
        return Ok(reply(request, page, 0));
    }
    cursor.expires_us = expiry_us(request, cursor.options);
    lock(&request.server.cursors.0).insert(key, cursor);
    Ok(reply(request, page, id))
}

/// Has the cursor's node execute the command. That replies in RESP3, whatever the client uses.
async fn forward(request: &Request<'_>, owner: NodeId) -> Result<Reply, Error> {
    match coordinator::call(request, owner, request.args).await? {
        Reply::Array(items) => match <[Reply; 2]>::try_from(items) {
            Ok([page, Reply::Integer(id)]) => Page::decode(page).map(|page| reply(request, page, id as u64)),
            _ => None,
        }
        .ok_or(coordinator::INVALID_RESULTS),
        other => Ok(other),
    }
}
