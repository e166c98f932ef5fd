//! Asks the cluster who a viewer is.

use crate::{snapshot::with_timeout, watch::Ops};
use predis_client::AdminChannel;
use predis_proto::admin::{
    ListAuditRequest, ListUsersRequest, StatusRequest, WhoAmIReply, WhoAmIRequest, audit_client::AuditClient,
    cluster_client::ClusterClient, users_client::UsersClient,
};
use predis_types::Secret;
use serde::Serialize;
use std::sync::Arc;
use tonic::{Code, Status};

/// How many more nodes are tried when the one that replied to the last poll has failed since.
const FALLBACK_NODES: usize = 2;

/// The roles that may use the console.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Role {
    Operator,
    Admin,
}

/// What a viewer presents to the cluster.
#[derive(Clone)]
pub(super) enum Credentials {
    Token(Secret),
    /// The password of a standalone server's user, and the token that the server has provided for it.
    Password {
        user: String,
        password: Secret,
        admin_token: Secret,
    },
    /// No token, from this machine.
    LocalAnonymous,
    /// No token, from the network. This is accepted only on a cluster without users.
    RemoteAnonymous,
}

impl Credentials {
    /// Returns the token for the admin API.
    pub(super) fn token(&self) -> Option<&Secret> {
        match self {
            Credentials::Token(token) | Credentials::Password { admin_token: token, .. } => Some(token),
            Credentials::LocalAnonymous | Credentials::RemoteAnonymous => None,
        }
    }
}

/// A viewer whom the cluster has admitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    /// `None` without a token, and if the node is too old to report the name.
    pub(super) user: Option<String>,
    pub(super) role: Role,
}

/// A channel to one node that presents the viewer's token.
#[derive(Clone)]
pub(super) struct Connection {
    addr: String,
    pub(super) channel: AdminChannel,
}

/// The result of verifying a viewer's credentials.
#[derive(Clone)]
pub(super) enum Verdict {
    Admitted {
        identity: Identity,
        /// The connection over which the node replied.
        connection: Option<Connection>,
    },
    /// The cluster has denied access, for this reason.
    Denied(String),
    /// No node has replied, for this reason.
    Unknown(String),
}

/// Verifies credentials. Tests replace the cluster with their own implementation.
pub(super) trait Verifier: Clone + Send + Sync + 'static {
    /// Verifies `credentials`, over `previous` if that connection is still suitable.
    fn verify(
        &self,
        credentials: &Credentials,
        previous: Option<Connection>,
    ) -> impl Future<Output = Verdict> + Send;

    /// Returns true if the cluster is known not to reply, so that it is not worth waiting for.
    fn is_unreachable(&self) -> bool;
}

impl Verifier for Arc<Ops> {
    async fn verify(&self, credentials: &Credentials, mut previous: Option<Connection>) -> Verdict {
        let is_printable = |token: &Secret| token.expose().bytes().all(|byte| byte.is_ascii_graphic());
        if credentials.token().is_some_and(|token| token.expose().is_empty() || !is_printable(token)) {
            return Verdict::Denied(
                "a token consists of printable ASCII characters without spaces".to_owned(),
            );
        }
        let mut first_error = None;
        for addr in candidates(self) {
            let reusable = previous.take_if(|connection| connection.addr == addr);
            let attempt = async {
                let channel = match reusable {
                    Some(connection) => connection.channel,
                    None => self.cluster.connect_as(&addr, credentials.token()).await?,
                };
                let identity = identify(&channel, credentials).await?;
                Ok::<_, Status>(Verdict::Admitted {
                    identity,
                    connection: Some(Connection { addr, channel }),
                })
            };
            match attempt.await {
                Ok(verdict) => return verdict,
                Err(status) if matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied) => {
                    return Verdict::Denied(status.message().to_owned());
                }
                Err(status) => first_error = first_error.or(Some(status.message().to_owned())),
            }
        }
        Verdict::Unknown(first_error.unwrap_or_default())
    }

    fn is_unreachable(&self) -> bool {
        self.latest().error.is_some()
    }
}

/// Returns the gRPC addresses to try, in order.
fn candidates(ops: &Ops) -> Vec<String> {
    let first = ops.admin_addr();
    let poll = ops.latest();
    let others =
        poll.snapshot.status.up_nodes().map(|node| node.grpc_addr.clone()).filter(|addr| *addr != first);
    std::iter::once(first.clone()).chain(others.take(FALLBACK_NODES)).collect()
}

async fn identify(channel: &AdminChannel, credentials: &Credentials) -> Result<Identity, Status> {
    match with_timeout(ClusterClient::new(channel.clone()).who_am_i(WhoAmIRequest {})).await {
        Ok(caller) => admit(caller, credentials),
        Err(status) if status.code() == Code::Unimplemented => probe(channel, credentials).await,
        Err(status) => Err(status),
    }
}

/// Decides whether a caller whom the cluster has authenticated may use the console.
fn admit(caller: WhoAmIReply, credentials: &Credentials) -> Result<Identity, Status> {
    let WhoAmIReply { user, tenant, .. } = &caller;
    if matches!(credentials, Credentials::RemoteAnonymous) && caller.has_users {
        return Err(login_required());
    }
    if !caller.has_cluster_scope {
        return Err(Status::permission_denied(format!(
            "the console shows the whole cluster and is only for users of the default tenant; user {user} belongs to \
             tenant {tenant}"
        )));
    }
    let role = match caller.role.as_str() {
        "admin" => Role::Admin,
        "operator" => Role::Operator,
        role => {
            return Err(Status::permission_denied(format!(
                "the console needs role operator, user {user} has {role}"
            )));
        }
    };
    let is_named = !caller.is_anonymous || matches!(credentials, Credentials::Password { .. });
    Ok(Identity { user: is_named.then_some(caller.user), role })
}

/// Finds the role by trying calls that need it, for a node without `WhoAmI`.
async fn probe(channel: &AdminChannel, credentials: &Credentials) -> Result<Identity, Status> {
    let mut cluster = ClusterClient::new(channel.clone()).max_decoding_message_size(64 << 20);
    with_timeout(cluster.status(StatusRequest { stale: true, copying: false })).await?;
    if matches!(credentials, Credentials::RemoteAnonymous) {
        let reply = with_timeout(UsersClient::new(channel.clone()).list(ListUsersRequest::default())).await?;
        if !reply.users.is_empty() {
            return Err(login_required());
        }
    }
    let role = match with_timeout(AuditClient::new(channel.clone()).list(ListAuditRequest { limit: 1 })).await
    {
        Ok(_) => Role::Admin,
        Err(status) if status.code() == Code::PermissionDenied => Role::Operator,
        Err(status) => return Err(status),
    };
    Ok(Identity { user: None, role })
}

fn login_required() -> Status {
    Status::unauthenticated(
        "a login is required beyond loopback: send the header Authorization: Bearer <token>, with an operator's or \
         admin's token",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caller(role: &str) -> WhoAmIReply {
        WhoAmIReply {
            user: "alice".to_owned(),
            tenant: "default".to_owned(),
            role: role.to_owned(),
            has_cluster_scope: true,
            has_users: true,
            ..WhoAmIReply::default()
        }
    }

    #[test]
    fn only_operators_and_admins_of_the_default_tenant_are_admitted() {
        let token = Credentials::Token(Secret::new("token"));
        for (name, role) in [("admin", Role::Admin), ("operator", Role::Operator)] {
            assert_eq!(
                admit(caller(name), &token).unwrap(),
                Identity { user: Some("alice".to_owned()), role }
            );
        }
        let of_another_tenant = WhoAmIReply { has_cluster_scope: false, ..caller("admin") };
        for denied in [caller("read_only"), caller("read_write"), of_another_tenant] {
            assert_eq!(admit(denied, &token).unwrap_err().code(), Code::PermissionDenied);
        }
    }

    #[test]
    fn remote_viewers_need_a_login_as_soon_as_the_cluster_has_a_user() {
        let anonymous = |has_users| WhoAmIReply { is_anonymous: true, has_users, ..caller("admin") };
        assert_eq!(admit(anonymous(true), &Credentials::LocalAnonymous).unwrap().user, None);
        assert!(admit(anonymous(false), &Credentials::RemoteAnonymous).is_ok());
        assert_eq!(
            admit(anonymous(true), &Credentials::RemoteAnonymous).unwrap_err().code(),
            Code::Unauthenticated
        );
    }
}
