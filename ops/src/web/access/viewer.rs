//! The viewer of a request: who it is, and what it may do.

use super::{
    Access,
    guard::{Arrival, Reach},
    identity::{Credentials, Role, Verifier},
    passwords::{LoginFailure, Protection},
    sessions::{Admission, Refusal, Session},
};
use crate::web::{ApiError, Console};
use axum::{
    extract::FromRequestParts,
    http::{HeaderMap, header, request::Parts},
};
use predis_client::AdminChannel;
use predis_types::Secret;
use std::sync::Arc;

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
    /// False for a user whose ACL rules allow reading, but no change of the server's settings.
    may_operate: bool,
}

impl Viewer {
    fn new(credentials: Credentials, admission: Admission) -> Viewer {
        Viewer { credentials, admission, is_logged_in: false, may_operate: true }
    }

    /// Returns the user's name. It is `None` without a token, and if the nodes are too old to report it.
    pub(crate) fn user(&self) -> Option<&str> {
        self.admission.identity.user.as_deref()
    }

    /// Returns the name for audit entries, in the form that the cluster's own audit log uses.
    pub(crate) fn actor(&self) -> String {
        match (self.user(), self.token()) {
            (Some("default"), _) | (None, None) => "default".to_owned(),
            (Some(user), _) => format!("user:{user}"),
            (None, Some(_)) => "unknown user".to_owned(),
        }
    }

    /// Returns the viewer's own token for the admin API, if it has one.
    pub(crate) fn token(&self) -> Option<&Secret> {
        self.credentials.token()
    }

    /// Returns the user name and the password for RESP, if the viewer has logged in with them.
    pub(crate) fn password(&self) -> Option<(&str, &Secret)> {
        match &self.credentials {
            Credentials::Password { user, password, .. } => Some((user, password)),
            _ => None,
        }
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
                 cluster has no users; create one with `predis ctl users create` or set requirepass, and log in",
            );
        }
        if permission == Permission::Operate && !self.may_operate {
            return Some("this needs the ACL rule +config|set");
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

impl From<LoginFailure> for Refusal {
    fn from(failure: LoginFailure) -> Refusal {
        match failure {
            LoginFailure::NotServing => Refusal::Unverified(failure.to_string()),
            _ => Refusal::Denied(failure.to_string()),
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
        self.check_protected_mode(reach)?;
        if let Some(token) = bearer_token(headers) {
            let known = self.sessions.bearers.get(&token);
            let session = known.clone().unwrap_or_else(|| Session::new(Credentials::Token(token.clone())));
            let admission = session.admit(verifier).await?;
            if known.is_none() {
                self.sessions.bearers.insert(&token, session);
            }
            return Ok(Viewer::new(Credentials::Token(token), admission));
        }
        if let Some(id) = self.cookie(headers)
            && let Some(session) = self.sessions.logins.get(&id)
        {
            // A denial ends the login for good, even if the user is enabled again later.
            return self.resume(&session, verifier).await.inspect_err(|_| self.sessions.logins.remove(&id));
        }
        if let Some(server) = &self.password_server
            && server.protection().ok_or(LoginFailure::NotServing)? == Protection::Password
        {
            return Err(Refusal::Denied("this server has a password: log in with it".to_owned()));
        }
        let session = match reach {
            Reach::Loopback => &self.sessions.local_anonymous,
            Reach::Network => &self.sessions.remote_anonymous,
        };
        let admission = session.admit(verifier).await?;
        Ok(Viewer::new(session.credentials.clone(), admission))
    }

    /// Rejects a request from beyond loopback if the server would reject such a client.
    pub(super) fn check_protected_mode(&self, reach: Reach) -> Result<(), Refusal> {
        let protection = self.password_server.as_ref().and_then(|server| server.protection());
        if reach == Reach::Network && protection == Some(Protection::ProtectedMode) {
            return Err(Refusal::Denied(
                "the server has no password and is in protected mode, but this console can be reached beyond \
                 loopback: set requirepass, and log in with it"
                    .to_owned(),
            ));
        }
        Ok(())
    }

    /// Admits the viewer of a login. A password is verified each time, so a change of it ends the login at once.
    async fn resume(&self, session: &Arc<Session>, verifier: &impl Verifier) -> Result<Viewer, Refusal> {
        let may_operate = match (&session.credentials, &self.password_server) {
            (Credentials::Password { user, password, .. }, Some(server)) => {
                match server.log_in(user, password) {
                    // The history is most useful while the server is in trouble.
                    Err(LoginFailure::NotServing) => false,
                    grant => grant?.may_operate,
                }
            }
            _ => true,
        };
        let admission = session.admit(verifier).await?;
        Ok(Viewer { credentials: session.credentials.clone(), admission, is_logged_in: true, may_operate })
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
