//! The story's calls to the admin API.

use anyhow::anyhow;
use predis_cli_common::failure::Failure;
use predis_client::{AdminChannel, connect_admin};
use predis_proto::admin::{
    CreateTenantRequest, CreateUserRequest, GetRolloutRequest, NewToken, RolloutTerms, StartRolloutRequest,
    rollouts_client::RolloutsClient, tenants_client::TenantsClient, users_client::UsersClient,
};
use predis_types::{Rng, Secret, SplitMix64};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

const TENANT: &str = "sessions";
const USER: &str = "login-service";

/// The credentials of the second tenant's user.
pub(super) struct Login {
    pub(super) user: &'static str,
    pub(super) token: Secret,
}

async fn connect(addr: &str) -> Result<AdminChannel, Failure> {
    connect_admin(addr, None, None, TIMEOUT).await.map_err(Failure::failed)
}

/// Creates a tenant with a budget of `memory_bytes` on each node, and a user in it.
pub(super) async fn create_session_tenant(
    addr: &str,
    memory_bytes: u64,
    seed: u64,
) -> Result<Login, Failure> {
    let channel = connect(addr).await?;
    let tenant = CreateTenantRequest {
        name: TENANT.to_owned(),
        placement: "colocated".to_owned(),
        policy: "lru".to_owned(),
        memory_bytes: Some(memory_bytes),
        ..CreateTenantRequest::default()
    };
    TenantsClient::new(channel.clone()).create(tenant).await.map_err(Failure::failed)?;

    // The token only selects the tenant. It protects nothing, because the demo's cluster admits everyone on this machine.
    let mut rng = SplitMix64::new(seed);
    let token = Secret::token(&std::array::from_fn(|_| rng.next_u64() as u8));
    let user = CreateUserRequest {
        name: USER.to_owned(),
        tenant: TENANT.to_owned(),
        role: "read_write".to_owned(),
        tokens: vec![NewToken {
            id: "demo".to_owned(),
            sha256: token.digest().to_string(),
            expires_at_ms: None,
        }],
    };
    UsersClient::new(channel).create(user).await.map_err(Failure::failed)?;
    Ok(Login { user: USER, token })
}

/// Starts a rollout to `group` that pauses at a quarter of the partitions.
pub(super) async fn start_canary(addr: &str, group: &str) -> Result<(), Failure> {
    let mut rollouts = RolloutsClient::new(connect(addr).await?);
    let deadline = Instant::now() + TIMEOUT / 2;
    let start = async {
        let terms = RolloutTerms {
            from: rollouts.get(GetRolloutRequest {}).await?.into_inner().serving_group,
            to: group.to_owned(),
            step: 25,
            until: 25,
            every_ms: 4_000,
            patience_ms: 60_000,
            // The nodes share their cores with each other and with the load, so their latencies are noisy.
            health: 0.9,
        };
        loop {
            match rollouts.start(StartRolloutRequest { terms: Some(terms.clone()) }).await {
                // The new nodes may not be up yet.
                Err(_) if Instant::now() < deadline => sleep(RETRY_PAUSE).await,
                result => return result,
            }
        }
    };
    match timeout(TIMEOUT, start).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(status)) => Err(Failure::failed(anyhow!("cannot start the rollout: {}", status.message()))),
        Err(_) => Err(Failure::failed(anyhow!("cannot start the rollout: the cluster does not reply"))),
    }
}
