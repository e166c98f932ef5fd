//! CloudWatch's query API, with Signature Version 4 for the one shape of request that it needs: a form, posted to `/`.

use super::{Item, Tags, http::Post, named, secret};
use crate::utc;
use data_encoding::HEXLOWER;
use ring::{digest, hmac};
use std::path::PathBuf;

#[derive(Clone)]
pub(super) struct Account {
    pub(super) region: String,
    /// A file as AWS's command line keeps it, with one profile.
    pub(super) credentials: PathBuf,
    pub(super) host: String,
    pub(super) tags: Tags,
}

fn dimensions(tags: Tags) -> impl Iterator<Item = (String, String)> {
    (1..).zip(tags).flat_map(|(n, (name, value))| {
        [(format!("Dimensions.member.{n}.Name"), name), (format!("Dimensions.member.{n}.Value"), value)]
    })
}

impl Account {
    pub(super) fn metrics(&self, items: &[Item]) -> Result<Post, String> {
        let mut fields = Vec::new();
        for (number, item) in (1..).zip(items) {
            let Item::Point { at, series, value } = item else { continue };
            let (name, tags) = named(series, &self.tags);
            let own = [("MetricName", name), ("Value", value.to_string()), ("Timestamp", utc(*at, "%FT%TZ"))]
                .map(|(field, value)| (field.to_owned(), value));
            fields.extend(
                own.into_iter()
                    .chain(dimensions(tags))
                    .map(|(field, value)| (format!("MetricData.member.{number}.{field}"), value)),
            );
        }
        self.signed("PutMetricData", fields)
    }

    /// Goes off when an incident is open for three minutes, or nothing is heard.
    pub(super) fn alarm(&self, topic: Option<&str>) -> Result<Post, String> {
        let name: String = self
            .tags
            .values()
            .fold("predis-incidents".to_owned(), |name, tag| format!("{name}-{tag}"))
            .chars()
            .take(255)
            .collect();
        let fields = [
            ("AlarmName", &*name),
            ("MetricName", "predis.open_incidents"),
            ("Statistic", "Minimum"),
            ("Period", "60"),
            ("EvaluationPeriods", "3"),
            ("Threshold", "0"),
            ("ComparisonOperator", "GreaterThanThreshold"),
            ("TreatMissingData", "breaching"),
        ];
        let fields = fields
            .into_iter()
            .chain(topic.map(|topic| ("AlarmActions.member.1", topic)))
            .map(|(field, value)| (field.to_owned(), value.to_owned()));
        self.signed("PutMetricAlarm", fields.chain(dimensions(self.tags.clone())).collect())
    }

    fn signed(&self, action: &str, fields: Vec<(String, String)>) -> Result<Post, String> {
        let (file, common) = (
            secret(&self.credentials)?,
            [("Action", action), ("Version", "2010-08-01"), ("Namespace", "Predis")],
        );
        let body = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(common)
            .extend_pairs(fields)
            .finish();
        let field = |name: &str| {
            let found = file
                .lines()
                .filter_map(|line| line.split_once('='))
                .filter(|(key, _)| key.trim().eq_ignore_ascii_case(name));
            match found.collect::<Vec<_>>()[..] {
                [(_, value)] => Ok(value.trim()),
                _ => Err(format!("{} must contain exactly one {name}", self.credentials.display())),
            }
        };
        let (time, hash) = (utc(crate::now(), "%Y%m%dT%H%M%SZ"), |text: &str| {
            HEXLOWER.encode(digest::digest(&digest::SHA256, text.as_bytes()).as_ref())
        });
        let mut headers = vec![
            ("content-type", "application/x-www-form-urlencoded".to_owned()),
            ("host", self.host.clone()),
            ("x-amz-date", time.clone()),
        ];
        headers.extend(field("aws_session_token").map(|token| ("x-amz-security-token", token.to_owned())));
        let lines: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let names = headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
        let scope = format!("{time:.8}/{}/monitoring/aws4_request", self.region);
        let text = format!(
            "AWS4-HMAC-SHA256\n{time}\n{scope}\n{}",
            hash(&format!("POST\n/\n\n{lines}\n{names}\n{}", hash(&body)))
        );
        let sign = |key: Vec<u8>, part: &str| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
        };
        let signature = HEXLOWER.encode(
            &scope
                .split('/')
                .chain([&*text])
                .fold(format!("AWS4{}", field("aws_secret_access_key")?).into_bytes(), sign),
        );
        // The connection says the host itself.
        headers[1] = (
            "authorization",
            format!(
                "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={signature}",
                field("aws_access_key_id")?
            ),
        );
        Ok(Post { headers, body })
    }
}
