//! `predis ctl rollouts`: partitions go from one group of nodes to another, share by share.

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
    GetRolloutReply, GetRolloutRequest, Rollout, RolloutTerms, StartRolloutRequest, SteerRolloutRequest,
    rollouts_client::RolloutsClient,
};
use serde_json::json;
use std::time::{Duration, Instant};

/// How often a rollout is looked at, and for how long the node may fail to answer: there may be an election.
const LOOK: Duration = Duration::from_millis(250);
const SILENCE: Duration = Duration::from_secs(30);

/// Rollouts. The cluster steers them: ending this command ends none.
#[derive(Debug, Subcommand)]
pub(super) enum RolloutsCommand {
    /// Move the partitions to another group, and follow that; status 1 if it goes back.
    Start {
        /// The group that holds them.
        #[arg(long, value_name = "GROUP")]
        from: String,
        /// The group that is to.
        #[arg(long, value_name = "GROUP")]
        to: String,
        #[command(flatten)]
        pace: Pace,
        /// Pause at this share, as a canary.
        #[arg(long, value_name = "N%", default_value = "100%", value_parser = share)]
        until: u32,
        /// Go back when partitions stand still on their way for so long.
        #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
        patience: Duration,
        /// Do not follow it.
        #[arg(long)]
        no_wait: bool,
    },
    /// The last rollout, and the group that holds the partitions.
    Status,
    /// Follow it until it is done, paused or back; status 1 if it is back.
    Wait,
    /// Keep its share; the gate still watches.
    Pause,
    /// Go on, also beyond a canary's bound.
    Resume,
    /// Move its partitions back.
    Back,
}

/// How fast a rollout goes, and how strict it is.
#[derive(Debug, Args)]
pub struct Pace {
    /// The share of the partitions that each step of a rollout moves.
    #[arg(long, value_name = "N%", default_value = "10%", value_parser = share)]
    pub step: u32,
    /// For how long each step is watched.
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = parse_duration)]
    pub every: Duration,
    /// The share of calls that must go as well as on the old group, as 0.99 or 99%.
    #[arg(long, value_name = "SHARE", default_value = "0.99", value_parser = health)]
    pub health: f64,
}

fn share(text: &str) -> Result<u32, &'static str> {
    let share = percent(text).filter(|share| share.fract() == 0.0 && (1.0..=100.0).contains(share));
    share.map(|share| share as u32).ok_or("must be a whole percentage from 1% to 100%")
}

fn health(text: &str) -> Result<f64, &'static str> {
    let share = text.parse().ok().or_else(|| Some(percent(text)? / 100.0));
    share.filter(|share| (0.0..1.0).contains(share)).ok_or("must be from 0 to below 1, as 0.99 or 99%")
}

/// Asks.
pub(super) async fn run(session: &Session, command: &RolloutsCommand) -> Result<Answer, Failure> {
    let (mut client, refused) =
        (RolloutsClient::new(session.channel.clone()), |status| session.failure(&status));
    let order = |order: &str| SteerRolloutRequest { order: order.to_owned() };
    match command {
        RolloutsCommand::Start { from, to, pace: Pace { step, every, health }, until, patience, .. } => {
            let terms = RolloutTerms {
                from: from.clone(),
                to: to.clone(),
                step: *step,
                until: *until,
                every_ms: millis(*every),
                patience_ms: millis(*patience),
                health: *health,
            };
            client.start(StartRolloutRequest { terms: Some(terms) }).await.map_err(refused)?;
        }
        RolloutsCommand::Pause => _ = client.steer(order("pause")).await.map_err(refused)?,
        RolloutsCommand::Resume => _ = client.steer(order("resume")).await.map_err(refused)?,
        RolloutsCommand::Back => _ = client.steer(order("back")).await.map_err(refused)?,
        RolloutsCommand::Status | RolloutsCommand::Wait => {}
    }
    let mut now = client.get(GetRolloutRequest {}).await.map_err(refused)?.into_inner();
    if !matches!(command, RolloutsCommand::Start { no_wait: false, .. } | RolloutsCommand::Wait) {
        return Ok(answer(&now));
    }
    let (mut steps, mut heard) = (Steps::new(100, "{bar:30} {msg}", session.json), Instant::now());
    while let Some(last) =
        now.last.as_ref().filter(|last| ["running", "returning"].contains(&&*last.phase) && !last.is_stuck)
    {
        steps.show((100 * last.moved / last.partitions.max(1)).into(), line(last));
        tokio::time::sleep(LOOK).await;
        match client.get(GetRolloutRequest {}).await {
            Ok(reply) => (now, heard) = (reply.into_inner(), Instant::now()),
            Err(status) if heard.elapsed() > SILENCE => return Err(refused(status)),
            Err(_) => {}
        }
    }
    steps.end();
    match now.last.as_ref().filter(|last| !last.reason.is_empty()) {
        Some(last) => Err(Failure::failed(anyhow!(line(last)))),
        None => Ok(answer(&now)),
    }
}

fn line(
    Rollout { number, terms, phase, share, moved, partitions, reason, is_stuck, .. }: &Rollout,
) -> String {
    let (to, phase) = (terms.as_ref().map_or("", |terms| &terms.to), if *is_stuck { "stuck" } else { phase });
    let reason = if reason.is_empty() { String::new() } else { format!(" ({reason})") };
    format!("rollout {number} is {phase} at {share}%: {to} leads {moved} of {partitions} partitions{reason}")
}

fn answer(GetRolloutReply { serving_group, last }: &GetRolloutReply) -> Answer {
    let history = || last.iter().flat_map(|last| &last.history);
    let mut lines: Vec<String> =
        history().map(|event| format!("{}  {}", utc(event.at_ms), event.subject)).collect();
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
    }));
    Answer::new(lines.join("\n"), json!({"serving_group": serving_group, "last": last, "history": history}))
}
