//! Assigns cores: the load runs on one, and pinned servers share another.

use anyhow::{Context, ensure};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// The cores on which a server may run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Affinity {
    #[default]
    OneCore,
    TwoCores,
    Unpinned,
}

/// The cores in use.
#[derive(Debug)]
pub(crate) struct Cores {
    allowed: Vec<usize>,
    server: usize,
    /// Of a server with two threads; the load's own where there is no third core.
    second: usize,
    load: usize,
}

impl Cores {
    /// Chooses from those that this process may use, and binds this thread to the load's.
    pub(crate) fn choose() -> anyhow::Result<Cores> {
        let allowed = sched_getaffinity(None).context("cannot tell which cores there are")?;
        let allowed: Vec<usize> = (0..CpuSet::MAX_CPU).filter(|&core| allowed.is_set(core)).collect();
        ensure!(allowed.len() > 1, "two cores are needed, one for a server and one for the load");
        let second = *allowed.get(2).unwrap_or(&allowed[1]);
        let cores = Cores { server: allowed[0], load: allowed[1], second, allowed };
        bind(&[cores.load])?;
        Ok(cores)
    }

    /// Whether a server with two threads has a core for each.
    pub(crate) fn enough_for_two(&self) -> bool {
        self.second != self.load
    }

    /// Calls `start` on a server's cores, which the process that it starts inherits.
    pub(crate) fn for_server<T>(&self, affinity: Affinity, start: impl FnOnce() -> T) -> anyhow::Result<T> {
        match affinity {
            Affinity::OneCore => bind(&[self.server])?,
            Affinity::TwoCores => bind(&[self.server, self.second])?,
            Affinity::Unpinned => bind(&self.allowed)?,
        }
        let started = start();
        bind(&[self.load])?;
        Ok(started)
    }
}

/// Binds this thread, and what it starts from now on.
fn bind(cores: &[usize]) -> anyhow::Result<()> {
    let mut set = CpuSet::new();
    cores.iter().for_each(|&core| set.set(core));
    sched_setaffinity(None, &set).with_context(|| format!("cannot run on cores {cores:?}"))
}
