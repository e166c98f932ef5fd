//! Amazon CloudWatch, through its query API: metrics, and an alarm for open incidents.

use super::{
    Registry,
    api::{Api, DEFAULT_MAX_AGE, Exporter, Header, join_url},
    credentials::AwsCredentials,
    error::{ExportError, SetupError},
    item::{DataPoint, Item, Record},
    sigv4::{Target, signed_headers},
    transport::host_header,
};
use crate::{
    config::{CloudWatchConfig, Tags},
    series::UnixSeconds,
};
use hyper::Uri;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

const MAX_ALARM_NAME_CHARS: usize = 255;

type Form = form_urlencoded::Serializer<'static, String>;

pub(super) fn register(config: &CloudWatchConfig, registry: &mut Registry<'_>) -> Result<(), SetupError> {
    let account = Account::new(config, &registry.config.tags);
    registry.add(Metrics(account.clone()))?;
    registry.add(Alarm { account, topic: config.alarm_topic.clone() })
}

/// What the two actions have in common.
#[derive(Clone)]
struct Account {
    url: String,
    region: String,
    credentials_file: PathBuf,
    tags: Tags,
}

impl Account {
    fn new(config: &CloudWatchConfig, tags: &Tags) -> Account {
        let regional_url = format!("https://monitoring.{}.amazonaws.com", config.region);
        Account {
            url: join_url(config.url.as_deref().unwrap_or(&regional_url), "/"),
            region: config.region.clone(),
            credentials_file: config.credentials_file.clone(),
            tags: tags.clone(),
        }
    }

    fn api(&self, name: &'static str, max_batch: usize) -> Api {
        Api { name, url: self.url.clone(), has_credentials: true, max_batch, max_age: DEFAULT_MAX_AGE }
    }

    fn headers(&self, body: &str, now: UnixSeconds) -> Result<Vec<Header>, ExportError> {
        let uri: Uri = self.url.parse()?;
        let target = Target { host: host_header(&uri), region: &self.region, service: "monitoring" };
        Ok(signed_headers(&target, &AwsCredentials::read(&self.credentials_file)?, body, now))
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

struct Metrics(Account);

impl Exporter for Metrics {
    type Record = DataPoint;

    fn api(&self) -> Api {
        self.0.api("cloudwatch metrics", 1000)
    }

    fn encode(&self, batch: &[DataPoint]) -> String {
        let mut form = new_form("PutMetricData");
        for (number, point) in (1..).zip(batch) {
            let prefix = format!("MetricData.member.{number}.");
            form.append_pair(&format!("{prefix}MetricName"), &point.metric_name());
            form.append_pair(&format!("{prefix}Value"), &point.value.to_string());
            form.append_pair(&format!("{prefix}Timestamp"), &crate::utc(point.at, "%FT%TZ"));
            append_dimensions(&mut form, &prefix, &point.tags(&self.0.tags));
        }
        form.finish()
    }

    fn headers(&self, body: &str, now: UnixSeconds) -> Result<Vec<Header>, ExportError> {
        self.0.headers(body, now)
    }
}

/// Creates or updates an alarm that fires when an incident is open for three minutes, or when no metrics arrive.
struct Alarm {
    account: Account,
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

impl Alarm {
    /// The name includes the tags' values, so that clusters with different tags have different alarms.
    fn name(&self) -> String {
        let mut parts = vec!["predis-incidents"];
        parts.extend(self.account.tags.values().map(String::as_str));
        parts.join("-").chars().take(MAX_ALARM_NAME_CHARS).collect()
    }
}

impl Exporter for Alarm {
    type Record = CreateAlarm;

    fn api(&self) -> Api {
        self.account.api("cloudwatch alarm", 1)
    }

    fn startup_record(&self) -> Option<CreateAlarm> {
        Some(CreateAlarm {})
    }

    fn encode(&self, _batch: &[CreateAlarm]) -> String {
        let mut form = new_form("PutMetricAlarm");
        form.extend_pairs([
            ("AlarmName", self.name().as_str()),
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
        append_dimensions(&mut form, "", &self.account.tags);
        form.finish()
    }

    fn headers(&self, body: &str, now: UnixSeconds) -> Result<Vec<Header>, ExportError> {
        self.account.headers(body, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exporter::fixtures::{file_with, header_lines, points, tags};

    fn account() -> Account {
        let config = CloudWatchConfig {
            region: "eu-west-1".to_owned(),
            credentials_file: PathBuf::new(),
            alarm_topic: None,
            url: None,
        };
        Account::new(&config, &tags())
    }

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
        assert_eq!(Metrics(account()).encode(&points()), expected.join("&"));
    }

    #[test]
    fn the_alarm_watches_the_open_incidents_of_this_cluster() {
        let alarm = Alarm { account: account(), topic: Some("arn:aws:sns:eu-west-1:1:oncall".to_owned()) };
        let expected = [
            "Action=PutMetricAlarm&Version=2010-08-01&Namespace=Predis",
            "AlarmName=predis-incidents-a%22b%26c%3Dd",
            "MetricName=predis.open_incidents",
            "Statistic=Minimum&Period=60&EvaluationPeriods=3",
            "Threshold=0&ComparisonOperator=GreaterThanThreshold&TreatMissingData=breaching",
            "AlarmActions.member.1=arn%3Aaws%3Asns%3Aeu-west-1%3A1%3Aoncall",
            "Dimensions.member.1.Name=env&Dimensions.member.1.Value=a%22b%26c%3Dd",
        ];
        assert_eq!(alarm.encode(&[CreateAlarm {}]), expected.join("&"));
    }

    #[test]
    fn a_long_alarm_name_is_cut() {
        let tags = Tags::from([("env".to_owned(), "é".repeat(300))]);
        let alarm = Alarm { account: Account { tags, ..account() }, topic: None };
        assert_eq!(alarm.name().chars().count(), 255);
    }

    #[test]
    fn requests_are_signed_for_the_region() {
        let file = file_with("aws_access_key_id = TEST\naws_secret_access_key = secret");
        let metrics = Metrics(Account { credentials_file: file.to_path_buf(), ..account() });
        assert_eq!(metrics.api().url, "https://monitoring.eu-west-1.amazonaws.com/");
        let authorization = header_lines(&metrics).pop().unwrap();
        assert!(
            authorization.contains("=TEST/20231114/eu-west-1/monitoring/aws4_request,"),
            "{authorization}"
        );
    }
}
