//! CLIENT TRACKING, CACHING, TRACKINGINFO and GETREDIR, which configure client-side caching.
//!
//! Invalidation messages go to the connection itself if it uses RESP3, or with REDIRECT to another connection of the
//! same tenant.

use super::{Request, is_keyword};
use crate::clients::session::ListenerKind;
use crate::error::{Error, quoted};
use crate::pubsub::tracking::TrackingMode;
use bytes::Bytes;
use predis_resp::{CommandId, Reply};

/// The maximum number of BCAST prefixes per connection. Every write is checked against all of them.
const MAX_PREFIXES: usize = 64;

/// Executes one of the CLIENT subcommands of this module.
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    match request.spec.id {
        CommandId::ClientTracking => set_tracking(request).await,
        CommandId::ClientCaching => set_caching(request, &request.args[2]),
        CommandId::ClientTrackinginfo => Ok(tracking_info(request)),
        CommandId::ClientGetredir => Ok(request.session.tracking_redirect().into()),
        _ => Err(Error::Unsupported(request.spec.name)),
    }
}

/// Executes `CLIENT TRACKING ON|OFF [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [REDIRECT id] [NOLOOP]`.
async fn set_tracking(request: &Request<'_>) -> Result<Reply, Error> {
    let session = request.session;
    let tracking = &request.server.context.tracking;
    let on = super::client::parse_on_off(&request.args[2])?;
    let mode = parse_mode(&request.args[3..])?;
    if !on {
        tracking.disable(session);
        return Ok(Reply::ok());
    }
    let current = session.tracking().as_deref().cloned();
    let mode = current.map_or(Ok(mode.clone()), |current| merge_modes(current, mode))?;
    // Invalidation messages contain key names, so they must not be redirected to another tenant.
    let target = mode.redirect.and_then(|id| request.server.clients.get(id));
    let target = target.filter(|other| other.identity().is_some() && other.tenant() == session.tenant());
    if target.is_some() != mode.redirect.is_some() {
        return Err(Error::Message("The client ID you want redirect to does not exist"));
    }
    // A client of the proxy expects broadcasts for the keys of every node.
    let needs_remote_invalidations = session.listener == ListenerKind::Proxy && mode.broadcast.is_some();
    tracking.enable(session, mode, target);
    if needs_remote_invalidations {
        request.server.register_broadcast_prefixes(session.tenant()).await;
    }
    Ok(Reply::ok())
}

/// Parses the options of CLIENT TRACKING that follow ON or OFF.
fn parse_mode(args: &[Bytes]) -> Result<TrackingMode, Error> {
    let mut prefixes = Vec::new();
    let mut broadcast = false;
    let mut mode = TrackingMode::default();
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        if is_keyword(arg, "PREFIX") {
            let prefix: &Bytes = args.next().ok_or(Error::Syntax)?;
            add_prefix(&mut prefixes, prefix, |existing| {
                overlap_error(existing, "another provided", prefix)
            })?;
        } else if is_keyword(arg, "BCAST") {
            broadcast = true;
        } else if is_keyword(arg, "OPTIN") {
            mode.opt_in = true;
        } else if is_keyword(arg, "OPTOUT") {
            mode.opt_out = true;
        } else if is_keyword(arg, "NOLOOP") {
            mode.no_loop = true;
        } else if is_keyword(arg, "REDIRECT") {
            mode.redirect = Some(
                predis_resp::parse_integer(args.next().ok_or(Error::Syntax)?).ok_or(Error::NotAnInteger)?
                    as u64,
            );
        } else {
            return Err(Error::Syntax);
        }
    }
    if !prefixes.is_empty() && !broadcast {
        return Err(Error::Message("PREFIX option requires BCAST mode to be enabled"));
    }
    if broadcast && (mode.opt_in || mode.opt_out) {
        return Err(Error::Message("OPTIN and OPTOUT are not compatible with BCAST"));
    }
    if mode.opt_in && mode.opt_out {
        return Err(Error::Message("You can't specify both OPTIN mode and OPTOUT mode"));
    }
    if broadcast {
        // Without a PREFIX option, use the empty prefix, which matches every key.
        mode.broadcast = Some(if prefixes.is_empty() { vec![Bytes::new()] } else { prefixes });
    }
    Ok(mode)
}

/// Builds Redis's error for overlapping prefixes. `other_kind` says where the prefix `other` came from.
fn overlap_error(prefix: &[u8], other_kind: &str, other: &[u8]) -> Error {
    let prefix = quoted(prefix);
    let other = quoted(other);
    Error::Raw(format!(
        "ERR Prefix '{prefix}' overlaps with {other_kind} prefix '{other}'. Prefixes for a single client must not overlap."
    ))
}

/// Adds `prefix` to `prefixes`. If it overlaps an existing prefix, returns `error` of that prefix, because keys that
/// match both would be invalidated twice.
fn add_prefix(
    prefixes: &mut Vec<Bytes>,
    prefix: &Bytes,
    error: impl Fn(&Bytes) -> Error,
) -> Result<(), Error> {
    if prefixes.len() == MAX_PREFIXES {
        return Err(Error::Tracking("accepts at most 64 prefixes per connection"));
    }
    let overlaps = |existing: &&Bytes| existing.starts_with(prefix) || prefix.starts_with(existing);
    if let Some(existing) = prefixes.iter().find(overlaps) {
        return Err(error(existing));
    }
    prefixes.push(Bytes::copy_from_slice(prefix));
    Ok(())
}

/// Combines the `current` mode of a client that is already tracking with a newly `requested` one. Prefixes accumulate,
/// and the other options are replaced.
fn merge_modes(current: TrackingMode, requested: TrackingMode) -> Result<TrackingMode, Error> {
    if current.broadcast.is_some() != requested.broadcast.is_some() {
        return Err(Error::Message(
            "You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it \
             with a different mode.",
        ));
    }
    if (current.opt_in && requested.opt_out) || (current.opt_out && requested.opt_in) {
        return Err(Error::Message(
            "You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it \
             with a different mode.",
        ));
    }
    let (Some(mut prefixes), Some(added)) = (current.broadcast, requested.broadcast) else {
        return Ok(TrackingMode { broadcast: None, ..requested });
    };
    for prefix in added.iter().filter(|prefix| !prefixes.contains(prefix)).cloned().collect::<Vec<_>>() {
        add_prefix(&mut prefixes, &prefix, |existing| overlap_error(&prefix, "an existing", existing))?;
    }
    Ok(TrackingMode { broadcast: Some(prefixes), ..requested })
}

/// Executes `CLIENT CACHING YES|NO`, which applies only to the next command.
fn set_caching(request: &Request<'_>, word: &Bytes) -> Result<Reply, Error> {
    let yes = is_keyword(word, "YES");
    if !yes && !is_keyword(word, "NO") {
        return Err(Error::Syntax);
    }
    match request.session.tracking().as_deref() {
        Some(TrackingMode { opt_in: true, .. }) if !yes => {
            Err(Error::Message("CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."))
        }
        Some(TrackingMode { opt_out: true, .. }) if yes => {
            Err(Error::Message("CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."))
        }
        Some(TrackingMode { opt_in: true, .. } | TrackingMode { opt_out: true, .. }) => {
            request.session.set_caching_override();
            Ok(Reply::ok())
        }
        _ => Err(Error::Message(
            "CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        )),
    }
}

/// Executes CLIENT TRACKINGINFO.
fn tracking_info(request: &Request<'_>) -> Reply {
    let mode = request.session.tracking().as_deref().cloned();
    let mut flags = Vec::new();
    let mut prefixes = Vec::new();
    match &mode {
        None => flags.push("off"),
        Some(mode) => {
            flags.push("on");
            flags.extend(
                [
                    ("bcast", mode.broadcast.is_some()),
                    ("optin", mode.opt_in),
                    ("optout", mode.opt_out),
                    ("caching-yes", mode.opt_in && request.session.has_caching_override()),
                    ("caching-no", mode.opt_out && request.session.has_caching_override()),
                    ("noloop", mode.no_loop),
                    ("broken_redirect", request.server.context.tracking.has_broken_redirect(request.session)),
                ]
                .iter()
                .filter(|(_, set)| *set)
                .map(|(name, _)| *name),
            );
            prefixes = mode.broadcast.clone().unwrap_or_default();
        }
    }
    Reply::Map(vec![
        (Reply::text("flags"), Reply::Set(flags.into_iter().map(Reply::text).collect())),
        (Reply::text("redirect"), request.session.tracking_redirect().into()),
        (Reply::text("prefixes"), Reply::Array(prefixes.into_iter().map(Reply::Bulk).collect())),
    ])
}
