//! CLIENT TRACKING, CACHING, TRACKINGINFO, GETREDIR: what a client that keeps copies wants to be told.
//!
//! Messages go to the connection itself, if it speaks RESP3, or by REDIRECT to another of its tenant's.

use super::{Request, is};
use crate::error::{Error, quoted};
use crate::session::ListenerKind;
use crate::tracking::Mode;
use bytes::Bytes;
use predis_resp::{CommandId, Reply};

/// Every write looks at all of them.
const MOST_PREFIXES: usize = 64;

pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    match request.spec.id {
        CommandId::ClientTracking => tracking(request).await,
        CommandId::ClientCaching => caching(request, &request.args[2]),
        CommandId::ClientTrackinginfo => Ok(info(request)),
        CommandId::ClientGetredir => Ok(request.session.redirect().into()),
        _ => Err(Error::NotHere(request.spec.name)),
    }
}

/// `CLIENT TRACKING ON|OFF [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [REDIRECT id] [NOLOOP]`
async fn tracking(request: &Request<'_>) -> Result<Reply, Error> {
    let (session, tracking) = (request.session, &request.server.context.tracking);
    let on = super::client::is_on(&request.args[2])?;
    let mode = parse(&request.args[3..])?;
    if !on {
        tracking.leave(session);
        return Ok(Reply::ok());
    }
    let before = session.tracking().as_deref().cloned();
    let mode = before.map_or(Ok(mode.clone()), |before| join(before, mode))?;
    let is_own = |other: &std::sync::Arc<crate::session::Session>| {
        Some(other.id) == mode.redirect && other.identity().is_some() && other.tenant() == session.tenant()
    };
    let target = mode.redirect.and_then(|_| request.server.clients.all().into_iter().find(is_own));
    if target.is_some() != mode.redirect.is_some() {
        return Err(Error::Plain("The client ID you want redirect to does not exist"));
    }
    let hears_all_nodes = session.listener == ListenerKind::Proxy && mode.broadcast.is_some();
    tracking.enter(session, mode, target);
    if hears_all_nodes {
        request.server.ask_for_broadcasts(session.tenant()).await;
    }
    Ok(Reply::ok())
}

fn parse(args: &[Bytes]) -> Result<Mode, Error> {
    let (mut prefixes, mut broadcast, mut mode) = (Vec::new(), false, Mode::default());
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        if is(arg, "PREFIX") {
            let prefix: &Bytes = args.next().ok_or(Error::Syntax)?;
            add_prefix(&mut prefixes, prefix, |known| overlap(known, "another provided", prefix))?;
        } else if is(arg, "BCAST") {
            broadcast = true;
        } else if is(arg, "OPTIN") {
            mode.opt_in = true;
        } else if is(arg, "OPTOUT") {
            mode.opt_out = true;
        } else if is(arg, "NOLOOP") {
            mode.no_loop = true;
        } else if is(arg, "REDIRECT") {
            mode.redirect = Some(
                predis_resp::parse_integer(args.next().ok_or(Error::Syntax)?).ok_or(Error::NotAnInteger)?
                    as u64,
            );
        } else {
            return Err(Error::Syntax);
        }
    }
    if !prefixes.is_empty() && !broadcast {
        return Err(Error::Plain("PREFIX option requires BCAST mode to be enabled"));
    }
    if broadcast && (mode.opt_in || mode.opt_out) {
        return Err(Error::Plain("OPTIN and OPTOUT are not compatible with BCAST"));
    }
    if mode.opt_in && mode.opt_out {
        return Err(Error::Plain("You can't specify both OPTIN mode and OPTOUT mode"));
    }
    if broadcast {
        // No prefix is the one that every key begins with.
        mode.broadcast = Some(if prefixes.is_empty() { vec![Bytes::new()] } else { prefixes });
    }
    Ok(mode)
}

fn overlap(prefix: &[u8], with: &str, other: &[u8]) -> Error {
    let (prefix, other) = (quoted(prefix), quoted(other));
    Error::Line(format!(
        "ERR Prefix '{prefix}' overlaps with {with} prefix '{other}'. Prefixes for a single client must not overlap."
    ))
}

/// Two prefixes of which one begins with the other would have keys told twice.
fn add_prefix(
    prefixes: &mut Vec<Bytes>,
    prefix: &Bytes,
    error: impl Fn(&Bytes) -> Error,
) -> Result<(), Error> {
    if prefixes.len() == MOST_PREFIXES {
        return Err(Error::Tracking("takes at most 64 prefixes a connection"));
    }
    let overlaps = |known: &&Bytes| known.starts_with(prefix) || prefix.starts_with(known);
    if let Some(known) = prefixes.iter().find(overlaps) {
        return Err(error(known));
    }
    prefixes.push(Bytes::copy_from_slice(prefix));
    Ok(())
}

/// What a client that tracks already adds to that.
fn join(before: Mode, more: Mode) -> Result<Mode, Error> {
    if before.broadcast.is_some() != more.broadcast.is_some() {
        return Err(Error::Plain(
            "You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it \
             with a different mode.",
        ));
    }
    if (before.opt_in && more.opt_out) || (before.opt_out && more.opt_in) {
        return Err(Error::Plain(
            "You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it \
             with a different mode.",
        ));
    }
    let (Some(mut prefixes), Some(added)) = (before.broadcast, more.broadcast) else {
        return Ok(Mode { broadcast: None, ..more });
    };
    for prefix in added.iter().filter(|prefix| !prefixes.contains(prefix)).cloned().collect::<Vec<_>>() {
        add_prefix(&mut prefixes, &prefix, |known| overlap(&prefix, "an existing", known))?;
    }
    Ok(Mode { broadcast: Some(prefixes), ..more })
}

/// `CLIENT CACHING YES|NO`: of the next command alone.
fn caching(request: &Request<'_>, word: &Bytes) -> Result<Reply, Error> {
    let yes = is(word, "YES");
    if !yes && !is(word, "NO") {
        return Err(Error::Syntax);
    }
    match request.session.tracking().as_deref() {
        Some(Mode { opt_in: true, .. }) if !yes => {
            Err(Error::Plain("CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."))
        }
        Some(Mode { opt_out: true, .. }) if yes => {
            Err(Error::Plain("CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."))
        }
        Some(Mode { opt_in: true, .. } | Mode { opt_out: true, .. }) => {
            request.session.set_caching_next();
            Ok(Reply::ok())
        }
        _ => Err(Error::Plain(
            "CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        )),
    }
}

fn info(request: &Request<'_>) -> Reply {
    let mode = request.session.tracking().as_deref().cloned();
    let (mut flags, mut prefixes) = (Vec::new(), Vec::new());
    match &mode {
        None => flags.push("off"),
        Some(mode) => {
            flags.push("on");
            flags.extend(
                [
                    ("bcast", mode.broadcast.is_some()),
                    ("optin", mode.opt_in),
                    ("optout", mode.opt_out),
                    ("caching-yes", mode.opt_in && request.session.is_caching_next()),
                    ("caching-no", mode.opt_out && request.session.is_caching_next()),
                    ("noloop", mode.no_loop),
                    ("broken_redirect", request.server.context.tracking.is_broken(request.session)),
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
        (Reply::text("redirect"), request.session.redirect().into()),
        (Reply::text("prefixes"), Reply::Array(prefixes.into_iter().map(Reply::Bulk).collect())),
    ])
}
