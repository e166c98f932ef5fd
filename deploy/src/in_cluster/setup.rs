//! Gives a running cluster the users and the first settings of a Helm release. Repeating it changes nothing.

use crate::{error::Error, finish::CALL_TIMEOUT, secrets::Tokens, users};
use futures_util::future::BoxFuture;
use predis_client::{AdminChannel, Tls, connect_admin};
use predis_proto::admin::{
    GetConfigRequest, SetConfigRequest, SetModeRequest, StatusRequest, cluster_client::ClusterClient,
    config_client::ConfigClient,
};
use predis_types::Secret;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tonic::{Code, Status};

/// The timeout of one attempt at all steps.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);

const RETRY_PAUSE: Duration = Duration::from_secs(1);

const HOME_REGION: &str = "home-region";
const REGION_COPIES: &str = "region-copies";

/// The region settings of a cluster that has no home region yet.
pub struct HomeRegion {
    /// The region that holds the primaries.
    pub name: String,
    /// The number of asynchronous replicas in each other region.
    pub copies: u8,
}

/// A cluster, and what it should have.
pub struct Setup {
    /// The gRPC address of any node.
    pub addr: String,
    /// Trusts the cluster's CA.
    pub tls: Tls,
    /// An admin's token.
    pub admin_token: Secret,
    /// The users to create.
    pub tokens: Tokens,
    /// How long replaced tokens stay valid.
    pub overlap: Duration,
    /// Applied only while the cluster has no home region, so that a failover is never undone.
    pub home: Option<HomeRegion>,
    /// The names and values of cluster settings, in the order in which they are applied.
    pub settings: Vec<(String, String)>,
    /// The names of the nodes that only vote, and so are drained.
    pub witnesses: Vec<String>,
}

impl Setup {
    /// Retries for at most `timeout`, because the nodes may still be starting. `on_retry` gets each new reason.
    ///
    /// # Errors
    /// Returns the error of the last attempt.
    pub fn apply(&self, timeout: Duration, on_retry: fn(&str)) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let began = Instant::now();
            let mut reported = String::new();
            loop {
                let timed_out = |_| Err(Error::check("nodes", "timed out", "check the node logs"));
                match tokio::time::timeout(ATTEMPT_TIMEOUT, self.attempt()).await.unwrap_or_else(timed_out) {
                    Err(Error::Failed(reason)) if began.elapsed() < timeout => {
                        if reason != reported {
                            on_retry(&reason);
                            reported = reason;
                        }
                        tokio::time::sleep(RETRY_PAUSE).await
                    }
                    outcome => return outcome,
                }
            }
        })
    }

    async fn attempt(&self) -> Result<(), Error> {
        let admin = connect_admin(&self.addr, Some(&self.tls), Some(&self.admin_token), CALL_TIMEOUT)
            .await
            .map_err(|error| Error::check("nodes", error, "check that their pods are ready"))?;
        let overlap_ends = (SystemTime::now() + self.overlap).duration_since(UNIX_EPOCH).unwrap_or_default();
        users::synchronize(&admin, &self.tokens, overlap_ends.as_millis() as u64).await.map_err(explain)?;
        if let Some(home) = &self.home {
            set_first_home(admin.clone(), home).await.map_err(explain)?;
        }
        for (name, value) in self.settings.iter().cloned() {
            let request = SetConfigRequest { name, value: Some(value) };
            ConfigClient::new(admin.clone()).set(request).await.map_err(explain)?;
        }
        for name in &self.witnesses {
            drain(admin.clone(), name).await.map_err(explain)?;
        }
        Ok(())
    }
}

/// Drains the running node of that name. A predecessor that has lost its volume has the same name.
async fn drain(admin: AdminChannel, name: &str) -> Result<(), Status> {
    let mut cluster = ClusterClient::new(admin);
    let nodes = cluster.status(StatusRequest::default()).await?.into_inner().nodes;
    let node = nodes.iter().find(|node| node.name == name && node.status == "up");
    let node = node.ok_or_else(|| Status::unavailable(format!("{name} has not joined yet")))?;
    cluster
        .set_mode(SetModeRequest { node_id: node.id, mode: "draining".to_owned(), force: false })
        .await
        .map(drop)
}

async fn set_first_home(admin: AdminChannel, home: &HomeRegion) -> Result<(), Status> {
    let mut config = ConfigClient::new(admin);
    let settings = config.get(GetConfigRequest {}).await?.into_inner().settings;
    if settings.iter().any(|setting| setting.name == HOME_REGION && setting.value != setting.default) {
        return Ok(());
    }
    // The home comes last, because it marks both as done.
    for (name, value) in [(REGION_COPIES, home.copies.to_string()), (HOME_REGION, home.name.clone())] {
        config.set(SetConfigRequest { name: name.to_owned(), value: Some(value) }).await?;
    }
    Ok(())
}

fn explain(status: Status) -> Error {
    let remedy = match status.code() {
        Code::Unauthenticated | Code::PermissionDenied => {
            "put a valid admin token into the admin's Secret; if the volumes are from an earlier release, restore its Secrets or \
             delete its volume claims"
        }
        _ => "see predis ctl cluster status",
    };
    Error::check("setup", status.message(), remedy)
}
