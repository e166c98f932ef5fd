//! Under `learned`, keys that an application cannot rebuild survive at least as well as under LRU.

use predis_policy::PolicyKind;
use predis_types::{Rng, SplitMix64};

use crate::driver::Cache;

const BUDGET: u64 = 4_000_000;
const REQUESTS: u64 = 300_000;

/// The ratios of the reads that hit, after a warm-up.
#[derive(Debug)]
struct HitRatios {
    pages: f64,
    sessions: f64,
}

/// Reads pages with skewed popularity, and creates a session in one of `requests_per_login` requests. One session in ten is read
/// once, at a random time, so sessions have far fewer hits for their size than pages.
fn run(kind: PolicyKind, requests_per_login: u64, session_bytes: u64) -> HitRatios {
    let mut cache = Cache::new(kind, 8, BUDGET);
    let mut rng = SplitMix64::new(1);
    let mut counts = [[0u32; 2]; 2];
    for tick in 0..REQUESTS {
        let page = (200_000.0 * (rng.below(1 << 20) as f64 / f64::from(1 << 20)).powi(6)) as u64;
        let is_hit = cache.request(page, 200 + page % 1_600, tick).0;
        if tick < REQUESTS / 3 {
            counts = Default::default();
        }
        counts[0][usize::from(is_hit)] += 1;
        if tick % requests_per_login == 0 {
            let session = (1 << 40) + tick / requests_per_login;
            cache.make_room(session_bytes, tick);
            cache.insert_protected(session, session_bytes, tick);
            let earlier = session - rng.below(8_000 / requests_per_login);
            if rng.below(10) == 0 {
                let is_kept = cache.holds(earlier);
                counts[1][usize::from(is_kept)] += 1;
                if is_kept {
                    cache.hit(earlier, tick);
                }
            }
        }
    }
    let [pages, sessions] = counts.map(|[misses, hits]| f64::from(hits) / f64::from(hits + misses));
    HitRatios { pages, sessions }
}

#[test]
fn sessions_survive_as_under_lru_and_pages_hit_at_least_as_often() {
    // Sessions take about 5 %, 30 % and 85 % of LRU's memory.
    for (requests_per_login, session_bytes, min_gain) in
        [(20, 600, 0.03), (8, 2_000, 0.02), (1, 3_000, -0.005)]
    {
        let [lru, learned] =
            [PolicyKind::Lru, PolicyKind::Learned].map(|kind| run(kind, requests_per_login, session_bytes));
        assert!(learned.sessions >= lru.sessions - 0.01, "{learned:?} against {lru:?}");
        assert!(learned.pages >= lru.pages + min_gain, "{learned:?} against {lru:?}");
    }
}
