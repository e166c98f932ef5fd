//! Tests of the exporters as a whole: which API gets which item, setup errors, and restarts.

use super::{
    fixtures::{AT, event, file_with, rollback, span},
    item::Event,
    *,
};
use crate::{incident::EventState, series::Metric};
use axum::{Json, Router, routing::post};
use std::path::Path;
use tokio::{net::TcpListener, sync::mpsc};

/// No test that uses this URL starts the exporters' tasks, so nothing connects to it.
const UNUSED_URL: &str = "http://localhost";

fn open(config: &str, store: &Store) -> Result<Exporters, SetupError> {
    Exporters::new(&Config::parse(config).unwrap(), store)
}

fn waiting(exporters: &Exporters) -> Vec<(&'static str, u64)> {
    exporters.statuses().into_iter().map(|status| (status.name, status.waiting)).collect()
}

fn webhook(url_file: &Path) -> String {
    format!("[[export]]\nto = 'webhook'\nurl_file = {url_file:?}\n")
}

fn cloudwatch(credentials_file: &Path) -> String {
    let settings =
        format!("region = 'us-east-1'\nurl = '{UNUSED_URL}'\ncredentials_file = {credentials_file:?}");
    format!("[[export]]\nto = 'cloudwatch'\n{settings}\n")
}

const AWS_PROFILE: &str = "aws_access_key_id = id\naws_secret_access_key = key";

#[tokio::test]
async fn each_api_queues_only_the_items_that_it_accepts() {
    let key_file = file_with("key");
    let url_file = file_with(UNUSED_URL);
    let aws_file = file_with(AWS_PROFILE);
    let config = [
        format!("[[export]]\nto = 'otlp'\nurl = '{UNUSED_URL}'\n"),
        format!("[[export]]\nto = 'datadog'\nurl = '{UNUSED_URL}'\nkey_file = {key_file:?}\n"),
        format!("[[export]]\nto = 'newrelic'\nurl = '{UNUSED_URL}'\nkey_file = {key_file:?}\naccount = 1\n"),
        cloudwatch(&aws_file),
        webhook(&url_file),
    ];
    let exporters = open(&config.concat(), &Store::in_memory()).unwrap();

    let mut signals = Signals::new(5.0);
    signals.set(Metric::Calls.id(), 100.0);
    signals.set(Metric::OpenIncidents.id(), 0.0);
    signals.set(Metric::CommandCalls.of("get"), 100.0);
    assert!(!Metric::CommandCalls.is_exported());
    exporters.offer_signals(AT, &signals);
    (0..2).for_each(|_| exporters.offer(Item::Event(event(EventState::Open))));
    exporters.offer(Item::Event(rollback()));
    (0..4).for_each(|_| exporters.offer(Item::Span(span())));

    let expected = [
        ("otlp metrics", 2),
        ("otlp logs", 3),
        ("otlp traces", 4),
        ("datadog metrics", 2),
        ("datadog events", 3),
        ("datadog checks", 1),
        ("newrelic metrics", 2),
        ("newrelic events", 3),
        ("newrelic traces", 4),
        ("cloudwatch metrics", 2),
        ("cloudwatch alarm", 1),
        ("cloudwatch events", 1),
        ("webhook", 3),
    ];
    assert_eq!(waiting(&exporters), expected);
    assert!(exporters.takes_spans());
    assert!(!open(&webhook(&url_file), &Store::in_memory()).unwrap().takes_spans());
}

#[tokio::test]
async fn setup_errors_name_the_api_and_no_secret() {
    let error_of = |config: &str| open(config, &Store::in_memory()).err().unwrap().to_string();
    let missing =
        error_of(&format!("export = [{{ to = 'datadog', url = '{UNUSED_URL}', key_file = 'no.key' }}]"));
    assert!(missing.starts_with("datadog metrics: no.key: "), "{missing}");

    let insecure = error_of("export = [{ to = 'otlp', url = 'http://collector.example', token_file = 't' }]");
    assert!(insecure.starts_with("otlp metrics: the URL must use https"), "{insecure}");

    let invalid = error_of(&webhook(&file_with("https://chat.example/secret token")));
    assert!(invalid.starts_with("webhook: invalid URL") && !invalid.contains("secret"), "{invalid}");
}

#[tokio::test]
async fn headers_and_authorization_are_checked_at_startup() {
    let file = file_with("secret");
    let remote = "http://collector.example";
    for (url, settings, cause) in [
        (
            UNUSED_URL,
            format!("token_file = {file:?}\nusername = 'ann'\npassword_file = {file:?}"),
            "more than one",
        ),
        (UNUSED_URL, format!("token_file = {file:?}\nheaders.Authorization = 'secret'"), "more than one"),
        ("http://ann:secret@localhost", format!("token_file = {file:?}"), "more than one"),
        (UNUSED_URL, "username = 'ann'".to_owned(), "username and password_file must be set together"),
        (
            UNUSED_URL,
            format!("username = 'ann:secret'\npassword_file = {file:?}"),
            "must not contain a colon",
        ),
        (
            UNUSED_URL,
            "headers.Content-Type = 'text/plain'".to_owned(),
            "the header content-type cannot be set",
        ),
        (UNUSED_URL, "headers.'key: secret' = ''".to_owned(), "name is not valid"),
        (
            UNUSED_URL,
            r#"headers.key = "secret\nhost: other""#.to_owned(),
            "the header key contains a line break",
        ),
        (UNUSED_URL, format!("headers_file = {file:?}"), "each line must have the form"),
        (remote, format!("headers_file = {file:?}"), "must use https"),
        (remote, "headers.Authorization = 'secret'".to_owned(), "must use https"),
    ] {
        let config = format!("[[export]]\nto = 'otlp'\nurl = '{url}'\n{settings}");
        let error = open(&config, &Store::in_memory()).err().expect(&config).to_string();
        assert!(error.contains(cause) && !error.contains("secret"), "{error}");
    }
    let tenant_header = format!("[[export]]\nto = 'otlp'\nurl = '{remote}'\nheaders.X-Scope-OrgID = 'shop'");
    assert!(open(&tenant_header, &Store::in_memory()).is_ok());
}

#[tokio::test]
async fn each_destination_keeps_its_own_queue_across_restarts() {
    let folder = tempfile::tempdir().unwrap();
    let url_file = file_with(UNUSED_URL);
    let aws_file = file_with(AWS_PROFILE);
    let first_config = cloudwatch(&aws_file) + &webhook(&url_file);
    let later_config = first_config.clone() + &webhook(&url_file);

    for (config, expected) in [(first_config, vec![0, 1, 0, 1]), (later_config, vec![0, 1, 0, 2, 1])] {
        let store = Store::open(&folder.path().join("ops.json")).unwrap();
        let exporters = open(&config, &store).unwrap();
        exporters.offer(Item::Event(event(EventState::Open)));
        assert_eq!(Vec::from_iter(waiting(&exporters).into_iter().map(|(_, count)| count)), expected);
        store.close().await;
    }
}

#[tokio::test]
async fn unsent_items_are_sent_once_after_a_restart_with_a_corrected_url() {
    let (sender, mut received) = mpsc::unbounded_channel();
    let hook = post(async move |Json(body): Json<serde_json::Value>| sender.send(body).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let right_url = file_with(&format!("http://{}/hook", listener.local_addr().unwrap()));
    tokio::spawn(axum::serve(listener, Router::new().route("/hook", hook)).into_future());
    let folder = tempfile::tempdir().unwrap();
    let state_file = folder.path().join("ops.json");

    let store = Store::open(&state_file).unwrap();
    let exporters = open(&webhook(&file_with(UNUSED_URL)), &store).unwrap();
    for state in [EventState::Open, EventState::Resolved] {
        exporters.offer(Item::Event(Event { at: crate::now(), ..event(state) }));
    }
    store.close().await;
    drop((exporters, store));

    for expected_sent in [2, 0] {
        let store = Store::open(&state_file).unwrap();
        let exporters = open(&webhook(&right_url), &store).unwrap();
        let mut tasks = JoinSet::new();
        exporters.spawn(&mut tasks);
        exporters.flush(Instant::now() + Duration::from_secs(60)).await;
        let status =
            ExportStatus { name: "webhook", sent: expected_sent, waiting: 0, dropped: 0, error: None };
        assert_eq!(exporters.statuses(), [status]);
        tasks.shutdown().await;
        store.close().await;
    }
    let states = std::iter::from_fn(|| received.try_recv().ok()).map(|body| body["state"].clone());
    assert_eq!(Vec::from_iter(states), ["open", "resolved"]);
}
