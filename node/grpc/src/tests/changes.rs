//! Tests of admin changes: their effects, and the status codes and messages for invalid ones.

use super::{Rig, START_MS, new_token, token};
use predis_meta::{Ack, Mode, TenantPlacement};
use predis_proto::admin::{
    AddTokenRequest, CreateTenantRequest, CreateUserRequest, ForgetRequest, GetConfigRequest,
    ListUsersRequest, RecoverMajorityRequest, RemoveTenantRequest, RemoveUserRequest, RevokeTokenRequest,
    SetConfigRequest, SetModeRequest, SetWeightRequest, StatusRequest, UpdateTenantRequest,
    UpdateUserRequest,
};
use predis_types::NodeId;
use tonic::{Code, Status};

pub(super) fn error_of(result: Result<impl Sized, Status>) -> (Code, String) {
    let error = result.err().expect("the call must fail");
    (error.code(), error.message().to_owned())
}

pub(super) fn failure(code: Code, message: &str) -> (Code, String) {
    (code, message.to_owned())
}

#[tokio::test]
async fn members_can_be_drained_and_reactivated_while_another_is_active() {
    let rig = Rig::new().await;
    let forced = |node_id, mode: &str| SetModeRequest { node_id, mode: mode.into(), force: true };
    let mode = |node_id, mode: &str| SetModeRequest { force: false, ..forced(node_id, mode) };
    let alone = error_of(rig.cluster().set_mode(forced(1, "draining")).await);
    let message = "node-1 cannot drain: no other node is active and up to take over";
    assert_eq!(alone, failure(Code::FailedPrecondition, message));
    rig.join(2).await;
    let too_few = error_of(rig.cluster().set_mode(mode(1, "draining")).await);
    let message = "node-1 cannot drain: the replication factor needs 2 other nodes that are active and up, got 1; \
                   add or activate a node first, or force the change";
    assert_eq!(too_few, failure(Code::FailedPrecondition, message));
    rig.cluster().set_mode(forced(1, "draining")).await.unwrap();
    assert_eq!(rig.state().node(NodeId(1)).unwrap().mode, Mode::Draining);
    let message = "node-2 cannot leave: no other node is active and up to take over";
    assert_eq!(
        error_of(rig.cluster().set_mode(forced(2, "leaving")).await),
        failure(Code::FailedPrecondition, message)
    );
    let before = rig.state().applied_index();
    rig.cluster().set_mode(mode(1, "draining")).await.unwrap();
    assert_eq!(rig.state().applied_index(), before, "a no-op is not proposed");
    rig.cluster().set_mode(mode(1, "active")).await.unwrap();
    let wrong = error_of(rig.cluster().set_mode(mode(1, "Active")).await);
    assert_eq!(
        wrong,
        failure(Code::InvalidArgument, "mode: must be active, draining or leaving, got \"Active\"")
    );
    assert_eq!(
        error_of(rig.cluster().set_mode(mode(9, "active")).await),
        failure(Code::NotFound, "there is no node 9")
    );

    let weight = |node_id, weight| SetWeightRequest { node_id, weight };
    rig.cluster().set_weight(weight(2, 300)).await.unwrap();
    let wrong = error_of(rig.cluster().set_weight(weight(2, 0)).await);
    assert_eq!(wrong, failure(Code::InvalidArgument, "weight: must be 1 to 10000, got 0"));
    let active = error_of(rig.cluster().forget(ForgetRequest { node_id: 2 }).await);
    assert_eq!(active, failure(Code::FailedPrecondition, "node 2 is active and up: let it leave first"));
    rig.cluster().set_mode(forced(2, "leaving")).await.unwrap();
    let status =
        rig.cluster().status(StatusRequest { stale: true, copying: false }).await.unwrap().into_inner();
    let second = &status.nodes[1];
    assert_eq!((second.mode.as_str(), second.weight, second.seats), ("leaving", 300, 0));
    rig.cluster().forget(ForgetRequest { node_id: 2 }).await.unwrap();
    let unknown = error_of(rig.cluster().forget(ForgetRequest { node_id: 2 }).await);
    assert_eq!(unknown, failure(Code::NotFound, "there is no node 2"));
}

#[tokio::test]
async fn majority_recovery_is_rejected_while_there_is_a_leader() {
    let rig = Rig::new().await;
    rig.join(2).await;
    for (lost, confirm) in [(vec![], false), (vec![2], false), (vec![2], true)] {
        let result = rig.cluster().recover_majority(RecoverMajorityRequest { lost, confirm }).await;
        let (code, message) = error_of(result);
        assert_eq!(code, Code::FailedPrecondition);
        assert!(message.starts_with("node 1 heard from a leader"), "{message}");
    }
    assert!(rig.state().node(NodeId(2)).unwrap().is_up());
}

#[tokio::test]
async fn only_the_home_region_counts_toward_the_replication_factor() {
    let rig = Rig::new().await;
    let mode = |node_id, force| SetModeRequest { node_id, mode: "draining".into(), force };
    for (node, region) in [(2, "eu"), (3, "eu"), (4, "us"), (5, "us")] {
        rig.join_in(node, region).await;
    }
    let home = SetConfigRequest { name: "home-region".into(), value: Some("eu".into()) };
    rig.config().set(home).await.unwrap();
    let too_few = error_of(rig.cluster().set_mode(mode(2, false)).await).1;
    assert!(
        too_few.contains("node-2 cannot drain: the replication factor needs 2 other nodes that are active and up in the home region eu"),
        "{too_few}"
    );
    rig.cluster().set_mode(mode(4, false)).await.unwrap();
    rig.cluster().set_mode(mode(5, false)).await.unwrap();
    rig.cluster().set_mode(mode(2, true)).await.unwrap();
    let last = error_of(rig.cluster().set_mode(mode(3, true)).await).1;
    assert!(last.contains("no other node is active and up in the home region eu"), "{last}");
}

#[tokio::test]
async fn tenants_are_created_changed_and_removed() {
    let rig = Rig::new().await;
    let acme = CreateTenantRequest {
        name: "acme".into(),
        placement: "colocated".into(),
        memory_bytes: Some(1 << 20),
        ..CreateTenantRequest::default()
    };
    let id = rig.tenants().create(acme.clone()).await.unwrap().into_inner().id;
    let state = rig.state();
    let tenant = state.tenant_named("acme").unwrap();
    assert_eq!((tenant.id.0, tenant.placement), (id, TenantPlacement::Colocated));
    assert_eq!(tenant.settings.policy, "lru", "that of the default tenant");
    assert_eq!((tenant.settings.ack, tenant.settings.memory_bytes), (Ack::Async, Some(1 << 20)));

    assert_eq!(error_of(rig.tenants().create(acme.clone()).await).0, Code::AlreadyExists);
    let wrong = [
        (CreateTenantRequest { name: "a b".into(), ..acme.clone() }, Code::InvalidArgument, "got a b"),
        (
            CreateTenantRequest { name: "b".into(), policy: "MRU".into(), ..acme.clone() },
            Code::InvalidArgument,
            "policy: unknown policy 'MRU': expected one of lru, fifo, s3fifo, sieve, 2q, arc, lfu, gdsf, lirs, wtinylfu",
        ),
        (
            CreateTenantRequest { name: "b".into(), placement: "x".into(), ..acme.clone() },
            Code::InvalidArgument,
            "placement must be one of spread colocated, got \"x\"",
        ),
        (
            CreateTenantRequest { name: "b".into(), ack: "all".into(), ..acme.clone() },
            Code::InvalidArgument,
            "ack must be one of async quorum, got \"all\"",
        ),
        (
            CreateTenantRequest { name: "b".into(), memory_bytes: Some(0), ..acme },
            Code::InvalidArgument,
            "memory_bytes: must be above 0, or absent for no limit, got 0",
        ),
    ];
    for (request, code, message) in wrong {
        let (actual_code, actual_message) = error_of(rig.tenants().create(request).await);
        assert!(actual_code == code && actual_message.contains(message), "{actual_code:?} {actual_message}");
    }

    let change = UpdateTenantRequest {
        name: "acme".into(),
        policy: Some("s3fifo".into()),
        memory_bytes: Some(0),
        max_ops_per_second: Some(1000),
        ..UpdateTenantRequest::default()
    };
    rig.tenants().update(change.clone()).await.unwrap();
    let settings = rig.state().tenant_named("acme").unwrap().settings.clone();
    assert_eq!((settings.policy.as_str(), settings.memory_bytes), ("s3fifo", None));
    assert_eq!(settings.max_ops_per_second, Some(1000));
    let unknown = UpdateTenantRequest { name: "b".into(), ..change };
    assert_eq!(
        error_of(rig.tenants().update(unknown).await),
        failure(Code::NotFound, "there is no tenant \"b\"")
    );

    rig.create_user("", "eve", "acme", "admin").await.unwrap();
    let remove = || RemoveTenantRequest { name: "acme".into() };
    let used = error_of(rig.tenants().remove(remove()).await);
    assert_eq!(used, failure(Code::FailedPrecondition, "tenant 1 still has the user eve"));
    rig.users().remove(RemoveUserRequest { name: "eve".into() }).await.unwrap();
    rig.tenants().remove(remove()).await.unwrap();
    let default = RemoveTenantRequest { name: "default".into() };
    let kept = error_of(rig.tenants().remove(default).await);
    assert_eq!(kept, failure(Code::FailedPrecondition, "the default tenant cannot be removed"));
}

#[tokio::test]
async fn users_and_tokens_are_created_and_removed() {
    let rig = Rig::new().await;
    rig.create_user("", "ann", "", "read_write").await.unwrap();
    assert_eq!(error_of(rig.create_user("", "ann", "", "admin").await).0, Code::AlreadyExists);
    let wrong = [
        ("bob", "", "owner", "role must be one of read_only read_write operator admin, got \"owner\""),
        ("default", "", "admin", "name: must not be default, which is reserved for unauthenticated clients"),
        ("b b", "", "admin", "name: must be 1 to 64 letters, digits, '.', '_' or '-', got b b"),
    ];
    for (name, tenant, role, message) in wrong {
        assert_eq!(
            error_of(rig.create_user("", name, tenant, role).await),
            failure(Code::InvalidArgument, message)
        );
    }
    let unknown_tenant = error_of(rig.create_user("", "bob", "nowhere", "admin").await);
    assert_eq!(unknown_tenant, failure(Code::NotFound, "there is no tenant \"nowhere\""));

    // A token that is sent instead of its digest is rejected, and the error does not echo it.
    let mut unhashed = new_token("second", &token("slip"));
    unhashed.sha256 = token("slip").expose().to_owned();
    let unhashed = AddTokenRequest { user: "ann".into(), token: Some(unhashed), others_expire_at_ms: None };
    let error = error_of(rig.users().add_token(unhashed).await);
    let message = "sha256: must be 64 lower-case hexadecimal digits, got 20 bytes";
    assert_eq!(error, failure(Code::InvalidArgument, message));
    let duplicate = AddTokenRequest {
        user: "ann".into(),
        token: Some(new_token("second", &token("ann"))),
        others_expire_at_ms: None,
    };
    assert_eq!(
        error_of(rig.users().add_token(duplicate.clone()).await),
        failure(Code::AlreadyExists, "that token is in use already")
    );
    let second = AddTokenRequest {
        token: Some(new_token("second", &token("ann's second"))),
        others_expire_at_ms: Some(START_MS + 60_000),
        ..duplicate
    };
    rig.users().add_token(second).await.unwrap();
    let listed = rig.users().list(ListUsersRequest::default()).await.unwrap().into_inner();
    let tokens: Vec<_> = listed.users[0].tokens.iter().map(|t| (t.id.as_str(), t.expires_at_ms)).collect();
    assert_eq!(tokens, [("first", Some(START_MS + 60_000)), ("second", None)]);
    assert!(rig.shared.access.authenticate(Some("ann"), token("ann").expose().as_bytes()).is_ok());
    rig.clock.advance_ms(60_000);
    assert!(rig.shared.access.authenticate(Some("ann"), token("ann").expose().as_bytes()).is_err());

    let revoke = |id: &str| RevokeTokenRequest { user: "ann".into(), id: id.into() };
    rig.users().revoke_token(revoke("second")).await.unwrap();
    assert_eq!(
        error_of(rig.users().revoke_token(revoke("second")).await),
        failure(Code::NotFound, "user ann has no token second")
    );
    let off = UpdateUserRequest { name: "ann".into(), role: None, enabled: Some(false) };
    rig.users().update(off).await.unwrap();
    assert!(!rig.state().users()["ann"].enabled);
    rig.users().remove(RemoveUserRequest { name: "ann".into() }).await.unwrap();
    let gone = error_of(rig.users().remove(RemoveUserRequest { name: "ann".into() }).await);
    assert_eq!(gone, failure(Code::NotFound, "there is no user ann"));
}

#[tokio::test]
async fn a_user_with_a_name_of_the_maximum_length_can_make_changes() {
    let rig = Rig::new().await;
    let tokens = vec![new_token("t", &token("long"))];
    let long = CreateUserRequest { name: "x".repeat(64), role: "admin".into(), tokens, ..Default::default() };
    rig.users().create(long).await.unwrap();
    rig.create_user("long", "y", "", "read_only").await.unwrap();
    assert_eq!(rig.state().audit().back().unwrap().actor, format!("user:{}", "x".repeat(64)));
}

#[tokio::test]
async fn settings_are_listed_and_validated() {
    let rig = Rig::new().await;
    let all = rig.config().get(GetConfigRequest {}).await.unwrap().into_inner().settings;
    let require_auth = all.iter().find(|setting| setting.name == "require-auth").unwrap();
    assert_eq!((require_auth.value.as_str(), require_auth.rule.as_str()), ("no", "yes or no"));
    let set = |name: &str, value: &str| SetConfigRequest { name: name.into(), value: Some(value.into()) };
    let wrong = error_of(rig.config().set(set("require-auth", "true")).await);
    assert_eq!(wrong, failure(Code::InvalidArgument, "require-auth: must be yes or no, got \"true\""));
    let unknown = error_of(rig.config().set(set("colour", "red")).await);
    assert_eq!(
        unknown,
        failure(
            Code::NotFound,
            "name: must be one of appendfsync appendonly auto-aof-rewrite-min-size auto-aof-rewrite-percentage \
         busy-timeout copy-rate drift-thresholds evict-for-moves home-region lost-after max-staleness-ms \
         min-in-sync model-signers node-timeout proxy-disconnect proxy-replica-reads region-copies \
         require-auth round-trip-ms save, got \"colour\""
        )
    );
    rig.config().set(set("require-auth", "no")).await.unwrap();
    assert_eq!(rig.state().config().get("require-auth").map(String::as_str), Some("no"));
    rig.config().set(SetConfigRequest { name: "require-auth".into(), value: None }).await.unwrap();
    assert!(rig.state().config().is_empty());
}
