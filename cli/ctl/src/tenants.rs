//! `predis ctl tenants`: manages tenants and their quotas.

use super::{
    answer::Answer,
    session::Session,
    table,
    words::{policy, word},
};
use clap::{Args, Subcommand};
use predis_cli_common::failure::Failure;
use predis_proto::admin::{
    CreateTenantRequest, ListTenantsRequest, RemoveTenantRequest, Tenant, UpdateTenantRequest,
    tenants_client::TenantsClient,
};
use predis_types::parse_size;
use serde_json::{Value, json};

/// Manage tenants: separate key namespaces, each with its own settings and quotas.
#[derive(Debug, Subcommand)]
pub(crate) enum TenantsCommand {
    /// List the tenants. A user outside the default tenant sees only their own.
    List,
    /// Create a tenant.
    #[command(after_help = crate::examples::TENANTS_CREATE)]
    Create(CreateArgs),
    /// Change a tenant's settings or quotas.
    #[command(after_help = crate::examples::TENANTS_UPDATE)]
    Update(UpdateArgs),
    /// Remove a tenant and delete its keys. The tenant must have no users.
    Remove {
        /// The tenant's name.
        name: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// The tenant's name: 1 to 64 letters, digits, dots, underscores or hyphens.
    name: String,
    /// spread (over all partitions) or colocated (in one, so multi-key commands work on any keys). Cannot be changed later.
    #[arg(long, default_value = "spread", value_parser = word)]
    placement: String,
    /// The eviction policy, such as s3fifo or lru. Redis names such as allkeys-lru work too [default: the default tenant's].
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true, value_parser = policy)]
    policy: String,
    /// When writes are acknowledged: async (once the primary has them) or quorum (once every in-sync replica does).
    #[arg(long, default_value = "async", value_parser = word)]
    ack: String,
    /// What learned eviction optimizes: origin-time (the time that misses cost) or hits [default: origin-time].
    #[arg(long, default_value = "", hide_default_value = true, value_parser = word)]
    objective: String,
    /// Whether commands and scripts may cross slots at the proxy endpoint: on or off [default: on].
    #[arg(long, value_name = "on|off", default_value = "", hide_default_value = true, value_parser = word)]
    cross_slot: String,
    #[command(flatten)]
    quotas: QuotaArgs,
}

#[derive(Debug, Args)]
pub(crate) struct UpdateArgs {
    /// The tenant's name.
    name: String,
    /// The eviction policy, such as s3fifo or lru. Redis names such as allkeys-lru work too.
    #[arg(
        long,
        value_name = "NAME",
        value_parser = policy,
        required_unless_present_any = ["ack", "objective", "cross_slot", "memory", "max_ops", "max_connections"]
    )]
    policy: Option<String>,
    /// When writes are acknowledged: async (once the primary has them) or quorum (once every in-sync replica does).
    #[arg(long, value_parser = word)]
    ack: Option<String>,
    /// What learned eviction optimizes: origin-time (the time that misses cost) or hits.
    #[arg(long, value_parser = word)]
    objective: Option<String>,
    /// Whether commands and scripts may cross slots at the proxy endpoint: on or off.
    #[arg(long, value_name = "on|off", value_parser = word)]
    cross_slot: Option<String>,
    #[command(flatten)]
    quotas: QuotaArgs,
}

/// A tenant's per-node quotas. `none` means no limit.
#[derive(Debug, Args)]
struct QuotaArgs {
    /// The memory budget on each node, such as 512mb or 8gb, or none.
    #[arg(long, value_name = "SIZE", value_parser = memory)]
    memory: Option<u64>,
    /// The maximum number of commands per second on each node, or none.
    #[arg(long, value_name = "N", value_parser = quota)]
    max_ops: Option<u64>,
    /// The maximum number of connections on each node, or none.
    #[arg(long, value_name = "N", value_parser = quota)]
    max_connections: Option<u64>,
}

/// Parses a size. `none` becomes 0, which means no limit in the API.
fn memory(text: &str) -> Result<u64, String> {
    if text == "none" { Ok(0) } else { parse_size(text) }
}

fn quota(text: &str) -> Result<u64, String> {
    match text.parse() {
        _ if text == "none" => Ok(0),
        Ok(limit) if limit > 0 => Ok(limit),
        _ => Err(format!("must be a whole number above 0, or none, got {text:?}")),
    }
}

/// Runs a `tenants` subcommand.
pub(crate) async fn run(session: &Session, command: &TenantsCommand) -> Result<Answer, Failure> {
    let mut client = TenantsClient::new(session.channel.clone());
    let refused = |status| session.failure(&status);
    if let Some(flag) = flag_for_newer_release(command) {
        // A node of an older release would ignore the field, and report success.
        let tenants = client.list(ListTenantsRequest {}).await.map_err(refused)?.into_inner().tenants;
        if tenants.iter().any(|tenant| tenant.objective.is_empty()) {
            return Err(Failure::failed(anyhow::anyhow!(
                "{flag} needs a newer release: upgrade all nodes first"
            )));
        }
    }
    match command {
        TenantsCommand::List => {
            let tenants = client.list(ListTenantsRequest {}).await.map_err(refused)?.into_inner().tenants;
            Ok(Answer::new(
                table(&tenants),
                json!({ "tenants": tenants.iter().map(json).collect::<Vec<_>>() }),
            ))
        }
        TenantsCommand::Create(args) => {
            let limit = |quota: Option<u64>| quota.filter(|limit| *limit > 0);
            let request = CreateTenantRequest {
                name: args.name.clone(),
                placement: args.placement.clone(),
                policy: args.policy.clone(),
                ack: args.ack.clone(),
                objective: args.objective.clone(),
                cross_slot: args.cross_slot.clone(),
                memory_bytes: limit(args.quotas.memory),
                max_ops_per_second: limit(args.quotas.max_ops),
                max_connections: limit(args.quotas.max_connections),
            };
            let id = client.create(request).await.map_err(refused)?.into_inner().id;
            let name = &args.name;
            Ok(Answer::new(format!("tenant {name} created, id {id}"), json!({ "tenant": name, "id": id })))
        }
        TenantsCommand::Update(args) => {
            let request = UpdateTenantRequest {
                name: args.name.clone(),
                policy: args.policy.clone(),
                ack: args.ack.clone(),
                objective: args.objective.clone(),
                cross_slot: args.cross_slot.clone(),
                memory_bytes: args.quotas.memory,
                max_ops_per_second: args.quotas.max_ops,
                max_connections: args.quotas.max_connections,
            };
            client.update(request).await.map_err(refused)?;
            Ok(Answer::new(format!("tenant {} updated", args.name), json!({ "tenant": args.name })))
        }
        TenantsCommand::Remove { name } => {
            client.remove(RemoveTenantRequest { name: name.clone() }).await.map_err(refused)?;
            Ok(Answer::new(format!("tenant {name} removed"), json!({ "tenant": name })))
        }
    }
}

/// Returns the flag with which a command chooses a setting that older releases do not have.
fn flag_for_newer_release(command: &TenantsCommand) -> Option<&'static str> {
    let settings = match command {
        TenantsCommand::Create(args) => (Some(args.objective.as_str()), Some(args.cross_slot.as_str())),
        TenantsCommand::Update(args) => (args.objective.as_deref(), args.cross_slot.as_deref()),
        TenantsCommand::List | TenantsCommand::Remove { .. } => return None,
    };
    match settings {
        (Some("hits"), _) => Some("--objective"),
        (_, Some("off")) => Some("--cross-slot"),
        _ => None,
    }
}

fn table(tenants: &[Tenant]) -> String {
    let head =
        ["ID", "NAME", "PLACEMENT", "ACK", "POLICY", "MEMORY", "OPS/S", "CONNECTIONS", "USERS", "OBJECTIVE"];
    let row = |tenant: &Tenant| {
        vec![
            tenant.id.to_string(),
            tenant.name.clone(),
            tenant.placement.clone(),
            tenant.ack.clone(),
            tenant.policy.clone(),
            table::limit(tenant.memory_bytes),
            table::limit(tenant.max_ops_per_second),
            table::limit(tenant.max_connections),
            tenant.users.to_string(),
            objective(tenant).to_owned(),
        ]
    };
    table::render(&head, &tenants.iter().map(row).collect::<Vec<_>>())
}

/// Returns a tenant's objective. A release that reports none optimizes hits.
fn objective(tenant: &Tenant) -> &str {
    if tenant.objective.is_empty() { "hits" } else { &tenant.objective }
}

/// Returns a tenant as JSON. An absent limit is null.
pub(crate) fn json(tenant: &Tenant) -> Value {
    json!({
        "id": tenant.id, "name": tenant.name, "placement": tenant.placement, "ack": tenant.ack,
        "policy": tenant.policy, "memory_bytes": tenant.memory_bytes,
        "max_ops_per_second": tenant.max_ops_per_second, "max_connections": tenant.max_connections,
        "created_at_ms": tenant.created_at_ms, "users": tenant.users, "full_cache": tenant.full_cache,
        "objective": objective(tenant), "cross_slot": if tenant.cross_slot == "on" { "on" } else { "off" },
    })
}
