//! Serves the [links](predis_link) that other members open on the gRPC port, each with one task on the data plane.

use crate::{Caller, MembersOnly, Replication};
use predis_io::BoxedStream;
use predis_link::{AcceptedLink, Kind};
use predis_proto::replica::replica_server::SERVICE_NAME;
use tokio::runtime::Handle;
use tonic::{Code, Extensions, Request, Status};

/// The replication service, as links reach it.
#[derive(Clone)]
pub(super) struct Links {
    pub(super) replication: Replication,
    pub(super) members: MembersOnly,
    pub(super) data_runtime: Option<Handle>,
}

impl Links {
    /// Serves a link until it fails or the node stops. Its socket moves to the data plane with the task.
    pub(super) fn spawn(&self, stream: BoxedStream, caller: Caller) {
        let links = self.clone();
        self.data_runtime.clone().unwrap_or_else(Handle::current).spawn(async move {
            let mut stop = links.replication.stop.clone();
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => {}
                () = links.serve(stream, caller) => {}
            }
        });
    }

    async fn serve(&self, stream: BoxedStream, caller: Caller) {
        let (mut link, generation) = match AcceptedLink::accept(stream).await {
            Ok(accepted) => accepted,
            Err(status) => return log_end(caller, &status),
        };
        // The caller is described like that of a gRPC call, so that the same checks apply.
        let mut request = Request::from_parts(generation.to_headers(), Extensions::new(), ());
        request.extensions_mut().insert(caller);
        let Err(status) = self.reply_to_all(&mut link, request).await;
        log_end(caller, &status);
        link.reject(&status).await;
    }

    async fn reply_to_all(&self, link: &mut AcceptedLink, caller: Request<()>) -> Result<!, Status> {
        let caller = self.members.check(SERVICE_NAME, caller)?;
        link.reply(&()).await?;
        loop {
            let frame = link.next().await?;
            match frame.kind {
                Kind::Replicate => {
                    let reply = self.replication.receive(&caller, frame.decode()?).await?;
                    link.reply(&reply).await?;
                }
                Kind::DeferredReplicate => {
                    let reply = self.replication.receive(&caller, frame.decode()?).await?;
                    link.defer_reply(&reply).await?;
                }
                Kind::Relay => {
                    let reply = self.replication.deliver(&caller, frame.decode()?).await?;
                    link.reply(&reply).await?;
                }
                _ => return Err(frame.unexpected()),
            }
        }
    }
}

/// Logs why a link ends. Restarts and timeouts end links all the time, so only a caller's misbehaviour is a warning.
fn log_end(caller: Caller, status: &Status) {
    let reason = status.message();
    if matches!(status.code(), Code::InvalidArgument | Code::PermissionDenied | Code::ResourceExhausted) {
        tracing::warn!(client = %caller.addr, reason, "closing a member link");
    } else {
        tracing::debug!(client = %caller.addr, reason, "a member link has ended");
    }
}
