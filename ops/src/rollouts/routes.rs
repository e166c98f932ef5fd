//! The routes of the Rollouts page.

use super::{
    gate::Evaluation,
    record::{Change, Member, Phase, Record, StrikeRule, Terms},
};
use crate::{
    series::UnixSeconds,
    snapshot::with_timeout,
    web::{
        ApiError, Console, Done,
        access::{Permission, Viewer},
    },
};
use axum::{
    Json, Router,
    extract::{Path, State},
    http::StatusCode,
    routing::{get, post},
};
use predis_proto::admin::{GetRolloutRequest, SteerRolloutRequest, rollouts_client::RolloutsClient};
use serde::{Deserialize, Serialize};

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/api/rollouts", get(list))
        .route("/api/rollouts/{number}", get(detail))
        .route("/api/rollouts/{number}/{action}", post(act))
}

/// A rollout in the list.
#[derive(Serialize)]
struct Summary {
    number: u64,
    phase: Phase,
    began: UnixSeconds,
    ended: Option<UnixSeconds>,
    #[serde(flatten)]
    terms: Terms,
    share: u32,
    moved: u32,
    partitions: u32,
    reason: Option<String>,
}

impl Summary {
    fn of(record: &Record) -> Summary {
        Summary {
            number: record.number,
            phase: record.phase,
            began: record.began(),
            ended: record.ended(),
            terms: record.terms.clone(),
            share: record.share,
            moved: record.moved,
            partitions: record.partitions,
            reason: Some(record.reason.clone()).filter(|reason| !reason.is_empty()),
        }
    }
}

/// The reply of `/api/rollouts`.
#[derive(Serialize)]
struct ListView {
    /// Newest first.
    rollouts: Vec<Summary>,
    /// The present members of the cluster.
    nodes: Vec<Member>,
}

/// The reply of `/api/rollouts/{number}`.
#[derive(Serialize)]
struct DetailView {
    #[serde(flatten)]
    summary: Summary,
    now: UnixSeconds,
    history: Vec<Change>,
    nodes: Vec<Member>,
    evaluations: Vec<Evaluation>,
    strike_rule: Option<StrikeRule>,
    gate_error: Option<String>,
}

async fn list(State(console): State<Console>, _: Viewer) -> Json<ListView> {
    Json(ListView {
        rollouts: console.ops.rollouts.list().iter().map(Summary::of).collect(),
        nodes: Member::all_of(&console.ops.latest().snapshot.status),
    })
}

async fn detail(
    State(console): State<Console>,
    _: Viewer,
    Path(number): Path<String>,
) -> Result<Json<DetailView>, ApiError> {
    let rollouts = &console.ops.rollouts;
    let record = number.parse().ok().and_then(|number| rollouts.get(number));
    let record = record
        .ok_or_else(|| ApiError::not_found(format!("the console has no record of rollout {number}")))?;
    Ok(Json(DetailView {
        summary: Summary::of(&record),
        now: crate::now(),
        evaluations: rollouts.evaluations(&record),
        history: record.history,
        nodes: record.members,
        strike_rule: record.strike_rule,
        gate_error: record.gate_error,
    }))
}

/// What a viewer can do with the active rollout.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Action {
    Pause,
    Resume,
    Reverse,
}

/// Steers a rollout with the viewer's token, so that the cluster's audit log has the viewer's name.
async fn act(
    State(console): State<Console>,
    viewer: Viewer,
    Path((number, action)): Path<(u64, Action)>,
) -> Result<Json<Done>, ApiError> {
    viewer.require(Permission::Administer)?;
    let mut client = RolloutsClient::new(viewer.admin()?);
    // The admin API steers whichever rollout is the latest, but the viewer may be looking at an outdated page.
    let latest = with_timeout(client.get(GetRolloutRequest {})).await?.last;
    if latest.is_none_or(|latest| latest.number != number) {
        let message = format!("rollout {number} is not the cluster's latest rollout");
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    }
    let (order, result) = match action {
        Action::Pause => ("pause", "is paused"),
        Action::Resume => ("resume", "continues"),
        Action::Reverse => ("back", "is rolling back"),
    };
    with_timeout(client.steer(SteerRolloutRequest { order: order.to_owned() })).await?;
    // This only lets the page show the change before the next poll, so a failure does not matter.
    if let Ok(reply) = with_timeout(client.get(GetRolloutRequest {})).await {
        console.ops.rollouts.update(&console.ops.latest().snapshot.status, reply.last.as_ref());
    }
    Ok(Json(Done { message: format!("Rollout {number} {result}.") }))
}
