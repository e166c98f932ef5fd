//! From a request's arguments to who carries it out.
//!
//! ```text
//! arguments -> command -> arity -> user -> role -> keys -> slot            a shard carries it out
//!                 |         |      |       |       '---- no keys ----------> this node does
//!                 '---------'------'-------'---- refused, in Redis's words
//! ```
//! Whether this node may serve the partition is not decided here but where the partition is locked.

use crate::error::Error;
use crate::proxy::is_gathered;
use crate::session::ListenerKind;
use predis_access::Identity;
use predis_resp::{CommandId, CommandSpec, Flag, command_named, lookup};
use predis_router::route_keys;
use predis_shard::Shard;
use predis_types::{Slot, key_slot};

/// What is to be done with a request.
#[derive(Debug)]
pub(crate) enum Plan {
    /// A shard carries it out.
    Keys(&'static CommandSpec, Slot),
    /// A shard does, in a turn of its own: it may wait, or run a script, which may have no keys.
    Alone(&'static CommandSpec, Option<Slot>),
    /// The node does.
    Node(&'static CommandSpec),
    /// Several nodes do; only for those that know nothing of them.
    Gathered(&'static CommandSpec),
    /// The connection does: it is about a transaction.
    Transaction(&'static CommandSpec),
    /// Nobody does.
    Refused {
        /// The command it meant, if it meant one.
        spec: Option<&'static CommandSpec>,
        /// Why.
        error: Error,
    },
    /// Nobody does, nor what is behind it: it is a web page's, that was made to talk to this port.
    Http,
}

impl Plan {
    /// Whether what CLIENT CACHING said is still of the next command: behind CLIENT's subcommands, and behind MULTI for the
    /// whole transaction.
    pub(crate) fn keeps_exception(&self) -> bool {
        match self {
            Plan::Node(spec) | Plan::Refused { spec: Some(spec), .. } => spec.name.starts_with("client"),
            Plan::Transaction(spec) => spec.id == CommandId::Multi,
            _ => false,
        }
    }
}

/// Decides what is to be done with a request of somebody, or of nobody; `args` is never empty.
pub(crate) fn plan<A: AsRef<[u8]>>(
    listener_kind: ListenerKind,
    identity: Option<&Identity>,
    args: &[A],
) -> Plan {
    let spec = match lookup(args) {
        Ok(spec) => spec,
        Err(_) if is_http(args[0].as_ref()) => return Plan::Http,
        Err(error) => return Plan::Refused { spec: None, error: error.into() },
    };
    match slot_of(identity, spec, args) {
        Ok(slot)
            if spec.runs_script()
                || spec.flags.contains(Flag::Blocking)
                    && spec.timeout_of(args).is_ok_and(|time| time.is_some()) =>
        {
            Plan::Alone(spec, slot)
        }
        Ok(Some(slot)) if Shard::executes(spec.id) => Plan::Keys(spec, slot),
        // Its arguments are wrong, and any shard says why.
        Ok(None) if Shard::executes(spec.id) => Plan::Alone(spec, None),
        Ok(None)
            if spec.id == CommandId::Swapdb && identity.is_some_and(|who| who.gate.colocated.is_some()) =>
        {
            Plan::Alone(spec, None)
        }
        // Every node has every channel.
        Err(Error::CrossSlot(_)) if spec.flags.contains(Flag::Pubsub) => Plan::Node(spec),
        Ok(_) if is_transactional(spec.id) => Plan::Transaction(spec),
        Ok(None) | Err(Error::CrossSlot(_))
            if listener_kind == ListenerKind::Proxy && is_gathered(spec.id) =>
        {
            Plan::Gathered(spec)
        }
        Ok(_) => Plan::Node(spec),
        Err(Error::Arity(error)) if spec.id == CommandId::Exec => {
            let words = error.to_string();
            let error = Error::Aborted(words.strip_prefix("ERR ").unwrap_or(&words).to_owned());
            Plan::Refused { spec: Some(spec), error }
        }
        Err(error) => Plan::Refused { spec: Some(spec), error },
    }
}

/// The command and slot of a request that a shard carries out; otherwise what [`plan`] says at the cluster port.
#[inline(always)]
pub(crate) fn plan_on_keys(
    identity: Option<&Identity>,
    args: &[&[u8]],
) -> Result<(&'static CommandSpec, Slot), Box<Plan>> {
    if let Some(on_key) = on_one_key(identity, args) {
        return Ok(on_key);
    }
    match plan(ListenerKind::Cluster, identity, args) {
        Plan::Keys(spec, slot) => Ok((spec, slot)),
        other => Err(Box::new(other)),
    }
}

/// Plans what nearly all requests are: allowed, on one key, and without waiting. `None` says nothing of a request.
#[inline(always)]
fn on_one_key(identity: Option<&Identity>, args: &[&[u8]]) -> Option<(&'static CommandSpec, Slot)> {
    let [name, key, ..] = args else { return None };
    let spec = command_named(name)?;
    let is_plain = spec.has_one_key()
        && !spec.flags.contains(Flag::Blocking)
        && spec.role <= identity?.role
        && spec.check_arity(args.len()).is_ok()
        && Shard::executes(spec.id);
    is_plain.then(|| (spec, key_slot(key)))
}

/// Whether a command begins, ends or is a transaction.
fn is_transactional(id: CommandId) -> bool {
    use CommandId::{Discard, Exec, Multi, PartitionExec, PartitionWatch, Unwatch, Watch};
    matches!(id, Multi | Exec | Discard | Watch | Unwatch | PartitionExec | PartitionWatch)
}

/// Whether a line begins as those of an HTTP request that may have a body, which could be commands.
fn is_http(name: &[u8]) -> bool {
    name.eq_ignore_ascii_case(b"POST") || name.eq_ignore_ascii_case(b"Host:")
}

fn slot_of<A: AsRef<[u8]>>(
    identity: Option<&Identity>,
    spec: &'static CommandSpec,
    args: &[A],
) -> Result<Option<Slot>, Error> {
    spec.check_arity(args.len())?;
    let Some(identity) = identity else {
        return if spec.flags.contains(Flag::NoAuth) { Ok(None) } else { Err(Error::NotAuthenticated) };
    };
    if spec.role > identity.role {
        return Err(Error::NoPermission { user: identity.user.clone(), command: spec.name });
    }
    let mut slots = spec.keys_of(args).map(|index| key_slot(args[index].as_ref()));
    // Where all of a tenant's keys are kept together, any of them may meet in a command.
    if identity.gate.colocated.is_some() { Ok(slots.next()) } else { Ok(route_keys(slots)?) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use predis_access::Gate;
    use predis_meta::TenantPlacement::{Colocated, Spread};
    use predis_meta::{Ack, Tenant, TenantPlacement, TenantSettings};
    use predis_resp::{Role, commands, find};
    use predis_types::{PartitionCount, TenantId};
    use std::sync::Arc;

    fn identity(role: Role, placement: TenantPlacement) -> Identity {
        let settings = TenantSettings::unlimited(Ack::Async, "lru");
        let tenant = Tenant { id: TenantId(1), name: "acme".into(), placement, settings, created_at_ms: 1 };
        Identity::new(Arc::from("somebody"), Arc::new(Gate::new(&tenant, PartitionCount::new(16))), role)
    }

    fn words(line: &str) -> Vec<Bytes> {
        line.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
    }

    fn planned(line: &str) -> Plan {
        plan(ListenerKind::Cluster, Some(&identity(Role::Admin, Spread)), &words(line))
    }

    #[test]
    fn requests_find_who_carries_them_out() {
        let Plan::Keys(spec, slot) = planned("mget {a}1 {a}2") else { panic!("a shard's") };
        assert_eq!((spec.id, slot), (CommandId::Mget, key_slot(b"a")));
        let Plan::Node(spec) = planned("client id") else { panic!("the node's") };
        assert_eq!(spec.id, CommandId::ClientId);
        for (line, message) in [
            ("get", "ERR wrong number of arguments for 'get' command"),
            ("mget a b", "CROSSSLOT Keys in request don't hash to the same slot"),
            ("nonsense a", "ERR unknown command 'nonsense', with args beginning with: 'a' "),
            ("cluster nonsense", "ERR unknown subcommand 'nonsense'. Try CLUSTER HELP."),
        ] {
            let Plan::Refused { error, .. } = planned(line) else { panic!("{line} is refused") };
            assert_eq!(error.to_string(), message);
        }
    }

    #[test]
    fn the_proxy_gathers_what_several_nodes_have() {
        let somebody = identity(Role::ReadWrite, Spread);
        let gathered =
            |line| matches!(plan(ListenerKind::Proxy, Some(&somebody), &words(line)), Plan::Gathered(_));
        for line in ["mget a b", "mset a 1 b 2", "del a b", "dbsize", "scan 0", "flushall", "partition len 1"]
        {
            assert!(gathered(line), "{line}");
        }
        for line in ["mget {a}1 {a}2", "get a", "ping", "msetnx a 1 b 2", "rename a b", "client id"] {
            assert!(!gathered(line), "{line}");
        }
        let reader = identity(Role::ReadOnly, Spread);
        assert!(matches!(plan(ListenerKind::Proxy, Some(&reader), &words("flushall")), Plan::Refused { .. }));
    }

    #[test]
    fn keys_kept_together_may_meet_in_any_command() {
        let together = identity(Role::Admin, Colocated);
        let Plan::Keys(_, slot) = plan(ListenerKind::Cluster, Some(&together), &words("mget a b")) else {
            panic!("a shard's")
        };
        assert_eq!(slot, key_slot(b"a"));
    }

    /// A call of every command with as many arguments as it takes, by whoever `identity` is.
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
    fn the_short_way_plans_what_the_long_one_does() {
        let mut taken = 0;
        for role in [None, Some(Role::ReadOnly), Some(Role::Admin)] {
            let identity = role.map(|role| identity(role, Spread));
            for (spec, count) in commands().flat_map(|spec| (1..7).map(move |count| (spec, count))) {
                let args = [spec.name.as_bytes(), b"a", b"1", b"b", b"2", b"c"];
                let Some((short, slot)) = on_one_key(identity.as_ref(), &args[..count]) else { continue };
                let long = plan(ListenerKind::Cluster, identity.as_ref(), &args[..count]);
                let is_same = matches!(long, Plan::Keys(long, its) if (long.id, its) == (short.id, slot));
                assert!(is_same, "{} with {count} words for {role:?}: {long:?}", spec.name);
                taken += 1;
            }
        }
        assert!(taken > 200, "{taken}");
    }

    #[test]
    fn nobody_may_do_nothing_but_say_who_it_is_or_leave() {
        every_command(None, |spec, plan| {
            let may = ["hello", "auth", "quit", "reset"].contains(&spec.name);
            match plan {
                Plan::Node(_) => assert!(may, "{}", spec.name),
                Plan::Refused { error: Error::NotAuthenticated, .. } => assert!(!may, "{}", spec.name),
                other => panic!("{}: {other:?}", spec.name),
            }
        });
    }

    #[test]
    fn roles_bound_every_command() {
        for role in [Role::ReadOnly, Role::ReadWrite, Role::Operator, Role::Admin] {
            every_command(Some(&identity(role, Spread)), |spec, plan| {
                let refused = matches!(plan, Plan::Refused { error: Error::NoPermission { .. }, .. });
                // A container's call became its HELP.
                let meant =
                    find(format!("{}|help", spec.name).as_bytes()).map_or(spec.role, |help| help.role);
                assert_eq!(refused, meant > role, "{} for {role:?}", spec.name);
            });
        }
    }
}
