//! Shortens the errors of `object_store` to their cause.
//!
//! Its messages quote the whole reply, and S3's reply to a wrong signature quotes the request with its session token. So only the
//! status, the error code and the first line of the message are kept. The crate does not export the type that has these fields.

use object_store::client::{HttpError, HttpErrorKind};
use std::{
    error::Error,
    io::{self, ErrorKind},
    iter::successors,
};

const MAX_MESSAGE_CHARS: usize = 200;

/// Returns the error for a wrong argument or setting.
pub(crate) fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, message.into())
}

/// Converts the error of a request. The kind is `NotFound` only for an object, and `UnexpectedEof` for a range beyond its end.
pub(crate) fn explain(error: object_store::Error) -> io::Error {
    let text = error.to_string();
    let host = host_in(&text).unwrap_or("the store");
    let causes = || successors(Some(&error as &(dyn Error + 'static)), |cause| (*cause).source());
    let root = causes().last().map(ToString::to_string).unwrap_or_default();
    if let Some(http) = causes().find_map(|cause| cause.downcast_ref::<HttpError>()) {
        let purpose = if is_for_credentials(&text) { "no credentials were found: " } else { "" };
        return io::Error::other(match http.kind() {
            HttpErrorKind::Timeout => format!("{purpose}{host} did not reply in time"),
            HttpErrorKind::Connect => format!("{purpose}cannot connect to {host}: {root}"),
            _ => format!("{purpose}the connection to {host} broke: {root}"),
        });
    }
    explain_reply(host, &text).unwrap_or_else(|| io::Error::other(first_line(&root)))
}

fn explain_reply(host: &str, text: &str) -> Option<io::Error> {
    let (status, body) = match text.split_once("status code: ") {
        Some((_, reply)) => reply.split_once(':').unwrap_or((reply, "")),
        None => ("with an error", text.split_once("returned error response: ")?.1),
    };
    let code = between(body, "<Code>", "</Code>");
    let lacks_bucket = matches!(code, Some("NoSuchBucket" | "ContainerNotFound"));
    let kind = match status.get(..3) {
        Some("404") if !lacks_bucket && !is_for_credentials(text) => ErrorKind::NotFound,
        Some("401" | "403") => ErrorKind::PermissionDenied,
        Some("416") => ErrorKind::UnexpectedEof,
        _ => ErrorKind::Other,
    };
    let purpose = if is_for_credentials(text) { "no credentials were found: " } else { "" };
    let mut message = format!("{purpose}{host} replied {status}");
    for detail in code.into_iter().chain(between(body, "<Message>", "</Message>")) {
        message = format!("{message}: {}", first_line(detail).trim_end_matches('.'));
    }
    Some(io::Error::new(kind, message))
}

/// Returns true if the failed request went to a metadata service, which is asked only when nothing else is configured.
fn is_for_credentials(text: &str) -> bool {
    ["/latest/api/token", "/latest/meta-data/", "/computeMetadata/", "/metadata/identity/"]
        .iter()
        .any(|path| text.contains(path))
}

/// Returns the host and port of the request that a message names.
fn host_in(text: &str) -> Option<&str> {
    let url = text.split_once("Error performing ")?.1.split(' ').nth(1)?;
    url.split_once("://")?.1.split(['/', '?']).next()?.rsplit('@').next()
}

fn between<'a>(text: &'a str, open: &str, close: &str) -> Option<&'a str> {
    Some(text.split_once(open)?.1.split_once(close)?.0)
}

fn first_line(text: &str) -> String {
    text.trim().chars().take_while(|character| !character.is_control()).take(MAX_MESSAGE_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(status: &str, body: &str) -> io::Error {
        let source = format!(
            "Error performing GET http://store:9000/bucket/x?sig=secret in 2ms - Server returned non-2xx status code: \
             {status}: {body}"
        );
        explain(object_store::Error::Generic { store: "S3", source: source.into() })
    }

    #[test]
    fn only_the_code_and_the_message_of_a_reply_are_kept() {
        let body = "<Error><Code>SignatureDoesNotMatch</Code><Message>Wrong.\nRequestId:1</Message>\
                    <CanonicalRequest>x-amz-security-token:secret</CanonicalRequest></Error>";
        let error = reply("403 Forbidden", body);
        assert_eq!(error.to_string(), "store:9000 replied 403 Forbidden: SignatureDoesNotMatch: Wrong");
        assert_eq!(
            reply("502 Bad Gateway", "<html>secret").to_string(),
            "store:9000 replied 502 Bad Gateway"
        );
    }

    #[test]
    fn a_missing_bucket_is_not_a_missing_file() {
        assert_eq!(reply("404 Not Found", "<Code>NoSuchKey</Code>").kind(), ErrorKind::NotFound);
        assert_eq!(reply("404 Not Found", "<Code>NoSuchBucket</Code>").kind(), ErrorKind::Other);
    }
}
