//! Standalone mode, in which a node looks like one Redis on the user's port.
//!
//! ```text
//! client --> the user's port (a proxy endpoint) --> the colocated default tenant on this node
//!                                              '--> the internal RESP port of its primary
//! ```
//! [`StandaloneConfig`] is what a node starts with. [`Standalone`] is the state that all of its incarnations share.

mod config;
pub(crate) mod config_text;
mod min_replicas;
pub mod redis_primary;
pub(crate) mod redis_replicas;
pub(crate) mod sentinel;

pub use config::{ConfigFile, StandaloneConfig};
pub use predis_settings::{
    BindAddress, LogLevel, Password, RedisPrimary, SaveRule, Settings, TlsAuthClients, TlsSettings,
};

use crate::commands::parameters::Change;
use crate::tunables::Tunables;
use crate::{Server, pubsub::notifications};
use predis_io::{Directory, Pending};
use predis_meta::{Action, ClusterState, Expect, TenantSettings};
use predis_persistence::{append_log, following, saving::StandaloneSaving};
use predis_policy::PolicyKind;
use predis_settings::{APPENDFSYNC, APPENDONLY, NODE_TIMEOUT, cluster_parameters, find_directive};
use predis_types::TenantId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use tokio::sync::watch;

/// The sockets of the user's port. The node, which owns the network, implements it.
pub trait UserPorts: Send + Sync + 'static {
    /// Listens as `settings` say from now on. Open connections are not affected.
    ///
    /// # Errors
    /// If a socket cannot be opened or a TLS file cannot be used. The previous settings then stay in force.
    fn apply<'a>(&'a self, settings: &'a Settings) -> Pending<'a, Result<(), ListenError>>;

    /// Returns the state of the certificate of `tls-port`, if that port is open.
    fn certificate(&self) -> Option<PortCertificate>;
}

/// The certificate that `tls-port` presents on new connections.
#[derive(Clone, Copy, Debug)]
pub struct PortCertificate {
    /// When it expires, in seconds since the Unix epoch.
    pub expires_at_s: i64,
    /// Whether its files have changed, but cannot be used.
    pub is_reload_failing: bool,
}

/// Why new [`Settings`] were not applied. The node logs the details.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenError {
    /// An address cannot be listened on.
    Bind,
    /// A TLS file cannot be used.
    Tls,
}

/// The state of a node in standalone mode.
pub struct Standalone {
    settings: watch::Sender<Settings>,
    /// Serializes changes to `settings`, which may have to wait for sockets.
    changing: tokio::sync::Mutex<()>,
    ports: Arc<dyn UserPorts>,
    /// The parameters that CONFIG GET shows and CONFIG SET cannot change.
    pub(crate) read_only: BTreeMap<String, String>,
    /// The file of CONFIG REWRITE.
    pub(crate) config_file: Option<ConfigFile>,
    /// The parameters whose values come from a flag or from CONFIG SET, and so may differ from that file.
    pub(crate) overridden: Mutex<BTreeSet<&'static str>>,
    pub(crate) sentinel: sentinel::Sentinel,
    /// The eviction policy that the node was started with, if it was given one.
    policy: Option<PolicyKind>,
    /// The `notify-keyspace-events` that the node was started with, if it was given.
    notifications: Option<notifications::EventClasses>,
    /// The cluster settings that the node was started with, by name.
    cluster_settings: BTreeMap<&'static str, String>,
    /// The Redis that the node was told to follow at its start.
    replicaof: Option<RedisPrimary>,
    /// Whether it has started from an RDB file with Predis's own keys.
    restores_cutover: bool,
    /// The state of the link to the Redis that the node follows.
    pub link: Mutex<redis_primary::LinkStatus>,
    /// The TLS files of that link.
    pub link_tls: redis_primary::LinkTls,
    /// Holds the snapshots of Redis's replication while they are transferred. Their names begin with `temp-`.
    pub scratch: Arc<dyn Directory>,
    /// The state that decides when and how the keys are saved.
    pub saving: Arc<StandaloneSaving>,
}

impl Standalone {
    /// Returns the state of the certificate of `tls-port`, if that port is open.
    pub fn port_certificate(&self) -> Option<PortCertificate> {
        self.ports.certificate()
    }

    /// Creates the state of a node that starts with `config`, and writes the configured values into `tunables`. `ports` must
    /// already listen as `config` says.
    pub fn new(
        config: StandaloneConfig,
        ports: Arc<dyn UserPorts>,
        scratch: Arc<dyn Directory>,
        tunables: &Tunables,
    ) -> Standalone {
        let settings = watch::Sender::new(config.settings);
        let saving = Arc::new(StandaloneSaving::new(settings.subscribe(), config.is_loading));
        let mut standalone = Standalone {
            settings,
            changing: tokio::sync::Mutex::default(),
            ports,
            read_only: config.read_only,
            overridden: Mutex::new(
                config.config_file.iter().flat_map(|file| file.overridden.clone()).collect(),
            ),
            config_file: config.config_file,
            sentinel: sentinel::Sentinel::default(),
            policy: None,
            notifications: None,
            cluster_settings: BTreeMap::new(),
            replicaof: config.replicaof,
            restores_cutover: config.restores_cutover,
            link: Mutex::default(),
            link_tls: redis_primary::LinkTls::default(),
            scratch,
            saving,
        };
        for (name, change) in config.parameters.0 {
            match change {
                Change::Policy(policy) => standalone.policy = Some(policy),
                Change::Notify(classes) => standalone.notifications = Some(classes),
                Change::Cluster(value) => {
                    standalone
                        .cluster_settings
                        .insert(find_directive(name).map_or(name, |row| row.name), value);
                }
                Change::Tunable(change) => change.apply(tunables),
                Change::MaxMemory(bytes) => tunables.set_memory_bytes(bytes),
                Change::Incarnation(change) => tunables.remember(change),
                // Standalone mode has its own `save`.
                Change::Save(_) => {}
            }
        }
        standalone
    }

    /// Returns a receiver of the settings, which is notified when CONFIG SET changes them.
    pub fn watch_settings(&self) -> watch::Receiver<Settings> {
        self.settings.subscribe()
    }

    /// Returns the current settings. Drop the guard soon, because it blocks changes.
    pub fn settings(&self) -> watch::Ref<'_, Settings> {
        self.settings.borrow()
    }

    /// Checks that the cluster can honour the settings of the append-only log that this node was started with.
    ///
    /// # Errors
    /// The setting that it cannot honour, and the reason.
    pub fn check_startup_settings(&self, state: &ClusterState) -> Result<(), String> {
        if self.keeps_clusters_log(state) && self.cluster_settings.contains_key(APPENDONLY.name) {
            tracing::warn!(
                "ignoring `appendonly no`, because the other nodes use the log: CONFIG SET turns it off on all"
            );
        }
        if self.would_weaken_sync(state) {
            tracing::warn!(
                appendfsync = APPENDFSYNC.normalized(state),
                "keeping the cluster's appendfsync, which is stricter than this node's: CONFIG SET changes it on all"
            );
        }
        let previous_ms = NODE_TIMEOUT.normalized(state);
        if let Some(ms) = self.cluster_settings.get(NODE_TIMEOUT.name).filter(|ms| **ms != previous_ms) {
            tracing::info!(%previous_ms, %ms, "this node's configuration changes {NODE_TIMEOUT} on all nodes");
        }
        self.cluster_settings.iter().try_for_each(|(name, value)| {
            append_log::ensure_supported(state.metadata_version(), name, value)
                .map_err(|reason| format!("{name}: {reason}"))
        })
    }

    /// Logs a warning if this node's `replicaof` line has had no effect on `state`.
    pub fn warn_if_replicaof_is_ignored(&self, state: &ClusterState) {
        let followed = following::followed(state);
        let Some(line) = self.replicaof.as_ref().filter(|line| Some(*line) != followed.as_ref()) else {
            return;
        };
        let reason = match followed {
            Some(followed) => format!("the server follows {}", followed.addr()),
            None if following::is_cut_over(state) => {
                "the server was cut over from Redis, and has its own keys".to_owned()
            }
            None => "one node's configuration must not replace the keys of a running server".to_owned(),
        };
        tracing::warn!(
            "ignoring `replicaof {line}`, because {reason}: remove the line. The command REPLICAOF still works"
        );
    }

    /// Returns true if this node was started with a weaker `appendfsync` than the other nodes' clients rely on.
    fn would_weaken_sync(&self, state: &ClusterState) -> bool {
        let strength = |policy: &str| ["no", "everysec", "always"].iter().position(|known| *known == policy);
        let given = self.cluster_settings.get(APPENDFSYNC.name);
        state.nodes().len() > 1
            && given.is_some_and(|given| strength(given) < strength(&APPENDFSYNC.normalized(state)))
    }

    /// Returns true if the cluster's log stays on although this node was not started with `appendonly yes`. Turning it off
    /// deletes it, which neither a forgotten flag nor a stock `redis.conf` on a further node should do.
    fn keeps_clusters_log(&self, state: &ClusterState) -> bool {
        let given = self.cluster_settings.get(APPENDONLY.name);
        append_log::is_enabled(state) && given.is_none_or(|value| value == "no" && state.nodes().len() > 1)
    }

    /// Returns the next change that gives the cluster the eviction policy, the settings of the append-only log,
    /// `replicaof` and the notifications that this node was started with, or `None` if it has them.
    ///
    /// If the node was not given one of them, it keeps the cluster's value, so that `--join` alone changes nothing. Only the
    /// sole member of a cluster returns to Redis's default, as a restarted Redis does. `is_bootstrapping` says that this start
    /// has created the cluster, which other nodes may have joined already.
    pub fn next_startup_action(&self, state: &ClusterState, is_bootstrapping: bool) -> Option<Action> {
        let tenant = TenantId::default();
        let is_alone = state.nodes().len() == 1;
        let current = &state.tenants().get(&tenant)?.settings;
        let policy = self.policy.or(is_alone.then_some(PolicyKind::Noeviction));
        if let Some(policy) = policy.filter(|policy| current.policy.parse() != Ok(*policy)) {
            let settings = TenantSettings { policy: policy.name().to_owned(), ..current.clone() };
            return Some(Action::UpdateTenant { tenant, settings, expect: Some(current.clone()) });
        }
        if self.restores_cutover
            && let Some(action) = following::action_to_restore_cutover(state)
        {
            return Some(action);
        }
        // As in Redis, the configuration of a replica never affects the keys of its primary.
        if (is_alone || is_bootstrapping)
            && let Some(action) = following::action_at_start(state, self.replicaof.as_ref())
        {
            return Some(action);
        }
        // An RDB file is always whole, and a sole member loads one unless it has only its log.
        if is_alone
            && (self.saving.is_importing_at_start() || !append_log::is_enabled(state))
            && let Some(action) = following::action_to_end_load(state)
        {
            return Some(action);
        }
        let keeps_log = self.keeps_clusters_log(state);
        // If `appendonly no` is ignored, so are the other directives of the log.
        let is_ignored = keeps_log && self.cluster_settings.contains_key(APPENDONLY.name);
        for parameter in
            cluster_parameters().into_iter().filter(|row| !is_ignored || row.id == NODE_TIMEOUT.id)
        {
            if parameter.name == APPENDFSYNC.name && self.would_weaken_sync(state) {
                continue;
            }
            let given = self.cluster_settings.get(parameter.name).cloned();
            let value = given.or_else(|| (is_alone && !keeps_log).then(|| parameter.normalized_default()));
            if let Some(action) = value.and_then(|value| parameter.action_to_set(state, &value)) {
                return Some(action);
            }
        }
        let classes = self.notifications.clone().or(is_alone.then(Default::default))?;
        let key = notifications::setting_name(tenant);
        let value = Some(classes.text()).filter(|text| !text.is_empty());
        (state.config().get(&key) != value.as_ref()).then_some(Action::SetConfig {
            key,
            value,
            expect: Expect::Any,
        })
    }

    /// Changes the settings with `change`, and reopens the listening sockets if `is_listening_affected`.
    ///
    /// # Errors
    /// As [`UserPorts::apply`]. Nothing is changed then.
    pub(crate) async fn update_settings(
        &self,
        is_listening_affected: bool,
        change: impl FnOnce(&mut Settings),
    ) -> Result<(), ListenError> {
        let _changing = self.changing.lock().await;
        let mut settings = self.settings().clone();
        change(&mut settings);
        if is_listening_affected {
            self.ports.apply(&settings).await?;
        }
        self.settings.send_replace(settings);
        Ok(())
    }

    /// Applies `databases` to the server of a new incarnation.
    pub(crate) fn apply_databases(&self, server: &Server) {
        let databases = self.settings().databases;
        server.context.engine.partitions.tuning.databases.store(databases.into(), Relaxed);
    }
}
