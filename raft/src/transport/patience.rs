//! How long answers to appends are waited for: as long as they take, whatever openraft expects; pure.
//!
//! openraft gives a follower the time between two heartbeats. If one that is needed for the majority took longer, over a
//! slow link or to a slow disk, its answers would never be heard, the same would be sent for ever, and nothing would be
//! committed, without an election. How long answers take is known of those that came too late as well.

use predis_types::lock;
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
    time::Duration,
};
use tokio::time::Instant;

/// Nobody waits longer for an answer. Voters that hear nothing elect another leader soon after: until then the leader has
/// to have noticed that a connection is lost, and made a new one.
pub(crate) const LATEST: Duration = Duration::from_millis(1000);

/// How long it is remembered that answers were slow.
const MEMORY: Duration = Duration::from_secs(60);

/// How slow the answers of each member were lately.
#[derive(Default)]
pub(crate) struct Patience(Mutex<BTreeMap<u64, Slowest>>);

#[derive(Clone, Copy)]
struct Slowest {
    took: Duration,
    at: Instant,
}

impl Patience {
    /// How long to wait for an answer of `member`: `usual`, or twice as long as the slowest one took, up to [`LATEST`].
    /// A connection that is lost is noticed as late.
    pub(super) fn limit(&self, member: u64, usual: Duration) -> Duration {
        let slowest = self.lock().get(&member).map_or(Duration::ZERO, |slowest| slowest.took);
        usual.max(LATEST.min(2 * slowest))
    }

    /// An answer of `member` took so long.
    pub(super) fn answered(&self, member: u64, took: Duration, now: Instant) {
        let mut members = self.lock();
        let slowest = members.entry(member).or_insert(Slowest { took, at: now });
        if took >= slowest.took || now.duration_since(slowest.at) > MEMORY {
            *slowest = Slowest { took, at: now };
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Slowest>> {
        lock(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grows_with_the_slowest_answer_and_forgets_it_in_time() {
        let ms = Duration::from_millis;
        let (patience, began) = (Patience::default(), Instant::now());
        let limit = |member| patience.limit(member, ms(150));
        assert_eq!(limit(2), ms(150));
        patience.answered(2, ms(300), began);
        patience.answered(2, ms(1), began + ms(10));
        assert_eq!((limit(2), limit(3)), (ms(600), ms(150)), "each member for itself");
        patience.answered(2, ms(2), began + MEMORY);
        assert_eq!(limit(2), ms(600));
        patience.answered(2, ms(2), began + MEMORY + ms(1));
        assert_eq!(limit(2), ms(150));
        patience.answered(2, ms(1400), began + 2 * MEMORY);
        assert_eq!(limit(2), LATEST);
        assert_eq!(patience.limit(2, 2 * LATEST), 2 * LATEST, "never less than is usual");
    }
}
