//! Runs a transaction across slots from the proxy endpoint in two round trips, if each of its commands can be given to one
//! partition or split.
//!
//! ```text
//! lock     on all nodes, in the order of `coordinator.rs`
//! commit   on all nodes at once; each executes its parts and releases their locks
//! ```
//! No part runs before all locks are held. Nothing is replicated before the commit, so a failure during the commit can leave
//! some parts applied; the client then gets AMBIGUOUS.

use super::{
    Unit,
    coordinator::Coordinator,
    execute::Outcome,
    link::{Claim, Client, CommitReplies},
    locking::{Failure, new_locking},
    parts::Parts,
};
use crate::{connection::Connection, error::Error, proxy};
use futures_util::future::join_all;
use predis_engine::{OwnedCommand, TransactionReplies};
use predis_resp::{CommandId, Reply};
use predis_types::{NodeId, PartitionId};
use std::{collections::BTreeMap, pin::pin};
use tokio::time::Instant;

/// Executes the parts of a transaction, whose commands are `commands`.
pub(super) async fn run(
    connection: &mut Connection,
    commands: &[OwnedCommand],
    parts: &Parts<'_>,
) -> Result<Outcome, Error> {
    let (server, session) = (connection.server.clone(), connection.session.clone());
    let upstream = server.proxy.upstream(&session)?;
    let caller = session.caller();
    connection.record_forwarded_writes(commands);
    server.cache_forwarded_scripts(caller.tenant, commands);
    let mut coordinator = Coordinator::new(Client {
        server: &server,
        session: &session,
        upstream: &upstream,
        locking: new_locking(&server, false),
    });
    let mut measured = proxy::MeasuredCommands::new(connection, commands);
    let results = measured.send(pin!(retry(&mut coordinator, parts))).await;
    server.stats.cross_slot.record(CommandId::Exec, "", coordinator.usage);
    let results = match results {
        Ok(results) => results,
        Err(Failure::WatchChanged) => return Ok(Outcome::Instead(Reply::NullArray)),
        Err(failure) => return Err(failure.into_error(true)),
    };

    let took_us = connection.now_us().saturating_sub(connection.started_us);
    let mut by_partition: BTreeMap<PartitionId, Vec<Reply>> = BTreeMap::new();
    for (link, replies) in coordinator.links.iter().zip(results) {
        let partitions = link.parts().iter().map(|unit| unit.location.partition);
        match replies {
            CommitReplies::Local(committed) => {
                committed.measure(connection, took_us);
                let decode = |replies: TransactionReplies| replies.buffer.into_replies().unwrap_or_default();
                by_partition.extend(partitions.zip(committed.replies.into_iter().map(decode)));
            }
            CommitReplies::Remote(arrays) => {
                for command in link.parts().iter().flat_map(|unit| &unit.commands) {
                    proxy::record_forwarded(&server, connection.session.id, command, caller.tracked_reader);
                }
                let elements = |reply| if let Reply::Array(replies) = reply { replies } else { Vec::new() };
                by_partition.extend(partitions.zip(arrays.into_iter().map(elements)));
            }
        }
    }
    let replies = parts.assemble(by_partition).ok_or_else(|| Failure::Ambiguous.into_error(true))?;
    measured.finish(&replies);
    Ok(Outcome::forwarded(commands, replies, caller.protocol))
}

/// Makes attempts until one commits or fails for good. Returns the replies of each of the coordinator's links.
async fn retry<'a>(
    coordinator: &mut Coordinator<'a>,
    parts: &'a Parts<'_>,
) -> Result<Vec<CommitReplies>, Failure> {
    loop {
        match attempt(coordinator, parts).await {
            Ok(replies) => return Ok(replies),
            Err(failure) => coordinator.prepare_retry(failure).await?,
        }
    }
}

async fn attempt<'a>(
    coordinator: &mut Coordinator<'a>,
    parts: &'a Parts<'_>,
) -> Result<Vec<CommitReplies>, Failure> {
    let topology = coordinator.client.server.context.topology.load_full();
    let mut by_node: BTreeMap<NodeId, Vec<&Unit>> = BTreeMap::new();
    for (partition, unit) in &parts.units {
        by_node.entry(topology.primary(*partition).ok_or(Error::NotServed)?).or_default().push(unit);
    }
    let claims = by_node.into_iter().map(|(node, units)| (node, Claim::Parts(units))).collect();
    coordinator.lock(claims).await?;

    // A lock that expired during the commit would leave half a transaction.
    coordinator.confirm_old_locks().await?;
    if coordinator.links.iter().any(|link| link.renewal_time() < Instant::now()) {
        return Err(Failure::Unavailable("ERR proxy: a node is too slow to renew its locks".to_owned()));
    }
    let mut commits = Vec::with_capacity(coordinator.links.len());
    for link in &mut coordinator.links {
        commits.push(link.commit());
    }
    let results = join_all(commits).await;

    // If no part can have written anything, the transaction is safe to start again.
    coordinator.may_restart = coordinator.links.iter().zip(&results).all(|(link, result)| {
        matches!(result, Err(Failure::Contended)) || !link.parts().iter().any(|unit| unit.may_write())
    });
    let replies: Result<_, Failure> = results.into_iter().collect();
    replies.map_err(|failure| if failure.is_conflict() { failure } else { Failure::Ambiguous })
}
