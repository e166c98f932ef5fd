//! Scans the viewer's partitions in order, for a bounded time.
//!
//! A cluster may have a few keys in each of many partitions, or millions in one. So a scan asks for more keys in each round,
//! and for more partitions at once for as long as they turn out to be small.

use super::{
    connection::{Args, args},
    error::Error,
    reply::{Blob, Limits, Reply},
    session::{Routed, Session},
};
use predis_types::{PartitionId, ScanCursor};
use std::time::Duration;
use tokio::time::Instant;

/// The largest COUNT that PARTITION SCAN honours.
const MAX_COUNT: usize = 1024;

/// A COUNT with which keys of any length fit into [`Limits::DEFAULT`].
const SAFE_COUNT: usize = 100;

/// The largest number of partitions that one round asks.
const MAX_WINDOW: usize = 32;

/// The number of positions in a partition's hash order.
const POSITIONS: f64 = (1u64 << 48) as f64;

/// A scan that is in progress.
pub(super) struct Scan {
    partitions: Vec<PartitionId>,
    /// The index in `partitions` at which the scan continues.
    index: usize,
    position: u64,
    /// The MATCH and TYPE options.
    filter: Args,
    /// The scan pauses when it has found this many keys.
    wanted: usize,
    count: usize,
    /// The number of partitions that the next round asks.
    window: usize,
    pub(super) keys: Vec<Blob>,
}

impl Scan {
    /// Starts or resumes a scan of `partitions`, which are in ascending order.
    pub(super) fn new(partitions: Vec<PartitionId>, from: ScanCursor, filter: Args, wanted: usize) -> Scan {
        let index = partitions.partition_point(|partition| *partition < from.partition);
        let position = if partitions.get(index) == Some(&from.partition) { from.position } else { 0 };
        let count = wanted.min(SAFE_COUNT);
        Scan { partitions, index, position, filter, wanted, count, window: 1, keys: Vec::new() }
    }

    /// Scans until enough keys are found, all partitions are done, or `duration` has passed.
    pub(super) async fn run(&mut self, session: &mut Session, duration: Duration) -> Result<(), Error> {
        let deadline = Instant::now() + duration;
        while self.wants_more() {
            let before = self.cursor();
            let replies = session.call(&self.commands(), Limits::DEFAULT).await?;
            self.accept(&replies)?;
            // Pausing without any progress could return cursor 0, which would mean that the scan is complete.
            if Instant::now() >= deadline && self.cursor() != before {
                break;
            }
        }
        Ok(())
    }

    /// Returns where the scan continues, or `None` if it is complete.
    pub(super) fn cursor(&self) -> Option<ScanCursor> {
        Some(ScanCursor { partition: *self.partitions.get(self.index)?, position: self.position })
    }

    /// Returns the share of the hash space that has been scanned, which approximates the share of the keys.
    pub(super) fn progress(&self) -> f64 {
        (self.index as f64 + self.position as f64 / POSITIONS) / self.partitions.len() as f64
    }

    fn wants_more(&self) -> bool {
        self.cursor().is_some() && self.keys.len() < self.wanted
    }

    /// Returns the commands of the next round.
    fn commands(&self) -> Vec<Routed> {
        let partitions = self.partitions[self.index..].iter().take(self.window).enumerate();
        let commands = partitions.map(|(offset, &partition)| {
            let position = if offset == 0 { self.position } else { 0 };
            let mut args = args![
                "PARTITION",
                "SCAN",
                partition.to_string(),
                position.to_string(),
                "COUNT",
                self.count.to_string()
            ];
            args.extend_from_slice(&self.filter);
            Routed { partition, args }
        });
        commands.collect()
    }

    /// Takes the replies to a round. Those after the first unfinished partition are dropped, because a cursor has one position.
    fn accept(&mut self, replies: &[Reply]) -> Result<(), Error> {
        for reply in replies {
            if !reply.has_all_elements() {
                if self.window == 1 && self.count <= SAFE_COUNT {
                    return Err(Reply::Omitted.unexpected());
                }
                self.window = 1;
                self.count = self.count.min(SAFE_COUNT);
                return Ok(());
            }
            for key in reply.item(1)?.items()? {
                self.keys.push(key.blob()?.clone());
            }
            self.position = reply.item(0)?.blob()?.to_text().parse().map_err(|_| reply.unexpected())?;
            if self.position == 0 {
                self.index += 1;
            }
            if self.position != 0 || !self.wants_more() {
                break;
            }
        }
        self.window = if self.position == 0 { (2 * self.window).min(MAX_WINDOW) } else { 1 };
        self.count = (2 * self.count).min(MAX_COUNT);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The distance between two keys in the hash order of [`reply_to`].
    const STEP: u64 = 1 << 30;

    /// Executes PARTITION SCAN on partitions with these numbers of keys.
    fn reply_to(command: &Routed, sizes: &[u64]) -> Reply {
        let number = |index: usize| predis_resp::parse_integer(&command.args[index]).unwrap() as u64;
        let size = sizes[usize::from(command.partition.0)];
        let start = number(3) / STEP;
        let end = (start + number(5)).min(size);
        let keys = (start..end).map(|key| Reply::bulk(format!("{}:{key}", command.partition)));
        let next = if end == size { 0 } else { end * STEP };
        Reply::array(vec![Reply::bulk(next.to_string()), Reply::array(keys.collect())])
    }

    fn partitions(count: usize) -> Vec<PartitionId> {
        (0..count as u16).map(PartitionId).collect()
    }

    #[test]
    fn pages_return_every_key_once() {
        let sizes = [0, 3, 5000, 0, 0, 100, 1, 101, 0, 2500, 7, 0];
        let mut found = Vec::new();
        let mut progress = 0.0;
        let mut cursor = Some(ScanCursor::default());
        while let Some(from) = cursor {
            let mut scan = Scan::new(partitions(sizes.len()), from, Vec::new(), 100);
            while scan.wants_more() {
                let replies: Vec<Reply> =
                    scan.commands().iter().map(|command| reply_to(command, &sizes)).collect();
                scan.accept(&replies).unwrap();
            }
            assert!(scan.progress() > progress);
            progress = scan.progress();
            cursor =
                scan.cursor().and_then(|cursor| ScanCursor::parse(cursor.number().to_string().as_bytes()));
            found.extend(scan.keys.iter().map(Blob::to_text));
        }
        let all =
            sizes.iter().enumerate().flat_map(|(id, size)| (0..*size).map(move |key| format!("{id}:{key}")));
        assert_eq!(found, all.collect::<Vec<_>>());
        assert_eq!(progress, 1.0);
    }

    #[test]
    fn empty_partitions_take_few_rounds() {
        let mut scan = Scan::new(partitions(256), ScanCursor::default(), Vec::new(), 100);
        let mut rounds = 0;
        while scan.wants_more() {
            let replies: Vec<Reply> =
                scan.commands().iter().map(|command| reply_to(command, &[0; 256])).collect();
            scan.accept(&replies).unwrap();
            rounds += 1;
        }
        assert_eq!(rounds, 13);
    }

    #[test]
    fn a_colocated_tenant_starts_at_its_partition() {
        let scan = Scan::new(vec![PartitionId(9)], ScanCursor::default(), args!["TYPE", "hash"], 100);
        assert_eq!(
            scan.commands()[0].args,
            args!["PARTITION", "SCAN", "9", "0", "COUNT", "100", "TYPE", "hash"]
        );
    }

    #[test]
    fn a_reply_beyond_the_limit_is_requested_again_in_smaller_pages() {
        let mut scan = Scan::new(partitions(8), ScanCursor::default(), Vec::new(), 100);
        scan.count = MAX_COUNT;
        scan.window = 4;
        let keys = Reply::Array { items: vec![Reply::bulk("a")], len: 1024 };
        let partial = [Reply::array(vec![Reply::bulk("0"), keys])];
        scan.accept(&partial).unwrap();
        assert_eq!((scan.keys.len(), scan.cursor()), (0, Some(ScanCursor::default())));
        assert_eq!((scan.window, scan.count), (1, SAFE_COUNT));
        assert!(scan.accept(&partial).is_err());
    }
}
