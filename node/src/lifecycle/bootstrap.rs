//! Bootstraps a new cluster on its first node.

use super::Lifecycle;
use crate::identity::Founded;
use predis_meta::{
    Action, ClusterInfo, NewMember, NewTenant, NewToken, NewUser, TenantSettings, UserRole, VERSION,
};
use predis_settings::{PROXY_DISCONNECT, REQUIRE_AUTH, ROUND_TRIP};
use predis_types::{Incarnation, TenantId};
use std::collections::BTreeMap;

impl Lifecycle {
    /// Creates the cluster, if that has not happened yet.
    pub(super) async fn bootstrap(&self, record: &Founded, incarnation: Incarnation) -> Result<(), String> {
        self.meta.initialize(&self.addrs.grpc).await.map_err(|error| error.to_string())?;
        loop {
            let published = match self.meta.read(self.config.profile.propose).await {
                Ok(published) => published,
                Err(_) if self.meta.published().state.cluster().is_some() => return Ok(()),
                Err(error) => {
                    tracing::debug!(%error, "waiting for a Raft majority");
                    self.wait_before_retry().await;
                    continue;
                }
            };
            if published.state.cluster().is_some() {
                return Ok(());
            }
            if let Err(error) =
                self.propose("bootstrap", self.create_cluster_action(record, incarnation)).await
            {
                tracing::info!(%error, "cannot bootstrap the cluster yet, retrying");
                self.wait_before_retry().await;
            }
        }
    }

    fn create_cluster_action(&self, record: &Founded, incarnation: Incarnation) -> Action {
        let settings = TenantSettings::unlimited(record.ack, &record.policy);
        let (mut config, users) = record.admin.as_deref().map(initial_auth).unwrap_or_default();
        // This is not the setting's default, because the applications of an existing cluster may rely on the errors.
        config.insert(PROXY_DISCONNECT.name.to_owned(), "yes".to_owned());
        if self.identity.round_trip_ms > 0 {
            config.insert(ROUND_TRIP.name.to_owned(), self.identity.round_trip_ms.to_string());
        }
        Action::CreateCluster {
            info: ClusterInfo {
                id: self.identity.cluster,
                created_at_ms: self.io.clock.wall_ms(),
                partitions: record.partitions,
                copies: record.copies,
                hash_key: record.hash_key,
            },
            founder: NewMember {
                id: self.identity.node,
                name: self.config.name.clone(),
                addrs: self.addrs.clone(),
                zone: self.config.zone.clone(),
                region: self.config.region.clone(),
                weight: self.config.weight,
                metadata_version: VERSION,
            },
            incarnation,
            tenant: NewTenant {
                id: TenantId(0),
                name: "default".to_owned(),
                placement: record.placement,
                settings,
            },
            placement: vec![vec![self.identity.node]; usize::from(record.partitions.get())],
            config,
            users,
        }
    }
}

/// Returns the initial settings and users of a cluster that requires authentication. Its only user is `admin`.
fn initial_auth(token_digest: &str) -> (BTreeMap<String, String>, Vec<NewUser>) {
    let token = NewToken { id: "bootstrap".to_owned(), hash: token_digest.to_owned(), expires_at_ms: None };
    let user =
        NewUser { name: "admin".to_owned(), tenant: TenantId(0), role: UserRole::Admin, tokens: vec![token] };
    (BTreeMap::from([(REQUIRE_AUTH.name.to_owned(), "yes".to_owned())]), vec![user])
}
