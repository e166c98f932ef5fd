//! The log of requests that this node denied, which ACL LOG and the admin API show. The log is bounded, and repeated
//! denials share one entry.

use predis_types::Secret;
use std::collections::VecDeque;

/// The maximum number of entries, as in Redis. The oldest entry is evicted first.
const MAX_ENTRIES: usize = 128;

/// A denial that repeats within this time is merged into the existing entry, as in Redis.
const MERGE_WINDOW_MS: u64 = 60_000;

/// Why a request was denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DenialReason {
    /// The peer's certificate is missing, expired, or signed by another CA.
    Certificate,
    /// The user name or the token is wrong or missing.
    Auth,
    /// The user's role does not allow the command or method.
    Command,
    /// The request concerns another tenant or the whole cluster.
    Tenant,
    /// The user's tenant has exceeded a quota.
    Quota,
}

impl DenialReason {
    /// All reasons, in the order of their discriminants.
    pub const ALL: [DenialReason; 5] = [
        DenialReason::Certificate,
        DenialReason::Auth,
        DenialReason::Command,
        DenialReason::Tenant,
        DenialReason::Quota,
    ];

    /// Returns the name that logs and metrics use for the reason.
    pub fn name(self) -> &'static str {
        match self {
            DenialReason::Certificate => "certificate",
            DenialReason::Auth => "auth",
            DenialReason::Command => "command",
            DenialReason::Tenant => "tenant",
            DenialReason::Quota => "quota",
        }
    }
}

/// One denied request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    /// Why the request was denied.
    pub reason: DenialReason,
    /// The listener that received the request: `resp`, `proxy`, `grpc` or `metrics`.
    pub context: &'static str,
    /// What was denied, usually the name of a command or a method.
    pub object: String,
    /// The user name that the client gave, or an empty string if it gave none.
    pub user: String,
    /// The client's address.
    pub client: String,
}

/// An entry of the denial log: a denial and how often it was repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DenialEntry {
    /// The entry's number, ascending from 0.
    pub id: u64,
    /// The most recent of the merged denials.
    pub denial: Denial,
    /// The number of merged denials.
    pub count: u64,
    /// The time of the first denial, in milliseconds since the Unix epoch.
    pub first_at_ms: u64,
    /// The time of the most recent denial, in milliseconds since the Unix epoch.
    pub last_at_ms: u64,
}

/// The maximum number of characters that are kept of a client-supplied name.
const MAX_NAME_CHARS: usize = 64;

/// The recent denials, oldest first, and the total count for each reason.
#[derive(Default)]
pub(super) struct DenialLog {
    entries: VecDeque<DenialEntry>,
    next_id: u64,
    counts: [u64; DenialReason::ALL.len()],
}

impl DenialLog {
    /// Records a denial. Only a denial that starts a new entry is also written to the node's log.
    pub(super) fn add(&mut self, mut refusal: Denial, now_ms: u64) {
        if Secret::looks_like_token(&refusal.user) {
            // The client sent a token as the user name. Valid or not, a token must never reach a log.
            refusal.user = "(a token)".to_owned();
        }
        // The client chose these strings, so limit their length and keep them from forging log lines.
        for text in [&mut refusal.user, &mut refusal.object] {
            *text = text.chars().take(MAX_NAME_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect();
        }
        self.counts[refusal.reason as usize] += 1;
        let is_repetition = |entry: &&mut DenialEntry| {
            let logged = &entry.denial;
            (logged.reason, logged.context, &logged.object, &logged.user)
                == (refusal.reason, refusal.context, &refusal.object, &refusal.user)
                && now_ms.saturating_sub(entry.last_at_ms) <= MERGE_WINDOW_MS
        };
        if let Some(entry) = self.entries.iter_mut().rev().find(is_repetition) {
            entry.count += 1;
            entry.last_at_ms = now_ms;
            entry.denial = refusal;
            return;
        }
        let Denial { reason, context, object, user, client } = &refusal;
        tracing::warn!(reason = reason.name(), context, object, user, client, "access denied");
        if self.entries.len() == MAX_ENTRIES {
            self.entries.pop_front();
        }
        let id = self.next_id;
        self.next_id += 1;
        self.entries.push_back(DenialEntry {
            id,
            denial: refusal,
            count: 1,
            first_at_ms: now_ms,
            last_at_ms: now_ms,
        });
    }

    /// Returns the entries, oldest first.
    pub(super) fn entries(&self) -> Vec<DenialEntry> {
        self.entries.iter().cloned().collect()
    }

    /// Returns the number of denials for each reason since the node started, including those no longer in the log.
    pub(super) fn counts(&self) -> [(DenialReason, u64); DenialReason::ALL.len()] {
        DenialReason::ALL.map(|reason| (reason, self.counts[reason as usize]))
    }

    /// Removes all entries but keeps the counts.
    pub(super) fn reset(&mut self) {
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn denial(user: &str) -> Denial {
        Denial {
            reason: DenialReason::Auth,
            context: "resp",
            object: String::new(),
            user: user.to_owned(),
            client: "127.0.0.1:1".to_owned(),
        }
    }

    #[test]
    fn repeated_denials_are_merged_and_the_oldest_entry_is_evicted() {
        let mut log = DenialLog::default();
        log.add(denial("a"), 1_000);
        log.add(denial("b"), 2_000);
        log.add(denial("a"), 61_000);
        let counts: Vec<_> =
            log.entries().iter().map(|e| (e.id, e.count, e.first_at_ms, e.last_at_ms)).collect();
        assert_eq!(counts, [(0, 2, 1_000, 61_000), (1, 1, 2_000, 2_000)]);
        log.add(denial("a"), 130_000);
        assert_eq!(log.entries().len(), 3, "a repetition after the merge window gets a new entry");
        for n in 0..MAX_ENTRIES {
            log.add(denial(&n.to_string()), 130_000);
        }
        assert_eq!(log.entries().len(), MAX_ENTRIES);
        assert_eq!(log.entries()[0].id, 3);
        log.reset();
        assert!(log.entries().is_empty());
        assert_eq!(log.counts()[1], (DenialReason::Auth, 4 + MAX_ENTRIES as u64));
    }

    #[test]
    fn a_token_sent_as_the_user_name_is_redacted() {
        let mut log = DenialLog::default();
        log.add(denial(Secret::token(&[7; 32]).expose()), 1);
        assert_eq!(log.entries()[0].denial.user, "(a token)");
    }

    #[test]
    fn client_supplied_names_are_truncated_and_sanitized() {
        let mut log = DenialLog::default();
        log.add(denial(&format!("x\r\n{}", "y".repeat(10_000))), 1);
        let user = &log.entries()[0].denial.user;
        assert!(user.len() == MAX_NAME_CHARS && user.starts_with("x  y"), "{user}");
    }
}
