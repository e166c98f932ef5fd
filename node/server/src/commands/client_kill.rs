//! CLIENT KILL, in both the old form (one address) and the new form (filters).

use super::acl;
use super::client::{parse_client_type, visible_sessions};
use super::{Request, is_keyword};
use crate::clients::session::Session;
use crate::error::{Error, quoted};
use bytes::Bytes;
use predis_resp::{Reply, parse_integer};
use std::sync::atomic::Ordering::Relaxed;

/// The filters of CLIENT KILL. A connection is closed if it matches every filter that is set.
#[derive(Default)]
struct Filters {
    id: Option<u64>,
    addr: Option<Bytes>,
    local_addr: Option<Bytes>,
    kind: Option<&'static str>,
    user: Option<Bytes>,
    min_age_s: u64,
    skip_me: bool,
}

impl Filters {
    /// Parses `filter value` pairs. The USER filter must name one of `users`.
    fn parse(args: &[Bytes], users: &[String]) -> Result<Filters, Error> {
        let mut filters = Filters { skip_me: true, ..Filters::default() };
        for pair in args.chunks(2) {
            let [name, value] = pair else { return Err(Error::Syntax) };
            if is_keyword(name, "ID") {
                let id = parse_integer(value).and_then(|id| u64::try_from(id).ok()).filter(|id| *id > 0);
                filters.id = Some(id.ok_or(Error::ClientIdNotPositive)?);
            } else if is_keyword(name, "TYPE") {
                filters.kind = Some(parse_client_type(value)?);
            } else if is_keyword(name, "ADDR") {
                filters.addr = Some(value.clone());
            } else if is_keyword(name, "LADDR") {
                filters.local_addr = Some(value.clone());
            } else if is_keyword(name, "USER") {
                if !users.iter().any(|user| user.as_bytes() == value) {
                    return Err(Error::NoSuchUser(quoted(value)));
                }
                filters.user = Some(value.clone());
            } else if is_keyword(name, "MAXAGE") {
                let age =
                    parse_integer(value).ok_or(Error::Message("maxage is not an integer or out of range"))?;
                filters.min_age_s = (age > 0)
                    .then_some(age as u64)
                    .ok_or(Error::Message("maxage should be greater than 0"))?;
            } else if is_keyword(name, "SKIPME") {
                filters.skip_me = is_keyword(value, "YES");
                if !filters.skip_me && !is_keyword(value, "NO") {
                    return Err(Error::Syntax);
                }
            } else {
                return Err(Error::Syntax);
            }
        }
        Ok(filters)
    }

    /// Returns true if `session` matches all filters. `caller_id` identifies the connection that sent CLIENT KILL.
    fn matches(&self, session: &Session, caller_id: u64, now_us: u64) -> bool {
        let is_address = |wanted: &Option<Bytes>, addr: std::net::SocketAddr| {
            wanted.as_ref().is_none_or(|wanted| wanted.as_ref() == addr.to_string().as_bytes())
        };
        self.kind.is_none_or(|kind| kind == session.client_type())
            && self.id.is_none_or(|id| id == session.id)
            && is_address(&self.addr, session.addr)
            && is_address(&self.local_addr, session.local_addr)
            && self.user.as_ref().is_none_or(|user| session.user().as_bytes() == user)
            && now_us.saturating_sub(session.created_us) / 1_000_000 >= self.min_age_s
            && (self.id.is_some() || self.addr.is_some() || !session.holds_locks.load(Relaxed))
            && !(self.skip_me && session.id == caller_id)
    }
}

/// Executes `CLIENT KILL ip:port` or `CLIENT KILL filter value [filter value ...]`.
pub(super) fn run(request: &Request<'_>) -> Result<Reply, Error> {
    match &request.args[2..] {
        [addr] => {
            let filters = Filters { addr: Some(addr.clone()), ..Filters::default() };
            if kill(request, &filters) > 0 { Ok(Reply::ok()) } else { Err(Error::NoSuchClient) }
        }
        args => Ok(Reply::Integer(kill(request, &Filters::parse(args, &acl::user_names(request))?))),
    }
}

/// Closes the matching connections that the user may see, and returns their number. The caller's own connection is
/// closed only after it has received the reply.
fn kill(request: &Request<'_>, filters: &Filters) -> i64 {
    let caller_id = request.session.id;
    let mut killed = 0;
    for session in visible_sessions(request) {
        if filters.matches(&session, caller_id, request.server.context.clock.mono_us()) {
            killed += 1;
            if session.id == caller_id { session.close_after_replies() } else { session.kill() }
        }
    }
    killed
}
