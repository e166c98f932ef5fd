//! Tests of authorization: every admin method with every role, tenant isolation, tokens and the denial log.

use super::{Rig, START_MS, as_user, new_token, token};
use crate::guard::{Guarded, METHODS, Method, Scope};
use predis_access::{DenialEntry, DenialReason, Service as BuiltIn};
use predis_io::Peer;
use predis_meta::{Action, MetaCommand};
use predis_proto::admin::{
    AddTokenRequest, ListAuditRequest, ListTenantsRequest, ListUsersRequest, SetWeightRequest, StatusRequest,
    UpdateUserRequest, WatchRequest, WhoAmIReply, WhoAmIRequest,
};
use predis_resp::Role;
use predis_rollout::Labels;
use predis_transport::Caller;
use predis_types::{Incarnation, NodeId, Secret};
use std::{
    collections::BTreeSet,
    future::{Ready, ready},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    task::{Context, Poll},
};
use tonic::{Code, Request, body::Body, codegen::Service};

/// A service that accepts every request and counts them.
#[derive(Clone)]
struct CountingService(std::sync::Arc<AtomicUsize>);

impl Service<http::Request<Body>> for CountingService {
    type Response = http::Response<Body>;
    type Error = !;
    type Future = Ready<Result<Self::Response, !>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: http::Request<Body>) -> Self::Future {
        self.0.fetch_add(1, Relaxed);
        ready(Ok(http::Response::new(Body::empty())))
    }
}

/// Calls a path with the named user's token. Returns the guard's status code, or OK if the call reached the service.
async fn call_guard(rig: &Rig, path: &str, caller: &str) -> Code {
    call_guard_with(rig, path, (!caller.is_empty()).then(|| token(caller))).await
}

async fn call_guard_with(rig: &Rig, path: &str, token: Option<Secret>) -> Code {
    let reached = std::sync::Arc::new(AtomicUsize::new(0));
    let mut guarded = Guarded::new(&rig.shared.access, CountingService(reached.clone()));
    let mut request = http::Request::builder().uri(path).body(Body::empty()).unwrap();
    request.extensions_mut().insert(Caller { addr: ([10, 0, 0, 9], 5).into(), peer: Peer::Member });
    if let Some(token) = token {
        let header = format!("bearer {}", token.expose()).parse().unwrap();
        request.headers_mut().insert("authorization", header);
    }
    let response = guarded.call(request).await.unwrap();
    let status = response.headers().get("grpc-status").map(|code| Code::from_bytes(code.as_bytes()));
    assert_eq!(reached.load(Relaxed), usize::from(status.is_none()), "{path}");
    status.unwrap_or(Code::Ok)
}

/// Returns the paths of all admin API methods, from the descriptors that reflection serves.
fn method_paths() -> BTreeSet<String> {
    use prost::Message;
    let set = prost_types::FileDescriptorSet::decode(predis_proto::DESCRIPTORS).unwrap();
    let admin = set.file.iter().filter(|file| file.package() == "predis.admin.v1");
    let services = admin.flat_map(|file| &file.service);
    let path = |service: &str, method: &str| format!("/predis.admin.v1.{service}/{method}");
    services.flat_map(|s| s.method.iter().map(move |m| path(s.name(), m.name()))).collect()
}

#[tokio::test]
async fn every_method_has_a_row_and_every_row_a_method() {
    let rows: BTreeSet<String> =
        METHODS.iter().map(|m| format!("/predis.admin.v1.{}/{}", m.service, m.name)).collect();
    assert_eq!(rows.len(), METHODS.len());
    assert_eq!(rows, method_paths());
    let rig = Rig::with_users().await;
    for path in &rows {
        assert_eq!(call_guard(&rig, path, "").await, Code::Unauthenticated, "{path}");
        assert_eq!(call_guard(&rig, path, "nobody").await, Code::Unauthenticated, "{path}");
        assert_eq!(call_guard(&rig, path, "admin").await, Code::Ok, "{path}");
    }
    for unknown in ["/predis.admin.v1.Cluster/Nope", "/predis.admin.v1.Nope/Status", "/x.Cluster/Status", "/"]
    {
        assert_eq!(call_guard(&rig, unknown, "admin").await, Code::Unimplemented, "{unknown}");
    }
}

#[tokio::test]
async fn roles_and_tenants_are_checked_against_the_table() {
    let rig = Rig::with_users().await;
    let roles = [
        ("read_only", Role::ReadOnly),
        ("read_write", Role::ReadWrite),
        ("operator", Role::Operator),
        ("admin", Role::Admin),
    ];
    for path in &method_paths() {
        let method = Method::of(path).unwrap();
        for (caller, role) in roles {
            let expected = if role >= method.role { Code::Ok } else { Code::PermissionDenied };
            assert_eq!(call_guard(&rig, path, caller).await, expected, "{path} by {caller}");
        }
        let admin_of_acme = if method.scope == Scope::Tenant { Code::Ok } else { Code::PermissionDenied };
        assert_eq!(call_guard(&rig, path, "eve").await, admin_of_acme, "{path}");
    }
    // Spot-check the table against the permissions that `admin.proto` documents.
    let row = |service: &str, name: &str| Method::of(&format!("/predis.admin.v1.{service}/{name}")).unwrap();
    assert_eq!(row("Cluster", "Status").role, Role::Operator);
    assert_eq!(row("Cluster", "Status").scope, Scope::Cluster);
    assert_eq!(row("Users", "Create").scope, Scope::Tenant);
    assert_eq!(row("Audit", "List").role, Role::Admin);
}

#[tokio::test]
async fn the_services_of_a_member_may_call_only_what_they_need() {
    let rig = Rig::with_users().await;
    let internal = token("a-member");
    let labels = Labels { internal_token_digest: Some(internal.digest().to_string()), ..Labels::default() };
    rig.commit(labels.announce(&rig.state(), NodeId(1)).unwrap()).await;
    rig.shared.access.update(&rig.shared.meta.published());
    let call = async |method: &str, token: Secret| {
        call_guard_with(&rig, &format!("/predis.admin.v1.{method}"), Some(token)).await
    };
    let viewer = |user: &str| BuiltIn::Viewer(user.to_owned());
    for (service, method, expected) in [
        (BuiltIn::Trainer, "Models/Promote", Code::Ok),
        (BuiltIn::Trainer, "Cluster/SetMode", Code::PermissionDenied),
        (BuiltIn::Console, "Cluster/Metrics", Code::Ok),
        (BuiltIn::Console, "Models/Promote", Code::PermissionDenied),
        (viewer("default"), "Cluster/SetMode", Code::Ok),
        (viewer("operator"), "Cluster/SetMode", Code::PermissionDenied),
        (viewer("eve"), "Cluster/Status", Code::PermissionDenied),
        (viewer("nobody"), "Cluster/WhoAmI", Code::Unauthenticated),
    ] {
        assert_eq!(call(method, service.token(&internal)).await, expected, "{method} by {service:?}");
        assert_eq!(call(method, service.token(&token("a-stranger"))).await, Code::Unauthenticated);
    }
    for service in [BuiltIn::Trainer, BuiltIn::Console, viewer("default")] {
        for method in ["Users/Create", "Users/AddToken", "Config/Set", "Backup/Read", "Models/Collect"] {
            assert_eq!(call(method, service.token(&internal)).await, Code::PermissionDenied, "{method}");
        }
    }
    assert_eq!(call("Cluster/WhoAmI", internal.clone()).await, Code::Unauthenticated);
}

#[tokio::test]
async fn optional_authentication_allows_anonymous_admins_but_rejects_invalid_tokens() {
    let rig = Rig::new().await;
    for path in &method_paths() {
        assert_eq!(call_guard(&rig, path, "").await, Code::Ok, "{path}");
        assert_eq!(call_guard(&rig, path, "nobody").await, Code::Unauthenticated, "{path}");
    }
    // A caller that sends a token gets only that user's permissions.
    rig.create_user("", "reader", "", "read_only").await.unwrap();
    let error = rig.cluster().status(as_user("reader", StatusRequest::default())).await.unwrap_err();
    assert_eq!(error.code(), Code::PermissionDenied);
    assert_eq!(error.message(), "Cluster.Status needs role operator, user reader has read_only");
}

#[tokio::test]
async fn who_am_i_returns_the_callers_identity() {
    let who_am_i = async |rig: &Rig, caller| {
        rig.cluster().who_am_i(as_user(caller, WhoAmIRequest {})).await.unwrap().into_inner()
    };
    let anonymous = WhoAmIReply {
        user: "default".into(),
        tenant: "default".into(),
        role: "admin".into(),
        is_anonymous: true,
        has_cluster_scope: true,
        ..WhoAmIReply::default()
    };
    assert_eq!(who_am_i(&Rig::new().await, "").await, anonymous);
    let reader = WhoAmIReply {
        user: "rob".into(),
        tenant: "acme".into(),
        role: "read_only".into(),
        requires_auth: true,
        has_users: true,
        ..WhoAmIReply::default()
    };
    assert_eq!(who_am_i(&Rig::with_users().await, "rob").await, reader);
}

#[tokio::test]
async fn the_status_distinguishes_a_clean_stop_from_a_crash() {
    let rig = Rig::new().await;
    for (node, actor) in [(2, "node:2"), (3, "supervisor")] {
        rig.join(node).await;
        let action = Action::NodeDown { node: NodeId(node), incarnation: Incarnation(1) };
        let command = MetaCommand { at_ms: START_MS, actor: actor.to_owned(), action };
        rig.shared.meta.propose(&command, rig.shared.timeout).await.unwrap();
    }
    let status =
        rig.cluster().status(StatusRequest { stale: true, copying: false }).await.unwrap().into_inner();
    let clean_stops: Vec<_> = status.nodes.iter().map(|node| node.last_clean_stop).collect();
    assert_eq!(clean_stops, [Some(0), Some(1), Some(0)]);
}

#[tokio::test]
async fn a_malformed_authorization_header_is_rejected_and_not_echoed() {
    let rig = Rig::with_users().await;
    for header in ["Basic YWRtaW46YWRtaW4=", "predis_token-of-admin", "Bearer", "Bearer  "] {
        let mut request = Request::new(ListTenantsRequest {});
        request.metadata_mut().insert("authorization", header.parse().unwrap());
        let error = rig.tenants().list(request).await.unwrap_err();
        assert_eq!(error.code(), Code::Unauthenticated, "{header}");
        assert!(!error.message().contains("token-of") && !error.message().contains("YWRt"), "{error}");
    }
    for scheme in ["bearer", "BEARER"] {
        let mut request = Request::new(ListTenantsRequest {});
        let header = format!("{scheme} {}", token("admin").expose());
        request.metadata_mut().insert("authorization", header.parse().unwrap());
        assert_eq!(rig.tenants().list(request).await.unwrap().into_inner().tenants.len(), 2);
    }
}

#[tokio::test]
async fn denials_are_recorded_with_user_method_and_reason() {
    let rig = Rig::with_users().await;
    assert_eq!(call_guard(&rig, "/predis.admin.v1.Cluster/Status", "stranger").await, Code::Unauthenticated);
    assert_eq!(
        call_guard(&rig, "/predis.admin.v1.Cluster/SetMode", "operator").await,
        Code::PermissionDenied
    );
    assert_eq!(call_guard(&rig, "/predis.admin.v1.Cluster/Status", "eve").await, Code::PermissionDenied);
    let role = Some("admin".to_owned());
    let cross_tenant = UpdateUserRequest { name: "read_only".into(), role, enabled: None };
    let error = rig.users().update(as_user("eve", cross_tenant)).await.unwrap_err();
    assert_eq!(error.message(), "tenant acme has no user \"read_only\"");
    let recorded = |entry: &DenialEntry| {
        let denial = entry.denial.clone();
        assert_eq!(denial.context, "grpc");
        (denial.reason, denial.object, denial.user, denial.client)
    };
    let recorded: Vec<_> = rig.shared.access.denials().iter().map(recorded).collect();
    let expected = [
        (DenialReason::Auth, "Cluster/Status", "", "10.0.0.9:5"),
        (DenialReason::Command, "Cluster/SetMode", "operator", "10.0.0.9:5"),
        (DenialReason::Tenant, "Cluster/Status", "eve", "10.0.0.9:5"),
        (DenialReason::Tenant, "Users/Update", "eve", ""),
    ];
    let expected = expected.map(|(reason, object, user, client)| {
        (reason, format!("predis.admin.v1.{object}"), user.to_owned(), client.to_owned())
    });
    assert_eq!(recorded, expected);
    // An admin can list the denials and the committed changes.
    let listed =
        rig.audit().list(as_user("admin", ListAuditRequest { limit: 2 })).await.unwrap().into_inner();
    let reasons: Vec<&str> = listed.refusals.iter().map(|denial| denial.reason.as_str()).collect();
    assert_eq!((listed.node_id, reasons), (1, vec!["tenant", "tenant"]));
    let changes: Vec<&str> = listed.changes.iter().map(|change| change.subject.as_str()).collect();
    assert_eq!(changes, ["user rob tenant 1 read_only", "config require-auth"]);
}

#[tokio::test]
async fn an_admin_of_a_tenant_manages_its_users_only() {
    let rig = Rig::with_users().await;
    let names = |listed: predis_proto::admin::ListUsersReply| {
        listed.users.into_iter().map(|user| (user.name, user.tenant)).collect::<Vec<_>>()
    };
    let mine = rig.users().list(as_user("eve", ListUsersRequest::default())).await.unwrap().into_inner();
    assert_eq!(names(mine), [("eve".into(), "acme".into()), ("rob".into(), "acme".into())]);
    let theirs = ListUsersRequest { tenant: "default".into() };
    assert_eq!(rig.users().list(as_user("eve", theirs)).await.unwrap_err().code(), Code::PermissionDenied);
    // Another tenant's user causes the same error as a user that does not exist.
    for name in ["read_only", "nobody"] {
        let update = UpdateUserRequest { name: name.into(), role: None, enabled: Some(false) };
        let error = rig.users().update(as_user("eve", update)).await.unwrap_err();
        assert_eq!(error.code(), Code::PermissionDenied, "{name}");
        assert_eq!(error.message(), format!("tenant acme has no user {name:?}"));
    }
    assert_eq!(
        rig.create_user("eve", "spy", "default", "admin").await.unwrap_err().code(),
        Code::PermissionDenied
    );
    rig.create_user("eve", "tom", "", "read_write").await.unwrap();
    assert_eq!(rig.state().users()["tom"].tenant.0, 1, "the caller's tenant is meant");
    let tenants =
        rig.tenants().list(as_user("rob", ListTenantsRequest {})).await.unwrap().into_inner().tenants;
    assert_eq!(tenants.iter().map(|t| (t.name.as_str(), t.users)).collect::<Vec<_>>(), [("acme", 3)]);
    let actors: BTreeSet<String> = rig.state().audit().iter().map(|entry| entry.actor.clone()).collect();
    assert!(actors.contains("user:eve") && actors.contains("default"), "{actors:?}");
}

#[tokio::test]
async fn a_token_revoked_through_another_node_cannot_make_changes() {
    let rig = Rig::with_users().await;
    // `Access` is not updated, so the guard still accepts the token. The check after the linearizable read must reject it.
    let action = Action::RevokeToken { user: "eve".into(), id: "first".into() };
    let command = predis_meta::MetaCommand { at_ms: START_MS, actor: "test".to_owned(), action };
    rig.shared.meta.propose(&command, super::TIMEOUT).await.unwrap();
    let request = AddTokenRequest {
        user: "eve".into(),
        token: Some(new_token("second", &token("again"))),
        others_expire_at_ms: None,
    };
    let error = rig.users().add_token(as_user("eve", request)).await.unwrap_err();
    assert_eq!(error.code(), Code::Unauthenticated, "{error}");
    assert_eq!(rig.state().users()["eve"].tokens, []);
}

#[tokio::test]
async fn a_watch_streams_committed_changes_until_the_caller_loses_permission() {
    let rig = Rig::with_users().await;
    let mut events = rig.cluster().watch(as_user("operator", WatchRequest {})).await.unwrap().into_inner();
    let weight = |weight| as_user("admin", SetWeightRequest { node_id: 1, weight });
    rig.cluster().set_weight(weight(50)).await.unwrap();
    rig.cluster().set_weight(weight(50)).await.unwrap();
    rig.cluster().set_weight(weight(60)).await.unwrap();
    for subject in ["node 1 50", "node 1 60"] {
        let event = events.message().await.unwrap().unwrap();
        assert_eq!((event.action.as_str(), event.subject.as_str()), ("set_weight", subject));
        assert_eq!((event.actor.as_str(), event.at_ms), ("user:admin", START_MS));
    }
    let role = Some("read_write".to_owned());
    let demoted = UpdateUserRequest { name: "operator".into(), role, enabled: None };
    rig.users().update(as_user("admin", demoted)).await.unwrap();
    let ended = events.message().await.unwrap_err();
    assert_eq!(ended.code(), Code::PermissionDenied, "{ended}");

    let mut events = rig.cluster().watch(as_user("admin", WatchRequest {})).await.unwrap().into_inner();
    rig.stop.send_replace(true);
    assert!(events.message().await.unwrap().is_none(), "it ends when the node stops");
}
