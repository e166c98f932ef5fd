//! How the first node creates its cluster.

use super::Lives;
use crate::identity::Founded;
use crate::links;
use predis_access::REQUIRE_AUTH;
use predis_meta::{
    Action, ClusterInfo, NewMember, NewTenant, NewToken, NewUser, TenantSettings, UserRole, VERSION,
};
use predis_types::{Incarnation, TenantId};
use std::collections::BTreeMap;

impl Lives {
    /// Creates the cluster, if that has not happened yet.
    pub(super) async fn found(&self, founded: &Founded, incarnation: Incarnation) -> Result<(), String> {
        self.meta.initialize(&self.addrs.grpc).await.map_err(|error| error.to_string())?;
        loop {
            let published = match self.meta.read(self.config.profile.propose).await {
                Ok(published) => published,
                Err(_) if self.meta.published().state.cluster().is_some() => return Ok(()),
                Err(error) => {
                    tracing::debug!(%error, "waiting for a Raft majority");
                    self.pause().await;
                    continue;
                }
            };
            if published.state.cluster().is_some() {
                return Ok(());
            }
            if let Err(error) = self.propose("bootstrap", self.creation(founded, incarnation)).await {
                tracing::info!(%error, "cannot bootstrap the cluster yet, retrying");
                self.pause().await;
            }
        }
    }

    fn creation(&self, founded: &Founded, incarnation: Incarnation) -> Action {
        let settings = TenantSettings::unlimited(founded.ack, &founded.policy);
        let (mut config, users) = founded.admin.as_deref().map(guarded).unwrap_or_default();
        if self.identity.round_trip_ms > 0 {
            config.insert(links::ROUND_TRIP.to_owned(), self.identity.round_trip_ms.to_string());
        }
        Action::CreateCluster {
            info: ClusterInfo {
                id: self.identity.cluster,
                created_at_ms: self.io.clock.wall_ms(),
                partitions: founded.partitions,
                copies: founded.copies,
                hash_key: founded.hash_key,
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
                placement: founded.placement,
                settings,
            },
            placement: vec![vec![self.identity.node]; usize::from(founded.partitions.get())],
            config,
            users,
        }
    }
}

/// The settings and users of a cluster that requires authentication: one user, whose token has this digest.
fn guarded(admin: &str) -> (BTreeMap<String, String>, Vec<NewUser>) {
    let token = NewToken { id: "bootstrap".to_owned(), hash: admin.to_owned(), expires_at_ms: None };
    let user =
        NewUser { name: "admin".to_owned(), tenant: TenantId(0), role: UserRole::Admin, tokens: vec![token] };
    (BTreeMap::from([(REQUIRE_AUTH.to_owned(), "yes".to_owned())]), vec![user])
}
