//! Handles [cluster bus](crate::cluster::cluster_bus) messages, whether they come from another node or from this one.

use crate::{
    Server,
    cluster::cluster_bus::{Scope, bus_message},
};
use predis_client::wait::Goal;
use predis_io::Pending;
use predis_persistence::{append_log, saving};
use predis_proto::replica::{Note, NoteAnswer, RelayRequest, Topic};
use predis_resp::parse_integer;
use predis_types::TenantId;
use std::time::Duration;

/// How long a node waits to apply a metadata index before it replies to [`Topic::CatchUp`] anyway.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);

impl Server {
    /// Executes the messages of another node's call in order, and returns their replies. Stops if a later call overtakes it.
    pub fn handle_bus_call<'a>(&'a self, call: &'a RelayRequest) -> Pending<'a, Vec<NoteAnswer>> {
        Box::pin(async move {
            self.context.channels.report_withheld(&call.notes);
            let mut replies = Vec::new();
            for message in &call.notes {
                if !self.context.channels.bus.accept(call) {
                    break;
                }
                replies.push(self.handle_bus_message(message).await);
                tokio::task::coop::consume_budget().await;
            }
            replies
        })
    }

    /// Executes a cluster bus message and returns the reply. An unknown or malformed message gets an empty reply.
    pub(crate) async fn handle_bus_message(&self, message: &Note) -> NoteAnswer {
        let context = &self.context;
        let channels = &context.channels;
        let tenant = TenantId(message.tenant);
        let mut reply = NoteAnswer::default();
        match (message.topic(), message.args.first()) {
            // Pub/Sub.
            (Topic::Publish | Topic::Notify, _) => {
                context.engine.activity.record();
                reply.counts.push(channels.deliver(message));
            }
            (Topic::Gap, _) => channels.report_gap(),
            (Topic::Channels | Topic::Subscribers | Topic::Patterns, _) => reply = channels.inspect(message),
            (Topic::SubscriptionChanges | Topic::AllSubscriptions, _) => {
                reply.counts.extend(channels.receive_announcement(message).map(u64::from));
            }

            // Scripts.
            (Topic::LoadScript, Some(source)) => self.copy_loaded_script(tenant, source),
            (Topic::FindScript, Some(sha)) => reply = self.describe_script(tenant, sha),
            (Topic::ListScripts, _) => reply.texts = self.loaded_digests(tenant),
            (Topic::FlushScripts, _) => self.scripts.flush(tenant),
            (Topic::KillScripts, kind) => {
                let functions = kind.map(|kind| kind == "function");
                let counts = context.engine.executor.kill_scripts(tenant, functions);
                // The sender reads the counts by position, so their order must not change.
                reply.counts.extend([counts.killed, counts.unkillable, counts.of_other_kind]);
            }

            // Client-side caching.
            (Topic::TrackPrefixes, _) => {
                context.tracking.remote.register(
                    tenant,
                    &message.args,
                    context.stall_timeout(),
                    context.clock.mono_us(),
                );
                // The sender compares these with the previous reply to detect invalidations that it may have missed.
                let dropped = channels.bus.dropped();
                reply.counts.extend([context.node().0, context.identity.incarnation.0, dropped]);
                reply.counts.extend(Some(channels.bus.dropped_in_region()).filter(|count| *count != dropped));
            }
            (Topic::Invalidate, _) => context.tracking.on_remote_change(tenant, &message.args),

            // Eviction.
            (Topic::AccessProfiles, _) => self.receive_access_profiles(tenant, &message.args),

            // Replication.
            (Topic::Acknowledged, _) => reply.counts = self.report_holders(Goal::Replicated, &message.args),
            (Topic::SentinelClient, Some(ip)) => self.remember_sentinel_client(ip),

            // The append-only log.
            (Topic::Synced, _) => reply.counts = self.report_holders(Goal::Synced, &message.args),
            (Topic::Compact, _) => reply.counts.push(append_log::start_compaction(&self.storage).into()),

            // Settings, snapshots and metadata.
            (Topic::Configure, _) => reply.counts.push(self.configure_for_peer(&message.args).await.into()),
            (topic @ (Topic::Save | Topic::Saving), _) => {
                if topic == Topic::Save {
                    saving::schedule(&self.storage);
                }
                let status = saving::status(&self.storage);
                reply.counts.extend([status.is_in_progress, status.has_failed].map(u64::from));
            }
            (Topic::CatchUp, Some(index)) => {
                let index = parse_integer(index).unwrap_or(0) as u64;
                let mut applied = context.engine.replicas.watch_metadata_index();
                // A node that lags by more than the timeout must not hold up the sender.
                let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, applied.wait_for(|applied| *applied >= index))
                    .await;
                self.apply_user_changes().await;
            }
            _ => {}
        }
        reply
    }

    /// Executes a message on this node and then on the others in [`Scope::Serving`]. Returns the replies that arrive, with
    /// this node's first.
    pub(crate) async fn query_serving_nodes(&self, message: &Note) -> Vec<NoteAnswer> {
        let own = self.handle_bus_message(message).await;
        [vec![own], self.context.channels.bus.query(message, Scope::Serving).await].concat()
    }

    /// Returns true if `replies` has a reply with counts from every other node in `scope` that is up. A node whose release
    /// does not know the topic replies without counts.
    pub(crate) fn all_peers_replied(&self, replies: &[NoteAnswer], scope: Scope) -> bool {
        let topology = self.context.topology.load();
        let state = self.context.meta.published().state;
        let me = self.context.node();
        let is_peer = |id| id != me && Scope::of_member(&state, me, id) <= scope;
        let peers = topology.nodes.iter().filter(|(id, node)| node.up && is_peer(**id)).count();
        replies.iter().filter(|reply| !reply.counts.is_empty()).count() >= peers
    }

    /// Waits until the nodes in [`Scope::Serving`] have applied the cluster metadata up to `index`. This is best effort:
    /// each node waits for at most [`CATCH_UP_TIMEOUT`].
    pub fn wait_until_applied(&self, index: u64) -> Pending<'_, ()> {
        Box::pin(async move {
            let message = bus_message(TenantId::default(), Topic::CatchUp, &[index.to_string().into()]);
            self.query_serving_nodes(&message).await;
        })
    }
}

/// Returns the sum of `counts[index]` over all replies.
pub(crate) fn sum_counts(replies: &[NoteAnswer], index: usize) -> i64 {
    replies.iter().filter_map(|reply| reply.counts.get(index)).sum::<u64>() as i64
}
