//! Creates the `quorum` tenants and their users.

use super::session::Login;
use predis_meta::{Ack, Action, ClusterState, MetaCommand, NewTenant, NewToken, NewUser, TenantPlacement};
use predis_meta::{TenantSettings, UserRole};
use predis_raft::MetaRaft;
use predis_types::TokenDigest;
use std::time::Duration;

/// The login for the tenant with unlimited memory.
pub(super) const QUORUM: Login = Login { user: "q", token: "quorum" };

/// The name of the tenant with a small memory budget.
pub(crate) const CACHE_NAME: &str = "c";

/// The login for that tenant.
pub(super) const CACHE: Login = Login { user: CACHE_NAME, token: "cache" };

const TIMEOUT: Duration = Duration::from_secs(1);

/// Creates a tenant and a user of the same name, and returns when both exist.
pub(super) async fn ensure(meta: &MetaRaft, login: Login, memory_bytes: Option<u64>, policy: &str) {
    let mut published = meta.watch();
    loop {
        let state = published.borrow_and_update().state.clone();
        if state.users().contains_key(login.user) {
            return;
        }
        if state.cluster().is_some() {
            let action = next_step(&state, login, memory_bytes, policy);
            let command = MetaCommand { at_ms: 1, actor: "operator".to_owned(), action };
            // Others propose the same, and all but one are refused.
            if meta.propose(&command, TIMEOUT).await.is_ok() {
                continue;
            }
        }
        // Whatever was refused or lost is tried again with the next state, or in a while.
        let changed = tokio::time::timeout(TIMEOUT, published.changed()).await;
        if matches!(changed, Ok(Err(_))) {
            return;
        }
    }
}

/// What is missing, the tenant or its user.
fn next_step(state: &ClusterState, login: Login, memory_bytes: Option<u64>, policy: &str) -> Action {
    let Some(tenant) = state.tenants().values().find(|tenant| tenant.name == login.user) else {
        return Action::CreateTenant {
            tenant: NewTenant {
                id: state.next_tenant_id(),
                name: login.user.to_owned(),
                placement: TenantPlacement::Spread,
                settings: TenantSettings { memory_bytes, ..TenantSettings::unlimited(Ack::Quorum, policy) },
            },
        };
    };
    let hash = TokenDigest::of(login.token.as_bytes()).to_string();
    Action::CreateUser {
        user: NewUser {
            name: login.user.to_owned(),
            tenant: tenant.id,
            role: UserRole::ReadWrite,
            tokens: vec![NewToken { id: login.user.to_owned(), hash, expires_at_ms: None }],
        },
    }
}
