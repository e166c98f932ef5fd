//! Formats the line with which CLIENT INFO and CLIENT LIST describe a connection.

use super::Session;
use crate::pubsub::channels::SubscriptionCounts;
use predis_resp::CommandId;
use predis_types::lock;
use std::fmt::Write;
use std::sync::atomic::Ordering::Relaxed;

impl Session {
    /// Appends the client's CLIENT INFO line to `out`, without a line ending. The `fd` field is always -1, because a session
    /// does not know its socket.
    pub fn write_client_info(&self, now_us: u64, out: &mut Vec<u8>) {
        let labels = self.labels().clone();
        let seconds = |us: u64| us / 1_000_000;
        let query = self.buffered.query.load(Relaxed);
        let free = self.buffered.query_free.load(Relaxed);
        let output = self.buffered.output.load(Relaxed);

        // Labels are bytes, so they are appended directly, between the formatted parts.
        let mut text = format!("id={} addr={} laddr={} fd=-1 name=", self.id, self.addr, self.local_addr);
        out.extend_from_slice(text.as_bytes());
        out.extend_from_slice(&labels.name);
        text.clear();

        let age = seconds(now_us.saturating_sub(self.created_us));
        let arguments = self.buffered.arguments.load(Relaxed);
        let transaction = self.buffered.transaction.load(Relaxed);
        let pushes = self.queued_push_bytes();
        let memory = self.memory().total_bytes() + free + size_of::<Session>() as u64;
        let SubscriptionCounts { channels: sub, patterns: psub, sharded: ssub } =
            lock(&self.subscriptions).counts();
        let db = self.database().number();
        let result = write!(
            text,
            " age={age} idle={} flags={} db={db} sub={sub} psub={psub} ssub={ssub} multi={} qbuf={query} qbuf-free={free} \
             argv-mem={arguments} multi-mem={transaction} rbs=0 rbp=0 obl={output} oll=0 omem={pushes} tot-mem={memory} \
             events=r cmd={} user={} redir={} resp={} tot-net-in={} tot-net-out={} tot-cmds={} lib-name=",
            seconds(self.idle_us(now_us)),
            self.flags(),
            self.queued_plus_one.load(Relaxed).cast_signed() - 1,
            self.last_command().map_or("NULL", CommandId::name),
            self.user(),
            self.tracking_redirect(),
            if self.resp3.load(Relaxed) { 3 } else { 2 },
            self.net_in.load(Relaxed),
            self.net_out.load(Relaxed),
            self.commands.load(Relaxed),
        );
        debug_assert!(result.is_ok(), "writing to a String cannot fail");
        out.extend_from_slice(text.as_bytes());
        out.extend_from_slice(&labels.lib_name);
        out.extend_from_slice(b" lib-ver=");
        out.extend_from_slice(&labels.lib_ver);
    }

    /// Returns the client's last command, or `None` if it has sent none.
    fn last_command(&self) -> Option<CommandId> {
        let number = self.last_command.load(Relaxed);
        CommandId::ALL.get(usize::try_from(number).ok()?).copied()
    }

    /// Returns the `flags` field in Redis's letters: `S` a replica, `P` subscribed, `b` blocked, `c` closing, `x` in a transaction,
    /// `r` read-only, `t` tracking, `e` NO-EVICT, `T` NO-TOUCH, or `N` for none of these.
    fn flags(&self) -> String {
        let letters = [
            ('S', self.is_replica.load(Relaxed)),
            ('P', self.is_subscriber.load(Relaxed)),
            ('b', self.is_blocked()),
            ('c', self.is_closing()),
            ('x', self.is_in_transaction()),
            ('r', self.readonly.load(Relaxed)),
            ('t', self.tracking_id.load(Relaxed) > 0),
            ('e', self.no_evict.load(Relaxed)),
            ('T', self.no_touch.load(Relaxed)),
        ];
        let flags: String = letters.iter().filter(|(_, is_set)| *is_set).map(|(letter, _)| *letter).collect();
        if flags.is_empty() { "N".to_owned() } else { flags }
    }
}
