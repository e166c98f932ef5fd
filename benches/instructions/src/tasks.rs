//! Finds the periodic tasks of a server in callgrind's call graph, so that their instructions can be left out.
//!
//! A release binary has no symbols, so tasks are recognised by the shape of the graph. The scheduler polls every task through an
//! indirect call, with a different target for each kind of task. A task that serves requests is polled for each pipeline. One that
//! a timer wakes is polled far less often, and its work depends on the speed of the machine.

use anyhow::{Context, ensure};
use std::collections::{BTreeMap, BTreeSet};

/// Makes callgrind record the addresses of each call, in the form that [`periodic_instructions`] reads.
pub(crate) const CALLGRIND_OPTIONS: [&str; 3] = ["--dump-instr=yes", "--dump-line=no", "--compress-pos=no"];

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

/// The function that polls the tasks.
struct Scheduler<'a> {
    /// The targets of its indirect calls. Profile-guided optimisation may turn the call of the busiest task into a direct one.
    tasks: BTreeSet<&'a str>,
    /// The instructions of all that it calls.
    instructions: u64,
}

/// Returns the instructions of the tasks that were polled for fewer than half of the `pipelines` in a dump.
pub(crate) fn periodic_instructions(dump: &str, pipelines: u64) -> anyhow::Result<u64> {
    let edges = edges(dump).context("callgrind's dump has a malformed call")?;
    let scheduler = find_scheduler(&edges).context("the scheduler is not in callgrind's dump")?;
    let mut periodic = 0;
    for task in scheduler.tasks {
        let polls = edges.iter().filter(|edge| edge.target == task);
        if polls.clone().map(|edge| edge.calls).sum::<u64>() < pipelines / 2 {
            periodic += polls.map(|edge| edge.instructions).sum::<u64>();
        }
    }
    // If the connection were taken for a periodic task, any binary would pass.
    ensure!(
        periodic < scheduler.instructions / 10 * 9,
        "no task in callgrind's dump has served the requests"
    );
    Ok(periodic)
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

fn find_scheduler<'a>(edges: &[Edge<'a>]) -> Option<Scheduler<'a>> {
    let mut instructions = BTreeMap::<&str, u64>::new();
    let mut targets = BTreeMap::<(&str, &str), BTreeSet<&str>>::new();
    for edge in edges {
        *instructions.entry(edge.caller).or_default() += edge.instructions;
        targets.entry((edge.caller, edge.site)).or_default().insert(edge.target);
    }
    targets.retain(|_, targets| targets.len() > 1);
    // The other functions with such calls are within a task, so they contain fewer instructions.
    let scheduler = targets.keys().map(|&(caller, _)| caller).max_by_key(|caller| instructions[caller])?;
    targets.retain(|&(caller, _), _| caller == scheduler);
    Some(Scheduler {
        tasks: targets.into_values().flatten().collect(),
        instructions: instructions[scheduler],
    })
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
";

    #[test]
    fn rarely_polled_tasks_are_periodic_but_rare_work_within_a_connection_is_not() {
        assert_eq!(periodic_instructions(DUMP, 100).unwrap(), 7500);
    }

    #[test]
    fn a_dump_that_does_not_have_the_expected_shape_is_an_error() {
        for (dump, expected) in
            [(DUMP, "no task"), ("fn=(1)\n", "the scheduler"), ("calls=1 0xa", "malformed")]
        {
            let error = periodic_instructions(dump, 10_000).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
