//! The lease that allows one backup or restore at a time: acquired, renewed during the work, and released.
//!
//! If its holder dies, the lease expires after 30 seconds.

use crate::session::Session;
use anyhow::anyhow;
use predis_cli_common::failure::Failure;
use predis_proto::admin::{BeginBackupRequest, EndBackupRequest, backup_client::BackupClient};
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Code, Status};

/// The minimum time for which the lease is valid without a renewal.
const LASTS: Duration = Duration::from_secs(30);

/// The interval between renewals, and the pause after a failed renewal.
const RENEW: Duration = Duration::from_secs(10);
const AGAIN: Duration = Duration::from_secs(1);

/// A held lease.
pub(super) struct Right<'a> {
    session: &'a Session,
    restore: bool,
    pub(super) token: u64,
    /// The time until which the lease is certainly exclusive.
    until: Instant,
}

impl<'a> Right<'a> {
    /// Acquires the lease for a backup or, if `restore` is set, for a restore.
    pub(super) async fn take(session: &'a Session, restore: bool) -> Result<Right<'a>, Failure> {
        Right::request(session, restore).await.map_err(|status| session.failure(&status))
    }

    /// Acquires the lease for a backup. Returns `None` if another client holds it.
    pub(super) async fn take_if_free(session: &'a Session) -> Result<Option<Right<'a>>, Failure> {
        match Right::request(session, false).await {
            Err(status)
                if status.code() == Code::FailedPrecondition && status.message().contains("in progress") =>
            {
                Ok(None)
            }
            taken => taken.map(Some).map_err(|status| session.failure(&status)),
        }
    }

    async fn request(session: &'a Session, restore: bool) -> Result<Right<'a>, Status> {
        let (request, until) = (BeginBackupRequest { restore, token: 0 }, Instant::now() + LASTS);
        let begun = BackupClient::new(session.channel.clone()).begin(request).await?;
        Ok(Right { session, restore, token: begun.into_inner().token, until })
    }

    /// Renews the lease until it is lost, and returns the reason. While the node does not respond, work may continue
    /// until the lease expires. After that, another client may hold it.
    pub(super) async fn keep(&self) -> Failure {
        let (mut until, mut pause) = (self.until, RENEW);
        let mut last = "the node does not respond".to_owned();
        loop {
            tokio::time::sleep(pause).await;
            let sent = Instant::now();
            match tokio::time::timeout_at(until, self.renew()).await {
                Ok(Ok(())) => {
                    (until, pause) = (sent + LASTS, RENEW);
                    continue;
                }
                Ok(Err(status)) if is_lost(status.code()) => {
                    return Failure::failed(anyhow!("the backup lease was lost: {}", status.message()));
                }
                Ok(Err(status)) => last = self.session.failure(&status).to_string(),
                Err(_) => {}
            }
            if Instant::now() >= until {
                return Failure::failed(anyhow!(
                    "the backup lease expired because it could not be renewed for {LASTS:?}: {last}"
                ));
            }
            pause = AGAIN;
        }
    }

    async fn renew(&self) -> Result<(), Status> {
        let request = BeginBackupRequest { restore: self.restore, token: self.token };
        BackupClient::new(self.session.channel.clone()).begin(request).await.map(|_| ())
    }

    /// Releases the lease. If that fails, the lease expires by itself.
    pub(super) async fn give_back(&self) {
        let request = EndBackupRequest { restore: self.restore, token: self.token };
        let _ = BackupClient::new(self.session.channel.clone()).end(request).await;
    }
}

/// Returns true if a renewal that failed with `code` cannot succeed later.
fn is_lost(code: Code) -> bool {
    use Code::{Aborted, FailedPrecondition, PermissionDenied, Unauthenticated};
    matches!(code, Aborted | FailedPrecondition | PermissionDenied | Unauthenticated)
}
