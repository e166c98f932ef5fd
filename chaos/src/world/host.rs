//! One simulated machine: a disk, clocks and a network stack that outlive its process, and the process.

use super::{
    admin::{AdminQueue, AdminRequest},
    clock::{SimClock, WorldTime},
    io::SimNet,
    kernel::{self, Call, Egress},
    log_disk::LogDisk,
    process::{Exit, Process, Thread},
    program::{Boot, Slot},
    rpc_faults::{RpcFaultRates, SimInterceptor},
};
use crate::{
    layout::{HostSpec, Layout, ResolvedLayout},
    oracle::Oracle,
};
use predis_engine::Engine;
use predis_io::{Disk, DiskFaults, MemoryDisk};
use predis_meta::ClusterState;
use predis_node::{Damping, Node, Profile};
use predis_replica::StreamConfig;
use predis_types::{Clock, NodeId, PartitionId, Rng, SplitMix64, lock, mix64};
use std::{
    collections::BTreeMap,
    future::Future,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::sync::{Notify, mpsc};

/// What became of one of a machine's processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It still has its memory, even if it is paused.
    Running,
    /// It was told to stop, and exited without an error.
    Stopped,
    /// It was killed or failed, or what it saved has been damaged.
    Died,
}

/// Saved keys that were damaged while their node was down.
pub(crate) struct DamagedSave {
    /// The files with keys, as the damage has left them.
    pub(crate) files: BTreeMap<String, Vec<u8>>,
    /// The partitions that the save had.
    pub(crate) partitions: Vec<PartitionId>,
}

/// One simulated machine.
pub struct Host {
    spec: HostSpec,
    map: ResolvedLayout,
    seed: u64,
    disk: MemoryDisk,
    disk_latency: Duration,
    log_disk: LogDisk,
    profile: Profile,
    clock: Arc<SimClock>,
    egress: Egress,
    interceptor: Arc<SimInterceptor>,
    // Where the next process finds its machine's kernel.
    wire: Arc<Mutex<Option<mpsc::UnboundedSender<Call>>>>,
    process: Option<Process>,
    paused: bool,
    leaving: bool,
    /// Signals the current process to stop.
    stop: Arc<Notify>,
    stopping: bool,
    given_up: bool,
    runs_every_ms: u64,
    ran_at_ms: u64,
    boots: u64,
    /// The boots whose processes stopped cleanly.
    clean_stops: Vec<u64>,
    damaged_save: Option<DamagedSave>,
    faults_at_boot: DiskFaults,
    /// Whether the device has failed for the current process.
    broken_device: Arc<AtomicBool>,
    slot: Slot,
    admin_queue: Arc<AdminQueue>,
    oracle: Arc<Mutex<Oracle>>,
}

/// Quarantines are short, because a node would otherwise miss the rest of a script that lasts only seconds.
const DAMPING: Damping = Damping { repeat_window_ms: 10_000, first_ms: 500, max_ms: 2_000 };

type Software = Pin<Box<dyn Future<Output = turmoil::Result>>>;

impl Host {
    /// A machine whose clock error, disk, limits and randomness follow from `seed`.
    pub(super) fn new(
        spec: HostSpec,
        seed: u64,
        map: ResolvedLayout,
        time: Arc<WorldTime>,
        oracle: Arc<Mutex<Oracle>>,
    ) -> Host {
        let mut rng = SplitMix64::new(seed);
        let drift_ppm = rng.below(9_000) as i64 - 4_500;
        let offset_us = rng.below(1 << 40);
        let wall_offset_ms = rng.below(500) as i64 - 250;
        let disk_latency = Duration::from_millis(rng.below(4));
        let interceptor = Arc::new(SimInterceptor::new(spec.node, rng.next_u64(), oracle.clone()));
        let disk = MemoryDisk::new();
        disk.slow(disk_latency);
        Host {
            spec,
            map,
            seed,
            disk,
            disk_latency,
            log_disk: LogDisk::new(seed, map.layout.log),
            profile: profile(&mut rng, &map.layout),
            clock: Arc::new(SimClock::new(time, drift_ppm, offset_us, wall_offset_ms)),
            egress: Egress::default(),
            interceptor,
            wire: Arc::default(),
            process: None,
            paused: false,
            leaving: false,
            stop: Arc::default(),
            stopping: false,
            given_up: false,
            runs_every_ms: 1,
            ran_at_ms: 0,
            boots: 0,
            clean_stops: Vec::new(),
            damaged_save: None,
            faults_at_boot: DiskFaults::default(),
            broken_device: Arc::default(),
            slot: Slot::default(),
            admin_queue: Arc::default(),
            oracle,
        }
    }

    /// Its number.
    pub fn node(&self) -> u64 {
        self.spec.node
    }

    /// The id that its cluster gave it, if it has one.
    pub fn id(&self) -> Option<NodeId> {
        self.identity()?.get("node")?.as_u64().map(NodeId)
    }

    /// Whether its identity file records that it has left the cluster.
    pub fn has_left(&self) -> bool {
        self.identity().and_then(|identity| identity.get("left")?.as_bool()) == Some(true)
    }

    /// Whether it was asked to leave. The request may not have been committed.
    pub fn is_leaving(&self) -> bool {
        self.leaving
    }

    /// Tells its process to stop, as SIGTERM would.
    pub(crate) fn tell_to_stop(&mut self) {
        self.stopping = true;
        self.stop.notify_one();
    }

    /// Whether its process was told to stop.
    pub(super) fn is_stopping(&self) -> bool {
        self.stopping
    }

    /// Notes that its process has stopped cleanly.
    pub(super) fn note_clean_stop(&mut self) {
        self.clean_stops.push(self.boots - 1);
    }

    /// Notes that the keys which its earlier processes saved are damaged.
    pub(crate) fn note_damaged_save(&mut self, save: DamagedSave) {
        self.clean_stops.clear();
        self.damaged_save = Some(save);
    }

    /// Its saved keys, if they were damaged.
    pub(crate) fn damaged_save(&self) -> Option<&DamagedSave> {
        self.damaged_save.as_ref()
    }

    /// What became of the process of a boot, counted from 0.
    pub fn fate(&self, boot: u64) -> Fate {
        match () {
            () if self.clean_stops.contains(&boot) => Fate::Stopped,
            () if self.is_running() && boot + 1 == self.boots => Fate::Running,
            () => Fate::Died,
        }
    }

    /// Whether its process runs and holds a lease.
    pub fn has_lease(&self) -> bool {
        let has_lease =
            |node: &Node| node.status().running().is_some_and(|running| running.serving.lease.is_valid());
        !self.paused && self.with(has_lease) == Some(true)
    }

    /// Notes that it is told to leave.
    pub(crate) fn set_leaving(&mut self) {
        self.leaving = true;
    }

    /// Whether the machine is gone for good.
    pub fn is_given_up(&self) -> bool {
        self.given_up
    }

    /// Notes that the machine is gone for good.
    pub(crate) fn give_up(&mut self) {
        self.given_up = true;
    }

    fn identity(&self) -> Option<serde_json::Value> {
        let file = self.disk.get_file(predis_node::IDENTITY_FILE).ok()??;
        serde_json::from_slice(&file).ok()
    }

    /// Whether it has a process, even a paused one.
    pub fn is_running(&self) -> bool {
        self.process.is_some()
    }

    /// Whether its process is paused.
    pub fn is_paused(&self) -> bool {
        self.paused
    }

    /// Returns true if the data plane of its process is blocked.
    pub fn is_blocked(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.is_blocked(self.clock.mono_us() / 1_000))
    }

    /// Calls `inspect` on the node, if it is running and has booted.
    pub fn with<T>(&self, inspect: impl FnOnce(&Node) -> T) -> Option<T> {
        if !self.is_running() {
            return None;
        }
        lock(&self.slot).as_ref().map(inspect)
    }

    /// The cluster metadata that its node has applied, if it is running.
    pub(crate) fn metadata(&self) -> Option<Arc<ClusterState>> {
        self.with(|node| node.meta().published().state)
    }

    /// Whether all replicas in `state` are in place and in sync, at the time of this machine's clock.
    pub(crate) fn is_settled(&self, state: &ClusterState) -> bool {
        predis_node::is_settled(state, &DAMPING, self.clock.wall_ms())
    }

    /// Its clocks.
    pub fn clock(&self) -> &SimClock {
        &self.clock
    }

    /// Its disk.
    pub fn disk(&self) -> &MemoryDisk {
        &self.disk
    }

    /// The disk of its append-only log.
    pub(crate) fn log_disk(&self) -> &LogDisk {
        &self.log_disk
    }

    /// The disk of its append-only log, for injecting a fault.
    pub(crate) fn log_disk_mut(&mut self) -> &mut LogDisk {
        &mut self.log_disk
    }

    /// The engine of its current incarnation, if it has one.
    pub(crate) fn engine(&self) -> Option<Arc<Engine>> {
        let running = self.with(|node| node.status().running())??;
        Some(running.serving.engine.clone())
    }

    /// The disk errors since the current process started.
    pub fn disk_faults(&self) -> DiskFaults {
        let (now, then) = (self.disk.faults(), self.faults_at_boot);
        DiskFaults {
            syncs: now.syncs - then.syncs,
            files: now.files - then.files,
            full: now.full - then.full,
        }
    }

    /// Has its device fail every batch until the next process opens it.
    pub(crate) fn break_device(&self) {
        self.broken_device.store(true, Relaxed);
    }

    /// Whether its device has failed.
    pub fn has_broken_device(&self) -> bool {
        self.broken_device.load(Relaxed)
    }

    /// Queues an admin request on this node.
    pub(crate) fn submit(&self, request: AdminRequest) {
        self.admin_queue.push(request);
    }

    /// Sets the fault rates of its outgoing gRPC calls.
    pub(crate) fn set_rpc_faults(&self, rates: RpcFaultRates) {
        self.interceptor.set(rates);
    }

    /// Delays its outgoing traffic by `late` and its disk syncs by `sync`, and schedules its process only every
    /// `runs_every_ms`.
    pub(crate) fn set_slowness(&mut self, late: Duration, runs_every_ms: u64, sync: Duration) {
        self.egress.set(late);
        self.runs_every_ms = runs_every_ms;
        self.slow_disk(sync);
    }

    /// Its outgoing traffic, for injecting a fault.
    pub(crate) fn egress(&self) -> &Egress {
        &self.egress
    }

    /// Adds latency to the syncs of both disks.
    pub(crate) fn slow_disk(&self, more: Duration) {
        self.disk.slow(self.disk_latency + more);
        self.log_disk.slow(more);
    }

    /// Pauses or resumes its process.
    pub(crate) fn set_paused(&mut self, paused: bool) {
        self.paused = paused;
    }

    /// What turmoil runs on the machine: its network stack, from when it is switched on.
    pub(super) fn kernel(&self) -> impl Fn() -> Software + 'static {
        let (wire, egress) = (self.wire.clone(), self.egress.clone());
        move || {
            let (calls, called) = mpsc::unbounded_channel();
            *lock(&wire) = Some(calls);
            Box::pin(kernel::run(called, egress.clone()))
        }
    }

    /// Whether the machine is on and waits for a process.
    pub(crate) fn is_on(&self) -> bool {
        lock(&self.wire).is_some()
    }

    /// Starts its process. The machine has been switched on.
    pub(crate) fn start(&mut self) {
        let kernel = lock(&self.wire).take();
        (self.stop, self.stopping) = (Arc::default(), false);
        self.broken_device = Arc::default();
        self.ran_at_ms = self.clock.mono_us() / 1_000;
        let seed = mix64(self.seed ^ mix64(self.boots));
        let data = Thread::start(seed, self.ran_at_ms);
        let control = self.map.layout.has_control_thread.then(|| Thread::start(!seed, self.ran_at_ms));
        let boot = Boot {
            control: control.as_ref().map(Thread::handle),
            spec: self.spec.clone(),
            map: self.map,
            number: self.boots,
            seed: self.seed,
            profile: self.profile,
            net: SimNet::new(kernel.expect("the machine is on"), self.interceptor.clone()),
            clock: self.clock.clone(),
            disk: self.disk.clone(),
            log_directory: self.log_disk.directory(),
            broken_device: self.broken_device.clone(),
            slot: self.slot.clone(),
            admin_queue: self.admin_queue.clone(),
            stop: self.stop.clone(),
            oracle: self.oracle.clone(),
        };
        self.boots += 1;
        self.faults_at_boot = self.disk.faults();
        self.process = Some(Process::start(boot.program(), data, control));
    }

    /// Blocks the data plane of its process for this long.
    pub(crate) fn block_data_plane(&mut self, duration: Duration) {
        let until_ms = self.clock.mono_us() / 1_000 + duration.as_millis() as u64;
        if let Some(process) = &mut self.process {
            process.block_data_plane(until_ms);
        }
    }

    /// Runs its process up to the current time, if it is scheduled. Returns the result if it exited.
    pub(super) fn run(&mut self) -> Option<Exit> {
        let now_ms = self.clock.mono_us() / 1_000;
        let process = self.process.as_mut()?;
        if self.paused || now_ms < self.ran_at_ms + self.runs_every_ms {
            return None;
        }
        self.ran_at_ms = now_ms;
        process.run(now_ms)
    }

    /// Kills its process. The disk keeps the first `kept` unsynced writes.
    pub(crate) fn stop(&mut self, kept: u64) {
        // The process is dropped first, so that dropping the node only frees memory.
        self.process = None;
        self.paused = false;
        let node = lock(&self.slot).take();
        drop(node);
        self.disk.crash(usize::try_from(kept).unwrap_or(usize::MAX));
    }
}

/// Draws a node's buffer sizes and timeouts. Each is either the production value, or so small that rare paths become
/// common. No guarantee depends on them.
fn profile(rng: &mut SplitMix64, layout: &Layout) -> Profile {
    let production = Profile::lan();
    if layout.has_large_value || layout.is_only_stalled {
        // A tiny backlog would overflow behind the value or in a stall, and make full syncs legitimate.
        return Profile { damping: DAMPING, ..production };
    }
    let mut either = |small: u64, usual: u64| if rng.below(2) == 0 { small } else { usual };
    let usual = production.stream;
    let stream = StreamConfig {
        keep_bytes: either(0, usual.keep_bytes as u64) as usize,
        max_bytes: either(4 << 10, usual.max_bytes as u64) as usize,
        ack_timeout_us: either(300_000, usual.ack_timeout_us),
        page_bytes: either(1, usual.page_bytes),
        ..usual
    };
    let snapshot_every = either(20, production.snapshot_every);
    Profile { stream, snapshot_every, damping: DAMPING, ..production }
}
