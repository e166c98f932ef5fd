//! A workload that changes: half of the requests are for something else than the catalogue, and after a part of the run for
//! something else again.
//!
//! ```text
//!   before   reports, which come back at regular intervals
//!   after    articles: each is asked for a few times soon after it came out, and then never again
//! ```
//! What caches learn of the reports is wrong for the articles. The same for the same seed. Does not know the catalogue.

use super::generator::size_bytes;
use crate::{trace::Request, zipf::unit};
use bytes::Bytes;
use predis_types::{SplitMix64, mix64};

/// The part of the run after which the workload changes.
const CHANGES_AFTER: (u64, u64) = (3, 8);

/// How many requests there are for each report.
const REQUESTS_PER_REPORT: u64 = 20;

/// A new article comes out with every so many requests.
const REQUESTS_PER_ARTICLE: u64 = 3;

/// The requests of a catalogue, with others among them.
pub(super) struct Season<I> {
    catalogue: I,
    rng: SplitMix64,
    seed: u64,
    requests: u64,
    issued: u64,
}

impl<I: Iterator<Item = Request>> Season<I> {
    /// A run of so many requests.
    pub(super) fn new(catalogue: I, seed: u64, requests: u64) -> Season<I> {
        Season { catalogue, rng: SplitMix64::new(mix64(!seed)), seed, requests, issued: 0 }
    }

    /// What is asked for besides.
    pub(super) fn catalogue(&self) -> &I {
        &self.catalogue
    }

    /// Whether the last request was the first after the change.
    pub(super) fn has_just_changed(&self) -> bool {
        self.issued == self.changes_at() + 1
    }

    fn changes_at(&self) -> u64 {
        self.requests * CHANGES_AFTER.0 / CHANGES_AFTER.1
    }

    fn other(&mut self) -> (&'static str, u64) {
        if self.issued <= self.changes_at() {
            let reports = (self.requests / REQUESTS_PER_REPORT).max(1);
            return ("report", self.issued / 2 % reports);
        }
        // Most are asked for within some hundredths of the catalogue's turn.
        let articles = (self.requests / 1_000).max(1) as f64;
        let age = -(1.0 - unit(&mut self.rng)).ln() * articles;
        ("article", (self.issued / REQUESTS_PER_ARTICLE).saturating_sub(age as u64))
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
        Some(Request { key, size_bytes: size_bytes(self.seed, number as u32), ..request })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn half_of_the_requests_are_for_reports_and_then_for_articles() {
        let plain = |_| Request { time_ms: 0, key: Bytes::from_static(b"object"), size_bytes: 1 };
        let keys = || Season::new((0..40_000).map(plain), 1, 40_000).map(|request| request.key);
        assert!(keys().eq(keys()));
        let count = |kind: &str, requests: &[Bytes]| {
            requests.iter().filter(|key| key.starts_with(kind.as_bytes())).count()
        };
        let keys: Vec<Bytes> = keys().collect();
        let (before, after) = keys.split_at(15_000);
        assert_eq!((count("report", before), count("article", before)), (7_500, 0));
        assert_eq!((count("report", after), count("article", after)), (0, 12_500));
        let mut last: BTreeMap<&Bytes, usize> = BTreeMap::new();
        let mut gaps = Vec::new();
        for (at, key) in keys.iter().enumerate().filter(|(_, key)| key.starts_with(b"article")) {
            gaps.extend(last.insert(key, at).map(|before| at - before));
        }
        gaps.sort_unstable();
        assert!(gaps.len() > 3_000 && gaps[gaps.len() * 9 / 10] < 400, "{}", gaps[gaps.len() * 9 / 10]);
    }
}
