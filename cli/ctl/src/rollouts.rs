//! `predis ctl rollouts`: moves the partitions from one group of nodes to another in steps.

mod gate;

use super::{
    answer::Answer,
    bar::Steps,
    session::Session,
    time::{millis, parse_duration, utc},
    words::percent,
};
use anyhow::anyhow;
use clap::{Args, Subcommand};
use predis_cli_common::failure::Failure;
use predis_proto::admin::{
    GateRequest, GetRolloutReply, GetRolloutRequest, Rollout, RolloutPhase, RolloutTerms,
    StartRolloutRequest, SteerRolloutRequest, rollouts_client::RolloutsClient,
};
use serde_json::json;
use std::time::{Duration, Instant};

/// How often a rollout's progress is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long polls may keep failing. It allows for a Raft election.
const SILENCE: Duration = Duration::from_secs(30);

/// Move the partitions to another group of nodes in steps, and roll back if health drops.
///
/// The cluster runs the rollout, so it continues if this command is interrupted.
#[derive(Debug, Subcommand)]
pub(crate) enum RolloutsCommand {
    /// Start a rollout and wait for it. Exits with 1 if it rolls back.
    #[command(after_help = crate::examples::ROLLOUTS_START)]
    Start {
        /// The node group that holds the partitions now.
        #[arg(long, value_name = "GROUP")]
        from: String,
        /// The node group to move the partitions to.
        #[arg(long, value_name = "GROUP")]
        to: String,
        #[command(flatten)]
        pace: Pace,
        /// Pause after moving this share of the partitions, for a canary.
        #[arg(long, value_name = "N%", default_value = "100%", value_parser = share)]
        until: u32,
        /// Roll back if moving partitions makes no progress for this long.
        #[arg(long, alias = "patience", value_name = "DURATION", default_value = "10m", value_parser = parse_duration)]
        stall_timeout: Duration,
        /// Return at once instead of waiting for the rollout.
        #[arg(long)]
        no_wait: bool,
    },
    /// Show the latest rollout, what its health gate measured, and the group that holds the partitions.
    Status,
    /// Wait until the rollout is done, paused or rolled back. Exits with 1 if it rolled back.
    Wait,
    /// Stop moving partitions to the new group of nodes. Health checks continue and can still roll it back.
    Pause,
    /// Resume a paused rollout, including one that stopped at its --until share.
    Resume,
    /// Roll back: move the partitions back to the old group.
    #[command(visible_alias = "rollback")]
    Back,
    /// End the rollout at once and leave all partitions to the new group, for example when the old group is lost.
    Finish,
}

/// The flags that set a rollout's speed and health threshold.
#[derive(Debug, Args)]
pub struct Pace {
    /// The share of the partitions that each step of a rollout moves.
    #[arg(long, value_name = "N%", default_value = "10%", value_parser = share)]
    pub step: u32,
    /// How long to monitor health after each step of a rollout, such as 30s or 5m.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_duration)]
    pub every: Duration,
    /// The share of requests that the new group must serve as well as the old group, such as 0.99 or 99%.
    #[arg(long, value_name = "SHARE", default_value = "0.99", value_parser = health)]
    pub health: f64,
}

fn share(text: &str) -> Result<u32, &'static str> {
    let share = percent(text).filter(|share| share.fract() == 0.0 && (1.0..=100.0).contains(share));
    share.map(|share| share as u32).ok_or("must be a whole percentage from 1% to 100%")
}

fn health(text: &str) -> Result<f64, &'static str> {
    let share = text.parse().ok().or_else(|| Some(percent(text)? / 100.0));
    share
        .filter(|share| (0.0..1.0).contains(share))
        .ok_or("must be at least 0 and less than 1, such as 0.99 or 99%")
}

/// Runs a `rollouts` subcommand.
pub(crate) async fn run(session: &Session, command: &RolloutsCommand) -> Result<Answer, Failure> {
    let (mut client, refused) =
        (RolloutsClient::new(session.channel.clone()), |status| session.failure(&status));
    let order = |order: &str| SteerRolloutRequest { order: order.to_owned() };
    match command {
        RolloutsCommand::Start {
            from, to, pace: Pace { step, every, health }, until, stall_timeout, ..
        } => {
            let terms = RolloutTerms {
                from: from.clone(),
                to: to.clone(),
                step: *step,
                until: *until,
                every_ms: millis(*every),
                patience_ms: millis(*stall_timeout),
                health: *health,
            };
            client.start(StartRolloutRequest { terms: Some(terms) }).await.map_err(refused)?;
        }
        RolloutsCommand::Pause => _ = client.steer(order("pause")).await.map_err(refused)?,
        RolloutsCommand::Resume => _ = client.steer(order("resume")).await.map_err(refused)?,
        RolloutsCommand::Back => _ = client.steer(order("back")).await.map_err(refused)?,
        RolloutsCommand::Finish => _ = client.steer(order("finish")).await.map_err(refused)?,
        RolloutsCommand::Status | RolloutsCommand::Wait => {}
    }
    let mut now = client.get(GetRolloutRequest {}).await.map_err(refused)?.into_inner();
    if matches!(command, RolloutsCommand::Status) {
        let gate = client.gate(GateRequest::default()).await.map(tonic::Response::into_inner);
        return Ok(gate::add(answer(&now), now.last.as_ref(), gate));
    }
    if !matches!(command, RolloutsCommand::Start { no_wait: false, .. } | RolloutsCommand::Wait) {
        return Ok(answer(&now));
    }
    let (mut steps, mut heard) = (Steps::new(100, "{bar:30} {msg}", session.json), Instant::now());
    while let Some(last) = now.last.as_ref().filter(|last| is_moving(last)) {
        steps.show((100 * last.moved / last.partitions.max(1)).into(), line(last));
        tokio::time::sleep(POLL_INTERVAL).await;
        match client.get(GetRolloutRequest {}).await {
            Ok(reply) => (now, heard) = (reply.into_inner(), Instant::now()),
            Err(status) if heard.elapsed() > SILENCE => return Err(refused(status)),
            Err(_) => {}
        }
    }
    steps.end();
    match now.last.as_ref().filter(|last| !last.reason.is_empty()) {
        Some(last) if last.advice.is_empty() => Err(Failure::failed(anyhow!(line(last)))),
        Some(last) => Err(Failure::failed(anyhow!("{}; {}", line(last), last.advice))),
        None => Ok(answer(&now)),
    }
}

/// Returns true while the rollout moves partitions in either direction.
fn is_moving(rollout: &Rollout) -> bool {
    matches!(rollout.phase(), RolloutPhase::Running | RolloutPhase::Returning) && !rollout.is_stuck
}

/// Summarizes a rollout in one line.
fn line(rollout: &Rollout) -> String {
    let Rollout { number, terms, share, moved, partitions, reason, .. } = rollout;
    let to = terms.as_ref().map_or("", |terms| &terms.to);
    let phase = match rollout.phase() {
        _ if rollout.is_stuck => "stuck",
        RolloutPhase::Returning => "rolling back",
        RolloutPhase::Returned => "rolled back",
        _ => rollout.phase.as_str(),
    };
    let reason = if reason.is_empty() { String::new() } else { format!(" ({reason})") };
    format!(
        "rollout {number} is {phase} at {share}%: {to} is primary for {moved} of {partitions} partitions{reason}"
    )
}

fn answer(GetRolloutReply { serving_group, last }: &GetRolloutReply) -> Answer {
    let history = || last.iter().flat_map(|last| &last.history);
    let mut lines: Vec<String> =
        history().map(|event| format!("{}  {}", utc(event.at_ms), event.subject)).collect();
    lines.extend(last.iter().map(|last| last.advice.clone()).filter(|advice| !advice.is_empty()));
    lines.push(
        last.as_ref()
            .map_or_else(|| format!("there has been no rollout: {serving_group} holds the partitions"), line),
    );
    let history: Vec<_> =
        history().map(|event| json!({"at_ms": event.at_ms, "what": event.subject})).collect();
    let last = last.as_ref().and_then(|last| Some((last, last.terms.as_ref()?))).map(|(last, terms)| json!({
        "number": last.number, "phase": last.phase, "share": last.share, "moved": last.moved,
        "partitions": last.partitions, "reason": last.reason, "is_stuck": last.is_stuck, "from": terms.from,
        "to": terms.to, "step": terms.step, "until": terms.until, "every_ms": terms.every_ms, "health": terms.health,
        "advice": (!last.advice.is_empty()).then_some(&last.advice),
    }));
    Answer::new(lines.join("\n"), json!({"serving_group": serving_group, "last": last, "history": history}))
}
