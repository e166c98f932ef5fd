//! `predis ctl users`: manages users, their roles and their tokens.

use super::{
    answer::Answer,
    session::Session,
    table,
    time::{from_now_ms, parse_duration, utc},
    token::NewTokenArgs,
    words::word,
};
use clap::{Args, Subcommand};
use predis_cli_common::failure::Failure;
use predis_proto::admin::{
    AddTokenRequest, CreateUserRequest, ListUsersRequest, RemoveUserRequest, RevokeTokenRequest,
    UpdateUserRequest, User, users_client::UsersClient,
};
use serde_json::{Value, json};
use std::time::Duration;

/// Manage users, their roles and their tokens.
#[derive(Debug, Subcommand)]
pub(crate) enum UsersCommand {
    /// List the users that you are allowed to see.
    List {
        /// Show only the users of this tenant.
        #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
        tenant: String,
    },
    /// Create a user and its first token, which is shown only once.
    #[command(after_help = crate::examples::USERS_CREATE)]
    Create(CreateArgs),
    /// Change a user's role, or enable or disable the user.
    Update(UpdateArgs),
    /// Remove a user and revoke its tokens.
    Remove {
        /// The user's name.
        name: String,
    },
    /// Create a new token for a user, and expire the user's other tokens after a grace period.
    #[command(after_help = crate::examples::USERS_ROTATE)]
    Rotate(RotateArgs),
    /// Add or revoke a single token.
    #[command(subcommand, after_help = crate::examples::USERS_TOKEN)]
    Token(TokenCommand),
}

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    /// The user's name: 1 to 64 letters, digits, dots, underscores or hyphens.
    name: String,
    /// The tenant whose keys the user accesses. Cannot be changed later [default: your own tenant].
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    tenant: String,
    /// The role: read_only, read_write, operator or admin.
    #[arg(long, default_value = "read_write", value_parser = word)]
    role: String,
    #[command(flatten)]
    token: NewTokenArgs,
}

#[derive(Debug, Args)]
pub(crate) struct UpdateArgs {
    /// The user's name.
    name: String,
    /// The new role: read_only, read_write, operator or admin.
    #[arg(long, required_unless_present_any = ["enable", "disable"], value_parser = word)]
    role: Option<String>,
    /// Enable a disabled user.
    #[arg(long, conflicts_with = "disable")]
    enable: bool,
    /// Disable the user, which denies all of its requests.
    #[arg(long)]
    disable: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RotateArgs {
    /// The user's name.
    name: String,
    /// How long the old tokens remain valid, such as 30s, 10m, 1h or 7d.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = parse_duration)]
    overlap: Duration,
    #[command(flatten)]
    token: NewTokenArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Add a token to a user. Existing tokens remain valid.
    Add {
        /// The user's name.
        name: String,
        #[command(flatten)]
        token: NewTokenArgs,
    },
    /// Revoke a token immediately.
    Revoke {
        /// The user's name.
        name: String,
        /// The token's ID, as listed by `users list`.
        id: String,
    },
}

/// Runs a `users` subcommand.
pub(crate) async fn run(session: &Session, command: &UsersCommand) -> Result<Answer, Failure> {
    let mut client = UsersClient::new(session.channel.clone());
    let refused = |status| session.failure(&status);
    match command {
        UsersCommand::List { tenant } => {
            let request = ListUsersRequest { tenant: tenant.clone() };
            let users = client.list(request).await.map_err(refused)?.into_inner().users;
            Ok(Answer::new(table(&users), json!({ "users": users.iter().map(json).collect::<Vec<_>>() })))
        }
        UsersCommand::Create(CreateArgs { name, tenant, role, token }) => {
            let drawn = token.draw()?;
            let request = CreateUserRequest {
                name: name.clone(),
                tenant: tenant.clone(),
                role: role.clone(),
                tokens: vec![drawn.message.clone()],
            };
            client.create(request).await.inspect_err(|status| drawn.refused(status)).map_err(refused)?;
            Ok(drawn
                .answer(format!("user      {name} created, {role}"), json!({ "user": name, "role": role })))
        }
        UsersCommand::Update(UpdateArgs { name, role, enable, disable }) => {
            let enabled = if *enable || *disable { Some(*enable) } else { None };
            let request = UpdateUserRequest { name: name.clone(), role: role.clone(), enabled };
            client.update(request).await.map_err(refused)?;
            Ok(Answer::new(format!("user {name} updated"), json!({ "user": name })))
        }
        UsersCommand::Remove { name } => {
            client.remove(RemoveUserRequest { name: name.clone() }).await.map_err(refused)?;
            Ok(Answer::new(format!("user {name} removed"), json!({ "user": name })))
        }
        UsersCommand::Rotate(RotateArgs { name, overlap, token }) => {
            let end = from_now_ms(*overlap);
            let what = format!("its other tokens expire at {}", utc(end));
            add(session, client, name, token, Some(end), &what).await
        }
        UsersCommand::Token(TokenCommand::Add { name, token }) => {
            add(session, client, name, token, None, "its other tokens remain valid").await
        }
        UsersCommand::Token(TokenCommand::Revoke { name, id }) => {
            let request = RevokeTokenRequest { user: name.clone(), id: id.clone() };
            client.revoke_token(request).await.map_err(refused)?;
            Ok(Answer::new(
                format!("token {id} of user {name} revoked"),
                json!({ "user": name, "token_id": id }),
            ))
        }
    }
}

async fn add(
    session: &Session,
    mut client: UsersClient<predis_client::AdminChannel>,
    name: &str,
    token: &NewTokenArgs,
    others_expire_at_ms: Option<u64>,
    what: &str,
) -> Result<Answer, Failure> {
    let drawn = token.draw()?;
    let request =
        AddTokenRequest { user: name.to_owned(), token: Some(drawn.message.clone()), others_expire_at_ms };
    let added = client.add_token(request).await;
    added.inspect_err(|status| drawn.refused(status)).map_err(|status| session.failure(&status))?;
    let json = json!({ "user": name, "others_expire_at_ms": others_expire_at_ms });
    Ok(drawn.answer(format!("user      {name} has a new token, {what}"), json))
}

fn table(users: &[User]) -> String {
    let head = ["NAME", "TENANT", "ROLE", "ENABLED", "CREATED", "TOKENS"];
    let row = |user: &User| {
        let tokens = user.tokens.iter().map(|token| match token.expires_at_ms {
            Some(end) => format!("{} until {}", token.id, utc(end)),
            None => token.id.clone(),
        });
        vec![
            user.name.clone(),
            user.tenant.clone(),
            match (user.has_command_rules, user.tokens.is_empty()) {
                (false, _) => user.role.clone(),
                (true, false) => format!("{} (ACL)", user.role),
                // Without a token, the role has no effect.
                (true, true) => "(ACL)".to_owned(),
            },
            if user.enabled { "yes" } else { "no" }.to_owned(),
            utc(user.created_at_ms),
            tokens.collect::<Vec<_>>().join(", "),
        ]
    };
    table::render(&head, &users.iter().map(row).collect::<Vec<_>>())
}

/// Returns a user as JSON. `expires_at_ms` is null for a token that does not expire.
fn json(user: &User) -> Value {
    let token = |token: &predis_proto::admin::Token| json!({ "id": token.id, "created_at_ms": token.created_at_ms, "expires_at_ms": token.expires_at_ms });
    json!({
        "name": user.name, "tenant": user.tenant, "role": user.role, "enabled": user.enabled,
        "has_command_rules": user.has_command_rules,
        "created_at_ms": user.created_at_ms, "tokens": user.tokens.iter().map(token).collect::<Vec<_>>(),
    })
}
