//! `predis demo --console`: tells the demo's story on a live cluster, so that every page of the web console has real data.
//!
//! ```text
//!   cache-aside load, trainer --.
//!   the shop's traffic ----------> cluster <-- console
//!   story: kill, restart, rollout --'  '--> narration, with links to the pages
//! ```

mod admin;
mod browser;
mod shop;
mod story;

use crate::{
    Demo,
    cluster::{Cluster, NODES},
    journal::{Journal, Severity},
    live::{self, Load},
    recovery, season,
    workload::Workload,
};
use predis_cli_common::{failure::Failure, output, runtime::local_runtime, stop::Signals};
use predis_policy::PolicyKind;
use std::{
    sync::mpsc::Receiver,
    time::{Duration, Instant},
};
use story::{Chapter, Progress, Story};
use tokio::runtime::Runtime;

/// The product's default, so that the console has replication to show.
pub(crate) const REPLICATION_FACTOR: u8 = 2;

/// The memory that the shop's own keys and the second tenant need on each node.
const SHOP_BYTES: u64 = 512 << 10;

/// The group to which the rollout moves partitions.
const NEW_GROUP: &str = "green";

/// The query string of links to pages. The usual time range would squeeze the story into a corner of each chart.
const TIME_RANGE: &str = "?range=5m";

/// How often the story checks whether its next chapter is due.
const TICK: Duration = Duration::from_millis(100);

/// Returns the default budget of a node, given what it would be without replicas and the shop.
pub(crate) fn node_memory(unreplicated_bytes: u64) -> u64 {
    unreplicated_bytes * u64::from(REPLICATION_FACTOR) + SHOP_BYTES
}

/// Runs the cluster and its console until a signal.
pub(crate) fn run(demo: &Demo) -> Result<(), Failure> {
    let runtime = local_runtime()?;
    // Install the handlers before the nodes start: a signal that killed the process would leave their directory behind.
    let signals = runtime.block_on(async { Signals::install() }).map_err(Failure::failed)?;
    let (mut cluster, _) = demo.boot(&runtime, false)?;
    let result =
        demo.host.open_console(cluster.observer().admin_addr(), demo.args.console_port).and_then(|console| {
            let narrator =
                Narrator { demo, cluster: cluster.as_mut(), runtime: &runtime, url: console.url() };
            let result = narrator.run(signals);
            console.close();
            result
        });
    cluster.stop();
    result
}

/// Performs the story's chapters, and says where to look.
struct Narrator<'a> {
    demo: &'a Demo<'a>,
    cluster: &'a mut dyn Cluster,
    runtime: &'a Runtime,
    url: &'a str,
}

impl Narrator<'_> {
    fn run(mut self, mut signals: Signals) -> Result<(), Failure> {
        let Demo { args, workload, survey, host, .. } = self.demo;
        let observer = self.cluster.observer();
        let admin_addr = observer.admin_addr();
        let tenant_bytes = (SHOP_BYTES / 2).min(self.demo.memory_bytes / 4);
        let login =
            self.runtime.block_on(admin::create_session_tenant(&admin_addr, tenant_bytes, args.seed))?;

        // The narration replaces the entries of the load and the trainer.
        let unread = Journal::begin();
        unread.echo(false);
        let source = workload.open_endless(survey.requests, args.seconds as f64).map_err(Failure::failed)?;
        let load = Load::start(source, None, &observer.addrs(), unread.clone())?;
        load.runtime().block_on(shop::open(&admin_addr, login, args.seed))?;
        let learned = (args.policy == PolicyKind::Learned)
            .then(|| {
                live::train(&load, observer.as_ref(), host.clock(), args.seed, self.demo.sabotage()?, &unread)
            })
            .transpose()?;

        let overview = format!("{}/{TIME_RANGE}", self.url);
        output::print(format!("\nThe console is at {overview}\nPress Ctrl-C to stop.\n"))?;
        if !args.no_browser {
            browser::open(&overview);
        }
        let mut story = Story::new(args.seconds as f64);
        let began = Instant::now();
        let mut awaits_verdict = learned.is_some();
        while !load.is_over() {
            let signal = self.runtime.block_on(async { tokio::time::timeout(TICK, signals.next()).await });
            if signal.is_ok() {
                break;
            }
            for event in learned.iter().flat_map(Receiver::try_iter) {
                awaits_verdict &= !event.is_verdict();
                self.say(&event.words, "/learning");
            }
            let progress = Progress {
                elapsed_s: began.elapsed().as_secs_f64(),
                workload_share: load.board().requests() as f64 / survey.requests.max(1) as f64,
                has_workload_changed: matches!(workload, Workload::Generated { .. })
                    && load.board().requests() > season::changes_after(survey.requests),
                awaits_verdict,
            };
            let Some(chapter) = story.next(progress) else { continue };
            // A viewer may have done something that a chapter conflicts with, which is no reason to end the demo.
            if let Err(failure) = self.perform(chapter) {
                self.demo.journal.note(Severity::Bad, format!("skipped a step of the story: {failure}"));
            }
            story.end_chapter(began.elapsed().as_secs_f64());
        }
        load.stop().map(drop).map_err(Failure::failed)
    }

    fn perform(&mut self, chapter: Chapter) -> Result<(), Failure> {
        let observer = self.cluster.observer();
        let victim = self.demo.args.victim();
        let name = observer.name(victim);
        match chapter {
            Chapter::Traffic => self.say("a shop's traffic fills the cache; compare the eviction policies", "/"),
            Chapter::Keys => self.say("the shop has keys of every type, and product:bestseller is hot", "/keys"),
            Chapter::SlowScript => self.say("a script that ranks the customers is slow", "/slowlog"),
            Chapter::Tenant => self.say("logins are stored by a second tenant, with its own budget", "/tenants"),
            Chapter::WorkloadChange => self.say("the workload changes, and the nodes should detect drift", "/learning"),
            Chapter::Kill => {
                let lost = self.cluster.kill(victim);
                self.say(&format!("killed {name}, the primary of {} partitions", lost.partitions), "/incidents");
                recovery::observe(observer.clone(), self.demo.journal.clone());
            }
            Chapter::Restart => {
                self.cluster.restart(victim)?;
                self.say(&format!("restarted {name}, which now receives replicas"), "/nodes");
            }
            Chapter::Savings => self.say("what the cache saves so far, at example prices", "/savings"),
            Chapter::Rollout => {
                for number in NODES + 1..=2 * NODES {
                    self.cluster.add_node(&format!("node-{number}"), NEW_GROUP)?;
                }
                self.runtime.block_on(admin::start_canary(&observer.admin_addr(), NEW_GROUP))?;
                self.say("a rollout to three new nodes starts, and will pause as a canary", "/rollouts");
            }
            Chapter::End => self.say(
                "the story is over, and the traffic continues. Resume the rollout or roll back the model, and find \
                 your action in the audit log",
                "/audit",
            ),
        }
        Ok(())
    }

    fn say(&self, text: &str, page: &str) {
        self.demo.journal.note(Severity::Plain, format!("{text}\n{:10}{}{page}{TIME_RANGE}", "", self.url));
    }
}
