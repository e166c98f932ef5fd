//! The built-in trainer, which runs on the primary while the policy is `learned` and no external trainer is active.
//!
//! ```text
//! settings, cluster metadata --> hold or release the built-in trainer's lease --> start or stop its thread
//! ```

use super::{Host, ServiceThread};
use crate::{server::container, trainer::EVERY};
use anyhow::Context;
use futures_util::future::BoxFuture;
use indicatif::HumanBytes;
use predis_access::Service;
use predis_cli_common::key_file;
use predis_client::{AdminChannel, Tls, connect_admin};
use predis_learn::{AdminConnector, Members, Throttle, Trainer, TrainerSettings};
use predis_meta::{ActiveTrainer, ClusterState};
use predis_model::document::signer_of;
use predis_node::{is_trusted, panics::TRAINER_THREAD, system::SystemClock};
use predis_policy::PolicyKind;
use predis_server::{standalone::Standalone, stats::process::resident_bytes};
use predis_settings::MODEL_SIGNERS;
use predis_types::{Clock, Replica, TenantId};
use rcgen::{KeyPair, PKCS_ED25519};
use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{sync::oneshot, time::sleep};

/// The file in the data directory with the key that signs the models.
const KEY_FILE: &str = "signing.key";

/// How long a connection to a member, or a change of the lease, may take.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The pause before a change of the lease is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The pause before a trainer that has failed is started again.
const RESTART_PAUSE: Duration = Duration::from_secs(60);

/// The memory that must be free for a search: the largest sample in its several encodings, and the simulated caches.
const SEARCH_BYTES: u64 = 24 << 20;

/// What the supervisor does until the metadata or a setting changes.
enum Duty {
    Train,
    /// Checks again after this time, when an external trainer's lease ends or a change can be retried.
    Wait(Duration),
    Rest,
}

/// Starts and stops the built-in trainer as the settings and the cluster metadata demand, until it is dropped.
pub(in crate::standalone) async fn supervise_trainer(host: Arc<Host>, standalone: &Standalone) -> ! {
    let mut metadata = host.status.meta().watch();
    let mut settings = standalone.watch_settings();
    let mut thread: Option<ServiceThread> = None;
    loop {
        let state = metadata.borrow_and_update().state.clone();
        let is_enabled = settings.borrow_and_update().built_in_trainer;
        let duty = settle_lease(&host, &state, is_enabled).await;
        if !matches!(duty, Duty::Train) && thread.take().is_some() {
            let is_external =
                matches!(state.active_trainer(SystemClock.wall_ms()), Some(ActiveTrainer::External(_)));
            let reason = if is_external { ": an external trainer has taken over" } else { "" };
            tracing::info!("the built-in trainer has stopped{reason}");
        }
        let work = async {
            match duty {
                Duty::Train => return Some(keep_training(&host, &mut thread).await),
                Duty::Wait(time) => sleep(time).await,
                Duty::Rest => pending().await,
            }
            None
        };
        let failure = tokio::select! {
            failure = work => failure,
            Ok(()) = metadata.changed() => None,
            Ok(()) = settings.changed() => None,
        };
        if let Some(error) = failure {
            tracing::error!(
                "the built-in trainer has failed, and starts again in {RESTART_PAUSE:?}: {error:#}"
            );
            thread = None;
            settle_lease(&host, &host.status.meta().published().state, false).await;
            sleep(RESTART_PAUSE).await;
        }
    }
}

/// Proposes the next change of the built-in trainer's lease, if this node has to make one.
async fn settle_lease(host: &Host, state: &ClusterState, is_enabled: bool) -> Duty {
    // The metadata of a starting node still shows its previous incarnation.
    let Some(running) = host.status.running() else { return Duty::Wait(RETRY_PAUSE) };
    let node: Replica = running.serving.identity;
    let is_learned = state
        .tenants()
        .get(&TenantId::default())
        .is_some_and(|tenant| tenant.settings.policy == PolicyKind::Learned.name());
    let is_primary = state.primaries_of(node).next().is_some();
    let is_wanted = is_enabled && is_learned && is_primary;
    if let Some(action) = state.plan_built_in_trainer(node, is_wanted) {
        if let Err(error) = running.serving.propose("built-in-trainer", action).await {
            tracing::debug!(%error, "cannot change the built-in trainer's lease yet");
        }
        return Duty::Wait(RETRY_PAUSE);
    }
    let now_ms = SystemClock.wall_ms();
    match state.active_trainer(now_ms).filter(|_| is_wanted) {
        Some(ActiveTrainer::BuiltIn(_)) => Duty::Train,
        Some(ActiveTrainer::External(lease)) => Duty::Wait(Duration::from_millis(lease.until_ms - now_ms)),
        // The node is about to begin a new incarnation, which the metadata may show before the node serves.
        None if !state.is_live(node) => Duty::Wait(RETRY_PAUSE),
        None => Duty::Rest,
    }
}

/// Starts the trainer's thread unless it runs, and returns the reason why it has failed.
async fn keep_training(host: &Arc<Host>, thread: &mut Option<ServiceThread>) -> anyhow::Error {
    if let Some(thread) = thread {
        return thread.failure().await;
    }
    let host = host.clone();
    match ServiceThread::spawn(TRAINER_THREAD, async |stopped| train(host, stopped).await) {
        Ok(started) => thread.insert(started).failure().await,
        Err(error) => anyhow::Error::from(error).context("cannot start a thread"),
    }
}

async fn train(host: Arc<Host>, stopped: oneshot::Receiver<()>) -> anyhow::Result<()> {
    let key = signing_key(&host)?;
    let signer = signer_of(&key)?;
    let connector = Connector { host: host.clone(), tls: host.tls()?, is_closed: AtomicBool::new(false) };
    // Another member would take the calls for those of an external trainer.
    let members = Members::pinned_to(Arc::new(connector), host.addr.clone());
    tracing::info!(%signer, "the built-in trainer has started");
    let throttle = Throttle::new({
        let host = host.clone();
        move || distrust(&host, &signer).or_else(lack_of_memory)
    });
    let settings = TrainerSettings { seeks_first_model: true, ..TrainerSettings::default() };
    let trainer = Trainer::new(members, key, Arc::new(SystemClock), settings).with_throttle(throttle);
    // A poll would keep an idle node awake, and could learn nothing.
    let mut polled_accesses = 0;
    let has_news = move || {
        let accesses = sampled_accesses(&host);
        std::mem::replace(&mut polled_accesses, accesses) != accesses
    };
    tokio::select! {
        () = trainer.run_when(EVERY, Box::new(has_news)) => {}
        _ = stopped => {}
    }
    Ok(())
}

/// Returns the number of accesses that this node has sampled from full caches.
fn sampled_accesses(host: &Host) -> u64 {
    let Some(running) = host.status.running() else { return 0 };
    let memory = &running.serving.engine.memory;
    let state = host.status.meta().published().state;
    let of_tenant =
        |tenant: &TenantId| memory.read_shadows(*tenant, |shadows| shadows.sample().summary().total_accesses);
    state.tenants().keys().filter_map(of_tenant).sum()
}

/// Reads or creates the key in the data directory. If that fails, it makes one that lasts as long as the trainer.
fn signing_key(host: &Host) -> anyhow::Result<Vec<u8>> {
    if let Some(data_dir) = &host.data_dir {
        match key_file::signing(&data_dir.join(KEY_FILE)) {
            Ok(key) if signer_of(&key).is_ok() => return Ok(key.to_vec()),
            Ok(_) => tracing::warn!(
                "the built-in trainer signs with a temporary key: {KEY_FILE} is not an Ed25519 key"
            ),
            Err(failure) => tracing::warn!("the built-in trainer signs with a temporary key: {failure}"),
        }
    }
    Ok(KeyPair::generate_for(&PKCS_ED25519).context("cannot create a signing key")?.serialize_der())
}

/// Says why the nodes would reject this signer's models, if they would.
fn distrust(host: &Host, signer: &str) -> Option<String> {
    let state = host.status.meta().published().state;
    (!is_trusted(MODEL_SIGNERS.stored(&state), signer))
        .then(|| format!("{MODEL_SIGNERS} does not list the built-in trainer's key {signer}"))
}

/// Says why a search could exceed the container's memory limit, if it could.
fn lack_of_memory() -> Option<String> {
    let limit_bytes = container::own_memory_limit()?;
    (resident_bytes()? + SEARCH_BYTES > limit_bytes).then(|| {
        format!(
            "less than {} of the container's memory limit are free; lower maxmemory",
            HumanBytes(SEARCH_BYTES)
        )
    })
}

/// Connects the built-in trainer to the members.
struct Connector {
    host: Arc<Host>,
    tls: Option<Tls>,
    /// Whether the cluster required authentication when that was last checked.
    is_closed: AtomicBool,
}

impl AdminConnector for Connector {
    fn connect<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, Result<AdminChannel, String>> {
        // A member of an older release rejects the token, even if it would accept a call without one.
        let needs_token = addr == self.host.addr || self.is_closed.load(Relaxed);
        let token = needs_token.then(|| self.host.token(&Service::Trainer));
        Box::pin(async move {
            connect_admin(addr, self.tls.as_ref(), token.as_ref(), TIMEOUT)
                .await
                .map_err(|error| error.to_string())
        })
    }

    fn reload_credentials(&self) -> bool {
        let is_closed =
            self.host.status.running().is_none_or(|running| running.serving.access.is_auth_required());
        self.is_closed.swap(is_closed, Relaxed) != is_closed
    }
}
