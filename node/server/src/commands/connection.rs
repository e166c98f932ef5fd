//! PING, ECHO, HELLO, AUTH, SELECT, QUIT and RESET.
//!
//! AUTH and HELLO leave the verification of credentials to [`crate::access::auth`], and store the resulting identity in the
//! session.

use super::client::parse_label;
use super::{Request, is_keyword};
use crate::access::CommandContext;
use crate::access::auth::{anonymous, authenticate, initial_identity};
use crate::clients::session::ListenerKind;
use crate::error::{Error, quoted};
use crate::standalone::sentinel::SENTINEL_USER;
use bytes::Bytes;
use predis_access::{DEFAULT_USER, DenialReason, Identity, OverQuota, WrongPass};
use predis_resp::{CommandId, Protocol, Reply, parse_integer};
use predis_types::Secret;
use std::sync::Arc;

/// Fails on the user's port of a standalone node that rejects writes. Health checks rely on Redis's PING failing then.
fn ensure_persisting(request: &Request<'_>) -> Result<(), Error> {
    let context = &request.server.context;
    let is_users_port = context.is_standalone()
        && request.session.listener == ListenerKind::Proxy
        && !request.session.is_on_sentinel_port;
    let reason = context.engine.partitions.write_gate().reason().filter(|_| is_users_port);
    reason.map_or(Ok(()), |reason| Err(Error::WritesDisabled(reason)))
}

/// Executes one of the connection commands of this module.
pub(super) fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let session = request.session;
    let args = request.args;
    match request.spec.id {
        CommandId::Ping if session.is_in_subscriber_mode() => ping(args).map(|_| {
            Reply::Array(vec![Reply::text("pong"), Reply::Bulk(args.get(1).cloned().unwrap_or_default())])
        }),
        CommandId::Ping if request.server.is_busy_for(request.session) => Err(Error::Busy),
        CommandId::Ping => ensure_persisting(request).and_then(|()| ping(args)),
        CommandId::Echo => Ok(Reply::Bulk(args[1].clone())),
        CommandId::Hello => hello(request),
        CommandId::Auth => auth(request, &args[1..]).map(|()| Reply::ok()),
        CommandId::Select => {
            session
                .select(request.server.context.engine.executor.database(&args[1]).map_err(Error::Message)?);
            Ok(Reply::ok())
        }
        CommandId::Quit => {
            session.close_after_replies();
            Ok(Reply::ok())
        }
        CommandId::Reset => {
            let context = &request.server.context;
            context.tracking.disable(session);
            context.channels.unsubscribe_all(session);
            let reset = session.reset(initial_identity(context, session), context.clock.mono_us());
            reset.map_err(|error| connection_quota_error(request, DEFAULT_USER, error))?;
            request.server.revalidate(session);
            Ok(Reply::simple("RESET"))
        }
        _ => Err(Error::Unsupported(request.spec.name)),
    }
}

/// Executes `PING [message]`.
fn ping(args: &[Bytes]) -> Result<Reply, Error> {
    match args {
        [_] => Ok(Reply::simple("PONG")),
        [_, message] => Ok(Reply::Bulk(message.clone())),
        _ => Err(predis_resp::WrongArity { name: "ping" }.into()),
    }
}

/// Executes `AUTH [user] token`; `args` excludes the command name. The user name is optional because a token belongs to
/// exactly one user.
fn auth(request: &Request<'_>, args: &[Bytes]) -> Result<(), Error> {
    let (user, token) = match args {
        [token] => (None, token),
        [user, token] => (Some(user), token),
        _ => return Err(Error::Syntax),
    };
    let context = &request.server.context;
    let user_name = user.map(|user| String::from_utf8_lossy(user));
    if let Some(standalone) = context.standalone.as_ref().filter(|_| request.session.is_on_sentinel_port) {
        let identity = standalone.sentinel_authenticate(token).inspect_err(|_| {
            request.server.record_denial(
                request.session,
                CommandContext::TopLevel,
                DenialReason::Auth,
                request.spec.name,
                SENTINEL_USER,
            );
        })?;
        return log_in(request, identity, token);
    }
    match authenticate(context, request.session.listener, user_name.as_deref(), token) {
        Ok(identity) => log_in(request, identity, token),
        Err(_) if user_name.is_none() && anonymous(context).is_some() => Err(Error::NoPassword),
        Err(error) => {
            // If the client sent a valid token or the password in place of the user name, keep it out of the log.
            let is_secret = user.is_some_and(|user| {
                let swapped = String::from_utf8_lossy(token);
                authenticate(context, ListenerKind::Proxy, None, user).is_ok()
                    || swapped != DEFAULT_USER
                        && authenticate(context, ListenerKind::Proxy, Some(&swapped), user).is_ok()
            });
            let user = if is_secret { "" } else { user_name.as_deref().unwrap_or(DEFAULT_USER) };
            request.server.record_denial(
                request.session,
                CommandContext::TopLevel,
                DenialReason::Auth,
                request.spec.name,
                user,
            );
            Err(error.into())
        }
    }
}

/// Records in the ACL log that `user` was denied a connection by the tenant's quota, and returns the error. The name is
/// passed in because the session has not taken on that user's identity.
fn connection_quota_error(request: &Request<'_>, user: &str, error: OverQuota) -> Error {
    request.server.record_denial(
        request.session,
        CommandContext::TopLevel,
        DenialReason::Quota,
        "connections",
        user,
    );
    error.into()
}

/// Switches the connection to `identity`, which `token` has authenticated.
fn log_in(request: &Request<'_>, identity: Arc<Identity>, token: &Bytes) -> Result<(), Error> {
    let session = request.session;
    let context = &request.server.context;
    let secret = identity.has_token().then(|| Secret::new(String::from_utf8_lossy(token)));
    // Tracked keys and subscriptions belong to the previous tenant, and the new user may not have the same channels.
    let is_other_tenant = session.tenant() != identity.tenant;
    if is_other_tenant {
        context.tracking.disable(session);
    }
    let may_stay = |name: &[u8], is_pattern| identity.permissions.allows_subscription(name, is_pattern);
    if is_other_tenant || !predis_types::lock(&session.subscriptions).all(may_stay) {
        context.channels.unsubscribe_all(session);
    }
    session
        .authenticate_as(identity.clone())
        .map_err(|error| connection_quota_error(request, &identity.user, error))?;
    session.set_token(secret);
    // The user may have changed after it was verified but before the session took on the identity. The sweep that applies
    // such changes would have missed this connection, so check again.
    request.server.revalidate(session).then_some(()).ok_or(WrongPass.into())
}

/// Executes `HELLO [protover [AUTH user password] [SETNAME name]]`. If any part fails, the protocol and the name stay
/// unchanged.
fn hello(request: &Request<'_>) -> Result<Reply, Error> {
    let session = request.session;
    let args = request.args;
    let protocol = match args.get(1) {
        None => session.protocol(),
        Some(version) => Protocol::from_version(parse_integer(version).ok_or(Error::ProtocolNotAnInteger)?)
            .ok_or(Error::UnknownProtocol)?,
    };
    let mut name = None;
    let mut credentials = None;
    let mut options = args.get(2..).unwrap_or_default();
    loop {
        options = match options {
            [] => break,
            [option, user, password, rest @ ..] if is_keyword(option, "AUTH") => {
                credentials = Some([user.clone(), password.clone()]);
                rest
            }
            [option, value, rest @ ..] if is_keyword(option, "SETNAME") => {
                name = Some(parse_label(value, "Client names")?);
                rest
            }
            [option, ..] => return Err(Error::HelloOption(quoted(option))),
        }
    }
    // Apply the options only after all of them have been parsed, so that a syntax error changes nothing.
    if let Some(credentials) = credentials {
        auth(request, &credentials)?;
    }
    if session.identity().is_none() {
        return Err(Error::HelloNotAuthenticated);
    }
    if let Some(name) = name {
        session.labels().name = name;
    }
    session.set_protocol(protocol);
    Ok(hello_reply(request, protocol))
}

/// Returns the mode that HELLO and INFO report. The proxy listener presents itself as a standalone Redis.
pub(super) fn server_mode(request: &Request<'_>, listener_kind: ListenerKind) -> &'static str {
    match listener_kind {
        ListenerKind::Cluster => "cluster",
        ListenerKind::Proxy if request.session.is_on_sentinel_port => "sentinel",
        ListenerKind::Proxy => "standalone",
    }
}

/// Builds the reply to HELLO.
fn hello_reply(request: &Request<'_>, protocol: Protocol) -> Reply {
    let is_replica = super::replication::followed_redis(request).is_some()
        || request.server.primary_for_replica_client(request.session).is_some();
    let role = if is_replica { "replica" } else { "master" };
    Reply::Map(vec![
        // Clients check for this name. INFO reports the real one as `server_name`.
        (Reply::text("server"), Reply::text("redis")),
        (Reply::text("version"), Reply::text(predis_script::REDIS_VERSION)),
        (Reply::text("proto"), Reply::Integer(protocol.version().into())),
        (Reply::text("id"), Reply::Integer(request.session.id as i64)),
        (Reply::text("mode"), Reply::text(server_mode(request, request.session.listener))),
        (Reply::text("role"), Reply::text(role)),
        (Reply::text("modules"), super::modules::list()),
    ])
}
