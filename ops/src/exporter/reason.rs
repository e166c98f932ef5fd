//! Extracts a server's reason for an error from its reply, in a form that is safe to log.
//!
//! Servers often repeat parts of a request, such as the key that they do not know or the path that they cannot find. Those
//! parts are removed.

use super::{
    api::Header,
    transport::{parse_url, take_authorization},
};
use data_encoding::BASE64;
use percent_encoding::percent_decode_str;
use serde_json::Value;

const MAX_REASON_CHARS: usize = 300;

/// Shorter header values and parts of a URL, such as `1` or `api`, are not secrets, and would match ordinary text.
const MIN_SECRET_BYTES: usize = 6;

const REDACTED: &str = "[redacted]";

/// Where the vendors' JSON replies have their message. A reply without any of them is logged as it is.
const MESSAGE_POINTERS: [&str; 6] =
    ["/partialSuccess/errorMessage", "/message", "/error/message", "/error", "/errors/0/detail", "/errors/0"];

/// The texts that must not appear in a reason.
#[derive(Clone, Default)]
pub(super) struct Secrets(Vec<String>);

impl Secrets {
    /// Returns the user and password of a URL and, if `is_path_secret`, the parts of its path and query.
    pub(super) fn of_url(url: &str, is_path_secret: bool) -> Secrets {
        let mut secrets = Secrets::default();
        let Ok(mut url) = parse_url(url) else { return secrets };
        secrets.add_headers(take_authorization(&mut url).as_slice());
        if is_path_secret {
            let parts = url.path().split('/').chain(url.query().unwrap_or_default().split(['&', '=']));
            for part in parts.filter(|part| part.len() >= MIN_SECRET_BYTES) {
                secrets.add(part);
                secrets.add(&percent_decode_str(part).decode_utf8_lossy());
            }
        }
        secrets
    }

    pub(super) fn add(&mut self, secret: &str) {
        if !secret.is_empty() {
            self.0.push(secret.to_owned());
        }
    }

    /// Adds the credentials in the headers that are marked as secret.
    pub(super) fn add_headers(&mut self, headers: &[Header]) {
        for header in
            headers.iter().filter(|header| header.is_secret && header.value.len() >= MIN_SECRET_BYTES)
        {
            self.add(&header.value);
            // A server may repeat the credentials without their scheme, or decode them.
            let Some((scheme, credentials)) = header.value.split_once(' ') else { continue };
            self.add(credentials);
            if scheme.eq_ignore_ascii_case("basic")
                && let Ok(pair) = BASE64.decode(credentials.as_bytes())
                && let Some((user, password)) = String::from_utf8_lossy(&pair).split_once(':')
            {
                // Some services take their key as the user, with an empty password.
                self.add(if password.is_empty() { user } else { password });
            }
        }
    }

    /// Returns the reason in the body of a reply as one short line, or `None` if it gives none.
    pub(super) fn reason_in(&self, body: &str) -> Option<String> {
        let mut message = json_message(body).or_else(|| xml_message(body)).unwrap_or_else(|| body.to_owned());
        // The longest come first, so that a secret which contains another is removed as a whole.
        let mut secrets: Vec<&String> = self.0.iter().collect();
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        for secret in secrets {
            message = message.replace(secret, REDACTED);
        }
        let words =
            message.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
        let mut line = Vec::from_iter(words).join(" ");
        if let Some((end, _)) = line.char_indices().nth(MAX_REASON_CHARS) {
            line.replace_range(end.., "...");
        }
        Some(line).filter(|line| !line.is_empty() && line != "{}")
    }
}

fn json_message(body: &str) -> Option<String> {
    let reply: Value = serde_json::from_str(body).ok()?;
    let message = MESSAGE_POINTERS.iter().find_map(|pointer| reply.pointer(pointer)?.as_str());
    // Writing the JSON again undoes optional escapes, such as `\/`, which would hide a secret.
    Some(message.map_or_else(|| reply.to_string(), str::to_owned))
}

/// Reads an error of AWS. Its request id is left out, so that a repeated error is logged only once.
fn xml_message(body: &str) -> Option<String> {
    let document = roxmltree::Document::parse(body).ok()?;
    let parts = ["Code", "Message"].into_iter().filter_map(|name| xml_text(&document, name));
    Some(Vec::from_iter(parts).join(": ")).filter(|message| !message.is_empty())
}

/// Returns the text of the first element with this name.
pub(super) fn xml_text<'a>(document: &'a roxmltree::Document<'_>, name: &str) -> Option<&'a str> {
    document.descendants().find(|node| node.tag_name().name() == name)?.text()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_is_found_in_each_vendors_format() {
        let aws = "<ErrorResponse xmlns='x'><Error><Code>Throttling</Code><Message>a &lt; b</Message></Error>\
                   <RequestId>7</RequestId></ErrorResponse>";
        for (body, reason) in [
            (r#"{"code": 3, "message": "label too long"}"#, Some("label too long")),
            (r#"{"partialSuccess": {"rejectedSpans": 1, "errorMessage": "too old"}}"#, Some("too old")),
            (r#"{"errors": ["Forbidden"]}"#, Some("Forbidden")),
            (r#"{"success": false, "error": "bad account"}"#, Some("bad account")),
            (r#"{"why": "unknown"}"#, Some(r#"{"why":"unknown"}"#)),
            (aws, Some("Throttling: a < b")),
            ("no_service\r\n\u{1b}[31mINFO forged", Some("no_service [31mINFO forged")),
            ("{ }", None),
            (" \n", None),
        ] {
            assert_eq!(Secrets::default().reason_in(body).as_deref(), reason, "{body}");
        }
    }

    #[test]
    fn what_a_server_repeats_of_the_credentials_is_removed() {
        let mut secrets = Secrets::of_url("https://ann:p%40ss@chat.example/api/T0KEN123?sig=a%2Fbcdef", true);
        secrets.add_headers(&[Header::json_content(), Header::new("authorization", "Bearer to/ken")]);
        for (body, reason) in [
            ("Cannot POST /api/T0KEN123?sig=a%2Fbcdef", "Cannot POST /api/[redacted]?sig=[redacted]"),
            ("a/bcdef is no signature", "[redacted] is no signature"),
            ("ann has not the password p@ss", "ann has not the password [redacted]"),
            ("got Basic YW5uOnBAc3M=", "got [redacted]"),
            (r#"{"unknown": "to\/ken"}"#, r#"{"unknown":"[redacted]"}"#),
            ("application/json is not supported", "application/json is not supported"),
        ] {
            assert_eq!(secrets.reason_in(body).unwrap(), reason);
        }
        let public = Secrets::of_url("https://collector.example/v1/metrics", false);
        assert_eq!(public.reason_in("metrics are disabled").unwrap(), "metrics are disabled");
    }

    #[test]
    fn a_long_reason_is_cut_after_its_secrets_are_removed() {
        let mut secrets = Secrets::default();
        secrets.add("0123456789");
        let reason = secrets.reason_in(&format!("{}0123456789", "é".repeat(295))).unwrap();
        assert_eq!(reason, format!("{}[reda...", "é".repeat(295)));
    }
}
