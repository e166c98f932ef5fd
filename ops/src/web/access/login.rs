//! The routes for logging in and out, and the description of the current session.

use super::{
    Access, Permission, Viewer,
    guard::Arrival,
    identity::{Credentials, Role, Verifier},
    sessions::{Refusal, Session},
};
use crate::web::{ApiError, Console, assets};
use axum::{
    Extension, Json, Router,
    body::Bytes,
    extract::State,
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Redirect, Response},
    routing::{get, post},
};
use predis_types::Secret;
use serde::Serialize;

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/login", get(login_method).post(log_in))
        .route("/logout", post(log_out))
        .route("/api/session", get(session))
}

/// Serves the shell of a page. Without a login the status is 401, and the shell then shows the login form.
pub(crate) async fn page(viewer: Result<Viewer, ApiError>) -> Response {
    let status = if viewer.is_ok() { StatusCode::OK } else { StatusCode::UNAUTHORIZED };
    (status, assets::shell()).into_response()
}

/// The reply of `GET /login`, from which the login form learns which fields it needs.
#[derive(Serialize)]
struct LoginMethod {
    takes_passwords: bool,
}

async fn login_method(State(console): State<Console>) -> Json<LoginMethod> {
    Json(LoginMethod { takes_passwords: console.access.password_server.is_some() })
}

/// The reply of `/api/session`.
#[derive(Serialize)]
struct SessionView {
    user: Option<String>,
    role: Role,
    logged_in: bool,
    read_only: bool,
    can: PermissionsView,
    poll_interval_s: f64,
}

#[derive(Serialize)]
struct PermissionsView {
    administer: bool,
    operate: bool,
    view_values: bool,
}

async fn session(State(console): State<Console>, viewer: Viewer) -> Json<SessionView> {
    Json(SessionView {
        user: viewer.user().map(str::to_owned),
        role: viewer.role(),
        logged_in: viewer.is_logged_in(),
        read_only: viewer.is_read_only(),
        can: PermissionsView {
            administer: viewer.can(Permission::Administer),
            operate: viewer.can(Permission::Operate),
            view_values: viewer.can(Permission::ViewValues),
        },
        poll_interval_s: console.ops.poll_interval.as_secs_f64(),
    })
}

async fn log_in(
    State(console): State<Console>,
    Extension(arrival): Extension<Arrival>,
    headers: HeaderMap,
    form: Bytes,
) -> Result<Response, ApiError> {
    // The form is parsed whatever its content type, which scripts do not always set.
    let field =
        |wanted| form_urlencoded::parse(&form).find(|(name, _)| name == wanted).map(|(_, value)| value);
    let access = &console.access;
    access.check_protected_mode(arrival.reach)?;
    let id = match field("password") {
        Some(password) => {
            let user = field("user").unwrap_or_default();
            access
                .open_session(access.check_password(user.trim(), Secret::new(password))?, &console.ops)
                .await?
        }
        None => access.log_in(Secret::new(field("token").unwrap_or_default().trim()), &console.ops).await?,
    };
    console.access.log_out(&headers);
    let cookie = console.access.set_cookie(Some(&id), arrival);
    Ok(([(header::SET_COOKIE, cookie)], Redirect::to("/")).into_response())
}

async fn log_out(
    State(console): State<Console>,
    Extension(arrival): Extension<Arrival>,
    headers: HeaderMap,
) -> Response {
    console.access.log_out(&headers);
    ([(header::SET_COOKIE, console.access.set_cookie(None, arrival))], Redirect::to("/")).into_response()
}

impl Access {
    /// Verifies a token, and returns the id of a new session. The token itself never returns to the browser.
    pub(super) async fn log_in(&self, token: Secret, verifier: &impl Verifier) -> Result<Secret, ApiError> {
        if token.expose().is_empty() {
            return Err(ApiError::unauthorized("enter the token of an operator or admin"));
        }
        self.open_session(Credentials::Token(token), verifier).await
    }

    /// Verifies the password of a user, which is `default` if the name is empty.
    fn check_password(&self, user: &str, password: Secret) -> Result<Credentials, ApiError> {
        let Some(server) = &self.password_server else {
            return Err(ApiError::unauthorized(
                "this console takes no passwords: enter the token of an operator or admin",
            ));
        };
        let user = if user.is_empty() { "default" } else { user };
        let Some(outcome) = self.failed_logins.attempt(|| server.log_in(user, &password)) else {
            return Err(ApiError::new(
                StatusCode::TOO_MANY_REQUESTS,
                "too many logins have failed: try again in a few seconds",
            ));
        };
        let grant = outcome.map_err(Refusal::from)?;
        Ok(Credentials::Password { user: grant.user, password, admin_token: grant.admin_token })
    }

    /// Returns the id of a new session, if the cluster admits the credentials.
    async fn open_session(
        &self,
        credentials: Credentials,
        verifier: &impl Verifier,
    ) -> Result<Secret, ApiError> {
        let session = Session::new(credentials);
        session.admit(verifier).await?;
        let bits = ring::rand::generate::<[u8; 32]>(&ring::rand::SystemRandom::new()).map_err(|_| {
            ApiError::unavailable("cannot create a session: the system's random number generator failed")
        })?;
        let id = Secret::new(data_encoding::HEXLOWER.encode(&bits.expose()));
        self.sessions.logins.insert(&id, session);
        Ok(id)
    }

    /// Ends the session that a request's cookie names, if any.
    pub(super) fn log_out(&self, headers: &HeaderMap) {
        if let Some(id) = self.cookie(headers) {
            self.sessions.logins.remove(&id);
        }
    }

    /// Returns the `Set-Cookie` header that stores a session's id, or that deletes the cookie.
    pub(super) fn set_cookie(&self, id: Option<&Secret>, arrival: Arrival) -> String {
        let value = id.map_or("", Secret::expose);
        let secure = if arrival.is_https { "; Secure" } else { "" };
        let expiry = if id.is_none() { "; Max-Age=0" } else { "" };
        format!("{}={value}; HttpOnly; SameSite=Strict; Path=/{secure}{expiry}", self.cookie_name)
    }
}
