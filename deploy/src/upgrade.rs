//! Starts a cluster of containers, and upgrades it with a blue-green rollout that keeps its addresses.
//!
//! ```text
//! start green with the new release -> roll out to green -> recreate blue, now empty -> roll out to blue -> remove green
//!                                          '-- unhealthy: rolled back ------------------------------------------^
//! ```

use crate::{deployment::Deployment, error::Error, platform::Platform, spec::Release};
use predis_proto::admin::{NodeStatus, RaftRole, RolloutPhase};
use serde_json::{Value, json};
use std::{
    thread,
    time::{Duration, Instant},
};

/// How long nodes may take to come up, to be marked as down, or to elect a leader.
const RETRY_TIMEOUT: Duration = Duration::from_secs(45);

const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// How often the move back to blue is started at most.
const MOVE_BACK_ATTEMPTS: u32 = 5;

/// The reason with which a new Raft leader rolls a rollout back, in `node/rollout/src/steering.rs`.
const ROLLOUT_LEADER_GONE: &str = "the Raft leader that was driving it is gone";

/// The nodes of a deployment on a platform.
pub(crate) struct Cluster<'r, 'a> {
    pub(crate) run: &'r mut Deployment<'a>,
    pub(crate) platform: &'r dyn Platform,
}

impl Cluster<'_, '_> {
    /// Starts the missing nodes, creates the users, and verifies the cluster.
    pub(crate) fn start(&mut self, is_started: bool) -> Result<(), Error> {
        self.log("starting the nodes");
        self.platform.start(&self.run.spec, "blue")?;
        if !is_started {
            // Nodes that a failed first run has left behind hold no keys, so they need no rollout.
            (1..=self.run.spec.nodes).try_for_each(|number| self.platform.replace(number))?;
        }
        self.finish()
    }

    /// Runs `predis deploy finish` against the first blue node.
    fn finish(&mut self) -> Result<(), Error> {
        let spec = &self.run.spec;
        let overlap_s = self.run.options.overlap.as_secs();
        let (proxy, metrics) = self.platform.ports(spec);
        let gpu = if spec.blue.gpu && spec.green.is_none() { "--gpu" } else { "" };
        let line = format!(
            "deploy finish --proxy 127.0.0.1:{proxy} --metrics 127.0.0.1:{metrics} --nodes {} --overlap {overlap_s}s {gpu}",
            spec.nodes
        );
        let checks =
            self.platform.predis(spec, &line)?.run_with_input(&json!(self.run.secrets.tokens).to_string());
        self.run.checks =
            checks.map_err(|error| self.with_log(error, "blue"))?.lines().map(str::to_owned).collect();
        self.run.confirm_tokens()
    }

    /// Upgrades the nodes to `release`, after completing or rolling back an upgrade that an earlier run began.
    pub(crate) fn upgrade(&mut self, release: Release) -> Result<(), Error> {
        if let Some(interrupted) = self.run.spec.green.clone() {
            self.log("resuming the interrupted upgrade");
            let is_wanted = release == interrupted;
            // These commands fail if there is no rollout, or if it is rolled back. Its status tells the outcome.
            if !is_wanted && self.ctl("rollouts status")?["serving_group"] == "blue" {
                let _ = self.ctl_with_progress("rollouts back");
            }
            let _ = self.ctl_with_progress("rollouts wait");
            if self.return_to_blue()? && is_wanted {
                return self.finish();
            }
        }
        if release == self.run.spec.blue {
            return Ok(());
        }
        self.log(&format!("starting green nodes with {}", release.image));
        self.run.spec.green = Some(release);
        self.run.write()?;
        let pace = self.run.options.pace;
        let line = format!(
            "rollouts start --no-wait --from blue --to green --step {}% --every {}s --health {}",
            pace.step_percent,
            pace.step_duration.as_secs(),
            pace.health
        );
        let started = self
            .platform
            .start(&self.run.spec, "green")
            .and_then(|()| self.wait_until_up("green"))
            .and_then(|()| self.start_rollout(&line));
        if started.is_ok() {
            let _ = self.ctl_with_progress("rollouts wait");
        }
        match (self.return_to_blue()?, started) {
            (true, _) => self.finish(),
            (false, Err(error)) => Err(error.hint("the nodes still run the previous release")),
            (false, Ok(())) => Err(Error::Failed(
                "the rollout did not complete: the nodes still run the previous release".to_owned(),
            )),
        }
    }

    /// Applies the settings of the append-only log that are due.
    pub(crate) fn configure_append_log(&mut self) -> Result<(), Error> {
        let mut options = self.run.spec.append_log.clone();
        let status = self.ctl("cluster status")?;
        let outcome = options.apply(text(&status["cluster"]), |assignments| {
            assignments.iter().try_for_each(|assignment| {
                self.ctl(&format!("config set {}", assignment.replace('=', " "))).map(drop)
            })
        });
        self.run.record_append_log(options, outcome)
    }

    /// Ends an upgrade so that only the blue nodes remain. Returns true if the rollout succeeded, and they run green's release.
    fn return_to_blue(&mut self) -> Result<bool, Error> {
        let status = self.ctl("rollouts status")?;
        let phase = RolloutPhase::from_wire(text(&status["last"]["phase"]));
        if matches!(phase, RolloutPhase::Running | RolloutPhase::Paused | RolloutPhase::Returning) {
            return Err(Error::Failed(format!(
                "the rollout is {phase}: check predis ctl rollouts status, then run this command again"
            )));
        }
        let accepted = self.run.spec.green.clone().filter(|_| status["serving_group"] == "green");
        let has_succeeded = accepted.is_some();
        if let Some(release) = accepted {
            self.recreate_blue(release)?;
        }
        self.remove_green()?;
        Ok(has_succeeded)
    }

    /// Recreates the blue nodes with `release` while green serves, and moves the partitions back to them.
    fn recreate_blue(&mut self, release: Release) -> Result<(), Error> {
        self.log(
            "the rollout to green succeeded: restarting the blue nodes with the new release and \
             moving the partitions back",
        );
        self.run.spec.blue = release;
        self.run.write()?;
        self.ctl("cluster wait --timeout 1h")?;
        for number in 1..=self.run.spec.nodes {
            self.platform.replace(number)?;
            self.wait_until_up("blue")?;
        }
        // This ends a quarantine that the restart may have caused.
        for node in self.members("blue")? {
            self.ctl(&format!("cluster activate {}", node["id"]))?;
        }
        let line = format!(
            "rollouts start --no-wait --from green --to blue --step 25% --every 1s --health {}",
            self.run.options.pace.health
        );
        let attempt = || self.start_rollout(&line).and_then(|()| self.ctl_with_progress("rollouts wait"));
        repeat_after_leader_changes(attempt, || self.ctl("rollouts status"))
            .map_err(|error| error.hint("the green nodes are still serving: run this command again"))
    }

    fn remove_green(&mut self) -> Result<(), Error> {
        self.log("removing the green nodes");
        self.ctl("cluster wait --timeout 1h")?;
        // The green nodes may be a majority of the voters, so each must have lost its vote before the next one stops.
        for number in (1..=self.run.spec.nodes).rev() {
            self.platform.discard(number)?;
            retry(|| self.forget_green(number))?;
        }
        self.run.spec.green = None;
        self.run.write()
    }

    /// Removes a stopped green node from the member list. Fails while it is still a voter.
    fn forget_green(&self, number: u32) -> Result<(), Error> {
        let suffix = format!("green-{number}");
        for node in self.members("green")?.iter().filter(|node| text(&node["name"]).ends_with(&suffix)) {
            if matches!(RaftRole::from_wire(text(&node["role"])), RaftRole::Voter | RaftRole::Leader) {
                return Err(Error::Failed(format!("node {} is still a Raft voter", node["id"])));
            }
            self.ctl(&format!("cluster forget {}", node["id"]))?;
        }
        Ok(())
    }

    /// Starts exactly one rollout. An attempt that reported an error may have started it nevertheless.
    fn start_rollout(&self, line: &str) -> Result<(), Error> {
        let latest = || self.ctl("rollouts status").map(|status| status["last"]["number"].clone());
        let before = latest()?;
        retry(|| if latest()? == before { self.ctl_with_progress(line) } else { Ok(()) })
    }

    fn wait_until_up(&self, group: &str) -> Result<(), Error> {
        let nodes = self.run.spec.nodes as usize;
        let is_up = |node: &&Value| NodeStatus::from_wire(text(&node["status"])) == NodeStatus::Up;
        let all_up = || match self.members(group)?.iter().filter(is_up).count() {
            up if up < nodes => Err(Error::Failed(format!("{up} of {nodes} {group} nodes are up"))),
            _ => Ok(()),
        };
        retry(all_up).map_err(|error| self.with_log(error, group))
    }

    fn members(&self, group: &str) -> Result<Vec<Value>, Error> {
        let status = self.ctl("cluster status")?;
        let nodes = status["nodes"].as_array().into_iter().flatten();
        Ok(nodes.filter(|node| node["group"] == group).cloned().collect())
    }

    /// Runs `predis ctl --json`, with retries in case of an election, and returns its output.
    fn ctl(&self, line: &str) -> Result<Value, Error> {
        let line = format!("ctl --json --token-file /dev/stdin {line}");
        let token = &self.run.secrets.tokens.of("admin")?.token;
        let output = retry(|| self.platform.predis(&self.run.spec, &line)?.run_with_input(token))?;
        serde_json::from_str(&output).map_err(|error| Error::Failed(format!("predis {line}: {error}")))
    }

    /// Runs `predis ctl` once, and shows its progress to the user.
    fn ctl_with_progress(&self, line: &str) -> Result<(), Error> {
        let tool = self.platform.predis(&self.run.spec, &format!("ctl --token-file /dev/stdin {line}"))?;
        tool.show_progress().run_with_input(&self.run.secrets.tokens.of("admin")?.token).map(drop)
    }

    fn with_log(&self, error: Error, group: &str) -> Error {
        error.hint(format_args!(
            "last log lines of the first {group} node:\n{}",
            self.platform.log(group).unwrap_or_default().trim_end()
        ))
    }

    fn log(&self, message: &str) {
        (self.run.options.log)(message);
    }
}

/// Returns a string field of `predis ctl --json` output, or the empty string if the field is missing.
fn text(field: &Value) -> &str {
    field.as_str().unwrap_or_default()
}

/// Repeats `attempt` until it succeeds, for at most [`RETRY_TIMEOUT`].
fn retry<T>(attempt: impl Fn() -> Result<T, Error>) -> Result<T, Error> {
    let began = Instant::now();
    loop {
        match attempt() {
            Err(_) if began.elapsed() < RETRY_TIMEOUT => thread::sleep(RETRY_PAUSE),
            outcome => return outcome,
        }
    }
}

/// Runs a rollout again whenever a new Raft leader has rolled it back, which says nothing about the health of the release.
fn repeat_after_leader_changes(
    rollout: impl Fn() -> Result<(), Error>,
    status: impl Fn() -> Result<Value, Error>,
) -> Result<(), Error> {
    for _ in 1..MOVE_BACK_ATTEMPTS {
        match rollout() {
            Err(_) if text(&status()?["last"]["reason"]).contains(ROLLOUT_LEADER_GONE) => {}
            outcome => return outcome,
        }
    }
    rollout()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    /// Returns the outcome and the number of attempts of a rollout that first fails for each of these reasons.
    fn outcome_after(reasons: &[&str]) -> (bool, usize) {
        let attempts = Cell::new(0);
        let rollout = || match reasons.get(attempts.replace(attempts.get() + 1)) {
            Some(_) => Err(Error::Failed("rolled back".to_owned())),
            None => Ok(()),
        };
        let status = || Ok(json!({ "last": { "reason": reasons[attempts.get() - 1] } }));
        (repeat_after_leader_changes(rollout, status).is_ok(), attempts.get())
    }

    #[test]
    fn only_a_change_of_leader_repeats_the_move_back() {
        assert_eq!(outcome_after(&[ROLLOUT_LEADER_GONE; 2]), (true, 3));
        assert_eq!(outcome_after(&[ROLLOUT_LEADER_GONE, "blue: too many errors"]), (false, 2));
        assert_eq!(outcome_after(&[ROLLOUT_LEADER_GONE; 9]), (false, 5));
    }
}
