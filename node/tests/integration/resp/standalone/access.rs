//! `requirepass` and protected mode.

use super::*;
use predis_meta::UserRole;

#[tokio::test]
async fn a_password_of_one_byte_is_required_in_every_form() {
    let disk = disk();
    let instance = Launch::new(&["requirepass p"]).run(&disk).await;
    let mut client = instance.client();
    assert_eq!(client.error("PING").await, NOAUTH);
    assert!(client.error("HELLO 3").await.starts_with("NOAUTH HELLO must be called"));
    for wrong in ["AUTH q", "AUTH pp", "AUTH default q", "AUTH other p", "HELLO 2 AUTH default q"] {
        assert_eq!(client.error(wrong).await, WRONGPASS, "{wrong}");
    }
    for right in ["AUTH p", "AUTH default p", "HELLO 2 AUTH default p"] {
        assert_eq!(client.error("GET a").await, NOAUTH, "before {right}");
        assert!(!matches!(client.call(right).await, Reply::Error(_)), "{right}");
        assert_eq!(client.text("ACL WHOAMI").await, "default");
        assert_eq!(client.text("RESET").await, "RESET");
    }
    instance.stop().await;
}

#[tokio::test]
async fn the_internal_port_is_no_way_around_the_password() {
    let disk = disk();
    let instance = Launch::new(&["requirepass p"]).run(&disk).await;
    let mut internal = instance.internal_client().await;
    assert_eq!(internal.error("GET a").await, NOAUTH);
    assert_eq!(internal.error("AUTH default q").await, WRONGPASS);
    assert_eq!(internal.call("AUTH p").await, Reply::ok());
    let with_token = format!("AUTH default {}", instance.internal_token.expose());
    assert_eq!(internal.call(&with_token).await, Reply::ok());
    assert_eq!(instance.client().error(&with_token).await, WRONGPASS, "not on the user's port");
    instance.stop().await;
}

#[tokio::test]
async fn the_password_is_not_a_token_and_cannot_create_one() {
    let disk = disk();
    let mut launch = Launch::new(&["requirepass p"]);
    launch.start =
        Start::Bootstrap(BootstrapConfig { admin: Some(users::token(1).digest().to_string()), ..founding() });
    let instance = launch.run(&disk).await;
    // The admin API authenticates through this.
    let access = instance.serving().access.clone();
    for secret in ["p", instance.internal_token.expose()] {
        assert!(
            [None, Some("default")].iter().all(|user| access.authenticate(*user, secret.as_bytes()).is_err())
        );
    }

    let mut client = instance.client_with("p").await;
    // It may create users, but their passwords are no tokens either.
    assert_eq!(client.call("ACL SETUSER own on >fedcba9876543210 ~* &* +@all").await, Reply::ok());
    assert!([None, Some("own")].iter().all(|user| access.authenticate(*user, b"fedcba9876543210").is_err()));
    for line in ["ACL SETUSER admin >0123456789abcdef", "ACL DELUSER admin"] {
        assert!(client.error(line).await.starts_with("NOPERM User default "), "{line}");
    }
    assert!(!text_of(&items(client.call("ACL LIST").await)[0]).contains("nopass"));
    // A change of the metadata closes the connections of revoked tokens, but not this one.
    assert_eq!(client.call("CONFIG SET maxmemory-policy allkeys-lfu").await, Reply::ok());
    tokio::time::sleep(Duration::from_millis(250)).await;
    assert_eq!(client.call("SET a 1").await, Reply::ok());

    let mut admin = instance.client_with(users::token(1).expose()).await;
    assert_eq!(admin.call("ACL SETUSER new on >0123456789abcdef +@read").await, Reply::ok());
    instance.stop().await;
}

#[tokio::test]
async fn the_password_is_shown_only_to_those_who_have_its_permissions() {
    let disk = disk();
    let instance = Launch::new(&["requirepass hunter2", "slowlog-log-slower-than 0"]).run(&disk).await;
    instance.agree(users::create("ops", 0, UserRole::Operator, 2)).await;
    let mut client = instance.client_with("hunter2").await;
    assert_eq!(config_get(&mut client, "requirepass").await, "hunter2");
    assert_eq!(client.call("CONFIG SET requirepass hunter2").await, Reply::ok());
    assert_eq!(client.error("AUTH hunter2 default").await, WRONGPASS);

    let mut operator = instance.client_with(users::token(2).expose()).await;
    for line in ["CONFIG GET *", "SLOWLOG GET 100", "ACL LOG"] {
        let reply = format!(
            "{:?}",
            if line == "ACL LOG" { client.call(line).await } else { operator.call(line).await }
        );
        assert!(reply.len() > 200 && !reply.contains("hunter2"), "{line}: {reply}");
    }
    assert!(operator.error("CONFIG SET requirepass mine").await.starts_with("NOPERM "));
    instance.stop().await;
}

#[tokio::test]
async fn a_new_password_applies_to_new_connections() {
    let disk = disk();
    let instance = Launch::new(&[]).run(&disk).await;
    let mut client = instance.client();
    assert!(client.error("AUTH p").await.starts_with("ERR AUTH <password> called without any password"));
    assert_eq!(client.call("CONFIG SET requirepass p").await, Reply::ok());
    assert_eq!(client.text("PING").await, "PONG");
    assert_eq!(instance.client().error("PING").await, NOAUTH);
    assert_eq!(config_set(&mut client, "requirepass", "").await, Reply::ok());
    assert_eq!(instance.client().text("PING").await, "PONG");
    instance.stop().await;
}

#[tokio::test]
async fn protected_mode_rejects_remote_clients_only_while_there_is_no_password() {
    let disk = disk();
    let instance = Launch::new(&[]).run(&disk).await;
    let remote = || instance.connect(USER_PORT, REMOTE).unwrap();
    let mut denied = remote();
    assert!(text_of(&denied.reply().await).starts_with("DENIED Redis is running in protected mode"));
    assert!(denied.is_closed().await);

    let mut local = instance.client();
    assert_eq!(local.call("CONFIG SET protected-mode no").await, Reply::ok());
    assert_eq!(remote().text("PING").await, "PONG");
    assert_eq!(local.call("CONFIG SET protected-mode yes requirepass p").await, Reply::ok());
    assert_eq!(remote().call("AUTH p").await, Reply::ok());
    instance.stop().await;
}
