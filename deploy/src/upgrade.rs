//! A cluster of containers is started, and gets another release without another address.
//!
//! ```text
//! green starts with it -> rollout to green, gated -> blue, empty now, starts anew with it -> rollout to blue -> green goes
//!                             '-- goes back --------------------------------------------------------------------^
//! ```

use crate::{deployment::Deployment, error::Error, platform::Platform, spec::Release};
use predis_proto::admin::{NodeStatus, RaftRole, RolloutPhase};
use serde_json::{Value, json};
use std::{
    thread,
    time::{Duration, Instant},
};

/// How long nodes may take to come up or be missed.
const PATIENCE: Duration = Duration::from_secs(45);

pub(crate) struct Cluster<'r, 'a> {
    pub(crate) run: &'r mut Deployment<'a>,
    pub(crate) platform: &'r dyn Platform,
}

impl Cluster<'_, '_> {
    /// Starts what is not there, gives the cluster its users, and checks it.
    pub(crate) fn start(&mut self, is_started: bool) -> Result<(), Error> {
        self.say("starting the nodes");
        self.platform.start(&self.run.spec, "blue")?;
        if !is_started {
            // What a first run has left that failed holds no keys.
            (1..=self.run.spec.nodes).try_for_each(|number| self.platform.replace(number))?;
        }
        self.finish()
    }

    fn finish(&mut self) -> Result<(), Error> {
        let (spec, overlap) = (&self.run.spec, self.run.options.overlap.as_secs());
        let ((proxy, metrics), gpu) =
            (self.platform.ports(spec), if spec.blue.gpu && spec.green.is_none() { "--gpu" } else { "" });
        let line = format!(
            "deploy finish --proxy 127.0.0.1:{proxy} --metrics 127.0.0.1:{metrics} --nodes {} --overlap {overlap}s {gpu}",
            spec.nodes
        );
        let checked = self.platform.predis(spec, &line)?.fed(&json!(self.run.secrets.tokens).to_string());
        self.run.checks =
            checked.map_err(|error| self.with_log(error, "blue"))?.lines().map(str::to_owned).collect();
        self.run.end_rotation()
    }

    /// Has the nodes run a release, after the one that an earlier run has begun with.
    pub(crate) fn upgrade(&mut self, release: Release) -> Result<(), Error> {
        if let Some(begun) = self.run.spec.green.clone() {
            self.say("resuming the interrupted upgrade");
            let is_wanted = release == begun;
            // These fail where there is no rollout or it goes back; its status says what came of it.
            if !is_wanted && self.ctl("rollouts status")?["serving_group"] == "blue" {
                let _ = self.follow("rollouts back");
            }
            let _ = self.follow("rollouts wait");
            if self.conclude()? && is_wanted {
                return self.finish();
            }
        }
        if release == self.run.spec.blue {
            return Ok(());
        }
        self.say(&format!("starting green nodes with {}", release.image));
        self.run.spec.green = Some(release);
        self.run.write()?;
        let (step, every, health) = self.run.options.pace;
        let line = format!(
            "rollouts start --no-wait --from blue --to green --step {step}% --every {}s --health {health}",
            every.as_secs()
        );
        let started = self.platform.start(&self.run.spec, "green").and_then(|()| self.until_up("green"));
        let rolled = started.and_then(|()| self.begin(&line)).map(|()| self.follow("rollouts wait"));
        match (self.conclude()?, rolled) {
            (true, _) => self.finish(),
            (false, Err(error)) => Err(error.hint("the nodes still run the previous release")),
            (false, Ok(_)) => Err(Error::Failed(
                "the rollout did not complete: the nodes still run the previous release".to_owned(),
            )),
        }
    }

    /// Leaves blue alone, with green's release if that has proved itself; whether it has.
    fn conclude(&mut self) -> Result<bool, Error> {
        let (status, nodes) = (self.ctl("rollouts status")?, self.run.spec.nodes);
        let phase = RolloutPhase::from_wire(text(&status["last"]["phase"]));
        if matches!(phase, RolloutPhase::Running | RolloutPhase::Paused | RolloutPhase::Returning) {
            return Err(Error::Failed(format!(
                "the rollout is {phase}: check predis ctl rollouts status, then run this command again"
            )));
        }
        let proved = self.run.spec.green.clone().filter(|_| status["serving_group"] == "green");
        if let Some(release) = &proved {
            self.say(
                "the rollout to green succeeded: restarting the blue nodes with the new release and \
                 moving the partitions back",
            );
            self.run.spec.blue = release.clone();
            self.run.write()?;
            self.ctl("cluster wait --timeout 1h")?;
            for number in 1..=nodes {
                self.platform.replace(number)?;
                self.until_up("blue")?;
            }
            // A restart is not held against them.
            self.members("blue")?
                .iter()
                .try_for_each(|node| self.ctl(&format!("cluster activate {}", node["id"])).map(drop))?;
            let line = format!(
                "rollouts start --no-wait --from green --to blue --step 25% --every 1s --health {}",
                self.run.options.pace.2
            );
            self.begin(&line)
                .and_then(|()| self.follow("rollouts wait"))
                .map_err(|error| error.hint("the green nodes are still serving: run this command again"))?;
        }
        self.say("removing the green nodes");
        self.ctl("cluster wait --timeout 1h")?;
        // One at a time, each after it has lost its vote: they may be the majority.
        for number in (1..=nodes).rev() {
            self.platform.discard(number)?;
            let is_it = |node: &&Value| {
                node["name"].as_str().is_some_and(|name| name.ends_with(&format!("green-{number}")))
            };
            patiently(|| {
                self.members("green")?.iter().filter(is_it).try_for_each(|node| {
                    match RaftRole::from_wire(text(&node["role"])) {
                        RaftRole::Voter | RaftRole::Leader => {
                            Err(Error::Failed(format!("node {} is still a Raft voter", node["id"])))
                        }
                        _ => self.ctl(&format!("cluster forget {}", node["id"])).map(drop),
                    }
                })
            })?;
        }
        self.run.spec.green = None;
        self.run.write().map(|()| proved.is_some())
    }

    /// Starts a rollout, and only one: an attempt that failed may have begun it.
    fn begin(&self, line: &str) -> Result<(), Error> {
        let last = || self.ctl("rollouts status").map(|status| status["last"]["number"].clone());
        let before = last()?;
        patiently(|| if last()? == before { self.follow(line) } else { Ok(()) })
    }

    fn until_up(&self, group: &str) -> Result<(), Error> {
        let nodes = self.run.spec.nodes as usize;
        let is_up = |node: &&Value| NodeStatus::from_wire(text(&node["status"])) == NodeStatus::Up;
        let all_up = || match self.members(group)?.iter().filter(is_up).count() {
            up if up < nodes => Err(Error::Failed(format!("{up} of {nodes} {group} nodes are up"))),
            _ => Ok(()),
        };
        patiently(all_up).map_err(|error| self.with_log(error, group))
    }

    fn members(&self, group: &str) -> Result<Vec<Value>, Error> {
        let status = self.ctl("cluster status")?;
        Ok(status["nodes"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|node| node["group"] == group)
            .cloned()
            .collect())
    }

    /// Asks, again while there may be an election.
    fn ctl(&self, line: &str) -> Result<Value, Error> {
        let line = format!("ctl --json --token-file /dev/stdin {line}");
        let said = patiently(|| {
            self.platform.predis(&self.run.spec, &line)?.fed(&self.run.secrets.tokens.of("admin")?.token)
        })?;
        serde_json::from_str(&said).map_err(|error| Error::Failed(format!("predis {line}: {error}")))
    }

    fn follow(&self, line: &str) -> Result<(), Error> {
        let tool = self.platform.predis(&self.run.spec, &format!("ctl --token-file /dev/stdin {line}"))?;
        tool.aloud().fed(&self.run.secrets.tokens.of("admin")?.token).map(drop)
    }

    fn with_log(&self, error: Error, group: &str) -> Error {
        error.hint(format_args!(
            "last log lines of the first {group} node:\n{}",
            self.platform.log(group).unwrap_or_default().trim_end()
        ))
    }

    fn say(&self, words: &str) {
        (self.run.options.say)(words);
    }
}

/// Returns a string field of `predis ctl --json` output, or the empty string if the field is missing.
fn text(field: &Value) -> &str {
    field.as_str().unwrap_or_default()
}

fn patiently<T>(attempt: impl Fn() -> Result<T, Error>) -> Result<T, Error> {
    let begun = Instant::now();
    loop {
        match attempt() {
            Err(_) if begun.elapsed() < PATIENCE => thread::sleep(Duration::from_millis(250)),
            outcome => return outcome,
        }
    }
}
