//! Amazon CloudWatch, through its query API: metrics, a count of learning events, and an alarm for open incidents.

use super::{
    Registry,
    api::{Api, DEFAULT_MAX_AGE, Exporter, Header, blames_records, join_url},
    aws::{
        Environment, Provider, regional_url,
        sigv4::{Target, signed_headers},
    },
    error::{ExportError, SetupError},
    item::{DataPoint, Event, Item, Record},
    transport::{Response, host_header, parse_url},
};
use crate::{
    config::{CloudWatchConfig, Tags},
    series::UnixSeconds,
};
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::{path::Path, sync::Arc};

const MAX_ALARM_NAME_CHARS: usize = 255;

/// AWS replies with status 400 to throttled requests and bad credentials too. These parts of its error codes show
/// that the records are not at fault.
const RETRYABLE_ERROR_CODES: [&str; 5] =
    ["Throttling", "Expired", "Signature", "AccessDenied", "NotAuthorized"];

type Form = form_urlencoded::Serializer<'static, String>;

pub(super) fn register(config: &CloudWatchConfig, registry: &mut Registry<'_>) -> Result<(), SetupError> {
    let ca_file = registry.config.ca_file.as_deref();
    let account = Account::new(config, &registry.config.tags, &Environment::of_process(), ca_file)
        .map_err(|cause| SetupError { name: "cloudwatch", cause })?;
    registry.add(account.call(Metrics))?;
    registry.add(account.call(Alarm { topic: config.alarm_topic.clone() }))?;
    registry.add(account.call(LearningEvents))
}

/// What all actions have in common.
#[derive(Clone)]
struct Account {
    url: String,
    host: String,
    region: String,
    credentials: Arc<Provider>,
    tags: Tags,
}

impl Account {
    fn new(
        config: &CloudWatchConfig,
        tags: &Tags,
        environment: &Environment,
        ca_file: Option<&Path>,
    ) -> Result<Account, ExportError> {
        let url = join_url(config.url.as_deref().unwrap_or(&regional_url("monitoring", &config.region)), "/");
        Ok(Account {
            host: host_header(&parse_url(&url)?),
            url,
            region: config.region.clone(),
            credentials: Arc::new(Provider::new(config, environment, ca_file)?),
            tags: tags.clone(),
        })
    }

    fn call<A>(&self, action: A) -> Call<A> {
        Call { account: self.clone(), action }
    }
}

/// One kind of request to CloudWatch.
trait Action: Send + Sync + 'static {
    type Record: Record;

    const NAME: &'static str;
    const MAX_BATCH: usize;

    fn accepts(_record: &Self::Record) -> bool {
        true
    }

    fn startup_record() -> Option<Self::Record> {
        None
    }

    fn encode(&self, batch: &[Self::Record], tags: &Tags) -> String;
}

/// Signs and retries the requests of an action.
struct Call<A> {
    account: Account,
    action: A,
}

impl<A: Action> Exporter for Call<A> {
    type Record = A::Record;

    fn api(&self) -> Api {
        let url = self.account.url.clone();
        Api { name: A::NAME, url, has_credentials: true, max_batch: A::MAX_BATCH, max_age: DEFAULT_MAX_AGE }
    }

    fn accepts(&self, record: &A::Record) -> bool {
        A::accepts(record)
    }

    fn startup_record(&self) -> Option<A::Record> {
        A::startup_record()
    }

    fn encode(&self, batch: &[A::Record]) -> String {
        self.action.encode(batch, &self.account.tags)
    }

    fn headers(&self, body: &str, now: UnixSeconds) -> Result<Vec<Header>, ExportError> {
        let Account { host, region, credentials, .. } = &self.account;
        let target = Target { host, region, service: "monitoring" };
        Ok(signed_headers(&target, &credentials.current()?, body, now))
    }

    /// The provider has checked its files, and may have no credentials yet.
    fn sample_headers(&self) -> Result<Vec<Header>, ExportError> {
        Ok(vec![Header::new("authorization", "")])
    }

    fn renew_credentials(&self, now: UnixSeconds) -> BoxFuture<'_, Result<(), ExportError>> {
        Box::pin(self.account.credentials.renew_if_due(now))
    }

    fn is_retryable(&self, response: &Response) -> bool {
        !blames_records(response) || RETRYABLE_ERROR_CODES.iter().any(|code| response.body.contains(code))
    }
}

fn new_form(action: &str) -> Form {
    let mut form = Form::new(String::new());
    form.extend_pairs([("Action", action), ("Version", "2010-08-01"), ("Namespace", "Predis")]);
    form
}

fn append_dimensions(form: &mut Form, prefix: &str, tags: &Tags) {
    for (number, (name, value)) in (1..).zip(tags) {
        form.append_pair(&format!("{prefix}Dimensions.member.{number}.Name"), name);
        form.append_pair(&format!("{prefix}Dimensions.member.{number}.Value"), value);
    }
}

/// One value of a metric.
struct Datum {
    name: String,
    value: f64,
    at: UnixSeconds,
    dimensions: Tags,
}

fn put_metric_data(data: impl Iterator<Item = Datum>) -> String {
    let mut form = new_form("PutMetricData");
    for (number, datum) in (1..).zip(data) {
        let prefix = format!("MetricData.member.{number}.");
        form.append_pair(&format!("{prefix}MetricName"), &datum.name);
        form.append_pair(&format!("{prefix}Value"), &datum.value.to_string());
        form.append_pair(&format!("{prefix}Timestamp"), &crate::utc(datum.at, "%FT%TZ"));
        append_dimensions(&mut form, &prefix, &datum.dimensions);
    }
    form.finish()
}

struct Metrics;

impl Action for Metrics {
    type Record = DataPoint;

    const NAME: &'static str = "cloudwatch metrics";
    const MAX_BATCH: usize = 1000;

    fn encode(&self, batch: &[DataPoint], tags: &Tags) -> String {
        put_metric_data(batch.iter().map(|point| Datum {
            name: point.metric_name(),
            value: point.value,
            at: point.at,
            dimensions: point.tags(tags),
        }))
    }
}

/// This API has no events, so each is a value of 1 in a metric. The model is not a dimension, because every new value of
/// one is billed as a new metric.
struct LearningEvents;

impl Action for LearningEvents {
    type Record = Event;

    const NAME: &'static str = "cloudwatch events";
    const MAX_BATCH: usize = 1000;

    fn accepts(event: &Event) -> bool {
        event.learning.is_some()
    }

    fn encode(&self, batch: &[Event], tags: &Tags) -> String {
        put_metric_data(batch.iter().map(|event| {
            let mut dimensions = tags.clone();
            dimensions.insert("cause".to_owned(), event.cause.clone());
            dimensions.insert("tenant".to_owned(), event.subject.clone());
            Datum { name: "predis.learning_events".to_owned(), value: 1.0, at: event.at, dimensions }
        }))
    }
}

/// Creates or updates an alarm that fires when an incident is open for three minutes, or when no metrics arrive.
struct Alarm {
    topic: Option<String>,
}

/// A queued request to create the alarm. Its contents come from the configuration at the time that it is sent.
#[derive(Clone, Serialize, Deserialize)]
struct CreateAlarm {}

impl Record for CreateAlarm {
    fn from_item(_item: &Item) -> Option<&CreateAlarm> {
        None
    }

    fn timestamp(&self) -> Option<UnixSeconds> {
        None
    }
}

/// The name includes the tags' values, so that clusters with different tags have different alarms.
fn alarm_name(tags: &Tags) -> String {
    let mut parts = vec!["predis-incidents"];
    parts.extend(tags.values().map(String::as_str));
    parts.join("-").chars().take(MAX_ALARM_NAME_CHARS).collect()
}

impl Action for Alarm {
    type Record = CreateAlarm;

    const NAME: &'static str = "cloudwatch alarm";
    const MAX_BATCH: usize = 1;

    fn startup_record() -> Option<CreateAlarm> {
        Some(CreateAlarm {})
    }

    fn encode(&self, _batch: &[CreateAlarm], tags: &Tags) -> String {
        let mut form = new_form("PutMetricAlarm");
        form.extend_pairs([
            ("AlarmName", alarm_name(tags).as_str()),
            ("MetricName", "predis.open_incidents"),
            ("Statistic", "Minimum"),
            ("Period", "60"),
            ("EvaluationPeriods", "3"),
            ("Threshold", "0"),
            ("ComparisonOperator", "GreaterThanThreshold"),
            ("TreatMissingData", "breaching"),
        ]);
        if let Some(topic) = &self.topic {
            form.append_pair("AlarmActions.member.1", topic);
        }
        append_dimensions(&mut form, "", tags);
        form.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exporter::fixtures::{file_with, header_lines, points, response, rollback, tags};

    fn account(credentials_file: &Path) -> Account {
        let config =
            toml::from_str(&format!("region = 'eu-west-1'\ncredentials_file = {credentials_file:?}"))
                .unwrap();
        Account::new(&config, &tags(), &Environment::default(), None).unwrap()
    }

    const PROFILE: &str = "aws_access_key_id = TEST\naws_secret_access_key = secret";

    #[test]
    fn points_are_numbered_members_with_dimensions() {
        let expected = [
            "Action=PutMetricData&Version=2010-08-01&Namespace=Predis",
            "MetricData.member.1.MetricName=predis.hit_ratio",
            "MetricData.member.1.Value=0.75",
            "MetricData.member.1.Timestamp=2023-11-14T22%3A13%3A20Z",
            "MetricData.member.1.Dimensions.member.1.Name=env",
            "MetricData.member.1.Dimensions.member.1.Value=a%22b%26c%3Dd",
            "MetricData.member.2.MetricName=predis.answer_ms",
            "MetricData.member.2.Value=2",
            "MetricData.member.2.Timestamp=2023-11-14T22%3A13%3A20Z",
            "MetricData.member.2.Dimensions.member.1.Name=env",
            "MetricData.member.2.Dimensions.member.1.Value=a%22b%26c%3Dd",
            "MetricData.member.2.Dimensions.member.2.Name=node",
            "MetricData.member.2.Dimensions.member.2.Value=node-1",
        ];
        assert_eq!(Metrics.encode(&points(), &tags()), expected.join("&"));
    }

    #[test]
    fn the_alarm_watches_the_open_incidents_of_this_cluster() {
        let alarm = Alarm { topic: Some("arn:aws:sns:eu-west-1:1:oncall".to_owned()) };
        let expected = [
            "Action=PutMetricAlarm&Version=2010-08-01&Namespace=Predis",
            "AlarmName=predis-incidents-a%22b%26c%3Dd",
            "MetricName=predis.open_incidents",
            "Statistic=Minimum&Period=60&EvaluationPeriods=3",
            "Threshold=0&ComparisonOperator=GreaterThanThreshold&TreatMissingData=breaching",
            "AlarmActions.member.1=arn%3Aaws%3Asns%3Aeu-west-1%3A1%3Aoncall",
            "Dimensions.member.1.Name=env&Dimensions.member.1.Value=a%22b%26c%3Dd",
        ];
        assert_eq!(alarm.encode(&[CreateAlarm {}], &tags()), expected.join("&"));
    }

    #[test]
    fn a_long_alarm_name_is_cut() {
        let tags = Tags::from([("env".to_owned(), "é".repeat(300))]);
        assert_eq!(alarm_name(&tags).chars().count(), 255);
    }

    #[test]
    fn a_learning_event_counts_once_for_its_cause_and_tenant() {
        let expected = [
            "Action=PutMetricData&Version=2010-08-01&Namespace=Predis",
            "MetricData.member.1.MetricName=predis.learning_events",
            "MetricData.member.1.Value=1",
            "MetricData.member.1.Timestamp=2023-11-14T22%3A13%3A20Z",
            "MetricData.member.1.Dimensions.member.1.Name=cause",
            "MetricData.member.1.Dimensions.member.1.Value=model-rolled-back",
            "MetricData.member.1.Dimensions.member.2.Name=tenant",
            "MetricData.member.1.Dimensions.member.2.Value=shop",
        ];
        assert_eq!(LearningEvents.encode(&[rollback()], &Tags::new()), expected.join("&"));
    }

    #[test]
    fn status_400_is_retried_only_for_throttling_and_credentials() {
        let metrics = account(&file_with(PROFILE)).call(Metrics);
        for (status, body, is_retried) in [
            (400, "<Code>Throttling</Code>", true),
            (400, "<Code>RequestExpired</Code>", true),
            (400, "<Code>InvalidParameterValue</Code>", false),
            (403, "", true),
            (500, "", true),
        ] {
            assert_eq!(metrics.is_retryable(&response(status, body)), is_retried, "{status} {body}");
        }
    }

    #[test]
    fn requests_are_signed_for_the_region() {
        let file = file_with(PROFILE);
        let metrics = account(&file).call(Metrics);
        assert_eq!(metrics.api().url, "https://monitoring.eu-west-1.amazonaws.com/");
        let authorization = header_lines(&metrics).pop().unwrap();
        assert!(
            authorization.contains("=TEST/20231114/eu-west-1/monitoring/aws4_request,"),
            "{authorization}"
        );
    }
}
