//! Finds hot keys and big keys by sampling one command in 128. Counts cover about the last 10 to 20 seconds.

use super::Executed;
use crate::context::NodeContext;
use crate::session::Session;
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

/// The time that counts cover after they have decayed. They decay when they cover twice this time.
const WINDOW_US: u64 = 10_000_000;

/// When this many keys are counted, all but the hottest and the biggest are discarded.
const MAX_KEYS: usize = 1024;

/// Keys are truncated to this length.
const MAX_KEY_BYTES: usize = 256;

/// The number of hottest keys, and also the number of biggest keys, that are kept and reported.
const TOP_KEYS: usize = 64;

/// What the samples show about one key.
#[derive(Clone, Copy, Default)]
struct KeyStats {
    /// The number of sampled commands, after decay.
    samples: f64,
    /// The size of the largest value that a sampled command wrote or read.
    max_bytes: u64,
}

type StatsByKey = BTreeMap<(TenantId, Vec<u8>), KeyStats>;

/// Returns the [`TOP_KEYS`] hottest keys and the [`TOP_KEYS`] biggest of the others.
fn top_keys(keys: StatsByKey) -> StatsByKey {
    let mut entries: Vec<_> = keys.into_iter().collect();
    if entries.len() > 2 * TOP_KEYS {
        entries.select_nth_unstable_by(TOP_KEYS, |(_, a), (_, b)| b.samples.total_cmp(&a.samples));
        entries[TOP_KEYS..].select_nth_unstable_by_key(TOP_KEYS, |(_, stats)| Reverse(stats.max_bytes));
    }
    entries.into_iter().take(2 * TOP_KEYS).collect()
}

/// The recently sampled keys.
#[derive(Default)]
struct Window {
    keys: StatsByKey,
    /// The start of the time that the counts cover.
    since_us: u64,
}

impl Window {
    /// If the counts cover more than two windows, halves them for each window beyond the first and drops the keys whose
    /// counts become negligible.
    fn decay(&mut self, now_us: u64) {
        let age_us = now_us.saturating_sub(self.since_us);
        if age_us > 2 * WINDOW_US {
            let factor = 0.5f64.powf((age_us - WINDOW_US) as f64 / WINDOW_US as f64);
            self.keys.retain(|_, stats| {
                stats.samples *= factor;
                stats.samples > 0.1
            });
            self.since_us = now_us - if self.keys.is_empty() { 0 } else { WINDOW_US };
        }
    }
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
            if let Some(Executed { spec, args, reply }) = command(next as usize)
                && let Some(first) = spec.keys_of(args).next()
            {
                self.record(session.tenant(), &args[first..], reply, now_us);
            }
            // The gap is pseudo-random with a mean of `SAMPLE_ONE_IN`, so that a periodic workload does not bias the sample.
            next += 1 + mix64(now_us ^ next << 48) % (2 * SAMPLE_ONE_IN - 1);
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

        let mut window = lock(&self.window);
        window.decay(now_us);
        if window.keys.len() >= MAX_KEYS {
            window.keys = top_keys(std::mem::take(&mut window.keys));
        }
        let stats = window.keys.entry((tenant, key[..key.len().min(MAX_KEY_BYTES)].to_vec())).or_default();
        stats.samples += 1.0;
        stats.max_bytes = stats.max_bytes.max(value_bytes);
    }

    /// Returns the hottest and the biggest keys, with their estimated rates and sizes.
    pub fn hot_and_big_keys(&self, context: &NodeContext) -> Vec<SampledKey> {
        let mut window = lock(&self.window);
        let now_us = context.clock.mono_us();
        let state = context.meta.published().state;
        window.decay(now_us);
        let seconds = (now_us.saturating_sub(window.since_us) as f64 / 1e6).max(1.0);
        let keys = top_keys(window.keys.clone()).into_iter().filter_map(|((tenant, key), stats)| {
            // The keys of a deleted tenant are omitted.
            let tenant = state.tenants().get(&tenant)?.name.clone();
            Some(SampledKey {
                node_id: context.node().0,
                tenant,
                key: key.escape_ascii().to_string(),
                calls_per_second: stats.samples * SAMPLE_ONE_IN as f64 / seconds,
                bytes: stats.max_bytes,
            })
        });
        keys.collect()
    }
}
