//! The last step of a deployment, wherever a node can be reached: the cluster gets its users, and is checked.

use crate::{error::Error, secrets::Tokens};
use predis_client::{AdminChannel, Metrics, Tls, connect_admin, exchange, http_get};
use predis_proto::admin::{
    AddTokenRequest, CreateUserRequest, ListUsersRequest, NewToken, RevokeTokenRequest, StatusRequest,
    cluster_client::ClusterClient, users_client::UsersClient,
};
use predis_types::{Secret, TokenDigest, limits::MAX_TOKENS};
use std::{
    fmt::Display,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

/// How long one call may take, and one attempt at all of them.
const CALL: Duration = Duration::from_secs(3);
const ATTEMPT: Duration = Duration::from_secs(15);

/// A node, and what is expected of its cluster.
pub struct Target {
    /// Its gRPC port.
    pub addr: String,
    /// Its proxy endpoint.
    pub proxy: String,
    /// Its metrics port.
    pub metrics: String,
    /// The authority.
    pub tls: Tls,
    /// The users.
    pub tokens: Tokens,
    /// For how long tokens work that were replaced.
    pub overlap: Duration,
    /// How many nodes must be up.
    pub nodes: usize,
    /// Whether it must have a GPU.
    pub gpu: bool,
}

fn failed(check: &str, what: impl Display, cure: &str) -> Error {
    Error::Failed(format!("{check}: {what}; {cure}"))
}

impl Target {
    /// Tries until all holds, for this long at most; what was checked.
    ///
    /// # Errors
    /// The check that failed last, and what to do.
    pub async fn finish(&self, patience: Duration) -> Result<Vec<String>, Error> {
        let begun = Instant::now();
        loop {
            let silent = |_| Err(failed("nodes", "timed out", "check the node logs"));
            match tokio::time::timeout(ATTEMPT, self.attempt()).await.unwrap_or_else(silent) {
                Err(Error::Failed(_)) if begun.elapsed() < patience => {
                    tokio::time::sleep(Duration::from_millis(250)).await
                }
                outcome => return outcome,
            }
        }
    }

    async fn attempt(&self) -> Result<Vec<String>, Error> {
        let (admin, checked) = self.nodes().await?;
        self.add_users(admin)
            .await
            .map_err(|status| failed("users", status.message(), "see predis ctl users list"))?;
        let mut checks = vec![checked];
        let (token, key) = (&self.tokens.of("app")?.token, "predis:deploy:check");
        let request =
            format!("GET {key}\r\nAUTH app {token}\r\nSET {key} held EX 10\r\nGET {key}\r\nQUIT\r\n");
        let said = exchange(&self.proxy, Some(&self.tls), request.as_bytes(), CALL).await;
        let said =
            said.map_err(|error| failed("proxy endpoint", error, "check that the proxy port is reachable"))?;
        match said.lines().collect::<Vec<_>>()[..] {
            [first, ..] if !first.starts_with('-') => {
                return Err(failed(
                    "token",
                    "the node accepts commands without one",
                    "run predis ctl config set require-auth yes",
                ));
            }
            [_, "+OK", "+OK", "$4", "held", ..] => {}
            ref lines => {
                let error = lines
                    .iter()
                    .find(|line| line.starts_with('-') && !line.starts_with("-NOAUTH"))
                    .unwrap_or(&"GET did not return the value that was set");
                return Err(failed(
                    "SET and GET as app",
                    error,
                    "see predis ctl cluster status and users list",
                ));
            }
        }
        checks.extend(
            [
                "token: the app token is accepted, and unauthenticated commands are rejected",
                "SET and GET: the value was written and read back",
            ]
            .map(str::to_owned),
        );
        let page = http_get(&self.metrics, Some(&self.tls), "/metrics", CALL).await;
        let metrics = Metrics::parse(
            &page.map_err(|error| failed("metrics", error, "check that the metrics port is reachable"))?,
        );
        checks.push(format!("metrics: {} samples", metrics.0.len()));
        if self.gpu {
            let missing =
                || failed("GPU", "the node has no GPU", "install NVIDIA's driver and container toolkit");
            let bytes = metrics.sum("predis_device_capacity_bytes").ok_or_else(missing)?;
            checks.push(format!("GPU: {} MiB for strings", bytes as u64 >> 20));
        }
        // Last, since the node logs it, and its log is shown where a check fails.
        if exchange(&self.proxy, None, b"PING\r\nQUIT\r\n", CALL)
            .await
            .is_ok_and(|said| said.ends_with("+OK\r\n"))
        {
            return Err(failed(
                "TLS",
                "the node accepts plaintext connections",
                "configure its TLS certificate",
            ));
        }
        checks.push(
            "TLS: the certificate is signed by the deployment's CA, and plaintext connections are rejected"
                .to_owned(),
        );
        Ok(checks)
    }

    /// Connects by whichever of the admin's tokens the cluster has, once all nodes serve.
    async fn nodes(&self) -> Result<(AdminChannel, String), Error> {
        let admin = self.tokens.of("admin")?;
        for token in [&admin.token].into_iter().chain(&admin.previous) {
            let channel = connect_admin(&self.addr, Some(&self.tls), Some(&Secret::new(token)), CALL).await;
            let channel = channel.map_err(|error| {
                failed(
                    "TLS",
                    error,
                    "check that the node is running with a certificate from this deployment's CA",
                )
            })?;
            let status = match ClusterClient::new(channel.clone()).status(StatusRequest::default()).await {
                Err(status) if status.code() == tonic::Code::Unauthenticated => continue,
                answer => answer
                    .map_err(|status| {
                        failed("nodes", status.message(), "a majority of the voters must be running")
                    })?
                    .into_inner(),
            };
            let (up, served) = (status.up_nodes().count(), status.partitions_served);
            let words = format!("{up} up, serving {served} of {} partitions", status.partition_count);
            if up < self.nodes || served < status.partition_count {
                return Err(failed("nodes", words, "check the logs of the missing nodes"));
            }
            return Ok((channel, format!("nodes: {words}")));
        }
        Err(failed(
            "token",
            "the cluster rejected the admin token",
            "put the cluster's current admin token into auth_tokens.json",
        ))
    }

    /// What an operator has revoked or changed since stays so: a token is added to a new user, or by a rotation.
    async fn add_users(&self, admin: AdminChannel) -> Result<(), tonic::Status> {
        let mut client = UsersClient::new(admin);
        let known = client.list(ListUsersRequest::default()).await?.into_inner().users;
        let until_ms =
            (SystemTime::now() + self.overlap).duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()
                as u64;
        for (name, wanted) in self.tokens.0.iter().map(|(name, wanted)| (name.to_string(), wanted)) {
            let sha256 = TokenDigest::of(wanted.token.as_bytes()).to_string();
            let token = NewToken { id: format!("deploy-{sha256:.8}"), sha256, expires_at_ms: None };
            let user = known.iter().find(|user| user.name == name);
            // After many rotations within one overlap the oldest token makes room.
            let full = user
                .filter(|user| wanted.previous.is_some() && user.tokens.len() >= MAX_TOKENS)
                .into_iter()
                .flat_map(|user| &user.tokens);
            if let Some(oldest) =
                full.filter(|has| has.expires_at_ms.is_some()).min_by_key(|has| has.created_at_ms)
            {
                client.revoke_token(RevokeTokenRequest { user: name.clone(), id: oldest.id.clone() }).await?;
            }
            match user {
                None => {
                    _ = client
                        .create(CreateUserRequest {
                            name,
                            tenant: "default".to_owned(),
                            role: wanted.role.clone(),
                            tokens: vec![token],
                        })
                        .await?
                }
                Some(user)
                    if wanted.previous.is_none() || user.tokens.iter().any(|has| has.id == token.id) => {}
                Some(_) => match client
                    .add_token(AddTokenRequest {
                        user: name,
                        token: Some(token),
                        others_expire_at_ms: Some(until_ms),
                    })
                    .await
                {
                    // The cluster was founded with it.
                    Err(status) if status.code() == tonic::Code::AlreadyExists => {}
                    added => _ = added?,
                },
            }
        }
        Ok(())
    }
}
