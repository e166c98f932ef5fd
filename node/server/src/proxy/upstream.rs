//! One caller's way to the nodes that have its keys.

use super::ToMembers;
use crate::context::NodeContext;
use crate::topology;
use bytes::Bytes;
use predis_access::Gate;
use predis_client::{CallError, Client, Credentials, Parts, Settings, View};
use predis_engine::{OwnedCommand, SCRIPT_LIMIT_US};
use predis_meta::Ack;
use predis_raft::Published;
use predis_resp::{CommandId, FOR_EVER, Reply};
use predis_types::{Database, SplitMix64};
use std::sync::Arc;
use std::time::Duration;
use tokio::{sync::watch, time::Instant};

/// How long a proxied command may take.
const LIMIT: Duration = Duration::from_secs(5);

/// A client of this very cluster.
pub(crate) struct Upstream(Client);

impl Upstream {
    /// A client that follows the topology as this node has it, and acts as the caller.
    pub(super) fn new(
        context: &Arc<NodeContext>,
        gate: Arc<Gate>,
        credentials: Credentials,
        database: Database,
    ) -> Upstream {
        let mut published = context.meta.watch();
        let first = view(&published.borrow_and_update(), &gate, &context.topology.load());
        let (sender, view_of) = watch::channel(Arc::new(first));
        // Ends with the client, which holds the other end.
        tokio::spawn(follow(published, gate, sender));
        let client = Client::for_proxy(Parts {
            view: view_of,
            connector: Arc::new(ToMembers(context.connector.clone(), context.meta.clone())),
            // Where there is TLS, the connector speaks it.
            tls: None,
            credentials,
            settings: Settings { deadline: LIMIT, ..Settings::default() },
            rng: Box::new(SplitMix64::new(context.random())),
        });
        Upstream(if database == Database::FIRST { client } else { client.select(database) })
    }

    /// Whether a call may be sent elsewhere that may have been carried out here.
    pub(super) fn may_repeat(&self, call: &OwnedCommand) -> bool {
        self.0.view().may_repeat(call.spec, &call.args)
    }

    /// Has a command carried out by whichever nodes it takes.
    pub(crate) async fn call(&self, args: &[Bytes]) -> Reply {
        said(self.0.call_raw(args, LIMIT).await)
    }

    /// The same for one that runs scripts.
    pub(crate) async fn run(&self, args: &[Bytes]) -> Reply {
        said(self.0.call_raw(args, LIMIT + Duration::from_micros(SCRIPT_LIMIT_US)).await)
    }

    /// The same for one that blocks until `deadline`. After a failover it waits on at the next primary, unless it may have
    /// taken an element of a quorum tenant.
    pub(crate) async fn block(&self, call: &OwnedCommand, deadline: Instant) -> Reply {
        let mut args = call.args.clone();
        if call.spec.id == CommandId::Xread
            && let Err(error) = self.pin_stream_ids(call, &mut args).await
        {
            return said(Err(error));
        }
        let is_endless = call.spec.timeout_of(&args) == Ok(Some(FOR_EVER));
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now());
            if let Some((at, timeout)) = call.spec.timeout_argument(&args, remaining).filter(|_| !is_endless)
            {
                args[at] = timeout.into();
            }
            match self.0.call_raw(&args, LIMIT).await {
                Err(CallError::Ambiguous { .. }) if !(self.0.view().quorum && call.spec.may_write()) => {}
                Ok(Reply::Null) => return Reply::NullArray,
                done => return said(done),
            }
            if Instant::now() >= deadline {
                return Reply::NullArray;
            }
        }
    }

    /// Replaces the ids of an XREAD that mean "from now on". Resolved again by the next primary, they would skip the entries
    /// that were added in between.
    async fn pin_stream_ids(&self, call: &OwnedCommand, args: &mut [Bytes]) -> Result<(), CallError> {
        let keys = call.spec.keys_of(&call.args);
        let count = keys.len();
        for key in keys {
            let Some(id) = args.get(key + count).filter(|id| matches!(&id[..], b"$" | b"+")) else {
                continue;
            };
            let xinfo = ["XINFO".into(), "STREAM".into(), args[key].clone()];
            let info = match self.0.call_raw(&xinfo, LIMIT).await {
                // It reads little, so it cannot be why the primary fell silent.
                Err(CallError::Ambiguous { .. }) => self.0.call_raw(&xinfo, LIMIT).await?,
                info => info?,
            };
            let field = |name: &str| match &info {
                Reply::Map(fields) => fields
                    .iter()
                    .find(|(field, _)| text_of(field) == Some(name.as_bytes()))
                    .map(|(_, value)| value),
                _ => None,
            };
            // `+` on a stream with entries does not block. Other errors are for XREAD itself to report.
            let pinned = match &info {
                Reply::Error(line) if line.starts_with("ERR no such key") => Some(&b"0-0"[..]),
                _ if id == "$" || field("length") == Some(&Reply::Integer(0)) => {
                    field("last-generated-id").and_then(text_of)
                }
                _ => None,
            };
            if let Some(pinned) = pinned {
                args[key + count] = Bytes::copy_from_slice(pinned);
            }
        }
        Ok(())
    }
}

fn text_of(reply: &Reply) -> Option<&[u8]> {
    match reply {
        Reply::Bulk(text) => Some(text),
        Reply::Simple(text) => Some(text.as_bytes()),
        _ => None,
    }
}

fn said(done: Result<Reply, CallError>) -> Reply {
    done.unwrap_or_else(|error| match error {
        CallError::CrossSlot(error) => Reply::error(error.to_string()),
        error => Reply::error(format!("ERR proxy: {error}")),
    })
}

/// Hands on every topology that differs from the one before, until nobody wants it.
async fn follow(mut published: watch::Receiver<Published>, gate: Arc<Gate>, views: watch::Sender<Arc<View>>) {
    loop {
        tokio::select! {
            changed = published.changed() => if changed.is_err() { return },
            () = views.closed() => return,
        }
        let now = published.borrow_and_update().clone();
        let before = views.borrow().clone();
        let now = view(&now, &gate, &before.topology);
        views.send_if_modified(|view| {
            let modified = **view != now;
            if modified {
                *view = Arc::new(now);
            }
            modified
        });
    }
}

/// The cluster as a tenant sees it; before there is one, as it was known.
fn view(published: &Published, gate: &Gate, known: &predis_router::Topology) -> View {
    let tenant = published.state.tenants().get(&gate.id);
    View {
        topology: topology::of(published).unwrap_or_else(|| known.clone()),
        tenant: gate.id,
        colocated_in: gate.colocated,
        quorum: tenant.is_some_and(|tenant| tenant.settings.ack == Ack::Quorum),
    }
}
