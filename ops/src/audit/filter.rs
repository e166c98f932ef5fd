//! Selects the audit entries that a request asks for.

use super::entry::{Entry, Source};
use crate::{series::UnixSeconds, web::ApiError};
use serde::{Deserialize, de::IntoDeserializer};

/// The number of entries that the JSON route returns unless it is asked for another.
const DEFAULT_LIMIT: usize = 100;

/// The query parameters of the audit routes. An entry must meet all that are present.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Filter {
    source: Option<Source>,
    actor: Option<String>,
    /// Words that must all occur in the entry, in lower case.
    words: Vec<String>,
    from: Option<UnixSeconds>,
    to: Option<UnixSeconds>,
    limit: Option<usize>,
}

impl Filter {
    /// Parses a query string. Empty and unknown parameters are ignored.
    pub(super) fn parse(query: &str, now: UnixSeconds) -> Result<Filter, ApiError> {
        let mut filter = Filter::default();
        let mut last_s = None;
        for (name, value) in form_urlencoded::parse(query.as_bytes()).filter(|(_, value)| !value.is_empty()) {
            let invalid = |rule: &str| ApiError::bad_request(format!("{name} must be {rule}, got {value:?}"));
            let seconds = || {
                let parsed = value.parse().ok().filter(|seconds| (0.0..1e11).contains(seconds));
                parsed.ok_or_else(|| invalid("a number of seconds from 0 to 1e11"))
            };
            match &*name {
                "source" => {
                    let source: Result<_, serde::de::value::Error> =
                        Source::deserialize(value.as_ref().into_deserializer());
                    filter.source = Some(source.map_err(|_| invalid("user, automatic, console or denied"))?);
                }
                "actor" => filter.actor = Some(value.to_string()),
                "q" => filter.words = value.split_whitespace().map(str::to_lowercase).collect(),
                "from" => filter.from = Some(seconds()?),
                "to" => filter.to = Some(seconds()?),
                "last_s" => last_s = Some(seconds()?),
                "limit" => filter.limit = Some(value.parse().map_err(|_| invalid("a whole number"))?),
                _ => {}
            }
        }
        filter.from = filter.from.or(last_s.map(|last_s| filter.to.unwrap_or(now) - last_s));
        Ok(filter)
    }

    pub(super) fn limit(&self) -> usize {
        self.limit.unwrap_or(DEFAULT_LIMIT)
    }

    pub(super) fn matches(&self, entry: &Entry) -> bool {
        let first_at = entry.denial.as_ref().map_or(entry.at, |denial| denial.first_at);
        self.source.is_none_or(|source| source == entry.source)
            && self.actor.as_ref().is_none_or(|actor| *actor == entry.actor)
            && self.from.is_none_or(|from| entry.at >= from)
            && self.to.is_none_or(|to| first_at <= to)
            && (self.words.is_empty() || self.has_all_words(entry))
    }

    fn has_all_words(&self, entry: &Entry) -> bool {
        let denial = entry.denial.iter().flat_map(|denial| [&denial.node, &denial.client]);
        let fields = [&entry.actor, &entry.text, &entry.action, &entry.subject].into_iter().chain(denial);
        let fields: Vec<String> = fields.map(|field| field.to_lowercase()).collect();
        self.words.iter().all(|word| fields.iter().any(|field| field.contains(word)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::wording::Names;
    use predis_proto::admin::{Event, Refusal};

    fn selected(query: &str) -> Vec<f64> {
        let change = |at_ms, actor: &str, action: &str, subject: &str| {
            let event = Event {
                index: 1,
                at_ms,
                actor: actor.into(),
                action: action.into(),
                subject: subject.into(),
            };
            Entry::of_change(event, &Names::default())
        };
        let refusal = Refusal {
            reason: "auth".into(),
            client: "10.0.0.7:5000".into(),
            first_at_ms: 15_000,
            last_at_ms: 30_000,
            ..Refusal::default()
        };
        let entries = [
            change(10_000, "user:ann", "set_mode", "node 2 draining"),
            change(20_000, "supervisor", "node_down", "node 2/1"),
            Entry::of_refusal(refusal, "node-1".into()),
        ];
        let filter = Filter::parse(query, 40.0).unwrap();
        entries.iter().filter(|entry| filter.matches(entry)).map(|entry| entry.at).collect()
    }

    #[test]
    fn filters_combine() {
        assert_eq!(selected("source=&q="), [10.0, 20.0, 30.0]);
        assert_eq!(selected("source=automatic"), [20.0]);
        assert_eq!(selected("actor=ann"), [10.0]);
        assert_eq!(selected("q=DRAIN+ann"), [10.0]);
        assert_eq!(selected("q=10.0.0.7"), [30.0]);
        assert_eq!(selected("last_s=25&q=node"), [20.0, 30.0]);
        assert_eq!(selected("last_s=5&to=12"), [10.0]);
    }

    #[test]
    fn repeated_denials_match_any_time_between_the_first_and_the_last() {
        assert_eq!(selected("from=16&to=17"), [30.0]);
    }

    #[test]
    fn a_bad_parameter_is_named() {
        for (query, name) in [("source=all", "source"), ("from=NaN", "from"), ("limit=-1", "limit")] {
            assert!(Filter::parse(query, 0.0).unwrap_err().message.starts_with(name), "{query}");
        }
    }
}
