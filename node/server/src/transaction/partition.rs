//! PARTITION WATCH and PARTITION EXEC: a transaction in one request, for clients that share a connection with others.
//!
//! ```text
//! PARTITION WATCH partition key [key ...]                                            -> a version
//! PARTITION EXEC partition watches {key version} {arguments command argument ...}    -> as EXEC
//! ```

use super::{Place, Whole};
use crate::connection::Connection;
use crate::dispatch::{Plan, plan};
use crate::error::Error;
use crate::round::over_quota;
use crate::session::ListenerKind;
use bytes::Bytes;
use predis_access::Identity;
use predis_engine::OwnedCommand;
use predis_resp::{CommandSpec, Reply, parse_integer};
use predis_types::{PartitionId, Slot, key_slot};
use std::io;

impl Connection {
    /// The partition that an argument names, with its first slot.
    fn named_partition(&self, arg: &[u8]) -> Result<Place, Error> {
        let partitions = self.server.context.engine.partitions.count();
        let number = parse_integer(arg).and_then(|number| u16::try_from(number).ok());
        let partition = number.filter(|number| *number < partitions.get()).map(PartitionId);
        let partition = partition.ok_or(Error::InvalidPartition(partitions.get()))?;
        let slot = Slot::new(partitions.slots_of(partition).start).ok_or(Error::NotServed)?;
        Ok(Place { slot, partition })
    }

    /// # Errors
    /// When a key is of another partition.
    fn ensure_in(&self, partition: PartitionId, keys: &[Bytes]) -> Result<(), Error> {
        let is_there = |key: &Bytes| self.place(key_slot(key)).partition == partition;
        if keys.iter().all(is_there) { Ok(()) } else { Err(Error::OtherPartition(partition.0)) }
    }

    pub(super) async fn partition_watch(&mut self, args: &[Bytes]) -> Result<Reply, Error> {
        let place = self.named_partition(&args[2])?;
        self.ensure_in(place.partition, &args[3..])?;
        let version = self.watch_here(place, &args[3..]).await?;
        Ok(Reply::bulk(version.to_string()))
    }

    pub(super) async fn partition_exec(
        &mut self,
        spec: &'static CommandSpec,
        args: Vec<Bytes>,
        since_us: &mut u64,
    ) -> io::Result<()> {
        let identity = self.session.identity().as_ref().cloned();
        match self.read_whole(identity.as_deref(), &args, *since_us) {
            Ok(whole) => self.carry_out_whole(spec, whole, since_us).await,
            Err(error) => self.refuse(Some(spec), error).await,
        }
    }

    fn read_whole(&self, identity: Option<&Identity>, args: &[Bytes], now_us: u64) -> Result<Whole, Error> {
        let place = self.named_partition(&args[2])?;
        let mut left = &args[3..];
        let mut take = |count: usize| left.split_off(..count).ok_or(Error::Syntax);
        let number = |arg: &Bytes| {
            parse_integer(arg).and_then(|number| usize::try_from(number).ok()).ok_or(Error::NotAnInteger)
        };
        let mut watched = Vec::new();
        for _ in 0..number(&take(1)?[0])? {
            let [key, version] = take(2)? else { return Err(Error::Syntax) };
            let version = std::str::from_utf8(version).ok().and_then(|text| text.parse().ok());
            watched.push((key.clone(), version.ok_or(Error::Syntax)?));
            self.ensure_in(place.partition, std::slice::from_ref(key))?;
        }
        let mut calls = Vec::new();
        while let Ok([count]) = take(1) {
            let args = take(number(count)?.max(1))?;
            // Each is checked as if it had been sent alone.
            let spec = match plan(ListenerKind::Cluster, identity, args) {
                Plan::Keys(spec, slot) | Plan::Alone(spec, Some(slot))
                    if self.place(slot).partition == place.partition =>
                {
                    spec
                }
                Plan::Node(spec) | Plan::Alone(spec, None)
                    if self.is_of_step(spec)
                        && self.session.home().is_none_or(|home| home == place.partition) =>
                {
                    spec
                }
                Plan::Keys(..) | Plan::Alone(..) => return Err(Error::OtherPartition(place.partition.0)),
                Plan::Refused { error, .. } => return Err(error),
                _ => return Err(Error::NotQueued),
            };
            // The first was counted when this was admitted.
            if !calls.is_empty()
                && let Some(error) = over_quota(spec, identity, now_us)
            {
                return Err(error);
            }
            calls.push(OwnedCommand { spec, args: args.to_vec() });
        }
        Ok(Whole { place, watched, calls, others: Vec::new() })
    }
}
