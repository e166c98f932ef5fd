//! The viewer of a request: who it is, and what it may do.

use super::{
    Access,
    guard::{Arrival, Reach},
    identity::{Credentials, Role, Verifier},
    sessions::{Admission, Refusal, Session},
};
use crate::web::{ApiError, Console};
use axum::{
    extract::FromRequestParts,
    http::{HeaderMap, header, request::Parts},
};
use predis_client::AdminChannel;
use predis_types::Secret;

/// Something that not every viewer may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Permission {
    /// Change the cluster, as in draining a node or promoting a model. This needs the admin role.
    Administer,
    /// Change what the console stores, as in acknowledging an incident or saving prices.
    Operate,
    /// See values and the arguments of commands, and use the command line.
    ViewValues,
}

/// An admitted viewer. As an extractor it rejects others with 401, or with 503 if no node can verify them.
#[derive(Clone)]
pub(crate) struct Viewer {
    credentials: Credentials,
    admission: Admission,
    is_logged_in: bool,
}

impl Viewer {
    /// Returns the user's name. It is `None` without a token, and if the nodes are too old to report it.
    pub(crate) fn user(&self) -> Option<&str> {
        self.admission.identity.user.as_deref()
    }

    /// Returns the name for audit entries, in the form that the cluster's own audit log uses.
    pub(crate) fn actor(&self) -> String {
        match (self.user(), self.token()) {
            (Some(user), _) => format!("user:{user}"),
            (None, Some(_)) => "unknown user".to_owned(),
            (None, None) => "default".to_owned(),
        }
    }

    /// Returns the viewer's own token, if it has presented one.
    pub(crate) fn token(&self) -> Option<&Secret> {
        self.credentials.token()
    }

    /// Returns a channel to the admin API that presents the viewer's own token.
    ///
    /// Call [`Viewer::require`] before any change: to a cluster without users, even a read-only viewer is an admin.
    ///
    /// # Errors
    /// 503 while no node replies.
    pub(crate) fn admin(&self) -> Result<AdminChannel, ApiError> {
        match &self.admission.connection {
            Some(connection) => Ok(connection.channel.clone()),
            None => Err(ApiError::unavailable("no node of the cluster replies")),
        }
    }

    pub(crate) fn can(&self, permission: Permission) -> bool {
        self.obstacle(permission).is_none()
    }

    /// Checks a permission.
    ///
    /// # Errors
    /// 403, with the reason.
    pub(crate) fn require(&self, permission: Permission) -> Result<(), ApiError> {
        self.obstacle(permission).map_or(Ok(()), |reason| Err(ApiError::forbidden(reason)))
    }

    /// Returns true if the viewer may change nothing and see no values, whatever the role.
    pub(crate) fn is_read_only(&self) -> bool {
        matches!(self.credentials, Credentials::RemoteAnonymous)
    }

    pub(super) fn role(&self) -> Role {
        self.admission.identity.role
    }

    /// Returns true if the viewer has a login that can be ended.
    pub(super) fn is_logged_in(&self) -> bool {
        self.is_logged_in
    }

    fn obstacle(&self, permission: Permission) -> Option<&'static str> {
        if self.is_read_only() {
            return Some(
                "this console is read-only and shows no values, because it can be reached beyond loopback and the \
                 cluster has no users; create one with `predis ctl users create`, and log in",
            );
        }
        (permission == Permission::Administer && self.role() != Role::Admin)
            .then_some("this needs the admin role")
    }
}

impl FromRequestParts<Console> for Viewer {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, console: &Console) -> Result<Viewer, ApiError> {
        // A request that has not passed the guard gets the stricter rules.
        let reach = parts.extensions.get::<Arrival>().map_or(Reach::Network, |arrival| arrival.reach);
        Ok(console.access.viewer(&parts.headers, reach, &console.ops).await?)
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> ApiError {
        match refusal {
            Refusal::Denied(reason) => ApiError::unauthorized(reason),
            Refusal::Unverified(reason) => {
                ApiError::unavailable(format!("cannot verify your access, because no node replies: {reason}"))
            }
        }
    }
}

impl Access {
    /// Identifies a viewer by its bearer token, or else by its cookie, or else as anonymous.
    pub(super) async fn viewer(
        &self,
        headers: &HeaderMap,
        reach: Reach,
        verifier: &impl Verifier,
    ) -> Result<Viewer, Refusal> {
        if let Some(token) = bearer_token(headers) {
            let known = self.sessions.bearers.get(&token);
            let session = known.clone().unwrap_or_else(|| Session::new(Credentials::Token(token.clone())));
            let admission = session.admit(verifier).await?;
            if known.is_none() {
                self.sessions.bearers.insert(&token, session);
            }
            return Ok(Viewer { credentials: Credentials::Token(token), admission, is_logged_in: false });
        }
        if let Some(id) = self.cookie(headers)
            && let Some(session) = self.sessions.logins.get(&id)
        {
            // A denial ends the login for good, even if the user is enabled again later.
            let admission =
                session.admit(verifier).await.inspect_err(|_| self.sessions.logins.remove(&id))?;
            return Ok(Viewer { credentials: session.credentials.clone(), admission, is_logged_in: true });
        }
        let session = match reach {
            Reach::Loopback => &self.sessions.local_anonymous,
            Reach::Network => &self.sessions.remote_anonymous,
        };
        let admission = session.admit(verifier).await?;
        Ok(Viewer { credentials: session.credentials.clone(), admission, is_logged_in: false })
    }

    /// Returns the value of the session cookie.
    pub(super) fn cookie(&self, headers: &HeaderMap) -> Option<Secret> {
        // Other applications on this host may have set cookies that are not ASCII.
        headers.get_all(header::COOKIE).iter().find_map(|value| {
            String::from_utf8_lossy(value.as_bytes())
                .split(';')
                .filter_map(|cookie| cookie.trim().split_once('='))
                .find_map(|(name, value)| (name == self.cookie_name).then(|| Secret::new(value)))
        })
    }
}

/// Returns the token of an `Authorization: Bearer` header. Other schemes are ignored, because a proxy may use them.
fn bearer_token(headers: &HeaderMap) -> Option<Secret> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| Secret::new(token.trim()))
}
