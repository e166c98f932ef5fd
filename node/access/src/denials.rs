//! The log of requests that this node denied, which ACL LOG and the admin API show. The log is bounded, and repeated
//! denials share one entry.

use predis_types::Secret;
use std::collections::VecDeque;

/// The default of `acllog-max-len`, as in Redis. The oldest entry is evicted first.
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
    /// The user's role or rules do not allow the command or method.
    Command,
    /// The request concerns another tenant or the whole cluster.
    Tenant,
    /// The user's tenant has exceeded a quota.
    Quota,
    /// The user's rules do not allow a key.
    Key,
    /// The user's rules do not allow a channel.
    Channel,
}

impl DenialReason {
    /// All reasons, in the order of their discriminants.
    pub const ALL: [DenialReason; 7] = [
        DenialReason::Certificate,
        DenialReason::Auth,
        DenialReason::Command,
        DenialReason::Tenant,
        DenialReason::Quota,
        DenialReason::Key,
        DenialReason::Channel,
    ];

    /// Returns the name that logs and metrics use for the reason.
    pub fn name(self) -> &'static str {
        match self {
            DenialReason::Certificate => "certificate",
            DenialReason::Auth => "auth",
            DenialReason::Command => "command",
            DenialReason::Tenant => "tenant",
            DenialReason::Quota => "quota",
            DenialReason::Key => "key",
            DenialReason::Channel => "channel",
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
    /// What was denied, usually the name of a command, a method, a key or a channel.
    pub object: String,
    /// The user name that the client gave, or an empty string if it gave none.
    pub user: String,
    /// The client's address.
    pub client: String,
    /// What ACL LOG shows in addition, if the request was a RESP command.
    pub resp: Option<RespDetails>,
}

/// The circumstances of a denied RESP command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RespDetails {
    /// Where the command stood, in Redis's words: `toplevel`, `multi` or `lua`.
    pub context: &'static str,
    /// The client's line of CLIENT LIST.
    pub client_info: String,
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
const MAX_NAME_CHARS: usize = 128;

/// The recent denials, oldest first, and the total count for each reason.
pub(super) struct DenialLog {
    pub(super) max_entries: usize,
    entries: VecDeque<DenialEntry>,
    next_id: u64,
    counts: [u64; DenialReason::ALL.len()],
}

impl Default for DenialLog {
    fn default() -> DenialLog {
        DenialLog {
            max_entries: MAX_ENTRIES,
            entries: VecDeque::new(),
            next_id: 0,
            counts: Default::default(),
        }
    }
}

impl DenialLog {
    /// Records a denial. Only a denial that starts a new entry is also written to the node's log.
    pub(super) fn add(&mut self, mut denial: Denial, now_ms: u64) {
        if Secret::looks_like_token(&denial.user) {
            // The client sent a token as the user name. Valid or not, a token must never reach a log.
            denial.user = "(a token)".to_owned();
        }
        // The client chose these strings, so limit their length and keep them from forging log lines.
        for text in [&mut denial.user, &mut denial.object] {
            *text = text.chars().take(MAX_NAME_CHARS).map(|c| if c.is_control() { ' ' } else { c }).collect();
        }
        self.counts[denial.reason as usize] += 1;
        let resp_context = |denial: &Denial| denial.resp.as_ref().map(|details| details.context);
        let is_repetition = |entry: &DenialEntry| {
            let logged = &entry.denial;
            (logged.reason, logged.context, &logged.object, &logged.user)
                == (denial.reason, denial.context, &denial.object, &denial.user)
                && resp_context(logged) == resp_context(&denial)
                && now_ms.saturating_sub(entry.last_at_ms) <= MERGE_WINDOW_MS
        };
        if let Some(entry) =
            self.entries.iter().rposition(is_repetition).and_then(|at| self.entries.remove(at))
        {
            return self.push(DenialEntry { count: entry.count + 1, last_at_ms: now_ms, denial, ..entry });
        }
        let Denial { reason, context, object, user, client, .. } = &denial;
        // A client that is denied one key after another must not flood the node's log, nor fill it with the names of keys.
        let is_named = matches!(reason, DenialReason::Key | DenialReason::Channel);
        let is_similar = |entry: &DenialEntry| {
            (entry.denial.reason, &entry.denial.user) == (*reason, user)
                && now_ms.saturating_sub(entry.last_at_ms) <= MERGE_WINDOW_MS
        };
        if self.max_entries > 0 && !(is_named && self.entries.iter().any(is_similar)) {
            let object = (!is_named).then_some(object);
            tracing::warn!(reason = reason.name(), context, object, user, client, "access denied");
        }
        let id = self.next_id;
        self.next_id += 1;
        self.push(DenialEntry { id, denial, count: 1, first_at_ms: now_ms, last_at_ms: now_ms });
    }

    fn push(&mut self, entry: DenialEntry) {
        self.entries.push_back(entry);
        self.entries.drain(..self.entries.len().saturating_sub(self.max_entries));
    }

    /// Returns the entries, from the least to the most recently updated.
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
            resp: None,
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
        assert_eq!(counts, [(1, 1, 2_000, 2_000), (0, 2, 1_000, 61_000)]);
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
