//! Reads the time range of a request: `?last_s=SECONDS`, or `?from=TIME&to=TIME` as Unix times.

use super::ApiError;
use crate::series::{TimeRange, UnixSeconds};
use axum::{extract::FromRequestParts, http::request::Parts};

const DEFAULT_LAST_S: f64 = 3600.0;

/// Times in milliseconds are larger than this, and times in seconds are smaller.
const MAX_SECONDS: f64 = 1e11;

/// The range that a request asks for. Without any of the parameters, it is the last hour.
pub(crate) struct Range(pub(crate) TimeRange);

impl<S: Sync> FromRequestParts<S> for Range {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Range, ApiError> {
        parse(parts.uri.query().unwrap_or_default(), crate::now()).map(Range)
    }
}

fn parse(query: &str, now: UnixSeconds) -> Result<TimeRange, ApiError> {
    let seconds = |name: &str| {
        let Some((_, text)) = form_urlencoded::parse(query.as_bytes()).find(|(key, _)| key == name) else {
            return Ok(None);
        };
        match text.parse() {
            Ok(seconds) if (0.0..MAX_SECONDS).contains(&seconds) => Ok(Some(seconds)),
            _ => Err(ApiError::bad_request(format!(
                "{name} must be a number of seconds from 0 to 1e11, got {text:?}"
            ))),
        }
    };
    let to = seconds("to")?.unwrap_or(now);
    let last_s = seconds("last_s")?.unwrap_or(DEFAULT_LAST_S);
    let from = seconds("from")?.unwrap_or((to - last_s).max(0.0));
    if from < to {
        Ok(TimeRange { from, to })
    } else {
        Err(ApiError::bad_request("the range must begin before it ends"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_is_relative_to_the_present_or_fixed() {
        assert_eq!(parse("", 5000.0), Ok(TimeRange { from: 1400.0, to: 5000.0 }));
        assert_eq!(parse("series=calls&last_s=60", 5000.0), Ok(TimeRange { from: 4940.0, to: 5000.0 }));
        assert_eq!(parse("from=10&to=20.5", 5000.0), Ok(TimeRange { from: 10.0, to: 20.5 }));
    }

    #[test]
    fn a_bad_range_is_rejected_with_its_cause() {
        for (query, cause) in [
            ("last_s=1h", "last_s must be"),
            ("from=NaN", "from must be"),
            ("to=1798000000000", "to must be"),
            ("from=20&to=10", "begin before"),
            ("last_s=0", "begin before"),
        ] {
            assert!(parse(query, 5000.0).unwrap_err().message.contains(cause), "{query}");
        }
    }
}
