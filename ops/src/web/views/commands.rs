//! The commands that clients have sent.

use crate::{
    latency::CommandHistograms,
    measure::interval::ByLabel,
    series::Metric,
    watch::Poll,
    web::{Console, access::Viewer},
};
use axum::{Json, extract::State};
use serde::Serialize;

#[derive(Serialize)]
pub(super) struct CommandsView {
    commands: Vec<CommandView>,
}

/// Except for `calls`, the figures cover the time since the nodes started, so that rare commands have some too.
#[derive(Serialize)]
struct CommandView {
    name: String,
    /// Per second, at the latest poll.
    calls: Option<f64>,
    total_calls: f64,
    total_s: f64,
    p50_us: Option<f64>,
    p95_us: Option<f64>,
    p99_us: Option<f64>,
    /// Failures because the keys were in different slots.
    crossslot_errors: f64,
}

/// `GET /api/commands`
pub(super) async fn list(State(console): State<Console>, _: Viewer) -> Json<CommandsView> {
    Json(CommandsView { commands: commands(&console.ops.latest()) })
}

/// Returns the commands, with those that have taken the most time first.
fn commands(poll: &Poll) -> Vec<CommandView> {
    let by_command = |name| {
        let mut sums = ByLabel::default();
        for sample in poll.snapshot.metrics.values().flat_map(|node| node.named(name)) {
            sums.add(sample.label("command"), sample.value);
        }
        sums
    };
    let timed_s = by_command("predis_command_duration_seconds_sum");
    let internal_s = by_command("predis_internal_command_duration_seconds_sum");
    let crossslot_errors = by_command("predis_crossslot_errors_total");

    // A command that has only ever failed has no durations, and is the one that most needs to be seen.
    let mut durations: CommandHistograms =
        crossslot_errors.0.keys().map(|name| (name.clone(), Default::default())).collect();
    for (name, histogram) in poll.snapshot.durations.values().flatten() {
        durations.entry(name.clone()).or_default().add(histogram);
    }
    let mut commands: Vec<CommandView> = durations
        .into_iter()
        .map(|(name, histogram)| CommandView {
            calls: poll.signals.get(&Metric::CommandCalls.of(&name)),
            total_calls: histogram.count(),
            total_s: (timed_s.get(&name) - internal_s.get(&name)).max(0.0),
            p50_us: histogram.percentile_us(0.5),
            p95_us: histogram.percentile_us(0.95),
            p99_us: histogram.percentile_us(0.99),
            crossslot_errors: crossslot_errors.get(&name),
            name,
        })
        .filter(|command| command.total_calls + command.crossslot_errors > 0.0)
        .collect();
    commands.sort_by(|first, second| second.total_s.total_cmp(&first.total_s));
    commands
}
