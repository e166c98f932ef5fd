//! CONFIG GET, SET and RESETSTAT.
//!
//! CONFIG SET parses all of its values before it changes any. A cluster-wide parameter is changed through the cluster
//! metadata, and the reply is sent once the change is committed and applied on this node. In standalone mode the nodes
//! stand for one server, so the other parameters are sent to all of them, except those that describe a node's sockets.

use super::parameters::{self, Change, IMMUTABLE};
use super::{Request, is_keyword};
use crate::Server;
use crate::access::NoPermission;
use crate::cluster::cluster_bus::{self, bus_message};
use crate::commands::glob;
use crate::error::{Error, quoted};
use crate::pubsub::notifications;
use crate::standalone::{ListenError, Settings, Standalone};
use bytes::Bytes;
use predis_acl::{Definition, Denied};
use predis_meta::{Action, DEFAULT_USER, Expect};
use predis_persistence::{append_log, saving};
use predis_proto::replica::Topic;
use predis_resp::{CommandId, Reply};
use predis_rollout::Labels;
use predis_settings::{
    ALL, Access, BIND, PROTECTED_PATHS, REQUIREPASS, SAVE, Scope, Setting, Type, cluster_parameters,
    find_directive, find_parameter, find_standalone,
};
use predis_types::{TenantId, lock};
use std::collections::BTreeMap;

/// One validated `name value` pair of CONFIG SET.
struct Assignment {
    name: &'static str,
    value: Bytes,
    target: Target,
}

/// What an [`Assignment`] changes.
enum Target {
    /// A parameter that exists in every mode.
    Parameter(Change),
    /// A setting of standalone mode.
    Directive(&'static Setting),
}

impl Assignment {
    fn change(&self) -> Option<&Change> {
        match &self.target {
            Target::Parameter(change) => Some(change),
            Target::Directive(_) => None,
        }
    }

    /// Returns true if the value belongs to the client's tenant in the cluster metadata, whatever the mode.
    fn is_tenant_setting(&self) -> bool {
        matches!(self.change(), Some(Change::Policy(_) | Change::Notify(_)))
    }

    /// Returns the normalized value, if this is one of the [`cluster_parameters`].
    fn cluster_value(&self) -> Option<&str> {
        match self.change() {
            Some(Change::Cluster(value)) => Some(value.as_str()),
            _ => None,
        }
    }

    fn affects_sockets(&self) -> bool {
        matches!(self.target, Target::Directive(directive) if directive.scope == Scope::Sockets)
    }
}

/// Executes CONFIG GET, SET or RESETSTAT.
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    match request.spec.id {
        CommandId::ConfigGet => Ok(get(request)),
        CommandId::ConfigSet => set(request).await,
        CommandId::ConfigResetstat => {
            if request.has_cluster_scope() {
                // The server's statistics cover all tenants.
                request.server.stats.reset();
                request.server.client_limits.reset_counts();
            }
            request.server.context.engine.memory.reset_counters(request.session.tenant());
            super::info::reset_on_primary(request).await?;
            Ok(Reply::ok())
        }
        _ => Err(Error::Unsupported(request.spec.name)),
    }
}

/// Executes `CONFIG GET pattern [pattern ...]`.
fn get(request: &Request<'_>) -> Reply {
    let patterns: Vec<_> = request.args[2..].iter().map(|pattern| glob::Pattern::new(pattern)).collect();
    let is_requested = |name: &str| patterns.iter().any(|pattern| pattern.matches(name));
    // A later entry replaces an earlier one of the same name.
    let mut values = BTreeMap::<&str, Bytes>::new();
    for (name, setting) in predis_settings::parameters().filter(|(name, _)| is_requested(name)) {
        values.insert(name, parameters::current_value(request, setting).into());
    }
    if let Some(standalone) = &request.server.context.standalone {
        for (name, value) in standalone.read_only.iter().filter(|(name, _)| is_requested(name)) {
            values.insert(name, value.clone().into());
        }
        let settings = standalone.settings();
        for setting in
            ALL.iter().filter(|setting| setting.kind != Type::Secret || may_access_password(request))
        {
            let names = setting.names().filter(|name| is_requested(name));
            values.extend(names.filter_map(|name| Some((name, settings.get(setting)?))));
        }
    }
    let entry = |(name, value): (&str, Bytes)| (Reply::bulk(name.to_owned()), Reply::Bulk(value));
    Reply::Map(values.into_iter().map(entry).collect())
}

/// Returns true if the client may read passwords and set `requirepass`. That password grants every command on the default tenant, so a
/// user with fewer permissions must not get it.
fn may_access_password(request: &Request<'_>) -> bool {
    request.is_admin() && request.has_cluster_scope()
}

/// Removes `requirepass` on all nodes, after an ACL command has taken that password from the default user.
pub(super) async fn clear_requirepass(request: &Request<'_>) -> Result<(), Error> {
    let cleared =
        [Assignment { name: REQUIREPASS.name, value: Bytes::new(), target: Target::Directive(REQUIREPASS) }];
    request.server.assign_locally(&cleared).await?;
    send_to_peers(request, &cleared).await
}

/// Replaces the passwords that ACL rules have given the default user by a new `requirepass`, as Redis does.
async fn replace_default_passwords(request: &Request<'_>, password: &Bytes) -> Result<(), Error> {
    let state = request.server.context.meta.published().state;
    if Definition::of_default_user(state.users().get(DEFAULT_USER), None).nopass {
        return Ok(());
    }
    // The password is stored too, because the default user would otherwise have none once the nodes have restarted.
    let rule = if password.is_empty() { "nopass".into() } else { [b">", &password[..]].concat().into() };
    request.set_user(DEFAULT_USER, &["resetpass".into(), rule], None).await
}

/// Executes `CONFIG SET name value [name value ...]`.
async fn set(request: &Request<'_>) -> Result<Reply, Error> {
    let server = request.server;
    let is_standalone = server.context.is_standalone();
    let current_value = |setting: &Setting| Some(parameters::current_value(request, setting));
    let assignments = parse_assignments(server, &request.args[2..], current_value)?;
    // A tenant's operator may choose the tenant's eviction policy and notifications. Everything else, including the
    // tenant's memory limit, affects other tenants.
    if !assignments.iter().all(Assignment::is_tenant_setting) {
        request.require_cluster_scope()?;
    }
    if assignments.iter().any(|assignment| assignment.name == REQUIREPASS.name)
        && !may_access_password(request)
    {
        let denied = Denied::Command("config|set requirepass");
        return Err(Error::NoPermission(Box::new(NoPermission { user: request.session.user(), denied })));
    }
    let level = server.context.meta.published().state.metadata_version();
    for assignment in &assignments {
        let Some(value) = assignment.cluster_value() else { continue };
        let name = assignment.name;
        append_log::ensure_supported(level, name, value)
            .map_err(|reason| Error::InvalidParameter { name, reason })?;
    }

    let (for_sockets, assignments): (Vec<_>, Vec<_>) =
        assignments.into_iter().partition(Assignment::affects_sockets);
    // Opening a socket fails more often than anything else here, so it comes first.
    server.assign_locally(&for_sockets).await?;
    if !for_sockets.is_empty() {
        announce_client_address(request).await;
    }
    let changes: Vec<&Change> = assignments.iter().filter_map(Assignment::change).collect();
    let is_in_tenant = |change: &&Change| match change {
        Change::Policy(_) => true,
        Change::MaxMemory(_) => !is_standalone,
        _ => false,
    };
    let in_tenant: Vec<&Change> = changes.iter().copied().filter(is_in_tenant).collect();
    update_tenant(request, &in_tenant).await?;
    update_cluster_parameters(request, &assignments).await?;
    for change in changes {
        match change {
            Change::Notify(classes) => {
                update_cluster_setting(request, notifications::setting_name(request.session.tenant()), |_| {
                    Some(classes.text()).filter(|text| !text.is_empty())
                })
                .await?
            }
            // `save ""` removes the period, but keeps `no` or `stop`, which say whether a node saves at shutdown.
            Change::Save(seconds) => {
                update_cluster_setting(request, SAVE.name.to_owned(), |old| {
                    seconds
                        .map(|seconds| seconds.to_string())
                        .or(old.filter(|old| old.parse::<u64>().is_err()))
                })
                .await?
            }
            _ => {}
        }
    }

    let for_nodes: Vec<Assignment> = assignments
        .into_iter()
        .filter(|assignment| !assignment.is_tenant_setting() && assignment.cluster_value().is_none())
        .collect();
    server.assign_locally(&for_nodes).await?;
    if is_standalone && !for_nodes.is_empty() {
        send_to_peers(request, &for_nodes).await?;
    }
    if let Some(assignment) = for_nodes.iter().find(|assignment| assignment.name == REQUIREPASS.name) {
        replace_default_passwords(request, &assignment.value).await?;
    }
    Ok(Reply::ok())
}

/// Tells the other members where Sentinel clients reach this node now. After a failure, they learn it at its next start.
async fn announce_client_address(request: &Request<'_>) {
    let context = &request.server.context;
    let proposal = request.propose(|state| {
        let client_address = (context.standalone.as_ref().zip(state.node(context.node())))
            .map(|(standalone, member)| standalone.client_address(&member.addrs.grpc));
        Ok(Labels { client_address, ..Labels::of(state, context.node()) }.announce(state, context.node()))
    });
    if let Err(error) = proposal.await {
        tracing::warn!(%error, "the other members keep giving Sentinel clients this node's previous address");
    }
}

/// Applies assignments on all other nodes that are up. It waits for every region, because nothing would repair a lost
/// assignment, which may be a new password.
async fn send_to_peers(request: &Request<'_>, assignments: &[Assignment]) -> Result<(), Error> {
    let args: Vec<Bytes> = assignments
        .iter()
        .flat_map(|assignment| [assignment.name.into(), assignment.value.clone()])
        .collect();
    let message = bus_message(TenantId::default(), Topic::Configure, &args);
    let replies = request.server.context.channels.bus.query(&message, cluster_bus::Scope::Cluster).await;
    if request.server.all_peers_replied(&replies, cluster_bus::Scope::Cluster)
        && replies.iter().all(|reply| reply.counts == [1])
    {
        return Ok(());
    }
    Err(request.failure(&"this node was changed, but another one did not reply, has an older release, or is not in standalone mode"))
}

impl Server {
    /// Applies the `name value` pairs of a CONFIG SET that another node received. Returns true if they were applied.
    pub(crate) async fn configure_for_peer(&self, pairs: &[Bytes]) -> bool {
        match parse_assignments(self, pairs, |_| None) {
            Ok(assignments) if self.context.is_standalone() => {
                self.assign_locally(&assignments).await.is_ok()
            }
            _ => false,
        }
    }

    /// Applies assignments to this node. Those that belong in the cluster metadata are skipped.
    async fn assign_locally(&self, assignments: &[Assignment]) -> Result<(), Error> {
        self.update_settings(assignments).await?;
        if let Some(standalone) = &self.context.standalone {
            let rows = assignments.iter().filter_map(|assignment| find_directive(assignment.name));
            lock(&standalone.overridden).extend(rows.map(|row| row.name));
        }
        let tunables = &self.context.tunables;
        for change in assignments.iter().filter_map(Assignment::change) {
            match *change {
                Change::MaxMemory(bytes) if self.context.is_standalone() => tunables.set_memory_bytes(bytes),
                Change::Tunable(change) => change.apply(tunables),
                Change::Incarnation(change) => {
                    change.apply(&self.context);
                    tunables.remember(change);
                }
                // These are in the cluster metadata.
                Change::MaxMemory(_)
                | Change::Policy(_)
                | Change::Notify(_)
                | Change::Save(_)
                | Change::Cluster(_) => {}
            }
        }
        Ok(())
    }

    /// Applies those of `assignments` that are settings of standalone mode, either all of them or none.
    async fn update_settings(&self, assignments: &[Assignment]) -> Result<(), Error> {
        let assignments: Vec<&Assignment> =
            assignments.iter().filter(|assignment| assignment.change().is_none()).collect();
        let (Some(standalone), Some(first)) = (&self.context.standalone, assignments.first()) else {
            return Ok(());
        };
        let change = |settings: &mut Settings| {
            for assignment in &assignments {
                if let Target::Directive(directive) = assignment.target {
                    settings.set(directive, &assignment.value).expect("the value has been validated");
                }
            }
        };
        let affects_sockets = assignments.iter().any(|assignment| assignment.affects_sockets());
        standalone.update_settings(affects_sockets, change).await.map_err(|error| {
            let reason = match error {
                ListenError::Tls => "Unable to update TLS configuration. Check server logs.",
                ListenError::Bind if first.name == BIND.name => "Failed to bind to specified addresses.",
                ListenError::Bind => "Unable to listen on this port. Check server logs.",
            };
            Error::InvalidParameter { name: first.name, reason: reason.to_owned() }
        })?;
        saving::update_write_gate(&self.storage);
        self.enforce_min_replicas();
        if assignments.iter().any(|assignment| assignment.name == REQUIREPASS.name) {
            // Whether this node has a password decides which credentials it forwards with.
            self.clients.all().iter().for_each(|client| client.set_upstream(None));
        }
        Ok(())
    }
}

/// Parses and validates the `name value` pairs of CONFIG SET. `current_value` returns the value of a read-only parameter.
fn parse_assignments(
    server: &Server,
    pairs: &[Bytes],
    current_value: impl Fn(&Setting) -> Option<String>,
) -> Result<Vec<Assignment>, Error> {
    let standalone = server.context.standalone.as_deref();
    let mut assignments: Vec<Assignment> = Vec::new();
    for pair in pairs.chunks(2) {
        let [name, value] = pair else { return Err(Error::Syntax) };
        let (name, target) = if let Some(directive) = standalone.and(find_standalone(name)) {
            (directive.name, parse_directive(directive, value))
        } else if let Some(error) = standalone.and_then(|standalone| read_only_error(standalone, name)) {
            return Err(error);
        } else {
            let (name, setting) =
                find_parameter(name).ok_or_else(|| Error::UnknownParameter(quoted(name)))?;
            // Setting a read-only parameter to its current value succeeds.
            if setting.config == Some(Access::ReadOnly)
                && current_value(setting).is_some_and(|current| is_keyword(value, &current))
            {
                continue;
            }
            (name, parameters::parse(setting, value).map(Target::Parameter))
        };
        let invalid = |reason: String| Error::InvalidParameter { name, reason };
        if assignments.iter().any(|earlier| earlier.name == name) {
            return Err(invalid("duplicate parameter".to_owned()));
        }
        assignments.push(Assignment { name, value: value.clone(), target: target.map_err(invalid)? });
    }
    Ok(assignments)
}

fn parse_directive(directive: &'static Setting, value: &[u8]) -> Result<Target, String> {
    if directive.standalone == Some(Access::ReadOnly) {
        return Err(IMMUTABLE.to_owned());
    }
    Settings::default().set(directive, value).map(|()| Target::Directive(directive))
}

/// Returns the error for setting `name`, if it is one of the read-only parameters that the node was started with.
fn read_only_error(standalone: &Standalone, name: &Bytes) -> Option<Error> {
    let name = standalone.read_only.keys().find(|known| is_keyword(name, known))?;
    let reason = if PROTECTED_PATHS.names().any(|protected| protected == name.as_str()) {
        "can't set protected config"
    } else {
        IMMUTABLE
    };
    Some(Error::Raw(format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}")))
}

/// Commits changes to the tenant's memory limit and eviction policy, if there are any, as one proposal.
async fn update_tenant(request: &Request<'_>, changes: &[&Change]) -> Result<(), Error> {
    if changes.is_empty() {
        return Ok(());
    }
    let tenant = request.session.tenant();
    let proposal = request.propose(|state| {
        let current = state.tenants().get(&tenant).ok_or(Error::NotAuthenticated)?.settings.clone();
        let mut settings = current.clone();
        for change in changes {
            match change {
                Change::MaxMemory(bytes) => settings.memory_bytes = *bytes,
                Change::Policy(kind) => settings.policy = kind.name().to_owned(),
                _ => {}
            }
        }
        Ok(Some(Action::UpdateTenant { tenant, settings, expect: Some(current) }))
    });
    proposal.await.map(drop)
}

/// Commits those of `assignments` that are [`cluster_parameters`], in the registry's order.
async fn update_cluster_parameters(request: &Request<'_>, assignments: &[Assignment]) -> Result<(), Error> {
    for parameter in cluster_parameters() {
        let assignment =
            assignments.iter().find(|assignment| parameter.names().any(|name| name == assignment.name));
        let Some(value) = assignment.and_then(Assignment::cluster_value) else { continue };
        request.propose(|state| Ok(parameter.action_to_set(state, value))).await?;
    }
    Ok(())
}

/// Sets the cluster setting `key` to the result of `new_value`, which receives the current value. `None` stands for an
/// unset value. Nothing is proposed if the value stays the same.
async fn update_cluster_setting(
    request: &Request<'_>,
    key: String,
    new_value: impl Fn(Option<String>) -> Option<String> + Sync,
) -> Result<(), Error> {
    let proposal = request.propose(|state| {
        let old = state.config().get(&key);
        Ok(Some(new_value(old.cloned()))
            .filter(|value| value.as_ref() != old)
            .map(|value| Action::SetConfig { key: key.clone(), value, expect: Expect::Any }))
    });
    proposal.await.map(drop)
}
