//! The last step for the nodes of a deployment: creates the users and verifies the cluster. It runs wherever a node is reachable.

use crate::{error::Error, secrets::Tokens, services, users};
use futures_util::future::BoxFuture;
use predis_client::{AdminChannel, Metrics, Tls, connect_admin, exchange, http_get};
use predis_proto::admin::{StatusRequest, cluster_client::ClusterClient};
use predis_types::Secret;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The timeout of one call.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout of one attempt at all checks.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(15);

/// The additional time for the check of the trainer, which waits until its lease is renewed or expires.
const TRAINER_LEASE: Duration = Duration::from_secs(30);

/// The pause between attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A node's addresses, and what is expected of its cluster.
pub struct Target {
    /// The address of the node's gRPC port.
    pub addr: String,
    /// The address of its proxy endpoint.
    pub proxy: String,
    /// The address of its metrics port.
    pub metrics: String,
    /// Trusts the deployment's CA.
    pub tls: Tls,
    /// The users to create.
    pub tokens: Tokens,
    /// How long replaced tokens stay valid.
    pub overlap: Duration,
    /// The number of nodes that must be up.
    pub nodes: usize,
    /// Whether the node must have a GPU.
    pub gpu: bool,
    /// Whether a trainer must be running.
    pub trainer: bool,
}

impl Target {
    /// Retries until all checks pass, for at most `timeout`. Returns a line for each check.
    ///
    /// # Errors
    /// Returns the check that failed last, and what to do about it.
    pub fn finish(&self, timeout: Duration) -> BoxFuture<'_, Result<Vec<String>, Error>> {
        Box::pin(async move {
            let began = Instant::now();
            let attempt_timeout =
                if self.trainer { ATTEMPT_TIMEOUT + TRAINER_LEASE } else { ATTEMPT_TIMEOUT };
            loop {
                let timed_out = |_| Err(Error::check("nodes", "timed out", "check the node logs"));
                match tokio::time::timeout(attempt_timeout, self.attempt()).await.unwrap_or_else(timed_out) {
                    Err(Error::Failed(_)) if began.elapsed() < timeout => {
                        tokio::time::sleep(RETRY_PAUSE).await
                    }
                    outcome => return outcome,
                }
            }
        })
    }

    async fn attempt(&self) -> Result<Vec<String>, Error> {
        let (admin, nodes) = self.check_nodes().await?;
        let overlap_ends = (SystemTime::now() + self.overlap).duration_since(UNIX_EPOCH).unwrap_or_default();
        users::synchronize(&admin, &self.tokens, overlap_ends.as_millis() as u64)
            .await
            .map_err(|status| Error::check("users", status.message(), "see predis ctl users list"))?;

        let mut checks = vec![nodes];
        checks.extend(self.check_commands().await?);
        checks.extend(self.check_metrics().await?);
        if self.trainer {
            checks.push(services::check_trainer(&admin).await?);
        }
        // This comes last because the node logs the rejected connection, and its log is shown when a check fails.
        checks.push(self.check_plaintext_is_rejected().await?);
        Ok(checks)
    }

    /// Connects with whichever admin token the cluster has, and checks that the nodes are up and serve all partitions.
    async fn check_nodes(&self) -> Result<(AdminChannel, String), Error> {
        let admin = self.tokens.of("admin")?;
        for token in [&admin.token].into_iter().chain(&admin.previous) {
            let channel =
                connect_admin(&self.addr, Some(&self.tls), Some(&Secret::new(token)), CALL_TIMEOUT).await;
            let channel = channel.map_err(|error| {
                Error::check(
                    "TLS",
                    error,
                    "check that the node is running with a certificate from this deployment's CA",
                )
            })?;
            let status = match ClusterClient::new(channel.clone()).status(StatusRequest::default()).await {
                Ok(reply) => reply.into_inner(),
                Err(status) if status.code() == tonic::Code::Unauthenticated => continue,
                Err(status) => {
                    return Err(Error::check(
                        "nodes",
                        status.message(),
                        "a majority of the voters must be running",
                    ));
                }
            };
            let up = status.up_nodes().count();
            let served = status.partitions_served;
            let summary = format!("{up} up, serving {served} of {} partitions", status.partition_count);
            if up < self.nodes || served < status.partition_count {
                return Err(Error::check("nodes", summary, "check the logs of the missing nodes"));
            }
            return Ok((channel, format!("nodes: {summary}")));
        }
        Err(Error::check(
            "token",
            "the cluster rejected the admin token",
            "put the cluster's current admin token into auth_tokens.json",
        ))
    }

    /// Checks that the proxy endpoint requires a token, and that `app` can write and read.
    async fn check_commands(&self) -> Result<[String; 2], Error> {
        let token = &self.tokens.of("app")?.token;
        let key = "predis:deploy:check";
        let request =
            format!("GET {key}\r\nAUTH app {token}\r\nSET {key} held EX 10\r\nGET {key}\r\nQUIT\r\n");
        let replies = exchange(&self.proxy, Some(&self.tls), request.as_bytes(), CALL_TIMEOUT).await;
        let replies = replies.map_err(|error| {
            Error::check("proxy endpoint", error, "check that the proxy port is reachable")
        })?;
        match replies.lines().collect::<Vec<_>>()[..] {
            [first, ..] if !first.starts_with('-') => Err(Error::check(
                "token",
                "the node accepts commands without one",
                "run predis ctl config set require-auth yes",
            )),
            [_, "+OK", "+OK", "$4", "held", ..] => Ok([
                "token: the app token is accepted, and unauthenticated commands are rejected".to_owned(),
                "SET and GET: the value was written and read back".to_owned(),
            ]),
            ref lines => {
                let error = lines
                    .iter()
                    .find(|line| line.starts_with('-') && !line.starts_with("-NOAUTH"))
                    .unwrap_or(&"GET did not return the value that was set");
                Err(Error::check("SET and GET as app", error, "see predis ctl cluster status and users list"))
            }
        }
    }

    async fn check_metrics(&self) -> Result<Vec<String>, Error> {
        let page = http_get(&self.metrics, Some(&self.tls), "/metrics", CALL_TIMEOUT).await;
        let page =
            page.map_err(|error| Error::check("metrics", error, "check that the metrics port is reachable"))?;
        let metrics = Metrics::parse(&page);
        let mut checks = vec![format!("metrics: {} samples", metrics.0.len())];
        if self.gpu {
            let bytes = metrics.sum("predis_device_capacity_bytes").ok_or_else(|| {
                Error::check("GPU", "the node has no GPU", "install NVIDIA's driver and container toolkit")
            })?;
            checks.push(format!("GPU: {} MiB for strings", bytes as u64 >> 20));
        }
        Ok(checks)
    }

    async fn check_plaintext_is_rejected(&self) -> Result<String, Error> {
        let replies = exchange(&self.proxy, None, b"PING\r\nQUIT\r\n", CALL_TIMEOUT).await;
        if replies.is_ok_and(|replies| replies.ends_with("+OK\r\n")) {
            return Err(Error::check(
                "TLS",
                "the node accepts plaintext connections",
                "configure its TLS certificate",
            ));
        }
        Ok("TLS: the certificate is signed by the deployment's CA, and plaintext connections are rejected"
            .to_owned())
    }
}
