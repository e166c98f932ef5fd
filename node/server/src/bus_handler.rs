//! What a node makes of a [note](crate::cluster_bus), another's or its own.

use crate::cluster_bus::note;
use crate::{Server, channels::Source};
use predis_proto::replica::{Note, NoteAnswer, Topic};
use predis_resp::parse_integer;
use predis_script::Script;
use predis_shard::glob_matches;
use predis_types::TenantId;

impl Server {
    /// Does what a note says, and answers it.
    pub async fn hear(&self, note: &Note) -> NoteAnswer {
        let (tenant, channels, mut answer) =
            (TenantId(note.tenant), &self.context.channels, NoteAnswer::default());
        match (note.topic(), note.args.first()) {
            (Topic::Publish | Topic::Notify, _) => answer.counts.push(channels.deliver(note)),
            (Topic::Channels, pattern) => {
                answer.texts = channels.names(tenant, Source::of(note));
                answer.texts.retain(|name| pattern.is_none_or(|pattern| glob_matches(pattern, name)));
            }
            (Topic::Subscribers, _) => answer
                .counts
                .extend(note.args.iter().map(|name| channels.count(tenant, Source::of(note), name))),
            (Topic::Patterns, _) => answer.texts = channels.names(tenant, Source::Pattern),
            (Topic::LoadScript, Some(text)) => {
                Script::new(text).into_iter().for_each(|script| self.scripts.keep(tenant, script.into()))
            }
            (Topic::FindScript, Some(sha)) => {
                answer.texts.extend(self.scripts.get(tenant, sha).map(|script| script.text.clone()))
            }
            (Topic::FlushScripts, _) => self.scripts.flush(tenant),
            (Topic::KillScripts, kind) => answer.counts.extend(
                self.context.engine.executor.kill_scripts(tenant, kind.map(|kind| kind == "function")),
            ),
            (Topic::TrackPrefixes, _) => {
                self.context.tracking.abroad.want(tenant, &note.args, self.context.clock.mono_us());
                answer.counts.extend([
                    self.context.node().0,
                    self.context.identity.incarnation.0,
                    channels.relay.dropped(),
                ]);
            }
            (Topic::Invalidate, _) => self.context.tracking.changed_abroad(tenant, &note.args),
            (topic @ (Topic::Save | Topic::Saving), _) => {
                if topic == Topic::Save {
                    self.snapshots.schedule();
                }
                let status = self.snapshots.status();
                answer.counts.extend([status.is_in_progress, status.has_failed].map(u64::from));
            }
            (Topic::CatchUp, Some(index)) => {
                let (index, mut applied) = (
                    parse_integer(index).unwrap_or(0) as u64,
                    self.context.engine.replicas.watch_metadata_index(),
                );
                // A node that is behind for longer is not waited for.
                let _ = tokio::time::timeout(
                    std::time::Duration::from_millis(500),
                    applied.wait_for(|applied| *applied >= index),
                )
                .await;
            }
            _ => {}
        }
        answer
    }

    /// The answers of all nodes that give one, this one's first.
    pub(crate) async fn ask_all(&self, note: &Note) -> Vec<NoteAnswer> {
        [vec![self.hear(note).await], self.context.channels.relay.ask(note).await].concat()
    }

    /// Whether every other node that is up has answered with counts: one that does not know a topic has none.
    pub(crate) fn are_of_all_others(&self, answers: &[NoteAnswer]) -> bool {
        let others = self
            .context
            .topology
            .load()
            .nodes
            .iter()
            .filter(|(id, node)| node.up && **id != self.context.node())
            .count();
        answers.iter().filter(|answer| !answer.counts.is_empty()).count() >= others
    }

    /// Waits until all nodes obey what was agreed on up to an index.
    pub(crate) async fn until_obeyed(&self, index: u64) {
        self.ask_all(&note(TenantId::default(), Topic::CatchUp, &[index.to_string().into()])).await;
    }
}

/// The sum of the counts at one place of all answers.
pub(crate) fn sum(answers: &[NoteAnswer], at: usize) -> i64 {
    answers.iter().filter_map(|answer| answer.counts.get(at)).sum::<u64>() as i64
}
