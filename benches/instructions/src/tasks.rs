//! Finds the periodic tasks of a server in callgrind's call graph, so that their instructions can be left out.
//!
//! A release binary has no symbols, so tasks are recognised by the shape of the graph. The scheduler polls every task through an
//! indirect call, with a different target for each kind of task. A task that serves requests is polled for each pipeline. One that
//! a timer wakes is polled far less often, and its work depends on the speed of the machine.

use crate::callgrind;
use anyhow::{Context, ensure};
use std::collections::{BTreeMap, BTreeSet};

/// Makes callgrind record the addresses of each call, in the form that [`Scheduler`] reads.
pub(crate) const CALLGRIND_OPTIONS: [&str; 3] = ["--dump-instr=yes", "--dump-line=no", "--compress-pos=no"];

/// Periodic tasks usually have less than a third of the instructions, and a connection more than two thirds of the rest.
const MAX_PERIODIC_SHARE: f64 = 0.6;

const MALFORMED: &str = "callgrind's dump has a malformed call";
const NO_SCHEDULER: &str = "the scheduler is not in callgrind's dump";

/// The calls from one instruction to one function.
struct Edge<'a> {
    /// The function that contains the instruction. Callgrind treats a recursive call as another function.
    caller: &'a str,
    site: &'a str,
    target: &'a str,
    calls: u64,
    /// The instructions of the function and of all that it calls.
    instructions: u64,
}

/// The function that polls the tasks of one server process.
pub(crate) struct Scheduler {
    /// The address of one of its calls. Unlike the number of a function, that is the same in every dump.
    site: String,
}

impl Scheduler {
    /// Finds the scheduler in a dump of simple commands. Scripts switch stacks, which inflates the counts of their functions.
    pub(crate) fn find(dump: &str) -> anyhow::Result<Scheduler> {
        let edges = edges(dump).context(MALFORMED)?;
        let mut instructions = BTreeMap::<&str, u64>::new();
        for edge in &edges {
            *instructions.entry(edge.caller).or_default() += edge.instructions;
        }
        // The other functions with indirect calls are within a task, so they contain fewer instructions.
        let busiest = indirect(&edges).max_by_key(|edge| (instructions[edge.caller], edge.calls));
        Ok(Scheduler { site: busiest.context(NO_SCHEDULER)?.site.to_owned() })
    }

    /// Returns the instructions that serving this many `pipelines` took in a dump.
    pub(crate) fn request_instructions(&self, dump: &str, pipelines: u64) -> anyhow::Result<f64> {
        let total = callgrind::total(dump)?;
        let periodic = self.periodic_instructions(dump, pipelines)? as f64;
        // If the connection were taken for a periodic task, any binary would pass.
        ensure!(
            periodic < total * MAX_PERIODIC_SHARE,
            "most instructions were periodic: is the machine overloaded?"
        );
        Ok(total - periodic)
    }

    /// Returns the instructions of the tasks that were polled for fewer than half of the `pipelines` in a dump.
    fn periodic_instructions(&self, dump: &str, pipelines: u64) -> anyhow::Result<u64> {
        let mut edges = edges(dump).context(MALFORMED)?;
        // Callgrind can have several functions for the same code, if it has lost track of a stack.
        let callers: BTreeSet<&str> =
            edges.iter().filter(|edge| edge.site == self.site).map(|edge| edge.caller).collect();
        ensure!(!callers.is_empty(), NO_SCHEDULER);
        edges.retain(|edge| callers.contains(edge.caller));
        let mut periodic = 0;
        for task in indirect(&edges).map(|edge| edge.target).collect::<BTreeSet<_>>() {
            let polls = edges.iter().filter(|edge| edge.target == task);
            if polls.clone().map(|edge| edge.calls).sum::<u64>() < pipelines / 2 {
                periodic += polls.map(|edge| edge.instructions).sum::<u64>();
            }
        }
        Ok(periodic)
    }
}

/// Reads the calls. Each is a line `calls=COUNT TARGET` and a line `SITE INSTRUCTIONS`, below a line `fn=(CALLER)`.
fn edges(dump: &str) -> Option<Vec<Edge<'_>>> {
    let mut edges = Vec::new();
    let mut lines = dump.lines();
    let mut caller = "";
    while let Some(line) = lines.next() {
        if let Some(function) = line.strip_prefix("fn=") {
            caller = function.split(' ').next()?;
        }
        let Some(call) = line.strip_prefix("calls=") else { continue };
        let (calls, target) = call.trim_end().split_once(' ')?;
        let (site, instructions) = lines.next()?.trim_end().split_once(' ')?;
        edges.push(Edge {
            caller,
            site,
            target,
            calls: calls.parse().ok()?,
            instructions: instructions.parse().ok()?,
        });
    }
    Some(edges)
}

/// Returns the edges of the call sites that have several targets.
fn indirect<'e>(edges: &'e [Edge<'e>]) -> impl Iterator<Item = &'e Edge<'e>> {
    let mut targets = BTreeMap::<(&str, &str), BTreeSet<&str>>::new();
    for edge in edges {
        targets.entry((edge.caller, edge.site)).or_default().insert(edge.target);
    }
    edges.iter().filter(move |edge| targets[&(edge.caller, edge.site)].len() > 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The scheduler polls a connection (0xa) at two sites, and two timers. The connection makes a rare indirect call of its own.
    const DUMP: &str = "\
fn=(1)
0x1 40
calls=120 0x100
0x2 99000
fn=(2) scheduler
calls=45 0xa
0x110 45000
calls=3 0xb
0x110 7000
calls=45 0xa
0x120 45000
calls=2 0xc
0x120 500
fn=(3)
calls=1600 0xd
0x200 80000
calls=1 0xe
0x200 900
totals: 100000
";

    #[test]
    fn rarely_polled_tasks_are_periodic_but_rare_work_within_a_connection_is_not() {
        let scheduler = Scheduler::find(DUMP).unwrap();
        assert_eq!(scheduler.periodic_instructions(DUMP, 100).unwrap(), 7500);
        let inflated = DUMP.replace("0x200 900", "0x200 9000000");
        assert_eq!(scheduler.periodic_instructions(&inflated, 100).unwrap(), 7500);
    }

    #[test]
    fn a_connection_that_looks_periodic_is_an_error() {
        let scheduler = Scheduler::find(DUMP).unwrap();
        assert_eq!(scheduler.request_instructions(DUMP, 100).unwrap(), 92_500.0);
        assert!(
            scheduler.request_instructions(DUMP, 1000).unwrap_err().to_string().contains("were periodic")
        );
    }

    #[test]
    fn a_dump_that_does_not_have_the_expected_shape_is_an_error() {
        let scheduler = Scheduler::find(DUMP).unwrap();
        for (dump, expected) in [("fn=(1)\n", NO_SCHEDULER), ("calls=1 0xa", MALFORMED)] {
            assert_eq!(Scheduler::find(dump).err().unwrap().to_string(), expected);
            assert_eq!(scheduler.periodic_instructions(dump, 100).unwrap_err().to_string(), expected);
        }
    }
}
