//! The slow log, and the spikes that LATENCY tells of.

use crate::context::NodeContext;
use crate::session::Session;
use bytes::Bytes;
use predis_resp::Reply;
use predis_types::TenantId;
use std::{collections::VecDeque, sync::atomic::Ordering::Relaxed};

/// As many as Redis keeps.
const SPIKES: usize = 160;

#[derive(Default)]
pub(crate) struct Slow {
    /// The newest first, as SLOWLOG GET answers them.
    pub(crate) log: VecDeque<(TenantId, Reply)>,
    pub(crate) logged: i64,
    /// The worst milliseconds of each second that had a spike, the oldest first; and the worst ever.
    pub(crate) spikes: VecDeque<[i64; 2]>,
    pub(crate) worst_ms: i64,
}

impl Slow {
    #[cold]
    pub(super) fn note(&mut self, context: &NodeContext, session: &Session, args: Vec<Bytes>, took_us: u64) {
        let (limits, second, took_us) =
            (&context.tunables.slow, (context.clock.wall_ms() / 1000) as i64, took_us as i64);
        if (0..=took_us).contains(&limits.log_us.load(Relaxed)) {
            let args = Reply::Array(args.into_iter().map(Reply::Bulk).collect());
            let client =
                [args, Reply::bulk(session.addr.to_string()), Reply::Bulk(session.labels().name.clone())];
            let entry = [self.logged, second, took_us].map(Reply::Integer).into_iter().chain(client);
            self.log.push_front((session.tenant(), Reply::Array(entry.collect())));
            self.log.truncate(limits.log_len.load(Relaxed) as usize);
            self.logged += 1;
        }
        let ms = took_us / 1000;
        if (1..=ms).contains(&limits.spike_ms.load(Relaxed)) {
            match self.spikes.back_mut() {
                Some([at, worst]) if *at == second => *worst = ms.max(*worst),
                _ => self.spikes.push_back([second, ms]),
            }
            self.spikes.drain(..self.spikes.len().saturating_sub(SPIKES));
            self.worst_ms = self.worst_ms.max(ms);
        }
    }
}
