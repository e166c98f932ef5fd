//! Finds hot keys and big keys by sampling one command in 128, and keeping the samples of the last 20 seconds.
//!
//! A sample stands for 128 commands only on average: a key that is used once can be sampled too. A key therefore gets a rate only
//! when it has enough samples, and the rate comes with a confidence interval.

use super::Executed;
use crate::clients::session::Session;
use crate::context::NodeContext;
use predis_proto::admin::SampledKey;
use predis_resp::parse_integer;
use predis_types::{TenantId, lock, mix64};
use std::{
    cmp::Reverse,
    collections::BTreeMap,
    sync::{Mutex, atomic::Ordering::Relaxed},
};

/// On average, one command in this many is sampled.
const SAMPLE_ONE_IN: u64 = 128;

/// The number of seconds for which samples are kept, including the current one.
const KEPT_SECONDS: usize = 20;

/// The shorter periods over which a rate can be estimated, in whole seconds before the current one.
const SHORT_PERIODS_S: [usize; 3] = [2, 5, 10];

/// A key with fewer samples gets no rate. Over the longest period, this is about 64 calls per second.
const MIN_SAMPLES: u32 = 10;

/// A rate is estimated over the shortest period that has this many samples, so that a very hot key's rate is also current.
const ENOUGH_SAMPLES: u32 = 30;

/// The width of the confidence interval in standard errors (99.9%). It is wide because the top keys of many are those whose
/// samples were the luckiest.
const STANDARD_ERRORS: f64 = 3.29;

/// When this many keys are counted, all but the hottest and the biggest are discarded.
const MAX_KEYS: usize = 1024;

/// Keys are truncated to this length.
const MAX_KEY_BYTES: usize = 256;

/// The number of hottest keys, and also the number of biggest keys, that are kept and reported.
const TOP_KEYS: usize = 64;

/// An estimate of calls per second, with its confidence interval.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Rate {
    estimate: f64,
    low: f64,
    high: f64,
}

/// What the samples show about one key.
#[derive(Clone, Copy, Default)]
struct KeyStats {
    /// The number of samples in `second` and in each of the seconds before it, newest first.
    samples: [u32; KEPT_SECONDS],
    /// The second of the monotonic clock to which `samples[0]` belongs.
    second: u64,
    /// The size of the largest value that a sampled command wrote or read.
    max_bytes: u64,
}

impl KeyStats {
    /// Makes the second of `now_us` the current one, and forgets the samples that are too old.
    fn advance(&mut self, now_us: u64) {
        let elapsed = (now_us / 1_000_000).saturating_sub(self.second);
        self.second += elapsed;
        let expired = elapsed.min(KEPT_SECONDS as u64) as usize;
        self.samples.rotate_right(expired);
        self.samples[..expired].fill(0);
    }

    /// Returns the number of samples in the current second and the `seconds` before it.
    fn samples_in(&self, seconds: usize) -> u32 {
        self.samples[..=seconds].iter().sum()
    }

    fn all_samples(&self) -> u32 {
        self.samples_in(KEPT_SECONDS - 1)
    }

    /// Estimates the key's rate, or returns `None` if it has too few samples. Call [`KeyStats::advance`] first.
    fn rate(&self, now_us: u64) -> Option<Rate> {
        let overall = self.rate_over(KEPT_SECONDS - 1, now_us)?;
        let recent = SHORT_PERIODS_S.into_iter().find_map(|period_s| {
            let rate = self.rate_over(period_s, now_us)?;
            // The overall rate would understate a key that has only just become hot. It would also rise so gradually that an
            // anomaly detector takes it for a new baseline.
            let earlier_samples = f64::from(self.all_samples() - self.samples_in(period_s));
            let earlier_rate = earlier_samples * SAMPLE_ONE_IN as f64 / (KEPT_SECONDS - 1 - period_s) as f64;
            let has_risen = rate.low > earlier_rate;
            (has_risen || self.samples_in(period_s) >= ENOUGH_SAMPLES).then_some(rate)
        });
        Some(recent.unwrap_or(overall))
    }

    /// Estimates the rate over the current second and the `period_s` before it, if they have enough samples.
    fn rate_over(&self, period_s: usize, now_us: u64) -> Option<Rate> {
        let samples = f64::from(Some(self.samples_in(period_s)).filter(|samples| *samples >= MIN_SAMPLES)?);
        let seconds = period_s as f64 + (now_us % 1_000_000) as f64 / 1e6;
        let per_second = |samples: f64| samples * SAMPLE_ONE_IN as f64 / seconds;
        // The square root of a Poisson count has a standard error of one half.
        Some(Rate {
            estimate: per_second(samples),
            low: per_second((samples.sqrt() - STANDARD_ERRORS / 2.0).powi(2)),
            high: per_second(((samples + 1.0).sqrt() + STANDARD_ERRORS / 2.0).powi(2)),
        })
    }
}

/// The recently sampled keys.
#[derive(Default)]
struct Window {
    keys: BTreeMap<(TenantId, Vec<u8>), KeyStats>,
}

impl Window {
    /// Counts one sample of a key whose value has `value_bytes` bytes.
    fn add(&mut self, tenant: TenantId, key: &[u8], value_bytes: u64, now_us: u64) {
        if self.keys.len() >= MAX_KEYS {
            self.keys = top_keys(std::mem::take(&mut self.keys), now_us).into_iter().collect();
        }
        let stats = self.keys.entry((tenant, key[..key.len().min(MAX_KEY_BYTES)].to_vec())).or_default();
        stats.advance(now_us);
        stats.max_bytes =
            if stats.all_samples() == 0 { value_bytes } else { stats.max_bytes.max(value_bytes) };
        stats.samples[0] += 1;
    }
}

/// Returns the [`TOP_KEYS`] hottest keys and the [`TOP_KEYS`] biggest of the others, advanced to `now_us`.
fn top_keys<K>(keys: impl IntoIterator<Item = (K, KeyStats)>, now_us: u64) -> Vec<(K, KeyStats)> {
    let mut entries: Vec<_> = keys.into_iter().collect();
    entries.retain_mut(|(_, stats)| {
        stats.advance(now_us);
        stats.all_samples() > 0
    });
    if entries.len() > 2 * TOP_KEYS {
        entries.select_nth_unstable_by_key(TOP_KEYS, |(_, stats)| Reverse(stats.all_samples()));
        entries[TOP_KEYS..].select_nth_unstable_by_key(TOP_KEYS, |(_, stats)| Reverse(stats.max_bytes));
        entries.truncate(2 * TOP_KEYS);
    }
    entries
}

/// Returns how many commands are skipped before the next sample. The gap is geometrically distributed, so that every command has
/// the same chance of being sampled, even in a periodic workload or on a short-lived connection.
pub(crate) fn sampling_gap(seed: u64) -> u64 {
    let uniform = ((mix64(seed) >> 11) + 1) as f64 / (1u64 << 53) as f64;
    (uniform.ln() / (1.0 - 1.0 / SAMPLE_ONE_IN as f64).ln()) as u64
}

/// Samples the keys of this node's commands.
#[derive(Default)]
pub struct KeySampler {
    window: Mutex<Window>,
}

impl KeySampler {
    /// Advances the session's sampling countdown by `count` commands and records those that are sampled. `command` returns
    /// the command at an index, or `None` if it was not executed.
    #[inline]
    pub(super) fn sample_commands<'c, A: AsRef<[u8]> + 'c>(
        &self,
        count: usize,
        session: &Session,
        context: &NodeContext,
        command: impl Fn(usize) -> Option<Executed<'c, A>>,
    ) {
        let mut next = session.commands_until_sample.load(Relaxed);
        while next < count as u64 {
            let now_us = context.clock.mono_us();
            // A client that inspects keys with CLIENT NO-TOUCH must not make them hot.
            if !session.no_touch.load(Relaxed)
                && let Some(Executed { spec, args, reply }) = command(next as usize)
                && let Some(first) = spec.keys_of(args).next()
            {
                self.record(session.tenant(), &args[first..], reply, now_us);
            }
            next += 1 + sampling_gap(now_us ^ next << 48 ^ session.id << 32);
        }
        session.commands_until_sample.store(next - count as u64, Relaxed);
    }

    /// Records one sampled command. `args` begins with the command's first key.
    #[cold]
    fn record<A: AsRef<[u8]>>(&self, tenant: TenantId, args: &[A], reply: &[u8], now_us: u64) {
        let Some((key, rest)) = args.split_first() else { return };
        let key = key.as_ref();
        // The value is taken to be the longest of a bulk string reply and the two arguments after the key.
        let reply_length = reply
            .strip_prefix(b"$")
            .and_then(|header| parse_integer(header.split(|byte| *byte == b'\r').next()?));
        let arg_lengths = rest.iter().take(2).map(|arg| arg.as_ref().len() as i64);
        let value_bytes = arg_lengths.chain(reply_length).fold(0, i64::max) as u64;

        lock(&self.window).add(tenant, key, value_bytes, now_us);
    }

    /// Returns the hottest and the biggest keys, with their estimated rates and sizes.
    pub fn hot_and_big_keys(&self, context: &NodeContext) -> Vec<SampledKey> {
        let state = context.meta.published().state;
        let window = lock(&self.window);
        let now_us = context.clock.mono_us();
        let top = top_keys(window.keys.iter().map(|(key, stats)| (key, *stats)), now_us);
        let keys = top.into_iter().filter_map(|((tenant, key), stats)| {
            let rate = stats.rate(now_us).unwrap_or_default();
            Some(SampledKey {
                node_id: context.node().0,
                // The keys of a deleted tenant are omitted.
                tenant: state.tenants().get(tenant)?.name.clone(),
                key: key.escape_ascii().to_string(),
                calls_per_second: rate.estimate,
                calls_per_second_low: rate.low,
                calls_per_second_high: rate.high,
                bytes: stats.max_bytes,
            })
        });
        keys.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Rng, SplitMix64};

    /// Sends commands through the sampling at an even pace.
    struct Traffic {
        window: Window,
        rng: SplitMix64,
        gap: u64,
        now_us: u64,
    }

    impl Traffic {
        fn new(seed: u64) -> Traffic {
            let mut rng = SplitMix64::new(seed);
            Traffic { window: Window::default(), gap: sampling_gap(seed), now_us: rng.below(1 << 40), rng }
        }

        /// Sends `per_second` commands per second. Out of 1000, `hot_per_mille` use key 0 and the others a key of their own.
        fn send(&mut self, seconds: u64, per_second: u64, hot_per_mille: u64) {
            let (mut index, count) = (self.gap, seconds * per_second);
            while index < count {
                let key = if self.rng.below(1000) < hot_per_mille { 0 } else { 1 + self.rng.below(1 << 60) };
                let at_us = self.now_us + index * 1_000_000 / per_second;
                self.window.add(TenantId::default(), &key.to_be_bytes(), 10, at_us);
                index += 1 + sampling_gap(self.rng.below(u64::MAX));
            }
            self.gap = index - count;
            self.now_us += seconds * 1_000_000;
        }

        fn rates(&self) -> Vec<Rate> {
            let top = top_keys(self.window.keys.clone(), self.now_us);
            top.into_iter().filter_map(|(_, stats)| stats.rate(self.now_us)).collect()
        }
    }

    #[test]
    fn keys_that_are_used_once_get_no_rate() {
        let mut traffic = Traffic::new(1);
        traffic.send(30, 50_000, 0);
        assert!(!traffic.window.keys.is_empty());
        assert_eq!(traffic.rates(), []);
    }

    #[test]
    fn a_hot_key_is_found_within_three_seconds_and_its_rate_is_unbiased() {
        let mut sum = 0.0;
        for seed in 0..50 {
            let mut traffic = Traffic::new(seed);
            traffic.send(10, 20_000, 0);
            traffic.send(3, 20_000, 200);
            let [rate] = traffic.rates()[..] else { panic!("seed {seed}: {:?}", traffic.rates()) };
            assert!(rate.low < 4_000.0 && 4_000.0 < rate.high, "seed {seed}: {rate:?}");
            sum += rate.estimate;
        }
        assert!((3_800.0..4_200.0).contains(&(sum / 50.0)), "{}", sum / 50.0);
    }

    #[test]
    fn a_key_that_has_just_become_hot_is_not_averaged_with_the_time_before() {
        let is_accurate = |seed: &u64| {
            let mut traffic = Traffic::new(*seed);
            traffic.send(3, 2_000, 500);
            traffic.rates().first().is_some_and(|rate| rate.low < 1_000.0 && 1_000.0 < rate.high)
        };
        let accurate = (0..100).filter(is_accurate).count();
        assert!(accurate >= 90, "{accurate}");
    }

    #[test]
    fn the_first_rate_of_a_moderately_hot_key_is_already_close() {
        for seed in 0..100 {
            let mut traffic = Traffic::new(seed);
            while traffic.rates().is_empty() {
                traffic.send(1, 1_000, 400);
            }
            assert!(traffic.rates()[0].estimate > 100.0, "seed {seed}: {:?}", traffic.rates());
        }
    }

    #[test]
    fn a_moderately_hot_key_is_found_over_a_longer_period_and_forgotten_after_it() {
        let mut traffic = Traffic::new(2);
        traffic.send(30, 2_000, 100);
        let [rate] = traffic.rates()[..] else { panic!("{:?}", traffic.rates()) };
        assert!(rate.low < 200.0 && 200.0 < rate.high, "{rate:?}");
        traffic.send(20, 2_000, 0);
        assert_eq!(traffic.rates(), []);
    }

    #[test]
    fn every_position_on_a_connection_is_equally_likely_to_be_sampled() {
        let gaps: Vec<u64> = (0..128_000).map(sampling_gap).collect();
        let first_commands = gaps.iter().filter(|gap| **gap == 0).count();
        assert!((900..1_100).contains(&first_commands), "{first_commands}");
        let mean_interval = gaps.iter().map(|gap| gap + 1).sum::<u64>() as f64 / gaps.len() as f64;
        assert!((126.5..129.5).contains(&mean_interval), "{mean_interval}");
    }
}
