//! Checks the services around the nodes as a user would: the console, the trainer, Prometheus and Grafana.
//!
//! Each function makes one attempt, and returns the line to print if the check passes. The services may run an earlier release.

use crate::{error::Error, finish::CALL_TIMEOUT};
use base64::{Engine, prelude::BASE64_STANDARD};
use predis_client::{AdminChannel, exchange};
use predis_proto::admin::{
    ListAuditRequest, ListExperimentsRequest, audit_client::AuditClient, models_client::ModelsClient,
};
use serde::{Deserialize, de::IgnoredAny};
use std::{fmt::Display, io, num::NonZeroU64, time::Duration};
use tonic::{Code, Status};

/// The timeout of an HTTP request. A login makes the console call the cluster, which takes a [`CALL_TIMEOUT`] at worst.
const HTTP_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause between two reads of the trainer lease.
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The job in which Prometheus scrapes the nodes.
const NODES_JOB: &str = "predis";

/// How much of an unexpected response goes into an error message.
const MAX_QUOTED_CHARS: usize = 200;

/// The parts of an HTTP response that the checks use.
struct Response {
    status: u16,
    /// The name and value of the cookie that was set.
    cookie: Option<String>,
    body: String,
}

impl Response {
    fn parse(text: &str) -> Option<Response> {
        let (head, body) = text.split_once("\r\n\r\n")?;
        let cookie = head.lines().find_map(|line| {
            let (name, value) = line.split_once(':')?;
            let cookie = value.split(';').next()?.trim();
            name.eq_ignore_ascii_case("set-cookie").then(|| cookie.to_owned())
        });
        Some(Response { status: head.split(' ').nth(1)?.parse().ok()?, cookie, body: body.to_owned() })
    }

    fn summary(&self) -> String {
        let line = self.body.lines().next().unwrap_or_default();
        format!("HTTP {} {line:.MAX_QUOTED_CHARS$}", self.status)
    }
}

/// Sends a request in HTTP/1.0, whose response is never chunked. Each of `headers` ends with CRLF.
async fn request(addr: &str, method_and_path: &str, headers: &str, body: &str) -> io::Result<Response> {
    let request = format!(
        "{method_and_path} HTTP/1.0\r\nHost: {addr}\r\nContent-Length: {}\r\n{headers}\r\n{body}",
        body.len()
    );
    let text = exchange(addr, None, request.as_bytes(), HTTP_TIMEOUT).await?;
    Response::parse(&text).ok_or_else(|| io::Error::other("no HTTP response"))
}

/// Logs in to the console with `token`, and checks that the console itself sees at least `nodes` nodes.
pub(crate) async fn check_console(addr: &str, token: &str, nodes: usize) -> Result<String, Error> {
    #[derive(Deserialize)]
    struct Overview {
        nodes: Vec<IgnoredAny>,
    }

    let failed = |problem: &dyn Display| Error::Failed(format!("console: {problem}"));
    let unreachable = |error: io::Error| failed(&format_args!("cannot reach {addr}: {error}"));
    // An operator may have put any token into the file, so every byte is escaped.
    let escaped: String = token.bytes().map(|byte| format!("%{byte:02x}")).collect();
    let form = "Content-Type: application/x-www-form-urlencoded\r\n";
    let login = request(addr, "POST /login", form, &format!("token={escaped}")).await.map_err(unreachable)?;
    let Some(cookie) = &login.cookie else {
        return Err(failed(&format_args!("the login as monitor failed: {}", login.summary())));
    };
    let cookie = format!("Cookie: {cookie}\r\n");
    let overview = request(addr, "GET /api/cluster", &cookie, "").await.map_err(unreachable)?;
    // The number of sessions is limited, so this one must not displace a user's.
    request(addr, "POST /logout", &cookie, "").await.map_err(unreachable)?;
    let seen = serde_json::from_str::<Overview>(&overview.body)
        .map_err(|_| failed(&overview.summary()))?
        .nodes
        .len();
    if seen < nodes {
        return Err(failed(&format_args!("it shows {seen} of {nodes} nodes")));
    }
    Ok(format!("console: logged in at http://{addr}, which shows {seen} nodes"))
}

/// The state of the trainer lease.
#[derive(Clone, Copy, PartialEq)]
enum Lease {
    Free,
    /// An older release does not report the expiry.
    Held {
        until_ms: Option<NonZeroU64>,
    },
}

/// Checks that a running trainer holds the trainer lease.
pub(crate) async fn check_trainer(admin: &AdminChannel) -> Result<String, Error> {
    let read = || async move {
        match tokio::time::timeout(CALL_TIMEOUT, trainer_lease(admin)).await {
            Ok(lease) => lease.map_err(|status| Error::Failed(format!("trainer: {}", status.message()))),
            Err(_) => Err(Error::Failed("trainer: the node did not reply".to_owned())),
        }
    };
    if is_renewed(read).await? {
        Ok("trainer: it holds the trainer lease".to_owned())
    } else {
        Err(Error::Failed("trainer: no trainer holds the trainer lease".to_owned()))
    }
}

/// Waits until the lease is renewed or expires, because it may be left over from a trainer that has just been replaced.
async fn is_renewed<F: Future<Output = Result<Lease, Error>>>(
    mut read: impl FnMut() -> F,
) -> Result<bool, Error> {
    let first = read().await?;
    let mut lease = first;
    while lease == first && matches!(lease, Lease::Held { until_ms: Some(_) }) {
        tokio::time::sleep(LEASE_POLL_INTERVAL).await;
        lease = read().await?;
    }
    Ok(lease != Lease::Free)
}

async fn trainer_lease(admin: &AdminChannel) -> Result<Lease, Status> {
    match ModelsClient::new(admin.clone()).experiments(ListExperimentsRequest::default()).await {
        // Release 0.1 shows the lease only in its audit log.
        Err(status) if status.code() == Code::Unimplemented => {
            let audit = AuditClient::new(admin.clone())
                .list(ListAuditRequest { limit: u32::MAX })
                .await?
                .into_inner();
            let was_granted = audit.changes.iter().any(|entry| entry.subject.starts_with("role trainer"));
            Ok(if was_granted { Lease::Held { until_ms: None } } else { Lease::Free })
        }
        reply => {
            let reply = reply?.into_inner();
            let until_ms = NonZeroU64::new(reply.trainer_until_ms);
            Ok(if reply.has_trainer { Lease::Held { until_ms } } else { Lease::Free })
        }
    }
}

/// Which of Prometheus's targets must be up.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Required {
    All,
    /// The console and the trainer of an earlier release have no metrics port.
    Nodes,
}

/// Checks that Prometheus scrapes at least `nodes` nodes, and that the required targets are up.
pub(crate) async fn check_prometheus(addr: &str, nodes: usize, required: Required) -> Result<String, Error> {
    let failed = |problem: String| Error::Failed(format!("Prometheus: {problem}"));
    let response = request(addr, "GET /api/v1/targets?state=active", "", "").await;
    let response = response.map_err(|error| failed(format!("cannot reach {addr}: {error}")))?;
    let up = count_targets(&response, nodes, required).map_err(failed)?;
    Ok(format!("Prometheus: {up} of {up} targets are up at http://{addr}"))
}

/// Returns the number of required targets in a reply of Prometheus's targets API, or the first problem with them.
fn count_targets(response: &Response, nodes: usize, required: Required) -> Result<usize, String> {
    #[derive(Deserialize)]
    struct Reply {
        data: Targets,
    }

    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Targets {
        active_targets: Vec<Target>,
    }

    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Target {
        scrape_pool: String,
        scrape_url: String,
        health: String,
        last_error: String,
    }

    let reply: Reply = serde_json::from_str(&response.body).map_err(|_| response.summary())?;
    let is_node = |target: &Target| target.scrape_pool == NODES_JOB;
    let mut targets = reply.data.active_targets;
    targets.retain(|target| required == Required::All || is_node(target));
    let scraped_nodes = targets.iter().filter(|target| is_node(target)).count();
    match targets.iter().find(|target| target.health != "up") {
        Some(target) if target.last_error.is_empty() => {
            Err(format!("{} has not been scraped", target.scrape_url))
        }
        Some(target) => Err(format!("{} is down: {}", target.scrape_url, target.last_error)),
        None if scraped_nodes < nodes => Err(format!("it has {scraped_nodes} targets for {nodes} nodes")),
        None => Ok(targets.len()),
    }
}

/// Checks that Grafana is healthy, and has loaded the dashboard.
pub(crate) async fn check_grafana(addr: &str, password: &str) -> Result<String, Error> {
    let failed = |problem: String| Error::Failed(format!("Grafana: {problem}"));
    let unreachable = |error: io::Error| failed(format!("cannot reach {addr}: {error}"));
    let health = request(addr, "GET /api/health", "", "").await.map_err(unreachable)?;
    if health.status != 200 {
        return Err(failed(format!("it is not healthy: {}", health.summary())));
    }
    let login = format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(format!("admin:{password}")));
    let dashboard = request(addr, "GET /api/dashboards/uid/predis", &login, "").await.map_err(unreachable)?;
    match dashboard.status {
        200 => Ok(format!("Grafana: the dashboard is at http://{addr}/d/predis")),
        // An operator may have changed the password in Grafana, and retries would lock the account.
        401 => Ok(format!(
            "Grafana: it is up at http://{addr}; the dashboard was not checked, because the password in .env was rejected"
        )),
        _ => Err(failed(format!("it has not loaded the dashboard: {}", dashboard.summary()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    /// Serves one response to each connection, and returns the address.
    async fn serve(responses: Vec<String>) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            for response in responses {
                let (mut stream, _) = listener.accept().await.unwrap();
                assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        addr
    }

    fn ok(body: &str) -> String {
        format!("HTTP/1.0 200 OK\r\n\r\n{body}")
    }

    #[tokio::test]
    async fn the_console_must_accept_the_login_and_see_every_node() {
        let session = |nodes: &str| {
            let login = "HTTP/1.0 303 See Other\r\nset-cookie: id=1; HttpOnly\r\n\r\n".to_owned();
            serve(vec![login, ok(&format!(r#"{{"nodes":[{nodes}]}}"#)), ok("")])
        };
        assert!(check_console(&session("{},{}").await, "t", 2).await.unwrap().contains("2 nodes"));
        let error = check_console(&session("").await, "t", 2).await.unwrap_err();
        assert_eq!(error.to_string(), "console: it shows 0 of 2 nodes");

        let rejecting =
            serve(vec!["HTTP/1.0 503 Service Unavailable\r\n\r\ninvalid peer certificate".to_owned()]);
        let error = check_console(&rejecting.await, "t", 2).await.unwrap_err();
        assert_eq!(
            error.to_string(),
            "console: the login as monitor failed: HTTP 503 invalid peer certificate"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_renewal_shows_that_a_trainer_runs() {
        let held = |until_ms| Lease::Held { until_ms: NonZeroU64::new(until_ms) };
        let check = async |leases: &[Lease]| {
            let mut leases = leases.iter();
            is_renewed(|| std::future::ready(Ok(*leases.next().unwrap()))).await.unwrap()
        };
        assert!(check(&[held(30), held(30), held(40)]).await);
        assert!(!check(&[held(30), held(30), Lease::Free]).await);
        assert!(!check(&[Lease::Free]).await);
        assert!(check(&[held(0)]).await, "an older release cannot show a renewal");
    }

    #[tokio::test]
    async fn grafana_must_be_healthy_and_have_the_dashboard() {
        let reply = |status: u16| format!("HTTP/1.0 {status} Status\r\n\r\n{{}}");
        for (statuses, is_ok, text) in [
            (&[200, 200][..], true, "the dashboard is at"),
            (&[200, 401], true, "the dashboard was not checked"),
            (&[200, 404], false, "has not loaded the dashboard: HTTP 404"),
            (&[503], false, "is not healthy: HTTP 503"),
        ] {
            let addr = serve(statuses.iter().copied().map(reply).collect()).await;
            let result = check_grafana(&addr, "secret").await.map_err(|error| error.to_string());
            assert_eq!(result.is_ok(), is_ok, "{result:?}");
            assert!(format!("{result:?}").contains(text), "{result:?}");
        }
    }

    #[test]
    fn every_node_must_be_a_target_that_is_up() {
        let count = |health: &str, error: &str, nodes| {
            let target = format!(
                r#"{{"scrapePool":"predis","scrapeUrl":"https://a","health":"{health}","lastError":"{error}"}}"#
            );
            let text = ok(&format!(r#"{{"data":{{"activeTargets":[{target}]}}}}"#));
            count_targets(&Response::parse(&text).unwrap(), nodes, Required::All)
        };
        assert_eq!(count("up", "", 1), Ok(1));
        assert_eq!(count("up", "", 3).unwrap_err(), "it has 1 targets for 3 nodes");
        assert_eq!(count("unknown", "", 1).unwrap_err(), "https://a has not been scraped");
        assert_eq!(count("down", "bad certificate", 1).unwrap_err(), "https://a is down: bad certificate");
    }

    #[test]
    fn the_trainer_must_be_up_unless_its_release_has_no_metrics() {
        let targets = serde_json::json!({"data": {"activeTargets": [
            {"scrapePool": "predis", "scrapeUrl": "https://a", "health": "up", "lastError": ""},
            {"scrapePool": "predis-console", "scrapeUrl": "http://console", "health": "up", "lastError": ""},
            {"scrapePool": "predis-trainer", "scrapeUrl": "http://trainer", "health": "down", "lastError": "refused"},
        ]}});
        let response = Response::parse(&ok(&targets.to_string())).unwrap();
        assert_eq!(
            count_targets(&response, 1, Required::All).unwrap_err(),
            "http://trainer is down: refused"
        );
        assert_eq!(count_targets(&response, 1, Required::Nodes), Ok(1));
        assert_eq!(count_targets(&response, 2, Required::Nodes).unwrap_err(), "it has 1 targets for 2 nodes");
    }
}
