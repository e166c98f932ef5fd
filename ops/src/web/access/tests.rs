//! Tests of sessions and permissions, against a scripted cluster.

use super::{
    Access, ConsoleOptions, Permission, Viewer,
    guard::{Arrival, Reach},
    identity::{Connection, Credentials, Identity, Role, Verdict, Verifier},
    sessions::Refusal,
};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use futures_util::future::join_all;
use predis_types::{Secret, lock};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::{Instant, sleep};

const PERMISSIONS: [Permission; 3] = [Permission::Administer, Permission::Operate, Permission::ViewValues];

/// Longer than a verdict is cached.
const A_FEW_SECONDS: Duration = Duration::from_secs(3);

/// A cluster in which each user's token is the user's name. Without users, it admits anonymous callers.
#[derive(Clone, Default)]
struct FakeCluster(Arc<Mutex<ClusterState>>);

#[derive(Default)]
struct ClusterState {
    users: BTreeMap<String, Role>,
    is_down: bool,
    has_failed_poll: bool,
    delay: Duration,
    verifications: usize,
}

impl FakeCluster {
    fn with_users() -> FakeCluster {
        let cluster = FakeCluster::default();
        lock(&cluster.0).users =
            [("alice".to_owned(), Role::Admin), ("otto".to_owned(), Role::Operator)].into();
        cluster
    }
}

impl Verifier for FakeCluster {
    async fn verify(&self, credentials: &Credentials, _: Option<Connection>) -> Verdict {
        let delay = lock(&self.0).delay;
        sleep(delay).await;
        let mut state = lock(&self.0);
        state.verifications += 1;
        if state.is_down {
            return Verdict::Unknown("down".to_owned());
        }
        let user = credentials.token().map(|token| token.expose().to_owned());
        let role = match &user {
            Some(user) => state.users.get(user).copied(),
            None => state.users.is_empty().then_some(Role::Admin),
        };
        match role {
            Some(role) => Verdict::Admitted { identity: Identity { user, role }, connection: None },
            None => Verdict::Denied("denied".to_owned()),
        }
    }

    fn is_unreachable(&self) -> bool {
        lock(&self.0).has_failed_poll
    }
}

fn access() -> Access {
    Access::new(ConsoleOptions::default(), "127.0.0.1:8889".parse().unwrap())
}

fn header(name: &str, value: &str) -> HeaderMap {
    [(name.parse().unwrap(), HeaderValue::from_bytes(value.as_bytes()).unwrap())].into_iter().collect()
}

fn bearer(token: &str) -> HeaderMap {
    header("authorization", &format!("Bearer {token}"))
}

/// Logs in, and returns the headers of the browser's later requests.
async fn log_in(access: &Access, cluster: &FakeCluster, token: &str) -> HeaderMap {
    let id = access.log_in(Secret::new(token), cluster).await.unwrap();
    header("cookie", &format!("theme=é; predis_session_88=other; predis_session_8889={}", id.expose()))
}

async fn view(access: &Access, cluster: &FakeCluster, headers: &HeaderMap) -> Result<Viewer, Refusal> {
    access.viewer(headers, Reach::Network, cluster).await
}

fn permissions(viewer: &Viewer) -> [bool; 3] {
    PERMISSIONS.map(|permission| viewer.can(permission))
}

#[tokio::test(start_paused = true)]
async fn permissions_follow_the_role() {
    let (access, cluster) = (access(), FakeCluster::with_users());
    let admin = view(&access, &cluster, &bearer("alice")).await.unwrap();
    assert_eq!(permissions(&admin), [true, true, true]);
    assert_eq!(admin.actor(), "user:alice");
    assert!(!admin.is_logged_in());

    let operator = view(&access, &cluster, &log_in(&access, &cluster, "otto").await).await.unwrap();
    assert_eq!(permissions(&operator), [false, true, true]);
    assert_eq!(operator.require(Permission::Administer).unwrap_err().status, StatusCode::FORBIDDEN);
    assert_eq!(operator.token().map(Secret::expose), Some("otto"));
    assert!(operator.is_logged_in());
}

#[tokio::test(start_paused = true)]
async fn without_users_only_local_viewers_may_act_or_see_values() {
    let (access, cluster) = (access(), FakeCluster::default());
    let local = access.viewer(&HeaderMap::new(), Reach::Loopback, &cluster).await.unwrap();
    assert_eq!(permissions(&local), [true, true, true]);

    let remote = view(&access, &cluster, &HeaderMap::new()).await.unwrap();
    assert!(remote.is_read_only());
    for permission in PERMISSIONS {
        assert!(remote.require(permission).unwrap_err().message.contains("read-only"));
    }
}

#[tokio::test(start_paused = true)]
async fn strangers_are_denied() {
    let (access, cluster) = (access(), FakeCluster::with_users());
    let id = access.log_in(Secret::new("alice"), &cluster).await.unwrap();
    view(&access, &cluster, &bearer("alice")).await.unwrap();
    // A session's id is not a token, and a token is not a session's id.
    let attempts =
        [HeaderMap::new(), bearer("eve"), bearer(id.expose()), header("cookie", "predis_session_8889=alice")];
    for headers in attempts {
        assert!(matches!(view(&access, &cluster, &headers).await, Err(Refusal::Denied(_))), "{headers:?}");
    }
    for token in ["", "eve"] {
        assert_eq!(
            access.log_in(Secret::new(token), &cluster).await.unwrap_err().status,
            StatusCode::UNAUTHORIZED
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_requests_of_one_refresh_share_a_verification() {
    let (access, cluster) = (access(), FakeCluster::with_users());
    lock(&cluster.0).delay = Duration::from_millis(10);
    let cookie = log_in(&access, &cluster, "alice").await;
    sleep(A_FEW_SECONDS).await;
    let viewers = join_all((0..12).map(|_| view(&access, &cluster, &cookie))).await;
    assert!(viewers.iter().all(Result::is_ok));
    assert_eq!(lock(&cluster.0).verifications, 2);
}

#[tokio::test(start_paused = true)]
async fn a_changed_user_takes_effect_within_seconds() {
    let (access, cluster) = (access(), FakeCluster::with_users());
    let cookie = log_in(&access, &cluster, "alice").await;
    view(&access, &cluster, &bearer("alice")).await.unwrap();

    lock(&cluster.0).users.insert("alice".to_owned(), Role::Operator);
    sleep(A_FEW_SECONDS).await;
    assert!(!view(&access, &cluster, &cookie).await.unwrap().can(Permission::Administer));

    lock(&cluster.0).users.remove("alice");
    sleep(A_FEW_SECONDS).await;
    assert!(view(&access, &cluster, &cookie).await.is_err());
    assert!(view(&access, &cluster, &bearer("alice")).await.is_err());

    // An outage does not bring the access back.
    lock(&cluster.0).is_down = true;
    sleep(A_FEW_SECONDS).await;
    assert!(view(&access, &cluster, &cookie).await.is_err());
    assert!(view(&access, &cluster, &bearer("alice")).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn during_an_outage_only_earlier_viewers_are_admitted() {
    let (access, cluster) = (access(), FakeCluster::with_users());
    let cookie = log_in(&access, &cluster, "alice").await;
    lock(&cluster.0).is_down = true;
    for _ in 0..2 {
        sleep(A_FEW_SECONDS).await;
        let viewer = view(&access, &cluster, &cookie).await.unwrap();
        assert_eq!(viewer.admin().err().map(|error| error.status), Some(StatusCode::SERVICE_UNAVAILABLE));
    }
    for headers in [HeaderMap::new(), bearer("otto")] {
        assert!(matches!(view(&access, &cluster, &headers).await, Err(Refusal::Unverified(_))));
    }
}

#[tokio::test(start_paused = true)]
async fn an_unresponsive_cluster_delays_nobody_and_its_late_denial_counts() {
    let (access, cluster) = (access(), FakeCluster::with_users());
    let cookie = log_in(&access, &cluster, "alice").await;
    *lock(&cluster.0) = ClusterState {
        users: [("otto".to_owned(), Role::Operator)].into(),
        has_failed_poll: true,
        delay: Duration::from_secs(2),
        ..ClusterState::default()
    };
    sleep(A_FEW_SECONDS).await;
    let began = Instant::now();
    view(&access, &cluster, &cookie).await.unwrap();
    assert!(began.elapsed() < Duration::from_millis(200));
    sleep(A_FEW_SECONDS).await;
    assert!(view(&access, &cluster, &cookie).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_login_ends_with_a_logout_or_after_twelve_hours() {
    let (access, cluster) = (access(), FakeCluster::with_users());
    let first = log_in(&access, &cluster, "alice").await;
    let second = log_in(&access, &cluster, "alice").await;
    access.log_out(&first);
    assert!(view(&access, &cluster, &first).await.is_err());
    sleep(Duration::from_secs(12 * 3600 - 1)).await;
    assert!(view(&access, &cluster, &second).await.is_ok());
    sleep(Duration::from_secs(1)).await;
    assert!(view(&access, &cluster, &second).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn only_other_logins_displace_the_least_recently_used() {
    let (access, cluster) = (access(), FakeCluster::with_users());
    let active = log_in(&access, &cluster, "alice").await;
    let idle = log_in(&access, &cluster, "alice").await;
    for number in 0..300 {
        assert!(access.log_in(Secret::new(format!("guess-{number}")), &cluster).await.is_err());
    }
    assert!(view(&access, &cluster, &idle).await.is_ok());
    for _ in 0..300 {
        log_in(&access, &cluster, "otto").await;
        assert!(view(&access, &cluster, &active).await.is_ok());
    }
    assert!(view(&access, &cluster, &idle).await.is_err());
}

#[test]
fn the_cookie_is_secure_over_https() {
    let cookie =
        |id: Option<&Secret>, is_https| access().set_cookie(id, Arrival { reach: Reach::Network, is_https });
    let id = Secret::new("abc");
    assert_eq!(cookie(Some(&id), false), "predis_session_8889=abc; HttpOnly; SameSite=Strict; Path=/");
    assert_eq!(cookie(Some(&id), true), "predis_session_8889=abc; HttpOnly; SameSite=Strict; Path=/; Secure");
    assert_eq!(cookie(None, false), "predis_session_8889=; HttpOnly; SameSite=Strict; Path=/; Max-Age=0");
}
