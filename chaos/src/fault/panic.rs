//! An operation panics between two writes that belong together, before either is replicated or logged.

use super::definition::{Fault, Victim};
use crate::{
    workload::async_lists,
    world::{Host, Panic, World, expect_panic},
};
use predis_engine::{Caller, OwnedCommand, PanicSite};
use predis_resp::Protocol;
use predis_types::{Rng, TenantId, key_slot};

pub(super) const FAULT: Fault = Fault {
    name: "panic",
    lasts_ms: (1_000, 1_000),
    draw: |rng, _| {
        let site = if rng.below(2) == 0 { PanicSite::Locked } else { PanicSite::CheckedOut };
        Victim::primary(rng).episode(move |world, node| world.panic_in_operation(node, site), |_, _| {})
    },
};

impl World {
    /// Makes a node append to one of the clients' lists, and panic before it appends to the string that must match it.
    /// This happens between two ticks, so that no other task runs before the process ends, as with the real panic hook.
    fn panic_in_operation(&mut self, node: u64, site: PanicSite) {
        let Some(engine) = self.hosts.get(&node).filter(|host| host.has_lease()).and_then(Host::engine)
        else {
            return;
        };
        let panic = async_lists().find_map(move |list| {
            let partition = engine.partitions.count().partition_of(key_slot(list.as_bytes()));
            let args = vec!["RPUSH".into(), list.into(), "half-written ".into()];
            let command =
                OwnedCommand { spec: predis_resp::lookup(&args).expect("RPUSH is a command"), args };
            let caller = Caller::new(TenantId(0), Protocol::Resp2);
            expect_panic(|| engine.executor.panic_after(caller, partition, &command, site))
        });
        let Some(panic) = panic else { return };
        self.record_fault(format!("panic {node} {site:?}"));
        if panic == Panic::Fatal {
            self.end_process(node);
            self.restart_soon(node);
        }
    }
}
