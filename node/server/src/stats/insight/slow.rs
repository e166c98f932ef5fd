//! The slow log (SLOWLOG) and the history of latency spikes (LATENCY).

use crate::clients::session::Session;
use crate::context::NodeContext;
use bytes::Bytes;
use predis_resp::Reply;
use predis_settings::{LATENCY_THRESHOLD_MS, SLOWLOG_MAX_LEN, SLOWLOG_THRESHOLD_US};
use predis_types::TenantId;
use std::collections::VecDeque;

/// The number of latency spikes that are kept, as in Redis.
const MAX_SPIKES: usize = 160;

/// This node's slow commands and latency spikes.
#[derive(Default)]
pub(crate) struct SlowLog {
    /// The slow log entries, newest first, each with its tenant and in the form in which SLOWLOG GET returns it.
    pub(crate) log: VecDeque<(TenantId, Reply)>,
    /// The id of the next slow log entry.
    next_id: i64,
    /// The Unix time and the highest latency in milliseconds of each second that had a spike, oldest first.
    pub(crate) spikes: VecDeque<[i64; 2]>,
    /// The highest spike since the last LATENCY RESET, in milliseconds.
    pub(crate) worst_ms: i64,
}

impl SlowLog {
    /// Records a command in the slow log and as a latency spike, in each case only if it reaches the threshold.
    #[cold]
    pub(super) fn record(
        &mut self,
        context: &NodeContext,
        session: &Session,
        args: Vec<Bytes>,
        took_us: u64,
    ) {
        let tunables = &context.tunables;
        let now_s = (context.clock.wall_ms() / 1000) as i64;
        let took_us = took_us as i64;

        // A negative threshold disables the slow log.
        if (0..=took_us).contains(&tunables.number(SLOWLOG_THRESHOLD_US)) {
            let entry = vec![
                Reply::Integer(self.next_id),
                Reply::Integer(now_s),
                Reply::Integer(took_us),
                Reply::Array(args.into_iter().map(Reply::Bulk).collect()),
                Reply::bulk(session.addr.to_string()),
                Reply::Bulk(session.labels().name.clone()),
            ];
            self.log.push_front((session.tenant(), Reply::Array(entry)));
            self.log.truncate(tunables.number(SLOWLOG_MAX_LEN) as usize);
            self.next_id += 1;
        }

        // A threshold of 0 disables the latency monitor.
        let took_ms = took_us / 1000;
        if (1..=took_ms).contains(&tunables.number(LATENCY_THRESHOLD_MS)) {
            match self.spikes.back_mut() {
                Some([second, worst_ms]) if *second == now_s => *worst_ms = took_ms.max(*worst_ms),
                _ => self.spikes.push_back([now_s, took_ms]),
            }
            self.spikes.drain(..self.spikes.len().saturating_sub(MAX_SPIKES));
            self.worst_ms = self.worst_ms.max(took_ms);
        }
    }
}
