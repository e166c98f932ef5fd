//! The servers that have the source's keys: one, or all primaries of a Redis Cluster.

use crate::{
    sink::Sink,
    source::{Moment, Source},
};
use anyhow::{Context, Result, bail, ensure};
use predis_psync::{Link, printable};
use predis_resp::Reply;
use predis_types::{Database, SLOTS, key_slot};
use std::{collections::BTreeMap, ops::RangeInclusive};

/// The primary's address for each range of hash slots, in the order of the slots.
type SlotMap = Vec<(RangeInclusive<u16>, String)>;

/// One server, with a connection for queries.
pub(crate) struct Primary {
    pub(crate) addr: String,
    pub(crate) link: Link,
}

/// All servers of a source.
pub(crate) struct Primaries {
    pub(crate) all: Vec<Primary>,
    /// It is empty unless all primaries of a cluster are imported.
    slots: SlotMap,
}

impl Primaries {
    /// Connects to the source, and to the other primaries if it is a node of a Redis Cluster.
    pub(crate) async fn find(source: &Source, sink: &Sink) -> Result<Primaries> {
        let mut link = source.connect(source.addr()).await?;
        let is_cluster = Moment::of(&mut link).await?.is_cluster;
        sink.reach().await?;
        let slots = match is_cluster && !source.is_single_node {
            true => read_slots(&mut link, source.addr()).await?,
            false => SlotMap::new(),
        };
        if slots.is_empty() {
            return Ok(Primaries { all: vec![Primary { addr: source.addr().to_owned(), link }], slots });
        }
        let mut all: Vec<Primary> = Vec::new();
        for (_, addr) in &slots {
            if all.iter().all(|known| known.addr != *addr) {
                let link = source
                    .connect(addr)
                    .await
                    .context("cannot connect to every primary of the Redis Cluster")?;
                all.push(Primary { addr: addr.clone(), link });
            }
        }
        ensure_only_import(&mut all[0].link, sink).await?;
        Ok(Primaries { all, slots })
    }

    /// Describes the servers for a message.
    pub(crate) fn describe(&self) -> String {
        match &self.all[..] {
            [only] => only.addr.clone(),
            all => format!("{} primaries", all.len()),
        }
    }

    /// Returns the position in `all` of the server that has `key`.
    pub(crate) fn index_of(&self, key: &[u8]) -> usize {
        let slot = key_slot(key).number();
        let addr = self.slots.iter().find(|(range, _)| range.contains(&slot)).map(|(_, addr)| addr);
        self.all.iter().position(|primary| Some(&primary.addr) == addr).unwrap_or(0)
    }

    /// Returns the present state of each server.
    pub(crate) async fn moments(&mut self) -> Result<Vec<Moment>> {
        let mut moments = Vec::new();
        for primary in &mut self.all {
            moments.push(Moment::of(&mut primary.link).await?);
        }
        Ok(moments)
    }

    /// Fails if a hash slot has another primary than at the start. The two servers' streams would then have no common order.
    pub(crate) async fn ensure_unchanged(&mut self) -> Result<()> {
        if !self.slots.is_empty() {
            let Primary { addr, link } = &mut self.all[0];
            ensure!(read_slots(link, addr).await? == self.slots, RESHARDED);
        }
        Ok(())
    }
}

/// The error for a Redis Cluster that has changed during the import.
pub(crate) const RESHARDED: &str =
    "the Redis Cluster has moved hash slots or failed over meanwhile: start the import again with --replace";

/// Adds up the key counts of all servers.
pub(crate) fn total_keys(moments: &[Moment]) -> BTreeMap<Database, u64> {
    let mut total = BTreeMap::new();
    for (database, count) in moments.iter().flat_map(|moment| &moment.keys) {
        let sum: &mut u64 = total.entry(*database).or_default();
        *sum = sum.saturating_add(*count);
    }
    total
}

async fn read_slots(link: &mut Link, asked_addr: &str) -> Result<SlotMap> {
    let ranges = match link.ask(&["CLUSTER", "SLOTS"]).await? {
        Reply::Array(ranges) => ranges,
        Reply::Error(line) => bail!(
            "the source is a Redis Cluster, and rejected CLUSTER SLOTS: {}. Allow that, or pass --single-node",
            printable(line.as_bytes())
        ),
        _ => Vec::new(),
    };
    let slots: Option<SlotMap> = ranges.iter().map(|range| parse_range(range, asked_addr)).collect();
    let mut slots = slots.context("the source's reply to CLUSTER SLOTS is invalid")?;
    slots.sort_by_key(|(range, _)| *range.start());
    let covered: usize = slots.iter().map(|(range, _)| range.len()).sum();
    ensure!(
        covered == usize::from(SLOTS),
        "the Redis Cluster has primaries for only {covered} of its {SLOTS} hash slots"
    );
    Ok(slots)
}

fn parse_range(range: &Reply, asked_addr: &str) -> Option<(RangeInclusive<u16>, String)> {
    let Reply::Array(fields) = range else { return None };
    let [Reply::Integer(first), Reply::Integer(last), Reply::Array(primary), ..] = &fields[..] else {
        return None;
    };
    let host = match primary.first()? {
        Reply::Bulk(host) if !host.is_empty() => match printable(host) {
            host if host.contains(':') => format!("[{host}]"),
            host => host,
        },
        // A node that does not know its own address means the one at which it was reached.
        _ => asked_addr.rsplit_once(':')?.0.to_owned(),
    };
    let Reply::Integer(port) = primary.get(1)? else { return None };
    Some((u16::try_from(*first).ok()?..=u16::try_from(*last).ok()?, format!("{host}:{port}")))
}

/// Fails if another import is copying this cluster into the same tenant, as happens when one is started for each primary. Both
/// would replay every write. The check is skipped if the source does not allow CLIENT.
async fn ensure_only_import(link: &mut Link, sink: &Sink) -> Result<()> {
    let view = sink.client().await?.view();
    let name = format!("predis-import-{}-{}", view.topology.cluster, view.tenant);
    link.ask(&["CLIENT", "SETNAME", &name]).await?;
    if let Reply::Bulk(clients) = link.ask(&["CLIENT", "LIST"]).await? {
        let count = String::from_utf8_lossy(&clients).matches(&format!(" name={name} ")).count();
        ensure!(
            count <= 1,
            "another import is copying this Redis Cluster into the tenant: one covers all primaries"
        );
    }
    Ok(())
}
