//! Treats the health gate as a statistical test: seeded rollouts to identical and to faulty groups, under modelled workloads.
//!
//! The ignored tests measure the error rates that the manual gives. The others run a few small rollouts of each kind.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod run;
mod workload;

use run::{Clients, Ending, FAULTS, Fault, Setup, run};
use workload::{SHAPES, Shape};

const CLIENTS: [Clients; 2] = [Clients::Cluster, Clients::Proxy];

/// Returns a rollout that is quick to simulate.
fn small(shape: Shape, clients: Clients) -> Setup {
    Setup { partitions: 32, step: 50, every_s: 60, ..Setup::new(shape, clients, 2000.0) }
}

fn history(ending: &Ending) -> String {
    ending.rollout.history.iter().map(|(_, event)| event.as_str()).collect::<Vec<_>>().join("\n")
}

#[test]
fn an_identical_group_passes() {
    for (seed, shape) in (0..10).zip(SHAPES.into_iter().cycle()) {
        let ending = run(small(shape, CLIENTS[seed as usize % 2]), seed);
        assert!(!ending.is_rolled_back(), "{shape:?}, seed {seed}: {}", ending.rollout.reason);
        assert!(history(&ending).ends_with("is done: green holds every partition"), "{}", history(&ending));
    }
}

#[test]
fn each_fault_is_rolled_back_in_the_first_step_with_its_reason() {
    let reasons = [
        "of its calls failed, against",
        "of its calls failed because they were not served",
        "of node 4's calls failed, against",
        "of its calls failed, against",
        "of its calls failed, against",
        "of its calls took over 8 ms",
        "of its reads missed",
        "of node 4's",
        "node 4 does not serve clients at h4:1: connection refused",
        "of node 4's replies took over 8 ms",
    ];
    for (fault, reason) in FAULTS.into_iter().zip(reasons) {
        for clients in CLIENTS {
            let ending = run(Setup { fault, every_s: 300, ..small(Shape::Steady, clients) }, 1);
            assert!(
                ending.is_rolled_back() && ending.share <= 50,
                "{fault:?}, {clients:?}: {}",
                history(&ending)
            );
            assert!(
                ending.rollout.reason.contains(reason),
                "{fault:?}, {clients:?}: {}",
                ending.rollout.reason
            );
        }
    }
}

#[test]
fn errors_everywhere_neither_pass_nor_fail_the_gate_until_the_stall_timeout() {
    let ending = run(Setup { fault: Fault::ErrorsEverywhere, ..small(Shape::Steady, Clients::Proxy) }, 1);
    assert!(ending.rollout.reason.starts_with("green: no verdict for 602 s"), "{}", history(&ending));
}

#[test]
fn traffic_that_stops_fails_the_gate_even_without_a_control() {
    for partitions in [1, 32] {
        let setup = Setup {
            fault: Fault::Unreachable,
            partitions,
            step: 100,
            every_s: 4,
            ..small(Shape::Steady, Clients::Cluster)
        };
        let reason = run(setup, 1).rollout.reason;
        assert_eq!(reason, "green: 100.0% of node 4's traffic stopped when it moved");
    }
}

#[test]
fn the_history_says_what_the_gate_could_not_check() {
    let healthy = small(Shape::Steady, Clients::Cluster);
    for (setup, note) in [
        (Setup { calls_per_s: 0.0, ..healthy }, "holds every partition; the gate saw no traffic"),
        (Setup { has_mapped_ports: true, ..healthy }, "client addresses are not checked"),
        (Setup { is_old_release: true, ..healthy }, "the gate compares whole nodes"),
    ] {
        let ending = run(setup, 1);
        assert!(!ending.is_rolled_back() && history(&ending).contains(note), "{}", history(&ending));
    }
}

#[test]
fn errors_are_found_beside_nodes_of_an_older_release() {
    let setup =
        Setup { fault: Fault::Errors, is_old_release: true, ..small(Shape::Steady, Clients::Cluster) };
    assert!(run(setup, 1).rollout.reason.contains("of its calls failed"));
}

#[test]
#[cfg(debug_assertions)]
fn a_gate_that_ignores_each_partitions_past_rolls_back_an_identical_group() {
    use predis_types::planted::{self, Bug};
    let is_rolled_back =
        |seed| run(Setup { step: 25, ..small(Shape::Skewed, Clients::Cluster) }, seed).is_rolled_back();
    assert!(!(0..3).any(is_rolled_back));
    planted::plant(Some(Bug::GateIgnoresOwnPast));
    assert!((0..3).any(is_rolled_back));
}

/// Runs `setups` with `seeds` seeds each, on all cores.
fn run_all(setups: &[Setup], seeds: u64) -> Vec<Ending> {
    let runs: Vec<(Setup, u64)> = (0..seeds).flat_map(|_| setups.iter().copied()).zip(100_000..).collect();
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        let chunks = runs.chunks(runs.len().div_ceil(threads));
        let threads: Vec<_> = chunks
            .map(|chunk| {
                scope.spawn(|| chunk.iter().map(|(setup, seed)| run(*setup, *seed)).collect::<Vec<_>>())
            })
            .collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    })
}

/// The rates of calls per second at which the error rates are measured.
const RATES: [f64; 3] = [100.0, 1_000.0, 20_000.0];

fn seeds(default: u64) -> u64 {
    std::env::var("SEEDS").map_or(default, |seeds| seeds.parse().unwrap())
}

#[test]
#[ignore = "it is a measurement, and takes minutes in a release build"]
fn rate_of_false_rollbacks() {
    println!("| Workload | {} |", RATES.map(|rate| format!("{rate} calls/s")).join(" | "));
    for shape in SHAPES {
        let cells = RATES.map(|rate| {
            let endings = run_all(&CLIENTS.map(|clients| Setup::new(shape, clients, rate)), seeds(25));
            let rolled_back: Vec<_> = endings.iter().filter(|ending| ending.is_rolled_back()).collect();
            for Ending { rollout, share, seconds } in &rolled_back {
                println!("    {shape:?} at {rate} calls/s, {share}% after {seconds} s: {}", rollout.reason);
            }
            format!("{} of {}", rolled_back.len(), endings.len())
        });
        println!("| {shape:?} | {} |", cells.join(" | "));
    }
}

#[test]
#[ignore = "it is a measurement, and takes minutes in a release build"]
fn rate_of_detection() {
    println!("| Fault | {} | Completed |", RATES.map(|rate| format!("{rate} calls/s")).join(" | "));
    for fault in FAULTS {
        let mut completed = 0;
        let cells = RATES.map(|rate| {
            let setups = SHAPES
                .map(|shape| CLIENTS.map(|clients| Setup { fault, ..Setup::new(shape, clients, rate) }));
            let endings = run_all(setups.as_flattened(), seeds(10));
            completed += endings.iter().filter(|ending| !ending.is_rolled_back()).count();
            let caught = endings.iter().filter(|ending| ending.is_rolled_back() && ending.share <= 10);
            let mut seconds: Vec<f64> = caught.map(|ending| ending.seconds).collect();
            seconds.sort_by(f64::total_cmp);
            format!(
                "{} of {}, {} s",
                seconds.len(),
                endings.len(),
                seconds.get(seconds.len() / 2).unwrap_or(&0.0)
            )
        });
        println!("| {fault:?} | {} | {completed} |", cells.join(" | "));
    }
}
