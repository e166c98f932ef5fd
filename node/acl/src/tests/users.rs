//! ACL SETUSER on users with roles, tokens and tenants.

use super::*;
use predis_meta::UserRole;

const TOKEN: &str = ">a-token-of-some-length";

#[test]
fn rules_that_stand_for_a_role_make_a_token_on_the_keys_that_they_name() {
    let mut cluster = Cluster::new();
    cluster.set(ADMIN, &format!("app on {TOKEN} &* +@read +@write")).unwrap();
    assert_eq!((cluster.user("app").role, cluster.user("app").tokens.len()), (UserRole::ReadWrite, 1));
    assert!(cluster.may("app", "ping") && cluster.may("app", "publish a b") && !cluster.may("app", "get a"));
    cluster.set(ADMIN, "app ~* <a-token-that-is-gone").unwrap();
    assert_eq!(cluster.user("app").acl, None);

    // The same rules in several commands have the same effect.
    for rules in ["+@all ~*", "on &*", ">another-token-of-some-length"] {
        cluster.set(ADMIN, &format!("root {rules}")).unwrap();
    }
    assert_eq!((cluster.user("root").role, &cluster.user("root").acl), (UserRole::Admin, &None));
}

#[test]
fn any_other_password_is_no_token_and_gets_only_its_rules() {
    for (author, rules) in [
        (DEFAULT, format!("on {TOKEN} ~* &* +@read")),
        (ADMIN, "on >short ~* &* +@read".to_owned()),
        (ADMIN, format!("on {TOKEN} ~a* +@read")),
        (ADMIN, "on ~* &* +@read".to_owned()),
    ] {
        let mut cluster = Cluster::new();
        cluster.set(author, &format!("app {rules}")).unwrap();
        assert!(cluster.user("app").tokens.is_empty(), "{rules}");
        assert!(cluster.may("app", "get a") && !cluster.may("app", "ping"), "{rules}");
    }
}

#[test]
fn two_users_may_have_the_same_password() {
    let mut cluster = Cluster::new();
    for name in ["first", "second"] {
        cluster.set(ADMIN, &format!("{name} on {TOKEN} ~* &* +@all")).unwrap();
    }
    assert_eq!(
        Definition::of_user(cluster.user("second")).passwords,
        [cluster.user("first").tokens[0].hash.clone()]
    );
    assert!(cluster.user("second").tokens.is_empty());
}

#[test]
fn a_token_loses_the_role_with_which_it_could_undo_a_rule() {
    let mut cluster = Cluster::new();
    cluster.set(ADMIN, &format!("root on {TOKEN} ~* &* +@all")).unwrap();
    for (rules, role) in [
        ("-flushall", UserRole::Admin),
        ("-acl", UserRole::Operator),
        ("-@all +get", UserRole::ReadOnly),
        ("+@all", UserRole::ReadOnly),
    ] {
        cluster.set(ADMIN, &format!("root {rules}")).unwrap();
        assert_eq!((cluster.user("root").role, cluster.user("root").tokens.len()), (role, 1), "{rules}");
    }
}

#[test]
fn a_new_role_replaces_the_command_rules_and_keeps_the_key_patterns() {
    let mut cluster = Cluster::new();
    cluster.set(ADMIN, "app on >p ~a* +@all (~b +get)").unwrap();
    cluster.apply(Action::UpdateUser { name: "app".into(), role: Some(UserRole::ReadOnly), enabled: None });
    assert!(cluster.may("app", "get a") && !cluster.may("app", "set a 1") && !cluster.may("app", "get b"));
}

#[test]
fn only_an_admin_with_a_token_changes_users_with_tokens() {
    let mut cluster = Cluster::new();
    cluster.set(ADMIN, &format!("root on {TOKEN} ~* &* +@all")).unwrap();
    assert_eq!(cluster.set(DEFAULT, "root >mine"), Err(ChangeError::HasTokens));
}

#[test]
fn an_author_reaches_only_its_own_tenant() {
    let mut cluster = Cluster::new();
    let of_shop = Author { tenant: TenantId(1), manages_tokens: true };
    cluster.set(DEFAULT, "app on >p ~* +get").unwrap();
    for line in ["app +@all", "default off"] {
        assert!(matches!(cluster.set(of_shop, line), Err(ChangeError::Rejected(_))), "{line}");
    }
    cluster.set(of_shop, "clerk on nopass ~* +@all").unwrap();
    assert_eq!(cluster.user("clerk").tenant, TenantId(1));
}

#[test]
fn the_default_user_is_stored_only_while_it_is_changed_and_without_requirepass() {
    let mut cluster = Cluster::new();
    cluster.set(DEFAULT, "default -flushall").unwrap();
    assert!(!cluster.may("default", "flushall") && cluster.may("default", "get a"));
    cluster.set(DEFAULT, "default +@all").unwrap();
    assert!(cluster.0.users().is_empty());

    let digest = "ab".repeat(32);
    let command = SetUser {
        author: DEFAULT,
        name: "default",
        rules: &["-keys"],
        channels: ChannelDefault::None,
        requirepass: Some(&digest),
        now_ms: 5,
    };
    assert!(command.user(&cluster.0).unwrap().unwrap().acl.unwrap().passwords.is_empty());
}

#[test]
fn a_cluster_with_old_members_takes_only_users_with_roles() {
    let mut cluster = Cluster::of_version(7);
    cluster.set(ADMIN, &format!("app on {TOKEN} ~* &* +@read")).unwrap();
    cluster.set(ADMIN, "app resetpass >another-token-of-some-length +@write").unwrap();
    assert_eq!((cluster.user("app").role, cluster.user("app").tokens.len()), (UserRole::ReadWrite, 1));
    for line in ["app -set", "app >short", "other on >a-third-token-of-some-length +@read", "default off"] {
        assert_eq!(cluster.set(ADMIN, line), Err(ChangeError::ClusterTooOld), "{line}");
    }
}
