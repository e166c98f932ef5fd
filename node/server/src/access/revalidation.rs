//! Applies changes of users to the clients that are connected.

use crate::{Server, Session, transaction::MAX_LOCK_AGE};
use predis_types::lock;
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

/// How long a connection may stay unauthenticated, in microseconds. Clients without a token must not use up `maxclients`.
const AUTH_TIMEOUT_US: u64 = 30_000_000;

/// How many milliseconds a change of users waits for blocked clients to notice it.
const BLOCKED_CLIENTS_WAIT_MS: usize = 100;

impl Server {
    /// Makes the users that this node has loaded apply to all of its clients before it returns.
    pub(crate) async fn apply_user_changes(&self) {
        self.context.access.update(&self.context.meta.published());
        let mut clients = self.revalidate_users();
        // A blocked client must have stopped waiting for a key that it has lost before anyone can push to that key.
        for _ in 0..BLOCKED_CLIENTS_WAIT_MS {
            clients.retain(|client| client.has_new_permissions.load(Relaxed) && client.is_blocked());
            if clients.is_empty() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Gives clients their users' current permissions. Closes those whose user or token is gone, those that are subscribed to
    /// channels which they have lost, and those that have not authenticated in time. Returns all clients.
    pub(crate) fn revalidate_users(&self) -> Vec<Arc<Session>> {
        let access = &self.context.access;
        // The lock makes a second caller wait until the first has reached every client.
        let mut applied_version = lock(&self.access_version);
        let version = access.version();
        let has_changed = std::mem::replace(&mut *applied_version, version) != version;
        let now_ms = self.context.clock.wall_ms();
        // A client that connects after this snapshot revalidates itself against at least this version.
        let clients = self.clients.all();
        for client in &clients {
            let Some(identity) = client.identity().as_ref().cloned() else {
                if client.unauthenticated_for_us(self.context.clock.mono_us()) > AUTH_TIMEOUT_US {
                    client.kill();
                }
                continue;
            };
            if let Some(expires_ms) = identity.expires_at_ms {
                let remaining = Duration::from_millis(expires_ms.saturating_sub(now_ms));
                self.context.engine.activity.expect_work_in(remaining);
            }
            if has_changed || identity.expires_at_ms.is_some_and(|expires_ms| now_ms >= expires_ms) {
                self.revalidate(client);
            }
        }
        clients
    }

    /// Gives one client its user's current permissions, or closes it. Returns false in that case.
    pub(crate) fn revalidate(&self, client: &Session) -> bool {
        let Some(identity) = client.identity().as_ref().cloned() else { return true };
        // Closing the connection of another node's script would keep its writes so far. That node can still undo them.
        let revoked = || {
            let until_ms = self.context.clock.wall_ms() + MAX_LOCK_AGE.as_millis() as u64;
            (client.holds_locks.load(Relaxed) && client.tracking_id().is_none() && !identity.is_revoked())
                .then(|| Arc::new(identity.revoked(until_ms)))
        };
        let is_valid = self.context.access.revalidate(&identity).or_else(revoked).is_some_and(|current| {
            let may_stay =
                |name: &[u8], is_pattern| current.permissions.allows_subscription(name, is_pattern);
            (current.permissions == identity.permissions || lock(&client.subscriptions).all(may_stay))
                && client.refresh_identity(&identity, current).is_ok()
        });
        // The client may have authenticated again meanwhile, and must not be closed for its old identity.
        if is_valid || !client.has_identity(&identity) {
            return true;
        }
        // A client that removes its own user still gets the reply, as in Redis.
        if client.is_changing_metadata.load(Relaxed) {
            client.close_after_replies()
        } else {
            client.kill()
        }
        false
    }
}
