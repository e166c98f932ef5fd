//! The tenant and the user that a drill creates, so that it touches no other keys.

use super::call;
use crate::{
    session::Session,
    time::{from_now_ms, now_ms, utc},
};
use anyhow::anyhow;
use predis_cli_common::{failure::Failure, token};
use predis_client::{AdminChannel, Client, Command, Config};
use predis_learn::drill::{BUDGET_BYTES, PLACEMENT, is_drill_tenant};
use predis_proto::admin::{
    CreateTenantRequest, CreateUserRequest, ListModelsRequest, ListTenantsRequest, ListUsersRequest,
    ModelStatus, NewToken, RefuseModelRequest, RemoveTenantRequest, RemoveUserRequest, RollBackModelRequest,
    Tenant, UpdateTenantRequest, User, models_client::ModelsClient, tenants_client::TenantsClient,
    users_client::UsersClient,
};
use predis_types::Secret;
use std::time::{Duration, Instant};

/// The metadata version from which a tenant has an objective.
const OBJECTIVE_VERSION: u32 = 8;

const TOKEN_ID: &str = "drill";

/// How long the token outlives the drill's timeout, for the cleanup.
const TOKEN_SLACK: Duration = Duration::from_secs(60);

/// How long the nodes may take to learn of the new user.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason that is recorded for a model that is still in use when the drill ends.
const ENDED: &str = "the rollback drill has ended";

/// A tenant with one user. Both have the same name.
pub(super) struct Sandbox<'a> {
    session: &'a Session,
    name: String,
    token: Secret,
}

impl<'a> Sandbox<'a> {
    /// Creates the tenant and the user, in place of those of an earlier drill. The token expires soon after `timeout`, in
    /// case the process is killed.
    pub(super) async fn create(
        session: &'a Session,
        name: &str,
        timeout: Duration,
    ) -> Result<Sandbox<'a>, Failure> {
        let token =
            token::draw().map_err(|error| Failure::failed(anyhow!("cannot generate a token: {error}")))?;
        let sandbox = Sandbox { session, name: name.to_owned(), token };
        let tenants = call(session, sandbox.tenants().list(ListTenantsRequest {})).await?.tenants;
        if let Some(existing) = tenants.iter().find(|tenant| tenant.name == name) {
            check_replaceable(existing, &sandbox.list_users().await?, now_ms())?;
            sandbox.remove().await?;
        }
        // The drill has no origin, so the time between a miss and its write is only noise.
        let has_objectives = session.status(false).await?.metadata_version >= OBJECTIVE_VERSION;
        let tenant = CreateTenantRequest {
            objective: if has_objectives { "hits".to_owned() } else { String::new() },
            name: name.to_owned(),
            placement: PLACEMENT.to_owned(),
            policy: "learned".to_owned(),
            memory_bytes: Some(BUDGET_BYTES),
            ..CreateTenantRequest::default()
        };
        call(session, sandbox.tenants().create(tenant)).await?;
        let token = NewToken {
            id: TOKEN_ID.to_owned(),
            sha256: sandbox.token.digest().to_string(),
            expires_at_ms: Some(from_now_ms(timeout.saturating_add(TOKEN_SLACK))),
        };
        let user = CreateUserRequest {
            name: name.to_owned(),
            tenant: name.to_owned(),
            role: "read_write".to_owned(),
            tokens: vec![token],
        };
        if let Err(failure) = call(session, sandbox.users().create(user)).await {
            sandbox.remove().await?;
            return Err(failure);
        }
        Ok(sandbox)
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Returns a client that is logged in as the drill's user.
    pub(super) async fn connect(&self) -> Result<Client, Failure> {
        let target = &self.session.target;
        let config = Config { tls: target.tls.clone(), ..Config::new([&target.addr]) };
        let config = config.token(&self.name, self.token.clone());
        let deadline = Instant::now() + LOGIN_TIMEOUT;
        loop {
            match Client::connect_mapped(config.clone(), target.address_map.clone()).await {
                Ok(client) => return Ok(client),
                Err(error) if Instant::now() >= deadline => {
                    return Err(Failure::failed(anyhow!("cannot connect as the drill's user: {error}")));
                }
                Err(_) => tokio::time::sleep(super::POLL_INTERVAL).await,
            }
        }
    }

    /// Removes the user and the tenant, with its keys and its models.
    pub(super) async fn remove(&self) -> Result<(), Failure> {
        let removal = async {
            self.remove_user().await?;
            call(self.session, self.tenants().remove(RemoveTenantRequest { name: self.name.clone() })).await
        };
        removal.await.map(drop).map_err(|failure| self.cleanup_failure(failure))
    }

    /// Removes the user and the keys, and leaves an idle tenant that keeps the models.
    pub(super) async fn retire(&self) -> Result<(), Failure> {
        let retirement = async {
            // Each part is tried even if another has failed, because above all the user must not stay.
            let flushed = self.flush().await;
            let removed = self.remove_user().await;
            // Under this policy the tenant has no shadow caches, so it costs no CPU time and the trainer ignores it.
            let policy = Some("noeviction".to_owned());
            let update =
                UpdateTenantRequest { name: self.name.clone(), policy, ..UpdateTenantRequest::default() };
            call(self.session, self.tenants().update(update)).await?;
            self.end_models().await.and(removed).and(flushed)
        };
        retirement.await.map_err(|failure| self.cleanup_failure(failure))
    }

    async fn flush(&self) -> Result<(), Failure> {
        self.connect().await?.call(&Command::new("FLUSHALL")).await.map(drop).map_err(Failure::failed)
    }

    /// Ends the tests of the tenant's models. The trainer may have added one of its own after the traffic changed.
    async fn end_models(&self) -> Result<(), Failure> {
        let mut client = ModelsClient::new(self.session.channel.clone());
        let models = call(self.session, client.list(ListModelsRequest {})).await?.models;
        for model in models.into_iter().filter(|model| model.tenant == self.name) {
            let status = model.status();
            let id = model.id;
            let reason = ENDED.to_owned();
            match status {
                ModelStatus::Candidate | ModelStatus::Trial => {
                    call(self.session, client.refuse(RefuseModelRequest { id, reason, token: 0 })).await?;
                }
                ModelStatus::Production => {
                    call(self.session, client.roll_back(RollBackModelRequest { id, reason, token: 0 }))
                        .await?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Removes the user, but not one of the same name in another tenant.
    async fn remove_user(&self) -> Result<(), Failure> {
        if self.list_users().await?.iter().any(|user| user.name == self.name) {
            call(self.session, self.users().remove(RemoveUserRequest { name: self.name.clone() })).await?;
        }
        Ok(())
    }

    async fn list_users(&self) -> Result<Vec<User>, Failure> {
        Ok(call(self.session, self.users().list(ListUsersRequest { tenant: self.name.clone() })).await?.users)
    }

    fn cleanup_failure(&self, failure: Failure) -> Failure {
        let name = &self.name;
        failure.map_message(|cause| {
            format!(
                "cannot clean up after the drill: {cause}; run `predis ctl users remove {name}` and `predis ctl tenants \
                 remove {name}`"
            )
        })
    }

    fn tenants(&self) -> TenantsClient<AdminChannel> {
        TenantsClient::new(self.session.channel.clone())
    }

    fn users(&self) -> UsersClient<AdminChannel> {
        UsersClient::new(self.session.channel.clone())
    }
}

/// Fails unless an existing tenant, which has these users, was left by a drill that has ended.
fn check_replaceable(tenant: &Tenant, users: &[User], now_ms: u64) -> Result<(), Failure> {
    let name = &tenant.name;
    let is_drill_user =
        |user: &User| user.name == *name && user.tokens.iter().all(|token| token.id == TOKEN_ID);
    if !is_drill_tenant(tenant) || !users.iter().all(is_drill_user) {
        return Err(Failure::usage(anyhow!(
            "tenant {name} exists and was not created by a drill: choose another name with --tenant"
        )));
    }
    let tokens = users.iter().flat_map(|user| &user.tokens);
    match tokens.filter_map(|token| token.expires_at_ms).find(|expires_at_ms| *expires_at_ms > now_ms) {
        Some(expires_at_ms) => Err(Failure::failed(anyhow!(
            "another drill is using tenant {name}, until {} at the latest; if it was killed, run `predis ctl users remove \
             {name}`",
            utc(expires_at_ms)
        ))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_proto::admin::Token;

    #[test]
    fn only_the_tenant_of_a_finished_drill_is_replaced() {
        let tenant = Tenant {
            name: "drill".into(),
            placement: PLACEMENT.into(),
            memory_bytes: Some(BUDGET_BYTES),
            ..Tenant::default()
        };
        let user = |name: &str, token_id: &str| User {
            name: name.into(),
            tokens: vec![Token { id: token_id.into(), created_at_ms: 0, expires_at_ms: Some(1_000) }],
            ..User::default()
        };
        let error =
            |tenant: &Tenant, users: &[User]| check_replaceable(tenant, users, 999).unwrap_err().to_string();

        assert!(check_replaceable(&tenant, &[], 0).is_ok());
        assert!(
            check_replaceable(&tenant, &[user("drill", TOKEN_ID)], 1_000).is_ok(),
            "it was killed long ago"
        );
        assert!(error(&tenant, &[user("drill", TOKEN_ID)]).contains("another drill is using"));
        for message in [
            error(&tenant, &[user("app", TOKEN_ID)]),
            error(&tenant, &[user("drill", "t-1")]),
            error(&Tenant { memory_bytes: None, ..tenant.clone() }, &[]),
            error(&Tenant { placement: "spread".into(), ..tenant.clone() }, &[]),
        ] {
            assert!(message.contains("not created by a drill"), "{message}");
        }
    }
}
