//! Formats the figures of a rollout's health gate for `predis ctl rollouts status`.

use crate::{answer::Answer, table, time::utc};
use predis_proto::admin::{GateCheck, GateEvaluation, GateReply, Rollout};
use serde_json::{Value, json};
use tonic::{Code, Status};

/// Adds the evaluations of the rollout's steps and of its latest window to `answer`, or the reason why there are none.
pub(super) fn add(mut answer: Answer, rollout: Option<&Rollout>, gate: Result<GateReply, Status>) -> Answer {
    answer.json["gate"] = Value::Null;
    let Some(rollout) = rollout else { return answer };
    let text = match gate {
        Ok(gate) if gate.number == rollout.number && !gate.evaluations.is_empty() => {
            let shown = steps_and_latest_window(&gate.evaluations);
            answer.json["gate"] = json!({
                "strikes_to_fail": gate.strikes_to_fail,
                "windows": gate.windows,
                "evaluations": shown.iter().copied().map(to_json).collect::<Vec<_>>(),
            });
            describe(&gate, &shown)
        }
        Ok(_) => "the present Raft leader has no figures of the health gate".to_owned(),
        Err(status) if status.code() == Code::Unimplemented => {
            "this node's release does not report the figures of the health gate".to_owned()
        }
        Err(status) => status.message().to_owned(),
    };
    // The advice and the summary of the rollout stay the last lines.
    let last_lines = if rollout.advice.is_empty() { 1 } else { 2 };
    let summary_at = answer.text.rmatch_indices('\n').nth(last_lines - 1).map_or(0, |(at, _)| at + 1);
    answer.text.insert_str(summary_at, &format!("\n{text}\n\n"));
    answer
}

/// Selects every step, and the latest evaluation even if it is only a window.
fn steps_and_latest_window(evaluations: &[GateEvaluation]) -> Vec<&GateEvaluation> {
    let numbered = evaluations.iter().zip(1..);
    numbered.filter(|(one, number)| one.is_step || *number == evaluations.len()).map(|(one, _)| one).collect()
}

fn describe(gate: &GateReply, shown: &[&GateEvaluation]) -> String {
    let mut rows = Vec::new();
    for evaluation in shown {
        let period = if evaluation.is_step { "step" } else { "window" };
        for check in &evaluation.checks {
            rows.push(vec![
                format!("{period} at {}%", evaluation.share),
                label(check),
                format!("{} of {}", percent(check.old_ratio), check.old_count),
                format!("{} of {}", percent(check.new_ratio), check.new_count),
                percent(check.limit),
                if check.is_exceeded { "exceeded" } else { "ok" }.to_owned(),
            ]);
        }
    }
    let mut lines = Vec::new();
    if !rows.is_empty() {
        lines.push(table::render(&["PERIOD", "CHECK", "OLD GROUP", "NEW GROUP", "LIMIT", "RESULT"], &rows));
    }
    lines.extend(shown.last().map(|last| {
        format!(
            "gate at {}: {} ({}); {} of the last {} windows exceeded a limit, and {} roll back",
            utc(last.at_ms),
            last.verdict,
            last.reason,
            last.strikes,
            gate.windows,
            gate.strikes_to_fail
        )
    }));
    lines.join("\n")
}

fn label(check: &GateCheck) -> String {
    let threshold_ms = check.threshold_us / 1000;
    let what = match check.name.as_str() {
        "errors" => "failed calls".to_owned(),
        "outages" => "unserved calls".to_owned(),
        "misses" => "missed reads".to_owned(),
        "traffic" => "missing traffic".to_owned(),
        "latency" => format!("calls over {threshold_ms} ms"),
        "probes" => return format!("probes of node {} over {threshold_ms} ms", check.node_id),
        other => other.to_owned(),
    };
    if check.node_id == 0 { what } else { format!("{what} on node {}", check.node_id) }
}

fn percent(ratio: f64) -> String {
    format!("{:.2}%", 100.0 * ratio)
}

fn to_json(evaluation: &GateEvaluation) -> Value {
    let checks = evaluation.checks.iter().map(|check| {
        json!({
            "name": check.name,
            "old_ratio": check.old_ratio,
            "old_count": check.old_count,
            "new_ratio": check.new_ratio,
            "new_count": check.new_count,
            "limit": check.limit,
            "is_exceeded": check.is_exceeded,
            "threshold_us": (check.threshold_us > 0).then_some(check.threshold_us),
            "node": (check.node_id > 0).then_some(check.node_id),
        })
    });
    json!({
        "at_ms": evaluation.at_ms,
        "is_step": evaluation.is_step,
        "share": evaluation.share,
        "verdict": evaluation.verdict,
        "reason": evaluation.reason,
        "strikes": evaluation.strikes,
        "checks": checks.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(gate: Result<GateReply, Status>) -> Answer {
        let rollout = Rollout { number: 2, ..Rollout::default() };
        add(Answer::new("history\nsummary".to_owned(), json!({})), Some(&rollout), gate)
    }

    #[test]
    fn steps_and_the_latest_window_are_shown_above_the_summary() {
        let check = GateCheck {
            name: "errors".to_owned(),
            old_ratio: 0.001,
            old_count: 9_000,
            new_ratio: 0.25,
            new_count: 1_000,
            limit: 0.052,
            is_exceeded: true,
            ..GateCheck::default()
        };
        let evaluation = |is_step, share| GateEvaluation {
            is_step,
            share,
            checks: vec![check.clone()],
            ..GateEvaluation::default()
        };
        let evaluations = vec![evaluation(true, 10), evaluation(false, 15), evaluation(false, 20)];
        let answer = status(Ok(GateReply { number: 2, evaluations, strikes_to_fail: 3, windows: 5 }));
        let text = answer.text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(
            text.contains("window at 20% failed calls 0.10% of 9000 25.00% of 1000 5.20% exceeded"),
            "{text}"
        );
        assert!(
            text.contains("step at 10%") && !text.contains("at 15%") && text.ends_with("summary"),
            "{text}"
        );
        assert_eq!(answer.json["gate"]["evaluations"][1]["checks"][0]["limit"], 0.052);
    }

    #[test]
    fn figures_of_another_rollout_or_an_old_release_are_not_shown() {
        let earlier =
            GateReply { number: 1, evaluations: vec![GateEvaluation::default()], ..GateReply::default() };
        for (gate, reason) in
            [(Ok(earlier), "no figures"), (Err(Status::unimplemented("")), "does not report")]
        {
            let answer = status(gate);
            assert!(answer.text.contains(reason) && answer.json["gate"].is_null(), "{}", answer.text);
        }
    }
}
