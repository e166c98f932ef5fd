//! CLIENT PAUSE: holds back a tenant's writes, or all of its commands, for a while.

use crate::{Server, connection::Connection, pipeline::Requests};
use predis_engine::OwnedCommand;
use predis_resp::{CommandId, CommandSpec};
use predis_types::TenantId;
use std::{
    collections::BTreeMap,
    io,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};
use tokio::sync::watch;

/// The tenants that are paused on this node.
#[derive(Default)]
pub(crate) struct Pauses {
    tenants: watch::Sender<BTreeMap<TenantId, Pause>>,
    /// Whether `tenants` has an entry. Every pipeline checks this, so it is readable without a lock.
    is_any: AtomicBool,
}

/// When a tenant's pause ends, in microseconds of the monotonic clock. Writes are always paused at least as long as reads.
#[derive(Clone, Copy, Default)]
struct Pause {
    reads_until_us: u64,
    writes_until_us: u64,
}

impl Pauses {
    /// Returns true if any tenant is paused.
    pub(crate) fn is_any(&self) -> bool {
        self.is_any.load(Relaxed)
    }

    fn contains(&self, tenant: TenantId) -> bool {
        self.tenants.borrow().contains_key(&tenant)
    }
}

impl Server {
    /// Pauses a tenant's writes for `ms` milliseconds, and its reads too if `includes_reads` is set. A longer pause that is
    /// already in effect is not shortened.
    pub(crate) fn pause(&self, tenant: TenantId, ms: u64, includes_reads: bool) {
        let until_us = self.context.clock.mono_us().saturating_add(ms.saturating_mul(1000));
        self.change_pauses(|tenants| {
            let pause = tenants.entry(tenant).or_default();
            pause.writes_until_us = pause.writes_until_us.max(until_us);
            if includes_reads {
                pause.reads_until_us = pause.reads_until_us.max(until_us);
            }
        });
    }

    /// Ends a tenant's pause.
    pub(crate) fn unpause(&self, tenant: TenantId) {
        self.change_pauses(|tenants| tenants.retain(|paused, _| *paused != tenant));
    }

    /// Removes the pauses that have run out.
    pub(crate) fn expire_pauses(&self) {
        self.change_pauses(|_| {});
    }

    fn change_pauses(&self, change: impl FnOnce(&mut BTreeMap<TenantId, Pause>)) {
        self.pauses.tenants.send_modify(|tenants| {
            change(tenants);
            tenants.retain(|_, pause| pause.writes_until_us > self.context.clock.mono_us());
            // As in Redis, keys do not expire during a pause, so that the data stays unchanged.
            self.context.engine.memory.pause_expiry(tenants.keys().copied());
            self.pauses.is_any.store(!tenants.is_empty(), Relaxed);
        });
    }
}

/// Waits until the request at `index` may run, if the connection's tenant is paused.
pub(crate) async fn wait_if_paused(
    connection: &mut Connection,
    spec: &'static CommandSpec,
    requests: &Requests<'_>,
    index: usize,
) -> io::Result<()> {
    let tenant = connection.session.tenant();
    let is_exempt = spec.id == CommandId::ClientUnpause
        || spec.check_arity(requests.get(index).len()).is_err()
        || connection.transaction.is_continued_by(spec.id);
    if is_exempt || !connection.server.pauses.contains(tenant) {
        return Ok(());
    }
    let command = OwnedCommand { spec, args: requests.to_owned(index) };
    let commands =
        if spec.id == CommandId::Exec { connection.transaction.commands().collect() } else { vec![&command] };
    let writes = any_writes(&connection.server, tenant, commands).await;
    wait_until_over(connection, writes).await?;
    connection.restart_timer();
    // A read that runs while writes are still paused must not remove expired keys.
    connection
        .session
        .is_paused
        .store(connection.server.pauses.contains(connection.session.tenant()), Relaxed);
    Ok(())
}

/// Returns true if CLIENT PAUSE WRITE applies to any of the commands. It does not apply to a script that declares `no-writes`.
async fn any_writes(server: &Server, tenant: TenantId, commands: Vec<&OwnedCommand>) -> bool {
    use CommandId::{PartitionExec, Pfcount, Publish, Spublish};
    for command in commands {
        if !command.spec.may_write()
            && !matches!(command.spec.id, Publish | Spublish | Pfcount | PartitionExec)
        {
            continue;
        }
        let is_read_only_script = command.spec.runs_script()
            && server
                .find_program(tenant, command)
                .await
                .is_ok_and(|program| program.flags.is_some_and(|flags| !flags.writes()));
        if !is_read_only_script {
            return true;
        }
    }
    false
}

/// Waits until the tenant's pause of writes is over if `writes` is set, and otherwise until its pause of reads is.
async fn wait_until_over(connection: &mut Connection, writes: bool) -> io::Result<()> {
    let mut pauses = connection.server.pauses.tenants.subscribe();
    // The client shows as blocked in CLIENT LIST for as long as this is held.
    let mut blocked = None;
    loop {
        let pause = pauses.borrow_and_update().get(&connection.session.tenant()).copied().unwrap_or_default();
        let until_us = if writes { pause.writes_until_us } else { pause.reads_until_us };
        let Some(remaining_us @ 1..) = until_us.checked_sub(connection.now_us()) else { return Ok(()) };
        blocked.get_or_insert_with(|| connection.session.block());
        // Whether the pause has changed or the timer has fired, the deadline is read again.
        let changed = tokio::time::timeout(Duration::from_micros(remaining_us), pauses.changed());
        let _ = connection.wait_while_connected(true, changed).await?;
    }
}
