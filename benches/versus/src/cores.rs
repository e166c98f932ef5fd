//! Which cores have which part: servers one and the same, the load another.

use anyhow::{Context, ensure};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// The cores in use.
#[derive(Debug)]
pub(crate) struct Cores {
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
        let cores =
            Cores { server: allowed[0], load: allowed[1], second: *allowed.get(2).unwrap_or(&allowed[1]) };
        bind(&[cores.load])?;
        Ok(cores)
    }

    /// Whether a server with two threads has a core for each.
    pub(crate) fn enough_for_two(&self) -> bool {
        self.second != self.load
    }

    /// Does this on the servers' cores: a process that it starts stays there.
    pub(crate) fn for_server<T>(&self, threads: usize, start: impl FnOnce() -> T) -> anyhow::Result<T> {
        bind(&[self.server, self.second][..threads.min(2)])?;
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
