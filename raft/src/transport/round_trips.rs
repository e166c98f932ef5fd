//! How long a message to another member and its answer take, as calls that are made anyway show; pure.
//!
//! A call takes the round trip and what the other side does meanwhile. That is next to nothing for some of them, so the
//! quickest answer of some seconds comes near to the round trip, whatever the others wait for.

use predis_types::lock;
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
    time::Duration,
};
use tokio::time::Instant;

/// Of the answers of how long the quickest counts.
const SPAN: Duration = Duration::from_secs(10);

/// The quickest answers of each member lately, by its address.
#[derive(Default)]
pub struct RoundTrips(Mutex<BTreeMap<String, Quickest>>);

#[derive(Clone, Copy)]
struct Quickest {
    began: Instant,
    /// In the span that goes on.
    now: Duration,
    /// In the span before it.
    before: Option<Duration>,
}

impl RoundTrips {
    /// A call to the member at `addr` was answered after so long.
    pub fn answered(&self, addr: &str, took: Duration) {
        self.answered_at(addr, took, Instant::now());
    }

    /// The round trips to those who answered lately, by address.
    pub fn all(&self) -> BTreeMap<String, Duration> {
        self.all_at(Instant::now())
    }

    fn answered_at(&self, addr: &str, took: Duration, at: Instant) {
        let mut members = self.lock();
        match members.get_mut(addr) {
            Some(quickest) if at.duration_since(quickest.began) < SPAN => {
                quickest.now = quickest.now.min(took);
            }
            known => {
                let before = known.filter(|quickest| at.duration_since(quickest.began) < 2 * SPAN);
                let before = before.map(|quickest| quickest.now);
                members.insert(addr.to_owned(), Quickest { began: at, now: took, before });
            }
        }
    }

    fn all_at(&self, at: Instant) -> BTreeMap<String, Duration> {
        let mut members = self.lock();
        members.retain(|_, quickest| at.duration_since(quickest.began) < 2 * SPAN);
        let round_trip =
            |quickest: &Quickest| quickest.before.map_or(quickest.now, |it| it.min(quickest.now));
        members.iter().map(|(addr, quickest)| (addr.clone(), round_trip(quickest))).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Quickest>> {
        lock(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quickest_answer_counts_until_it_is_old() {
        let ms = Duration::from_millis;
        let (trips, began) = (RoundTrips::default(), Instant::now());
        let of_a = |after| trips.all_at(began + after).get("a").copied();
        for (after, took) in [(0, 90), (10, 31), (20, 400)] {
            trips.answered_at("a", ms(took), began + ms(after));
        }
        trips.answered_at("b", ms(1), began);
        assert_eq!(of_a(ms(20)), Some(ms(31)));
        // The link has become slower: known once nothing quicker was heard for a span.
        trips.answered_at("a", ms(80), began + SPAN);
        assert_eq!(of_a(SPAN), Some(ms(31)));
        trips.answered_at("a", ms(85), began + 2 * SPAN);
        assert_eq!(of_a(2 * SPAN), Some(ms(80)));
        assert_eq!(trips.all_at(began + 2 * SPAN).len(), 1, "b is silent");
        assert_eq!(of_a(4 * SPAN), None);
    }
}
