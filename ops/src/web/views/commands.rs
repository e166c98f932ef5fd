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
use std::collections::BTreeMap;

#[derive(Serialize)]
pub(super) struct CommandsView {
    commands: Vec<CommandView>,
    cross_slot: Vec<CrossSlotView>,
}

/// What one command or script has cost when its keys were in several slots, since the nodes started.
#[derive(Default, Serialize)]
struct CrossSlotView {
    command: String,
    /// The SHA1 of a script or the name of a function. It is empty for other commands.
    script: String,
    operations: f64,
    lock_wait_s: f64,
    restarts: f64,
    lock_failures: f64,
    /// What would keep a script on one node, if it has spent much of its time across nodes.
    advice: Option<String>,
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
    let poll = console.ops.latest();
    Json(CommandsView { commands: commands(&poll), cross_slot: cross_slot(&poll) })
}

/// Returns the operations across slots, with those that have waited longest for locks first.
fn cross_slot(poll: &Poll) -> Vec<CrossSlotView> {
    let mut rows: BTreeMap<(String, String), CrossSlotView> = BTreeMap::new();
    let mut add = |name, field: fn(&mut CrossSlotView) -> &mut f64| {
        for sample in poll.snapshot.metrics.values().flat_map(|node| node.named(name)) {
            let [command, script] = ["command", "script"].map(|label| sample.label(label).to_owned());
            let row = rows.entry((command.clone(), script.clone()));
            *field(row.or_insert(CrossSlotView { command, script, ..CrossSlotView::default() })) +=
                sample.value;
        }
    };
    add("predis_crossslot_operations_total", |row| &mut row.operations);
    add("predis_crossslot_lock_wait_seconds_total", |row| &mut row.lock_wait_s);
    add("predis_crossslot_restarts_total", |row| &mut row.restarts);
    add("predis_crossslot_lock_failures_total", |row| &mut row.lock_failures);
    for sample in
        poll.snapshot.metrics.values().flat_map(|node| node.named("predis_crossslot_costly_scripts"))
    {
        let name = ["command", "script"].map(|label| sample.label(label).to_owned());
        rows.entry(name.into())
            .and_modify(|row| row.advice = Some(predis_types::hash_tag_advice(sample.label("prefix"))));
    }
    let mut rows: Vec<CrossSlotView> = rows.into_values().collect();
    rows.sort_by(|first, second| second.lock_wait_s.total_cmp(&first.lock_wait_s));
    rows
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
