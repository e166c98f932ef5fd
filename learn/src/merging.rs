//! Merges the training statistics of all nodes into a model, without replaying any traffic.
//!
//! Four fifths of the model are those statistics, and one fifth is the model that it is to replace. The same statistics
//! always give the same bytes.

use futures_util::future::BoxFuture;
use predis_model::{Document, Draft};
use predis_policy::{Model, Settings};
use predis_proto::admin::{LessonReply, LessonRequest, ListModelsRequest, ModelStatus};

use crate::LearnError;
use crate::members::{Nodes, reply_to};
use crate::plan::DEFAULT_TENANT;

/// The part that the nodes' statistics have in a model.
const RECENT: f32 = 0.8;

/// Merges the nodes' statistics for a tenant. If some nodes have detected drift, only their statistics since the drift
/// are used. The draft has no date yet.
///
/// # Errors
/// See [`LearnError`].
pub fn merge_training_stats<'a>(
    nodes: &'a Nodes,
    tenant: &'a str,
) -> BoxFuture<'a, Result<(Model, Draft), LearnError>> {
    Box::pin(async move {
        let asked = nodes.call_all(|mut node| async move {
            node.lesson(LessonRequest { tenant: tenant.to_owned() }).await
        });
        let (mut replies, mut failed) = (Vec::new(), None);
        for reply in asked.await.into_values() {
            match reply {
                Ok(reply) => replies.push(reply),
                Err(error) => failed = Some(error),
            }
        }
        let since_change = replies.iter().any(|reply| reply.since_change);
        replies.retain(|reply| reply.since_change == since_change && !reply.table.is_empty());
        let known = reply_to(nodes.first.clone().list(ListModelsRequest {})).await?.models;
        let in_production = |tenant: &str| {
            let found = known
                .iter()
                .find(|model| model.tenant == tenant && model.status() == ModelStatus::Production)?;
            Document::read(&found.document).ok()
        };
        let parent = in_production(tenant);
        // The default tenant's model serves a tenant that has none, unless it is frozen.
        let shared = || in_production(DEFAULT_TENANT).filter(|shared| !shared.model.settings().is_frozen);
        let older = parent.clone().or_else(shared).map_or_else(Model::start, |older| older.model);
        let model = blend(&replies, &older)
            .ok_or_else(|| failed.unwrap_or(LearnError::TooLittle(tenant.to_owned())))?;
        let intervals = replies.iter().map(|reply| reply.intervals).sum::<f64>() as u64;
        let source = format!("tenant {tenant}{}", if since_change { ", after a drift" } else { "" });
        Ok((model, Draft { source, made_at_ms: 0, intervals, parent: parent.map(|parent| parent.id) }))
    })
}

fn blend(replies: &[LessonReply], older: &Model) -> Option<Model> {
    let read = |reply: &LessonReply| Some((Model::from_bytes(&reply.table)?, reply.intervals as f32));
    let replies: Vec<(Model, f32)> = replies.iter().filter_map(read).collect();
    let recent = Model::mean(replies.iter().map(|(model, intervals)| (model, *intervals)))?;
    // A frozen table stands for a conventional policy, and says nothing about the traffic.
    let table = if older.settings().is_frozen { &*Model::start() } else { older };
    let model = Model::mean([(&recent, RECENT), (table, 1.0 - RECENT)].into_iter())?;
    // The statistics say nothing about miss costs, so the exponent that has won an experiment stays.
    let Settings { cost_exponent_percent, .. } = older.settings();
    Some(model.with_settings(Settings { cost_exponent_percent, ..Settings::DEFAULT }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a model in which all intervals end in one cell.
    fn only(cell: usize) -> Model {
        Model::from_cells((0..Model::BYTES).map(|at| f32::from(at == cell)).collect()).unwrap()
    }

    #[test]
    fn nodes_are_weighted_by_their_intervals_and_the_older_model_by_a_fifth() {
        let reply = |cell, intervals| LessonReply {
            table: only(cell).to_bytes().into(),
            intervals,
            since_change: false,
        };
        let replies = [reply(0, 3_000.0), reply(1, 1_000.0), LessonReply::default()];
        let model = blend(&replies, &only(2)).unwrap();
        assert!(model.cells().zip([0.6, 0.2, 0.2, 0.0]).all(|(cell, share)| (cell - share).abs() < 1e-5));
        assert!(blend(&replies[2..], &only(2)).is_none());

        let settings = Settings { cost_exponent_percent: 75, ..Settings::DEFAULT };
        assert_eq!(blend(&replies, &only(2).with_settings(settings)).unwrap().settings(), settings);
        let after_frozen = blend(&replies, &only(2).with_settings(settings).frozen()).unwrap();
        assert_eq!(after_frozen.settings(), settings);
        assert!(after_frozen.cells().nth(2).unwrap() < 0.1);
    }
}
