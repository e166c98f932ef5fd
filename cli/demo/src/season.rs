//! Adds a workload shift: every other request is replaced by one that follows a pattern which changes partway through.
//!
//! ```text
//!   before   tickets: each is requested twice, some time apart
//!   after    searches, each requested once, and reports, which recur at long intervals
//! ```
//!
//! Tickets teach a cache to keep new keys for a while. After the shift, that habit wastes memory on searches that the
//! reports need.

use bytes::Bytes;
use predis_trace::Request;

/// The part of the run after which the workload changes.
const CHANGES_AFTER: (u64, u64) = (3, 8);

/// A ticket comes back after one part in so many of the run, and a report.
const TICKET_PARTS: u64 = 100;
const REPORT_PARTS: u64 = 40;

/// All are as large as an object of the catalogue is on average, about.
const SIZE_BYTES: u64 = 768;

/// Returns after how many of a run's requests the workload changes.
pub(crate) fn changes_after(requests: u64) -> u64 {
    requests * CHANGES_AFTER.0 / CHANGES_AFTER.1
}

/// The requests of a catalogue, with others among them.
pub struct Season<I> {
    catalogue: I,
    requests: u64,
    issued: u64,
}

impl<I: Iterator<Item = Request>> Season<I> {
    /// A run of so many requests.
    pub(crate) fn new(catalogue: I, requests: u64) -> Season<I> {
        Season { catalogue, requests, issued: 0 }
    }

    /// What is asked for besides.
    pub(crate) fn catalogue(&self) -> &I {
        &self.catalogue
    }

    /// Whether the last request was the first after the change.
    pub(crate) fn has_just_changed(&self) -> bool {
        self.issued == self.changes_at() + 1
    }

    fn changes_at(&self) -> u64 {
        changes_after(self.requests)
    }

    fn other(&self) -> (&'static str, u64) {
        let (issued, requests) = (self.issued, self.requests);
        match (issued <= self.changes_at(), issued % 8) {
            (true, 1 | 5) => ("ticket", (issued + requests / TICKET_PARTS) / 4),
            (true, _) => ("ticket", issued / 4),
            (false, 1) => ("report", issued / 8 % (requests / REPORT_PARTS / 8).max(1)),
            (false, _) => ("search", issued),
        }
    }
}

impl<I: Iterator<Item = Request>> Iterator for Season<I> {
    type Item = Request;

    fn next(&mut self) -> Option<Request> {
        let request = self.catalogue.next()?;
        self.issued += 1;
        if self.issued.is_multiple_of(2) {
            return Some(request);
        }
        let (kind, number) = self.other();
        let key = Bytes::from(format!("{kind}:{number:07}"));
        Some(Request { key, size_bytes: SIZE_BYTES, ..request })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn half_of_the_requests_are_for_tickets_and_then_for_searches_and_reports() {
        let plain = |_| Request::read(0, Bytes::from_static(b"object"), 1);
        let keys = || Season::new((0..40_000).map(plain), 40_000).map(|request| request.key);
        assert!(keys().eq(keys()));
        let count = |kind: &str, requests: &[Bytes]| {
            let of_kind = requests.iter().filter(|key| key.starts_with(kind.as_bytes()));
            (of_kind.clone().count(), of_kind.collect::<BTreeSet<_>>().len())
        };
        let keys: Vec<Bytes> = keys().collect();
        let (before, after) = keys.split_at(15_000);
        let kinds = ["ticket", "search", "report"];
        assert_eq!(kinds.map(|kind| count(kind, before)), [(7_500, 3_750 + 100), (0, 0), (0, 0)]);
        assert_eq!(kinds.map(|kind| count(kind, after)), [(0, 0), (9_375, 9_375), (3_125, 125)]);
    }
}
