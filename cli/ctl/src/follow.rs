//! The cluster again and again, after each agreed change or a moment, from whichever member answers.
//!
//! ```text
//! look: Status -> change: Watch, or a moment -> look ...
//! ```
//! Does not know what is waited for.

use super::{port::Unanswered, session::Session};
use predis_cli_common::failure::Failure;
use predis_client::AdminChannel;
use predis_proto::admin::{Event, StatusReply, StatusRequest, WatchRequest, cluster_client::ClusterClient};
use std::time::Duration;
use tonic::Streaming;

/// How long at most before it is looked again: some of what matters is not in the audit.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// How long members are looked for that answer, while an election may be under way.
const SILENCE_LIMIT: Duration = Duration::from_secs(15);

/// Who follows.
pub(super) struct Follow<'a> {
    session: &'a Session,
    /// Who else may answer, when the one that is asked stops.
    addrs: Vec<String>,
    channel: AdminChannel,
    events: Option<Streaming<Event>>,
    /// Whether to ask how far copies are.
    copying: bool,
}

impl<'a> Follow<'a> {
    /// Asks the session's node first, then members at these addresses.
    pub(super) fn new(session: &'a Session, addrs: Vec<String>, copying: bool) -> Follow<'a> {
        Follow { session, addrs, channel: session.channel.clone(), events: None, copying }
    }

    /// The cluster as of now.
    pub(super) async fn look(&mut self) -> Result<StatusReply, Failure> {
        let request = StatusRequest { stale: false, copying: self.copying };
        let looking = async {
            loop {
                match ClusterClient::new(self.channel.clone()).status(request).await {
                    Ok(status) => return Ok(status.into_inner()),
                    Err(status) if is_final(&status) => return Err(self.session.failure(&status)),
                    Err(_) => {}
                }
                self.events = None;
                // Nobody tells when somebody answers again.
                tokio::time::sleep(LOOK_AGAIN / 4).await;
                if let Some(addr) = self.addrs.first() {
                    if let Ok(channel) = self.session.target.connect_to(addr).await {
                        self.channel = channel;
                    }
                    self.addrs.rotate_left(1);
                }
            }
        };
        let looked = tokio::time::timeout(SILENCE_LIMIT, looking).await;
        looked.map_err(|_| {
            let words = format!("no member answered for {SILENCE_LIMIT:?}");
            Failure::failed(Unanswered { addr: self.session.target.addr.clone(), words })
        })?
    }

    /// Waits for something to be agreed on, or a moment.
    pub(super) async fn change(&mut self) {
        if self.events.is_none() {
            let watched = ClusterClient::new(self.channel.clone()).watch(WatchRequest {}).await;
            self.events = watched.ok().map(tonic::Response::into_inner);
        }
        let event = async {
            match &mut self.events {
                Some(events) => matches!(events.message().await, Ok(Some(_))),
                None => std::future::pending().await,
            }
        };
        if let Ok(false) = tokio::time::timeout(LOOK_AGAIN, event).await {
            self.events = None;
        }
    }
}

/// Whether asking somebody else would not help.
fn is_final(status: &tonic::Status) -> bool {
    use tonic::Code::{InvalidArgument, PermissionDenied, Unauthenticated, Unimplemented};
    matches!(status.code(), InvalidArgument | PermissionDenied | Unauthenticated | Unimplemented)
}
