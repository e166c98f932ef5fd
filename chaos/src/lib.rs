//! A deterministic simulator that injects faults into real nodes, started by `predis_node::boot`, and checks invariants.
//! The same seed always gives the same trace.
//!
//! Each module imports only those below it in this list, which `cargo xtask tidy` checks:
//!
//! ```text
//! report        sums up a session
//! planted_runs  checks that each planted bug is caught
//! jobs          executes runs in worker processes
//! planted       the scenario, invariants and seed of each planted bug
//! run           runs one scenario with one seed
//! scenario      clusters and their scripts of faults
//! invariant     the guarantees that are checked
//! fault         injects and heals faults
//! world         machines, processes, disks, clocks and links, on turmoil
//! workload      the clients, and the tasks inside nodes, that the world runs
//! oracle        records observations and the trace
//! checker       checks a history for linearizability
//! layout        the configuration of a cluster
//! address       host names and ports
//! ```

#[cfg(not(tokio_unstable))]
compile_error!(
    "the simulator needs --cfg tokio_unstable, which .cargo/config.toml sets; a RUSTFLAGS variable overrides it"
);

pub mod address;
pub mod checker;
pub mod fault;
pub mod invariant;
pub mod jobs;
pub mod layout;
pub mod oracle;
pub mod planted;
pub mod planted_runs;
pub mod report;
pub mod run;
pub mod scenario;
pub mod workload;
pub mod world;
