//! Advances the world by one tick.

use super::state::World;
use predis_io::DiskFaults;
use predis_types::{Rng, lock};

impl World {
    /// One tick of simulated time.
    ///
    /// # Errors
    /// Fails if a node exits although no injected fault explains it.
    pub fn step(&mut self) -> Result<(), String> {
        let stepped = self.sim.step().map_err(|error| error.to_string());
        let now = self.sim.elapsed();
        self.time.set(now);
        lock(&self.oracle).set_now(now);
        self.clients_done = stepped?;
        let mut order: Vec<u64> = self.hosts.keys().copied().collect();
        for at in (1..order.len()).rev() {
            order.swap(at, self.rng.below(at as u64 + 1) as usize);
        }
        for node in order {
            self.run(node)?;
        }
        while let Some((node, _)) = self.restart_at.iter().find(|(_, at)| **at <= now) {
            let node = *node;
            self.restart_at.remove(&node);
            self.restart(node);
        }
        self.step_operator();
        self.step_rolling_restart();
        Ok(())
    }

    /// Runs a process for one tick, and handles its exit.
    fn run(&mut self, node: u64) -> Result<(), String> {
        let Some(host) = self.hosts.get_mut(&node) else { return Ok(()) };
        let Some(exit) = host.run() else { return Ok(()) };
        let (left, stopped) = (host.has_left(), host.is_stopping());
        let has_log_failed = exit.as_ref().is_err_and(|reason| host.log_disk_mut().excuse_exit(reason));
        let was_failed =
            has_log_failed || host.disk_faults() != DiskFaults::default() || host.has_broken_device();
        if stopped && exit.is_ok() {
            host.note_clean_stop();
        }
        self.end_process(node);
        match exit {
            _ if left => self.record_fault(format!("left {node}")),
            Ok(()) if stopped => self.record_fault(format!("stopped {node}")),
            Err(reason) if was_failed => {
                self.record_fault(format!("fail-stop {node} {reason}"));
                self.restart_soon(node);
            }
            Err(reason) => return Err(format!("node {node}: {reason}")),
            Ok(()) => return Err(format!("node {node} ended and has not left")),
        }
        Ok(())
    }
}
