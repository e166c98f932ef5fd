//! Estimates the round-trip time to each member from the latency of ordinary calls. Pure.
//!
//! A call's latency is the round trip plus the receiver's processing time. Some calls need almost no processing, so the minimum
//! latency over several seconds is close to the round trip.

use predis_types::lock;
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
    time::Duration,
};
use tokio::time::Instant;

/// The length of a window over which the minimum latency is taken.
const WINDOW: Duration = Duration::from_secs(10);

/// The recent minimum latency of each member, by address.
#[derive(Default)]
pub struct RoundTrips(Mutex<BTreeMap<String, MinLatency>>);

#[derive(Clone, Copy)]
struct MinLatency {
    started: Instant,
    /// The lowest call latency in the current [`WINDOW`].
    current: Duration,
    /// The lowest call latency in the previous [`WINDOW`].
    previous: Option<Duration>,
}

impl RoundTrips {
    /// Records the latency of a call to the member at `addr`.
    pub fn record(&self, addr: &str, latency: Duration) {
        self.record_at(addr, latency, Instant::now());
    }

    /// Returns the round-trip time of each member that has replied recently, by address.
    pub fn all(&self) -> BTreeMap<String, Duration> {
        self.all_at(Instant::now())
    }

    fn record_at(&self, addr: &str, latency: Duration, at: Instant) {
        let mut members = self.lock();
        match members.get_mut(addr) {
            Some(minimum) if at.duration_since(minimum.started) < WINDOW => {
                minimum.current = minimum.current.min(latency);
            }
            known => {
                let previous = known.filter(|minimum| at.duration_since(minimum.started) < 2 * WINDOW);
                let previous = previous.map(|minimum| minimum.current);
                members.insert(addr.to_owned(), MinLatency { started: at, current: latency, previous });
            }
        }
    }

    fn all_at(&self, at: Instant) -> BTreeMap<String, Duration> {
        let mut members = self.lock();
        members.retain(|_, minimum| at.duration_since(minimum.started) < 2 * WINDOW);
        let round_trip =
            |minimum: &MinLatency| minimum.previous.map_or(minimum.current, |it| it.min(minimum.current));
        members.iter().map(|(addr, minimum)| (addr.clone(), round_trip(minimum))).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, MinLatency>> {
        lock(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_minimum_latency_counts_until_it_expires() {
        let ms = Duration::from_millis;
        let trips = RoundTrips::default();
        let started = Instant::now();
        let of_a = |after| trips.all_at(started + after).get("a").copied();
        for (after, latency) in [(0, 90), (10, 31), (20, 400)] {
            trips.record_at("a", ms(latency), started + ms(after));
        }
        trips.record_at("b", ms(1), started);
        assert_eq!(of_a(ms(20)), Some(ms(31)));
        // The round-trip estimate rises only after a whole window without a faster reply.
        trips.record_at("a", ms(80), started + WINDOW);
        assert_eq!(of_a(WINDOW), Some(ms(31)));
        trips.record_at("a", ms(85), started + 2 * WINDOW);
        assert_eq!(of_a(2 * WINDOW), Some(ms(80)));
        assert_eq!(trips.all_at(started + 2 * WINDOW).len(), 1, "b is silent");
        assert_eq!(of_a(4 * WINDOW), None);
    }
}
