//! What the process of a simulated machine runs: a node, booted as in production, and the work that goes on in it.

use super::{
    admin::AdminQueue,
    clock::SimClock,
    device::SimDevice,
    io::SimNet,
    process::{Exit, Program},
};
use crate::{
    address::{GRPC_PORT, METRICS_PORT, PROXY_PORT, RESP_PORT, grpc_address, host_name},
    layout::{HostSpec, ResolvedLayout},
    oracle::{NodeProbe, Oracle},
    workload,
};
use predis_device::{DeviceQueue, Rings};
use predis_io::{Disk, MemoryDirectory, MemoryDisk, Worker};
use predis_node::{BootstrapConfig, ControlRuntime, ExitReason, Io, Node, NodeConfig, Profile, Start, boot};
use predis_raft::seeded;
use predis_types::{PartitionCount, SplitMix64, lock, mix64};
use std::{
    error::Error,
    future::poll_fn,
    pin::pin,
    sync::{Arc, Mutex, atomic::AtomicBool},
    time::Duration,
};
use tokio::{runtime::Handle, sync::Notify};

/// Holds the running node where both its process and the observer reach it.
pub(super) type Slot = Arc<Mutex<Option<Node>>>;

/// All that a process starts with.
pub(super) struct Boot {
    pub(super) spec: HostSpec,
    pub(super) map: ResolvedLayout,
    /// Which boot of the machine it is, from 0.
    pub(super) number: u64,
    pub(super) seed: u64,
    pub(super) profile: Profile,
    /// The thread of the control plane, if it has its own.
    pub(super) control: Option<Handle>,
    pub(super) net: SimNet,
    pub(super) clock: Arc<SimClock>,
    pub(super) disk: MemoryDisk,
    pub(super) log_directory: MemoryDirectory,
    pub(super) broken_device: Arc<AtomicBool>,
    pub(super) slot: Slot,
    pub(super) admin_queue: Arc<AdminQueue>,
    pub(super) stop: Arc<Notify>,
    pub(super) oracle: Arc<Mutex<Oracle>>,
}

/// Runs background calculations after this many milliseconds.
struct SimWorker(u64);

impl Worker for SimWorker {
    fn run(&self, work: Box<dyn FnOnce() + Send>) {
        if self.0 == 0 {
            return work();
        }
        let takes = Duration::from_millis(self.0);
        tokio::spawn(async move {
            tokio::time::sleep(takes).await;
            work();
        });
    }
}

impl Boot {
    /// The program, which runs until the node exits.
    pub(super) fn program(self) -> Program {
        let seed = mix64(self.seed ^ self.number.wrapping_mul(0x9e37_79b9));
        Box::pin(seeded(seed, self.run(seed)))
    }

    async fn run(self, seed: u64) -> Exit {
        let probe = Arc::new(NodeProbe::new(self.spec.node, self.oracle.clone()));
        probe.booted(self.number);
        let net = Arc::new(self.net);
        let device = self.map.layout.device_bytes.get(self.spec.node as usize - 1).map(|bytes| {
            let device = Box::new(SimDevice::new(*bytes, self.broken_device));
            Arc::new(DeviceQueue::inline(device, self.clock.clone()).taking_all())
        });
        let io = Io {
            machine_memory_bytes: None,
            binder: net.clone(),
            connector: net,
            clock: self.clock,
            rng: Mutex::new(Box::new(SplitMix64::new(mix64(seed ^ 1)))),
            disk: Arc::new(self.disk.clone()),
            data_directory: Arc::new(self.disk.clone()),
            rdb_directory: Arc::new(self.disk.clone()),
            scratch_directory: Arc::new(MemoryDirectory::default()),
            log_directory: Arc::new(self.log_directory),
            worker: Arc::new(SimWorker(self.map.layout.calculation_ms)),
            control: self.control.map(ControlRuntime::borrowed),
            device,
            unixsocket: None,
            rings: Rings::new(0),
            probe,
        };
        let first = self.number == 0 || !has_identity(&self.disk);
        let booted = boot(config(&self.spec, &self.map, self.profile, first), io).await;
        let booted = booted.map_err(|error| match error.source() {
            Some(cause) => format!("{error}: {cause}"),
            None => error.to_string(),
        })?;
        let (meta, status) = (booted.meta().clone(), booted.status().clone());
        *lock(&self.slot) = Some(booted);
        let (node, layout) = (self.spec.node, self.map.layout);
        tokio::spawn(workload::metadata(node, meta, layout, mix64(seed ^ 2), self.oracle));
        let ending = tokio::select! {
            biased;
            ending = ended(&self.slot) => ending,
            never = self.admin_queue.execute(self.spec.node, &status) => never,
            () = self.stop.notified() => return stop(&self.slot).await,
        };
        match ending {
            ExitReason::Left => Ok(()),
            ExitReason::Failed(reason) => Err(reason),
        }
    }
}

/// Ends the node as its program does after a signal.
async fn stop(slot: &Slot) -> Exit {
    let retired = lock(slot).as_ref().map(Node::retire);
    if let Some(retired) = retired {
        retired.await;
    }
    let node = lock(slot).take();
    if let Some(node) = node {
        node.shutdown().await.map_err(|error| format!("keys cannot be saved: {error}"))?;
    }
    Ok(())
}

/// Waits for the node to exit. The lock is released between polls, so that invariants can inspect the node.
async fn ended(slot: &Slot) -> ExitReason {
    poll_fn(|cx| {
        let mut node = lock(slot);
        let node = node.as_mut().expect("the process put it there and ends before it is taken away");
        // The node stores its exit reason, so each poll can use a new future.
        pin!(node.ended()).poll(cx)
    })
    .await
}

/// Whether the disk already holds an identity.
fn has_identity(disk: &MemoryDisk) -> bool {
    matches!(disk.get_file(predis_node::IDENTITY_FILE), Ok(Some(_)))
}

fn config(spec: &HostSpec, map: &ResolvedLayout, profile: Profile, first: bool) -> NodeConfig {
    let start = match spec.join.as_slice() {
        _ if !first => Start::Resume,
        [] => {
            let usual = BootstrapConfig::default();
            Start::Bootstrap(BootstrapConfig {
                partitions: PartitionCount::new(spec.partitions).expect("scenarios name a power of two"),
                round_trip_ms: map.round_trip_ms,
                copies: map.layout.copies.unwrap_or(usual.copies),
                ..usual
            })
        }
        seeds => Start::Join(seeds.iter().map(|seed| grpc_address(*seed)).collect()),
    };
    NodeConfig {
        name: host_name(spec.node),
        commit: None,
        listen: format!("0.0.0.0:{RESP_PORT}"),
        grpc: format!("0.0.0.0:{GRPC_PORT}"),
        metrics: format!("0.0.0.0:{METRICS_PORT}"),
        advertise: predis_node::config::Advertise { host: Some(host_name(spec.node)), ..Default::default() },
        group: if map.layout.green.contains(&spec.node) { "green" } else { "blue" }.to_owned(),
        zone: format!("zone-{}", spec.node % 3),
        region: map.region(spec.node).to_owned(),
        weight: 100,
        memory_bytes: None,
        host_memory_bytes: None,
        tls: None,
        start,
        max_clients: 1000,
        timeout_s: 0,
        query_buffer_bytes: predis_node::config::DEFAULT_QUERY_BUFFER_BYTES,
        client_memory_limit: predis_node::config::ClientMemoryLimit::Automatic,
        exposed: false,
        access: Default::default(),
        standalone: None,
        proxy_listen: Some(format!("0.0.0.0:{PROXY_PORT}")),
        profile,
    }
}
