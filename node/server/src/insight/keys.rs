//! Hot and big keys, of one command in 128 over the last ten to twenty seconds.

use crate::context::NodeContext;
use crate::session::Session;
use predis_proto::admin::SampledKey;
use predis_resp::{CommandSpec, parse_integer};
use predis_types::{TenantId, lock, mix64};
use std::{
    cmp::Reverse,
    collections::BTreeMap,
    sync::{Mutex, atomic::Ordering::Relaxed},
};

const ONE_IN: u64 = 128;
const WINDOW_US: u64 = 10_000_000;

/// So many keys are counted, by so many of their bytes; then all but the hottest and the biggest are forgotten.
const COUNTED: usize = 1024;
const KEY_BYTES: usize = 256;
const KEPT: usize = 64;

/// How often each was seen, and the most bytes that it took or gave.
type Counts = BTreeMap<(TenantId, Vec<u8>), (f64, u64)>;

#[derive(Default)]
struct Window {
    counts: Counts,
    /// The start of the time that the counts cover.
    since_us: u64,
}

#[derive(Default)]
pub struct Sampled(Mutex<Window>);

fn notable(counts: Counts) -> Counts {
    let mut all: Vec<_> = counts.into_iter().collect();
    if all.len() > 2 * KEPT {
        all.select_nth_unstable_by(KEPT, |(_, a), (_, b)| b.0.total_cmp(&a.0));
        all[KEPT..].select_nth_unstable_by_key(KEPT, |(_, (_, bytes))| Reverse(*bytes));
    }
    all.into_iter().take(2 * KEPT).collect()
}

impl Window {
    fn fade(&mut self, now_us: u64) {
        let age_us = now_us.saturating_sub(self.since_us);
        if age_us > 2 * WINDOW_US {
            let left = 0.5f64.powf((age_us - WINDOW_US) as f64 / WINDOW_US as f64);
            self.counts.retain(|_, (count, _)| {
                *count *= left;
                *count > 0.1
            });
            self.since_us = now_us - if self.counts.is_empty() { 0 } else { WINDOW_US };
        }
    }
}

impl Sampled {
    #[inline]
    pub(super) fn pass<'c, A: AsRef<[u8]> + 'c>(
        &self,
        count: usize,
        session: &Session,
        context: &NodeContext,
        command: impl Fn(usize) -> Option<(&'static CommandSpec, &'c [A], &'c [u8])>,
    ) {
        let mut gap = session.unsampled.load(Relaxed);
        while gap < count as u64 {
            let now_us = context.clock.mono_us();
            if let Some((spec, args, reply)) = command(gap as usize).filter(|(spec, ..)| spec.keys.first > 0)
            {
                self.note(session.tenant(), args.get(spec.keys.first..).unwrap_or_default(), reply, now_us);
            }
            gap += 1 + mix64(now_us ^ gap << 48) % (2 * ONE_IN - 1);
        }
        session.unsampled.store(gap - count as u64, Relaxed);
    }

    #[cold]
    fn note<A: AsRef<[u8]>>(&self, tenant: TenantId, args: &[A], reply: &[u8], now_us: u64) {
        let Some((key, rest)) = args.split_first().map(|(key, rest)| (key.as_ref(), rest)) else { return };
        let read = reply
            .strip_prefix(b"$")
            .and_then(|head| parse_integer(head.split(|byte| *byte == b'\r').next()?));
        let bytes =
            rest.iter().take(2).map(|arg| arg.as_ref().len() as i64).chain(read).fold(0, i64::max) as u64;
        let mut window = lock(&self.0);
        window.fade(now_us);
        if window.counts.len() >= COUNTED {
            window.counts = notable(std::mem::take(&mut window.counts));
        }
        let seen = window.counts.entry((tenant, key[..key.len().min(KEY_BYTES)].to_vec())).or_default();
        *seen = (seen.0 + 1.0, seen.1.max(bytes));
    }

    /// The hottest and the biggest.
    pub fn notable(&self, context: &NodeContext) -> Vec<SampledKey> {
        let (mut window, now_us, state) =
            (lock(&self.0), context.clock.mono_us(), context.meta.published().state);
        window.fade(now_us);
        let seconds = (now_us.saturating_sub(window.since_us) as f64 / 1e6).max(1.0);
        let keys =
            notable(window.counts.clone()).into_iter().filter_map(|((tenant, key), (count, bytes))| {
                let tenant = state.tenants().get(&tenant)?.name.clone();
                Some(SampledKey {
                    node_id: context.node().0,
                    tenant,
                    key: key.escape_ascii().to_string(),
                    calls_per_second: count * ONE_IN as f64 / seconds,
                    bytes,
                })
            });
        keys.collect()
    }
}
