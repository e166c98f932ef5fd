//! Decides as whom a request reads keys.
//!
//! That is the viewer's login, with two exceptions in which the page asks the viewer for a further secret and sends it with each
//! request. Only users of the default tenant log in to the console, so another tenant's keys need a token of that tenant. And
//! a standalone server may ask a separate console for `requirepass`, which the admin API does not know.

use super::{connection::Credentials, error::Error};
use crate::{
    snapshot::with_timeout,
    web::{
        Console,
        access::{Permission, Viewer},
    },
};
use axum::{http::HeaderMap, response::Result as HttpResult};
use predis_client::{AdminChannel, View};
use predis_proto::admin::{
    FollowRequest, ListTenantsRequest, tenants_client::TenantsClient, topology_client::TopologyClient,
};
use predis_types::Secret;
use tonic::{Response, Status};

/// The percent-encoded name of the tenant, if it is not the viewer's own.
const TENANT_HEADER: &str = "x-predis-tenant";

/// The percent-encoded token of a user of that tenant or, without a tenant, the `requirepass` of a standalone server.
const PASSWORD_HEADER: &str = "x-predis-password";

const DEFAULT_TENANT: &str = "default";

/// Credentials, and the cluster as their user sees it.
pub(super) struct Login {
    pub(super) admin: AdminChannel,
    pub(super) view: View,
    pub(super) credentials: Credentials,
}

impl Login {
    pub(super) async fn of(console: &Console, viewer: &Viewer, headers: &HeaderMap) -> HttpResult<Login> {
        // A read-only console must not let its visitors try secrets at ports that they may not be able to reach themselves.
        let secret =
            header(headers, PASSWORD_HEADER).filter(|_| viewer.can(Permission::ViewValues)).map(Secret::new);
        if let Some(tenant) = header(headers, TENANT_HEADER).filter(|tenant| tenant != DEFAULT_TENANT) {
            viewer.require(Permission::ViewValues)?;
            return Ok(Login::to_tenant(console, &tenant, secret).await?);
        }
        let credentials = match (viewer.password(), viewer.token(), secret) {
            (Some((user, password)), ..) => Credentials::User(user.to_owned(), password.clone()),
            (None, Some(token), _) => Credentials::Token(token.clone()),
            (None, None, Some(password)) => Credentials::Password(password),
            (None, None, None) => Credentials::Anonymous,
        };
        let admin = viewer.admin()?;
        let (admin, view) = match fetch_view(&admin).await {
            Ok(view) => (admin, view),
            // The viewer's channel is reused for a few seconds, and its node may have died meanwhile.
            Err(error @ Error::Unreachable(_)) => through_another_node(console, viewer).await.ok_or(error)?,
            Err(error) => return Err(error.into()),
        };
        Ok(Login { admin, view, credentials })
    }

    async fn to_tenant(console: &Console, tenant: &str, token: Option<Secret>) -> Result<Login, Error> {
        let ask = |problem: &str| {
            Error::SecretRequired(format!("{problem}Tenant {tenant} needs the token of one of its users."))
        };
        let token = token.ok_or_else(|| ask(""))?;
        let invalid = || ask("The token is not valid. ");
        if token.expose().is_empty() || !token.expose().bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(invalid());
        }
        let admin = console.ops.cluster.connect_as(&console.ops.admin_addr(), Some(&token)).await?;
        let view = match fetch_view(&admin).await {
            Err(Error::Unauthenticated(_)) => return Err(invalid()),
            fetched => fetched?,
        };
        if tenant_name(&admin, &view).await? != tenant {
            return Err(ask("The token belongs to another tenant. "));
        }
        Ok(Login { admin, view, credentials: Credentials::Token(token) })
    }
}

fn header(headers: &HeaderMap, name: &str) -> Option<String> {
    let (value, _) = form_urlencoded::parse(headers.get(name)?.as_bytes()).next()?;
    Some(value.into_owned())
}

/// Returns the viewer's channel to the first of a few nodes that replies, and the topology that this node reports.
async fn through_another_node(console: &Console, viewer: &Viewer) -> Option<(AdminChannel, View)> {
    const MAX_ATTEMPTS: usize = 3;
    let poll = console.ops.latest();
    let addrs: Vec<String> =
        poll.snapshot.status.up_nodes().take(MAX_ATTEMPTS).map(|node| node.grpc_addr.clone()).collect();
    for addr in addrs {
        if let Ok(admin) = console.ops.cluster.connect_as(&addr, viewer.token()).await
            && let Ok(view) = fetch_view(&admin).await
        {
            return Some((admin, view));
        }
    }
    None
}

/// Returns the current topology, and the tenant of the channel's user.
pub(super) async fn fetch_view(admin: &AdminChannel) -> Result<View, Error> {
    let first_message = async {
        let mut stream =
            TopologyClient::new(admin.clone()).follow(FollowRequest::default()).await?.into_inner();
        stream
            .message()
            .await?
            .map(Response::new)
            .ok_or_else(|| Status::unavailable("the node sent no topology"))
    };
    View::try_from(with_timeout(first_message).await?)
        .map_err(|error| Error::Failed(format!("Invalid topology: {error}")))
}

/// Returns the name of the view's tenant.
pub(super) async fn tenant_name(admin: &AdminChannel, view: &View) -> Result<String, Error> {
    // Listing tenants needs a majority, and most viewers are in the default tenant.
    if view.tenant == Default::default() {
        return Ok(DEFAULT_TENANT.to_owned());
    }
    let tenants = with_timeout(TenantsClient::new(admin.clone()).list(ListTenantsRequest {})).await?.tenants;
    let tenant = tenants.into_iter().find(|tenant| tenant.id == view.tenant.0);
    tenant.map(|tenant| tenant.name).ok_or_else(|| Error::Denied("Your tenant has been removed.".to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_percent_decoded() {
        let mut headers = HeaderMap::new();
        assert_eq!(header(&headers, PASSWORD_HEADER), None);
        headers.insert(PASSWORD_HEADER, "p%C3%A4ss%20%2B%26%3D".parse().unwrap());
        assert_eq!(header(&headers, PASSWORD_HEADER).unwrap(), "päss +&=");
    }
}
