//! Plans a request: checks it, and decides which part of the node executes it.
//!
//! ```text
//! arguments -> command -> arity -> authentication -> permission -> keys -> slot        the engine executes it
//!                 |         |            |               |           '---- no keys --> the node executes it
//!                 '---------'------------'---------------'---- rejected with Redis's error
//! ```
//! Whether this node serves the slot is not checked here. The engine does that under the partition's lock.

use crate::{
    access::NoPermission,
    clients::session::{ListenerKind, Session},
    error::Error,
};
use predis_access::Identity;
use predis_resp::{CommandId, CommandSpec, Flag, command_named, lookup};
use predis_router::route_keys;
use predis_shard::{Shard, ensure_patterns_in_slot};
use predis_types::{Slot, key_slot};

/// How a request is to be executed.
#[derive(Debug)]
pub(crate) enum Plan {
    /// A plain command on the keys of one slot, which can be part of a batch.
    Keys(&'static CommandSpec, Slot),
    /// A command that runs on a partition and may have to wait first, because it blocks or runs a script. It may have no keys.
    /// A batch takes only the scripts among these that have keys and are cached.
    Unbatched(&'static CommandSpec, Option<Slot>),
    /// A command that this node executes without locking a particular partition, such as PING, INFO or DBSIZE.
    Node(&'static CommandSpec),
    /// A command that the proxy splits across several nodes, such as MGET.
    FanOut(&'static CommandSpec),
    /// A command or a script whose keys are in several slots, and which the proxy executes under locks.
    AcrossSlots(&'static CommandSpec),
    /// MULTI, which needs no owned arguments and never waits.
    Multi(&'static CommandSpec),
    /// EXEC, WATCH or a related command.
    Transaction(&'static CommandSpec),
    /// A request that is not executed.
    Rejected {
        /// The command, if the request named a known one.
        spec: Option<&'static CommandSpec>,
        /// The error that the client gets.
        error: Error,
    },
    /// The start of an HTTP request. A web page can make a browser send one here, with commands in its body, so the connection
    /// is closed before anything else runs.
    Http,
}

impl Plan {
    /// Returns true if a preceding CLIENT CACHING still applies after this command. As in Redis, it outlasts CLIENT subcommands,
    /// and after MULTI it applies to the whole transaction.
    pub(crate) fn keeps_caching_override(&self) -> bool {
        match self {
            Plan::Node(spec) | Plan::Rejected { spec: Some(spec), .. } => spec.name.starts_with("client"),
            Plan::Multi(_) => true,
            _ => false,
        }
    }
}

/// Plans a request for a batch. Returns its command and slot if it is a plain command on keys or a script with keys, and
/// otherwise the plan that [`plan`] makes.
#[inline(always)]
pub(crate) fn plan_on_keys(
    listener: ListenerKind,
    identity: Option<&Identity>,
    args: &[&[u8]],
) -> Result<(&'static CommandSpec, Slot), Box<Plan>> {
    if let Some(planned) = plan_single_key(identity, args) {
        return Ok(planned);
    }
    match plan(listener, identity, args) {
        Plan::Keys(spec, slot) => Ok((spec, slot)),
        Plan::Unbatched(spec, Some(slot)) if spec.runs_script() => Ok((spec, slot)),
        other => Err(Box::new(other)),
    }
}

/// The fast path for the most common request: a permitted, non-blocking command on one key. `None` only means that [`plan`] has to
/// decide. A test checks that the two agree.
#[inline(always)]
fn plan_single_key(identity: Option<&Identity>, args: &[&[u8]]) -> Option<(&'static CommandSpec, Slot)> {
    let [name, key, ..] = args else { return None };
    let spec = command_named(name)?;
    let is_plain = spec.has_one_key()
        && !spec.flags.contains(Flag::Blocking)
        && spec.check_arity(args.len()).is_ok()
        && identity?.request_permissions.allows(spec, args)
        && Shard::executes(spec.id);
    is_plain.then(|| (spec, key_slot(key)))
}

/// Plans any request. `identity` is `None` if the client has not authenticated, and `args` must not be empty.
pub(crate) fn plan<A: AsRef<[u8]>>(listener: ListenerKind, identity: Option<&Identity>, args: &[A]) -> Plan {
    let spec = match lookup(args) {
        Ok(spec) => spec,
        Err(_) if is_http(args[0].as_ref()) => return Plan::Http,
        Err(error) => return Plan::Rejected { spec: None, error: error.into() },
    };
    let may_block = || {
        spec.flags.contains(Flag::Blocking) && spec.timeout_of(args).is_ok_and(|timeout| timeout.is_some())
    };
    let is_colocated = identity.is_some_and(|identity| identity.tenant_state.colocated.is_some());
    let may_cross_slots = || {
        listener == ListenerKind::Proxy
            && identity.is_some_and(|identity| identity.tenant_state.may_cross_slots())
    };
    match check_and_route(identity, spec, args) {
        Ok(Some(_))
            if matches!(spec.id, CommandId::Sort | CommandId::SortRo)
                && may_cross_slots()
                && has_patterns_beyond_slot(spec, args) =>
        {
            Plan::AcrossSlots(spec)
        }
        Ok(slot) if spec.runs_script() || may_block() => Plan::Unbatched(spec, slot),
        Ok(Some(slot)) if Shard::executes(spec.id) => Plan::Keys(spec, slot),
        // The command needs keys but names none, so its arguments are wrong. Any shard can produce the exact error.
        Ok(None) if Shard::executes(spec.id) => Plan::Unbatched(spec, None),
        Ok(None) if spec.id == CommandId::Swapdb && is_colocated => Plan::Unbatched(spec, None),
        // Messages reach every node, so sharded channels of different slots may be combined.
        Err(Error::CrossSlot(_)) if spec.flags.contains(Flag::Pubsub) => Plan::Node(spec),
        Ok(_) if spec.id == CommandId::Multi => Plan::Multi(spec),
        Ok(_) if is_transaction_control(spec.id) => Plan::Transaction(spec),
        // Whether the tenant may watch keys of several slots is decided when WATCH is executed.
        Err(Error::CrossSlot(_)) if listener == ListenerKind::Proxy && spec.id == CommandId::Watch => {
            Plan::Transaction(spec)
        }
        Ok(None) | Err(Error::CrossSlot(_))
            if listener == ListenerKind::Proxy && spec.is_splittable(args) =>
        {
            Plan::FanOut(spec)
        }
        Ok(_) => Plan::Node(spec),
        Err(Error::CrossSlot(_)) if may_cross_slots() && spec.id == CommandId::Migrate => Plan::Node(spec),
        Err(Error::CrossSlot(_)) if may_cross_slots() && (spec.runs_script() || Shard::executes(spec.id)) => {
            Plan::AcrossSlots(spec)
        }
        // Redis reports a malformed EXEC as EXECABORT.
        Err(Error::Arity(error)) if spec.id == CommandId::Exec => {
            let message = error.to_string();
            let error = Error::Aborted(message.strip_prefix("ERR ").unwrap_or(&message).to_owned());
            Plan::Rejected { spec: Some(spec), error }
        }
        Err(Error::NoPermission(error)) if spec.id == CommandId::Exec => {
            Plan::Rejected { spec: Some(spec), error: Error::ExecDenied(error) }
        }
        Err(error) => Plan::Rejected { spec: Some(spec), error },
    }
}

/// Checks a command's arity and the client's permission, and returns the slot of the command's keys if it has any.
fn check_and_route<A: AsRef<[u8]>>(
    identity: Option<&Identity>,
    spec: &'static CommandSpec,
    args: &[A],
) -> Result<Option<Slot>, Error> {
    spec.check_arity(args.len())?;
    let Some(identity) = identity else {
        return if spec.flags.contains(Flag::NoAuth) { Ok(None) } else { Err(Error::NotAuthenticated) };
    };
    authorize(identity, spec, args).map_err(Error::NoPermission)?;
    let mut slots = spec.keys_of(args).map(|index| key_slot(args[index].as_ref()));
    // A colocated tenant has all keys in one partition, so a command may combine any of them.
    if identity.tenant_state.colocated.is_some() { Ok(slots.next()) } else { Ok(route_keys(slots)?) }
}

/// Checks that a client may send a command, whose arity must be valid.
#[inline]
pub(crate) fn authorize<A: AsRef<[u8]>>(
    identity: &Identity,
    spec: &CommandSpec,
    args: &[A],
) -> Result<(), Box<NoPermission>> {
    identity.request_permissions.check(spec, args).map_err(|denied| NoPermission::new(identity, denied))
}

/// Charges a planned request to the tenant's rate limit. Returns the plan, or a rejection if the limit is exceeded.
pub(crate) fn apply_quota(plan: Plan, session: &Session, now_us: u64) -> Plan {
    // At the proxy, an unbatched command is charged later, by the node that executes it.
    if session.listener == ListenerKind::Proxy && matches!(plan, Plan::Unbatched(..)) {
        return plan;
    }
    let (Plan::Keys(spec, _)
    | Plan::Unbatched(spec, _)
    | Plan::Node(spec)
    | Plan::FanOut(spec)
    | Plan::AcrossSlots(spec)
    | Plan::Multi(spec)
    | Plan::Transaction(spec)) = &plan
    else {
        return plan;
    };
    match over_quota(spec, session.identity().as_deref(), now_us) {
        Some(error) => Plan::Rejected { spec: Some(spec), error },
        None => plan,
    }
}

/// Charges one command to the tenant's rate limit, and returns the error if the limit is exceeded. Commands that need no
/// authentication, such as AUTH and HELLO, are never rejected. Nor are those that continue or end a transaction across
/// slots, because that would leave half of it applied.
#[inline]
pub(crate) fn over_quota(
    spec: &'static CommandSpec,
    identity: Option<&Identity>,
    now_us: u64,
) -> Option<Error> {
    // The proxy adds this command by itself, so it must not use up the client's quota.
    let identity = identity.filter(|_| spec.id != CommandId::PartitionRebuilds);
    let exceeded = identity?.tenant_state.admit(now_us).err()?;
    let is_exempt = spec.flags.contains(Flag::NoAuth)
        || matches!(
            spec.id,
            CommandId::PartitionCall | CommandId::PartitionCommit | CommandId::PartitionUnlock
        );
    (!is_exempt).then_some(Error::OverQuota(exceeded))
}

fn is_transaction_control(id: CommandId) -> bool {
    use CommandId::*;
    matches!(id, Exec | Discard | Watch | Unwatch)
        || matches!(id, PartitionExec | PartitionWatch | PartitionLock | PartitionCommit | PartitionUnlock)
        || matches!(id, PartitionAcquire | PartitionCall | PartitionAwait)
}

/// Returns true if the BY or GET patterns of a SORT may name keys in other slots.
fn has_patterns_beyond_slot<A: AsRef<[u8]>>(spec: &CommandSpec, args: &[A]) -> bool {
    let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
    ensure_patterns_in_slot(spec.id, &args).is_err()
}

/// Returns true if a command name is the first word of a line in an HTTP request. Redis checks for the same two words.
fn is_http(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"POST") || name.eq_ignore_ascii_case(b"Host:")
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use predis_access::TenantState;
    use predis_meta::TenantPlacement::{Colocated, Spread};
    use predis_meta::{Ack, Tenant, TenantPlacement, TenantSettings};
    use predis_resp::{Role, commands, find};
    use predis_types::{PartitionCount, TenantId};
    use std::sync::Arc;

    fn identity(role: Role, placement: TenantPlacement) -> Identity {
        let settings = TenantSettings::unlimited(Ack::Async, "lru");
        let tenant = Tenant {
            id: TenantId(1),
            name: "acme".into(),
            placement,
            settings,
            created_at_ms: 1,
            full_cache: false,
        };
        Identity::new(Arc::from("app"), Arc::new(TenantState::new(&tenant, PartitionCount::new(16))), role)
    }

    fn words(line: &str) -> Vec<Bytes> {
        line.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
    }

    fn planned(line: &str) -> Plan {
        plan(ListenerKind::Cluster, Some(&identity(Role::Admin, Spread)), &words(line))
    }

    #[test]
    fn requests_are_planned_for_a_shard_or_the_node_or_rejected() {
        let Plan::Keys(spec, slot) = planned("mget {a}1 {a}2") else { panic!("a shard's") };
        assert_eq!((spec.id, slot), (CommandId::Mget, key_slot(b"a")));
        let Plan::Node(spec) = planned("client id") else { panic!("the node's") };
        assert_eq!(spec.id, CommandId::ClientId);
        for (line, message) in [
            ("get", "ERR wrong number of arguments for 'get' command"),
            (
                "mget a b",
                "CROSSSLOT Keys in request don't hash to the same slot. Give the keys a common {tag} prefix, or use a \
                 colocated tenant.",
            ),
            ("nonsense a", "ERR unknown command 'nonsense', with args beginning with: 'a' "),
            ("cluster nonsense", "ERR unknown subcommand 'nonsense'. Try CLUSTER HELP."),
        ] {
            let Plan::Rejected { error, .. } = planned(line) else { panic!("{line} is rejected") };
            assert_eq!(error.to_string(), message);
        }
    }

    #[test]
    fn the_proxy_fans_out_commands_that_span_partitions() {
        let writer = identity(Role::ReadWrite, Spread);
        let gathered =
            |line| matches!(plan(ListenerKind::Proxy, Some(&writer), &words(line)), Plan::FanOut(_));
        for line in ["mget a b", "mset a 1 b 2", "del a b"] {
            assert!(gathered(line), "{line}");
        }
        assert!(gathered("msetex 2 a 1 b 2 ex 9") && !gathered("msetex 2 a 1 b 2 nx"));
        for line in ["mget {a}1 {a}2", "get a", "ping", "msetnx a 1 b 2", "rename a b", "client id", "dbsize"]
        {
            assert!(!gathered(line), "{line}");
        }
        let reader = identity(Role::ReadOnly, Spread);
        assert!(matches!(
            plan(ListenerKind::Proxy, Some(&reader), &words("flushall")),
            Plan::Rejected { .. }
        ));
    }

    #[test]
    fn a_colocated_tenant_may_combine_any_keys() {
        let together = identity(Role::Admin, Colocated);
        let Plan::Keys(_, slot) = plan(ListenerKind::Cluster, Some(&together), &words("mget a b")) else {
            panic!("a shard's")
        };
        assert_eq!(slot, key_slot(b"a"));
    }

    /// Plans every command, with the least number of arguments that it takes, and passes each plan to `judge`.
    fn every_command(identity: Option<&Identity>, judge: impl Fn(&'static CommandSpec, Plan)) {
        let mut judged = 0;
        for spec in commands().flat_map(|spec| std::iter::once(spec).chain(spec.subcommands)) {
            let mut args: Vec<Bytes> = spec.name.split('|').map(|part| part.as_bytes().into()).collect();
            while args.len() < spec.arity.unsigned_abs() as usize {
                // A container with a word behind it would be one of its subcommands.
                args.push(Bytes::from_static(b"help"));
            }
            judge(spec, plan(ListenerKind::Cluster, identity, &args));
            judged += 1;
        }
        assert_eq!(judged, CommandId::ALL.len());
    }

    #[test]
    fn the_fast_path_agrees_with_the_general_plan() {
        let mut taken = 0;
        for role in [None, Some(Role::ReadOnly), Some(Role::Admin)] {
            let identity = role.map(|role| identity(role, Spread));
            for (spec, count) in commands().flat_map(|spec| (1..7).map(move |count| (spec, count))) {
                let args = [spec.name.as_bytes(), b"a", b"1", b"b", b"2", b"c"];
                let Some((short, slot)) = plan_single_key(identity.as_ref(), &args[..count]) else {
                    continue;
                };
                let long = plan(ListenerKind::Cluster, identity.as_ref(), &args[..count]);
                let is_same = matches!(long, Plan::Keys(long, its) if (long.id, its) == (short.id, slot));
                assert!(is_same, "{} with {count} words for {role:?}: {long:?}", spec.name);
                taken += 1;
            }
        }
        assert!(taken > 200, "{taken}");
    }

    #[test]
    fn an_unauthenticated_client_may_only_authenticate_or_leave() {
        every_command(None, |spec, plan| {
            let may = ["hello", "auth", "quit", "reset"].contains(&spec.name);
            match plan {
                Plan::Node(_) => assert!(may, "{}", spec.name),
                Plan::Rejected { error: Error::NotAuthenticated, .. } => assert!(!may, "{}", spec.name),
                other => panic!("{}: {other:?}", spec.name),
            }
        });
    }

    #[test]
    fn roles_bound_every_command() {
        for role in [Role::ReadOnly, Role::ReadWrite, Role::Operator, Role::Admin] {
            every_command(Some(&identity(role, Spread)), |spec, plan| {
                let is_rejected = matches!(
                    plan,
                    Plan::Rejected { error: Error::NoPermission(_) | Error::ExecDenied(_), .. }
                );
                // A container's call became its HELP.
                let meant =
                    find(format!("{}|help", spec.name).as_bytes()).map_or(spec.role, |help| help.role);
                assert_eq!(is_rejected, meant > role, "{} for {role:?}", spec.name);
            });
        }
    }
}
