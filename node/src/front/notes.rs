//! What a node makes of a [note](crate::relay), another's or its own.

use super::{Front, channels::Source};
use crate::relay::note;
use predis_proto::replica::{Note, NoteAnswer, Topic};
use predis_resp::parse_integer;
use predis_script::Script;
use predis_shard::glob_matches;
use predis_types::TenantId;

impl Front {
    /// Does what a note says, and answers it.
    pub(crate) async fn hear(&self, note: &Note) -> NoteAnswer {
        let (tenant, channels, mut answer) =
            (TenantId(note.tenant), &self.serving.channels, NoteAnswer::default());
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
                self.serving.shards.serving.kill_scripts(tenant, kind.map(|kind| kind == "function")),
            ),
            (Topic::TrackPrefixes, _) => {
                self.serving.tracking.abroad.want(tenant, &note.args, self.serving.clock.mono_us());
                answer.counts.extend([
                    self.serving.node().0,
                    self.serving.identity.incarnation.0,
                    channels.relay.dropped(),
                ]);
            }
            (Topic::Invalidate, _) => self.serving.tracking.changed_abroad(tenant, &note.args),
            (topic @ (Topic::Save | Topic::Saving), _) => {
                if topic == Topic::Save {
                    self.serving.saves.want();
                }
                answer.counts.extend(self.serving.saves.progress().map(u64::from));
            }
            (Topic::CatchUp, Some(index)) => {
                let (index, mut applied) = (
                    parse_integer(index).unwrap_or(0) as u64,
                    self.serving.shards.copies.watch_metadata_index(),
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
    pub(super) async fn ask_all(&self, note: &Note) -> Vec<NoteAnswer> {
        [vec![self.hear(note).await], self.serving.channels.relay.ask(note).await].concat()
    }

    /// Whether every other node that is up has answered with counts: one that does not know a topic has none.
    pub(super) fn are_of_all_others(&self, answers: &[NoteAnswer]) -> bool {
        let others = self
            .serving
            .topology
            .load()
            .nodes
            .iter()
            .filter(|(id, node)| node.up && **id != self.serving.node())
            .count();
        answers.iter().filter(|answer| !answer.counts.is_empty()).count() >= others
    }

    /// Waits until all nodes obey what was agreed on up to an index.
    pub(super) async fn until_obeyed(&self, index: u64) {
        self.ask_all(&note(TenantId::default(), Topic::CatchUp, &[index.to_string().into()])).await;
    }
}

/// The sum of the counts at one place of all answers.
pub(super) fn sum(answers: &[NoteAnswer], at: usize) -> i64 {
    answers.iter().filter_map(|answer| answer.counts.get(at)).sum::<u64>() as i64
}
