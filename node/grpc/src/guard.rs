//! Authorization for the admin API. Every call is checked against one table before it reaches its service.
//!
//! ```text
//! authenticate the token -> check role and tenant against METHODS -> add a Permit to the request's extensions
//!                               '-> denied: return the reason, and record it in the node's denial log
//! ```
//! A method that is not in the table is rejected. Each service checks which objects a tenant-scoped request may access.

use futures_util::future::{Either, Ready, ready};
use http::{HeaderMap, header::AUTHORIZATION};
use predis_access::{Access, Denial, DenialReason, Identity, Service as BuiltIn};
use predis_resp::Role;
use predis_transport::Caller;
use predis_types::TenantId;
use std::{
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{Request, Status, body::Body, codegen::Service, server::NamedService};

/// The protobuf package of the guarded services.
const PACKAGE: &str = "predis.admin.v1";

/// Whether a method applies to the whole cluster or to a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Only users of the default tenant may call the method.
    Cluster,
    /// Users of any tenant may call the method. The service restricts what they can see or change.
    Tenant,
}

/// The authorization rule for one method.
#[derive(Debug)]
pub(super) struct Method {
    pub(super) service: &'static str,
    pub(super) name: &'static str,
    /// The minimum role of the caller.
    pub(super) role: Role,
    pub(super) scope: Scope,
}

const fn row(service: &'static str, name: &'static str, role: Role, scope: Scope) -> Method {
    Method { service, name, role, scope }
}

/// All methods of the admin API.
pub(super) static METHODS: [Method; 54] = [
    row("Cluster", "Status", Role::Operator, Scope::Cluster),
    row("Cluster", "Watch", Role::Operator, Scope::Cluster),
    row("Cluster", "SetMode", Role::Admin, Scope::Cluster),
    row("Cluster", "SetWeight", Role::Admin, Scope::Cluster),
    row("Cluster", "Forget", Role::Admin, Scope::Cluster),
    row("Cluster", "AcceptLoss", Role::Admin, Scope::Cluster),
    row("Cluster", "Recover", Role::Admin, Scope::Cluster),
    row("Cluster", "RecoverMajority", Role::Admin, Scope::Cluster),
    row("Cluster", "Metrics", Role::Operator, Scope::Cluster),
    row("Cluster", "Insights", Role::Operator, Scope::Cluster),
    row("Cluster", "Remediate", Role::Admin, Scope::Cluster),
    row("Cluster", "WhoAmI", Role::Any, Scope::Tenant),
    row("Rollouts", "Get", Role::Operator, Scope::Cluster),
    row("Rollouts", "Gate", Role::Operator, Scope::Cluster),
    row("Rollouts", "Start", Role::Admin, Scope::Cluster),
    row("Rollouts", "Steer", Role::Admin, Scope::Cluster),
    row("Topology", "Follow", Role::Any, Scope::Tenant),
    row("Tenants", "List", Role::ReadOnly, Scope::Tenant),
    row("Tenants", "Create", Role::Admin, Scope::Cluster),
    row("Tenants", "Update", Role::Admin, Scope::Cluster),
    row("Tenants", "Remove", Role::Admin, Scope::Cluster),
    row("Users", "List", Role::Admin, Scope::Tenant),
    row("Users", "Create", Role::Admin, Scope::Tenant),
    row("Users", "Update", Role::Admin, Scope::Tenant),
    row("Users", "Remove", Role::Admin, Scope::Tenant),
    row("Users", "AddToken", Role::Admin, Scope::Tenant),
    row("Users", "RevokeToken", Role::Admin, Scope::Tenant),
    row("Config", "Get", Role::Operator, Scope::Cluster),
    row("Config", "Set", Role::Admin, Scope::Cluster),
    row("Models", "List", Role::Operator, Scope::Cluster),
    row("Models", "Judge", Role::Operator, Scope::Cluster),
    row("Models", "Lesson", Role::Operator, Scope::Cluster),
    row("Models", "Sample", Role::Admin, Scope::Cluster),
    row("Models", "Add", Role::Admin, Scope::Cluster),
    row("Models", "Try", Role::Admin, Scope::Cluster),
    row("Models", "Promote", Role::Admin, Scope::Cluster),
    row("Models", "Refuse", Role::Admin, Scope::Cluster),
    row("Models", "RollBack", Role::Admin, Scope::Cluster),
    row("Models", "Train", Role::Admin, Scope::Cluster),
    row("Models", "Experiments", Role::Operator, Scope::Cluster),
    row("Models", "Report", Role::Admin, Scope::Cluster),
    row("Models", "Collect", Role::Admin, Scope::Cluster),
    row("Audit", "List", Role::Admin, Scope::Cluster),
    row("Backup", "Begin", Role::Admin, Scope::Cluster),
    row("Backup", "End", Role::Admin, Scope::Cluster),
    row("Backup", "Read", Role::Admin, Scope::Cluster),
    row("Backup", "Write", Role::Admin, Scope::Cluster),
    row("Backup", "ReadLibraries", Role::Admin, Scope::Cluster),
    row("Backup", "WriteLibrary", Role::Admin, Scope::Cluster),
    row("Backup", "ReadIndexes", Role::Admin, Scope::Cluster),
    row("Backup", "WriteIndex", Role::Admin, Scope::Cluster),
    row("Backup", "Capacity", Role::Admin, Scope::Cluster),
    row("Backup", "Find", Role::Admin, Scope::Cluster),
    row("Backup", "Count", Role::Admin, Scope::Cluster),
];

impl Method {
    /// Looks up the rule for a request path of the form `/package.Service/Method`.
    pub(super) fn of(path: &str) -> Option<&'static Method> {
        let (service, name) =
            path.strip_prefix('/')?.strip_prefix(PACKAGE)?.strip_prefix('.')?.split_once('/')?;
        METHODS.iter().find(|method| method.service == service && method.name == name)
    }

    /// Returns true if a part of a member's process has a use for the method. None can create users or read backups.
    fn is_open_to(&self, caller: &BuiltIn) -> bool {
        let method = (self.service, self.name);
        match caller {
            BuiltIn::Trainer => {
                method == ("Cluster", "Status") || self.service == "Models" && self.name != "Collect"
            }
            BuiltIn::Console | BuiltIn::Viewer(_) => {
                self.role < Role::Admin
                    || matches!(
                        method,
                        ("Cluster", "SetMode")
                            | ("Rollouts", "Steer")
                            | ("Models", "Try" | "Promote" | "Refuse" | "RollBack")
                            | ("Audit", "List")
                    )
            }
        }
    }

    /// Returns the name for the denial log: `package.Service/Method`.
    fn full_name(&self) -> String {
        format!("{PACKAGE}.{}/{}", self.service, self.name)
    }
}

/// Proof that a caller was authorized to call a method.
#[derive(Clone, Debug)]
pub struct Permit {
    /// The caller's user, tenant and role.
    pub identity: Arc<Identity>,
    method: &'static Method,
    client: String,
}

impl Permit {
    /// Returns the permit that the guard attached to the request.
    pub(super) fn of<T>(request: &Request<T>) -> Result<Permit, Status> {
        let permit = request.extensions().get::<Permit>().cloned();
        permit.ok_or_else(|| Status::internal("the service has no authorization guard"))
    }

    /// Authorizes the caller again, because its token, user or role may have changed since the call began.
    pub(super) fn revalidate(&self, access: &Access) -> Result<Permit, Status> {
        let identity = access.revalidate(&self.identity).ok_or_else(|| {
            let message = "the token was revoked or has expired, or its user was disabled";
            self.deny(access, DenialReason::Auth, Status::unauthenticated(message))
        })?;
        authorize(access, self.method, identity, self.client.clone())
    }

    /// Returns the name under which the audit log records the caller's changes.
    pub(super) fn actor(&self) -> String {
        self.identity.actor()
    }

    /// Returns true if the caller may access `tenant`: its own, or any if the caller belongs to the default tenant.
    pub(super) fn covers(&self, tenant: TenantId) -> bool {
        self.identity.has_cluster_scope() || self.identity.tenant == tenant
    }

    /// Records an attempt to access something outside the caller's tenant, and returns the error for it.
    pub(super) fn deny_cross_tenant(&self, access: &Access, message: String) -> Status {
        self.deny(access, DenialReason::Tenant, Status::permission_denied(message))
    }

    fn deny(&self, access: &Access, reason: DenialReason, status: Status) -> Status {
        record_denial(access, reason, self.method, &self.identity.user, &self.client);
        status
    }
}

fn record_denial(access: &Access, reason: DenialReason, method: &Method, user: &str, client: &str) {
    access.record_denial(Denial {
        reason,
        context: "grpc",
        object: method.full_name(),
        user: user.to_owned(),
        client: client.to_owned(),
        resp: None,
    });
}

/// Identifies the caller by its bearer token. Without a token, the caller is anonymous, unless authentication is required.
fn authenticate(access: &Access, headers: &HeaderMap) -> Result<Arc<Identity>, Status> {
    let Some(header) = headers.get(AUTHORIZATION) else {
        return access.anonymous().ok_or_else(|| {
            Status::unauthenticated(
                "authentication is required: send the metadata authorization: Bearer <token>",
            )
        });
    };
    let token = header.to_str().ok().and_then(|text| text.split_once(' '));
    let token = token.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    let Some((_, token)) = token else {
        return Err(Status::unauthenticated("the authorization metadata must have the form: Bearer <token>"));
    };
    let token = token.trim();
    access.authenticate(None, token.as_bytes()).or_else(|_| access.authenticate_service(token)).map_err(
        |_| Status::unauthenticated("the token is unknown, revoked or expired, or its user is disabled"),
    )
}

/// Checks the caller's role and tenant against the method's rule.
fn authorize(
    access: &Access,
    method: &'static Method,
    identity: Arc<Identity>,
    client: String,
) -> Result<Permit, Status> {
    let permit = Permit { identity, method, client };
    let Identity { user, role, .. } = &*permit.identity;
    if *role < method.role {
        let has = role.name();
        let needs = method.role.name();
        let message = format!("{}.{} needs role {needs}, user {user} has {has}", method.service, method.name);
        return Err(permit.deny(access, DenialReason::Command, Status::permission_denied(message)));
    }
    if permit.identity.service.as_ref().is_some_and(|caller| !method.is_open_to(caller)) {
        let message = format!("{}.{} needs the token of a user", method.service, method.name);
        return Err(permit.deny(access, DenialReason::Command, Status::permission_denied(message)));
    }
    if method.scope == Scope::Cluster && !permit.identity.has_cluster_scope() {
        let message = format!(
            "{}.{} affects the whole cluster and is only for users of the default tenant; user {user} \
             belongs to tenant {}",
            method.service, method.name, permit.identity.tenant_state.name
        );
        return Err(permit.deny_cross_tenant(access, message));
    }
    Ok(permit)
}

/// A service wrapper that authorizes every request.
#[derive(Clone)]
pub(super) struct Guarded<S> {
    inner: S,
    access: Arc<Access>,
}

impl<S> Guarded<S> {
    pub(super) fn new(access: &Arc<Access>, inner: S) -> Guarded<S> {
        Guarded { inner, access: access.clone() }
    }

    fn check<B>(&self, request: &http::Request<B>) -> Result<Permit, Status> {
        let Some(method) = Method::of(request.uri().path()) else {
            return Err(Status::unimplemented("there is no such method"));
        };
        let client = request.extensions().get::<Caller>();
        let client = client.map(|caller| caller.addr.to_string()).unwrap_or_default();
        let access = &self.access;
        if access.version() == 0 {
            return Err(Status::unavailable("this node has not joined a cluster yet"));
        }
        // Asking for one's identity without a token is how the console learns that it must show its login page.
        let is_attempt = method.name != "WhoAmI" || request.headers().contains_key(AUTHORIZATION);
        let identity = authenticate(access, request.headers()).inspect_err(|_| {
            if is_attempt {
                record_denial(access, DenialReason::Auth, method, "", &client);
            }
        })?;
        authorize(access, method, identity, client)
    }
}

impl<S: NamedService> NamedService for Guarded<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B> Service<http::Request<B>> for Guarded<S>
where
    S: Service<http::Request<B>, Response = http::Response<Body>, Error = !>,
{
    type Response = http::Response<Body>;
    type Error = !;
    type Future = Either<S::Future, Ready<Result<Self::Response, !>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), !>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<B>) -> Self::Future {
        match self.check(&request) {
            Ok(permit) => {
                request.extensions_mut().insert(permit);
                Either::Left(self.inner.call(request))
            }
            Err(status) => Either::Right(ready(Ok(status.into_http()))),
        }
    }
}
