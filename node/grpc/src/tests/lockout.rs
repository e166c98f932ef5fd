//! Tests of lockout prevention: while authentication is required, at least one admin must be able to log in.

use super::{Rig, START_MS, as_user, new_token, token};
use predis_proto::admin::{
    AddTokenRequest, RemoveUserRequest, RevokeTokenRequest, SetConfigRequest, UpdateUserRequest,
};
use tonic::Code;

#[tokio::test]
async fn authentication_cannot_be_required_before_an_admin_exists() {
    let rig = Rig::new().await;
    let error = rig.require_auth("", "yes").await.unwrap_err();
    assert_eq!(error.code(), Code::FailedPrecondition);
    let rule = "at least one enabled admin of the default tenant with a valid token must be left";
    assert_eq!(error.message(), format!("require-auth is yes: {rule}"));
    // Neither an operator nor an admin of another tenant is sufficient.
    let acme = predis_proto::admin::CreateTenantRequest { name: "acme".into(), ..Default::default() };
    rig.tenants().create(acme).await.unwrap();
    rig.create_user("", "ops", "", "operator").await.unwrap();
    rig.create_user("", "eve", "acme", "admin").await.unwrap();
    assert!(rig.require_auth("", "yes").await.is_err());
    rig.create_user("", "ann", "", "admin").await.unwrap();
    rig.require_auth("", "yes").await.unwrap();
    assert!(rig.shared.access.is_auth_required());
}

#[tokio::test]
async fn the_last_admin_is_neither_removed_nor_disabled_nor_demoted_nor_left_without_a_token() {
    let rig = Rig::with_users().await;
    let named = |name: &str| name.to_owned();
    let errors = [
        rig.users().remove(as_user("admin", RemoveUserRequest { name: named("admin") })).await.err(),
        rig.users()
            .update(as_user(
                "admin",
                UpdateUserRequest { name: named("admin"), role: None, enabled: Some(false) },
            ))
            .await
            .err(),
        rig.users()
            .update(as_user(
                "admin",
                UpdateUserRequest { name: named("admin"), role: Some(named("operator")), enabled: None },
            ))
            .await
            .err(),
        rig.users()
            .revoke_token(as_user("admin", RevokeTokenRequest { user: named("admin"), id: named("first") }))
            .await
            .err(),
    ];
    for error in errors {
        assert_eq!(error.unwrap().code(), Code::FailedPrecondition);
    }
    // The last admin may rotate its token, even if the old one expires immediately.
    let rotated = AddTokenRequest {
        user: named("admin"),
        token: Some(new_token("second", &token("admin again"))),
        others_expire_at_ms: Some(START_MS),
    };
    rig.users().add_token(as_user("admin", rotated)).await.unwrap();
    let expired = rig.users().remove(as_user("admin", RemoveUserRequest { name: named("rob") })).await;
    assert_eq!(expired.unwrap_err().code(), Code::Unauthenticated, "the first token has expired");
    rig.users().remove(as_user("admin again", RemoveUserRequest { name: named("rob") })).await.unwrap();

    // An admin can be removed once there is another. The last one can be removed once authentication is optional.
    rig.create_user("admin again", "ann", "", "admin").await.unwrap();
    rig.users().remove(as_user("ann", RemoveUserRequest { name: named("admin") })).await.unwrap();
    let unset = SetConfigRequest { name: named("require-auth"), value: None };
    rig.config().set(as_user("ann", unset)).await.unwrap();
    rig.users().remove(as_user("", RemoveUserRequest { name: named("ann") })).await.unwrap();
}

#[tokio::test]
async fn a_token_that_has_expired_does_not_count() {
    let rig = Rig::new().await;
    rig.create_user("", "ann", "", "admin").await.unwrap();
    let short = AddTokenRequest {
        user: "ann".into(),
        token: Some(predis_proto::admin::NewToken {
            expires_at_ms: Some(START_MS + 1000),
            ..new_token("short", &token("short"))
        }),
        others_expire_at_ms: Some(START_MS),
    };
    rig.users().add_token(as_user("", short)).await.unwrap();
    rig.clock.advance_ms(1000);
    assert_eq!(rig.require_auth("", "yes").await.unwrap_err().code(), Code::FailedPrecondition);
}
