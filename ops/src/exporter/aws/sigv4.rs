//! AWS Signature Version 4, for the one kind of request that CloudWatch and STS need: a form that is posted to `/`.

use super::AwsCredentials;
use crate::{exporter::api::Header, series::UnixSeconds};
use data_encoding::HEXLOWER;
use ring::{digest, hmac};

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// The service that a request is signed for.
pub(in crate::exporter) struct Target<'a> {
    /// The `Host` header, as the transport sends it.
    pub(in crate::exporter) host: &'a str,
    pub(in crate::exporter) region: &'a str,
    pub(in crate::exporter) service: &'a str,
}

/// Returns the headers of a signed request, except for `Host`.
pub(in crate::exporter) fn signed_headers(
    target: &Target<'_>,
    credentials: &AwsCredentials,
    body: &str,
    now: UnixSeconds,
) -> Vec<Header> {
    let date = crate::utc(now, "%Y%m%d");
    let timestamp = crate::utc(now, "%Y%m%dT%H%M%SZ");

    // The canonical request lists the headers in alphabetical order.
    let mut headers = vec![
        Header::form_content(),
        Header::public("host", target.host),
        Header::public("x-amz-date", &timestamp),
    ];
    if let Some(token) = &credentials.session_token {
        headers.push(Header::new("x-amz-security-token", token));
    }
    let lines: String = headers.iter().map(|header| format!("{}:{}\n", header.name, header.value)).collect();
    let names = headers.iter().map(|header| header.name.as_str()).collect::<Vec<_>>().join(";");
    let canonical_request = format!("POST\n/\n\n{lines}\n{names}\n{}", sha256_hex(body));

    let scope_parts = [date.as_str(), target.region, target.service, "aws4_request"];
    let scope = scope_parts.join("/");
    let string_to_sign = format!("{ALGORITHM}\n{timestamp}\n{scope}\n{}", sha256_hex(&canonical_request));

    let mut signing_key = format!("AWS4{}", credentials.secret_access_key).into_bytes();
    for part in scope_parts {
        signing_key = hmac_sha256(&signing_key, part);
    }
    let signature = HEXLOWER.encode(&hmac_sha256(&signing_key, &string_to_sign));

    let key_id = &credentials.access_key_id;
    headers.retain(|header| header.name != "host");
    headers.push(Header::new(
        "authorization",
        format!("{ALGORITHM} Credential={key_id}/{scope}, SignedHeaders={names}, Signature={signature}"),
    ));
    headers
}

fn sha256_hex(text: &str) -> String {
    HEXLOWER.encode(digest::digest(&digest::SHA256, text.as_bytes()).as_ref())
}

fn hmac_sha256(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exporter::fixtures::AT;

    fn sign(session_token: Option<&str>) -> Vec<Header> {
        let target =
            Target { host: "monitoring.eu-west-1.amazonaws.com", region: "eu-west-1", service: "monitoring" };
        let credentials = AwsCredentials {
            access_key_id: "TEST".to_owned(),
            secret_access_key: "secret".to_owned(),
            session_token: session_token.map(str::to_owned),
        };
        signed_headers(&target, &credentials, "Action=PutMetricData", AT)
    }

    fn authorization(names: &str, signature: &str) -> Header {
        let credential = "TEST/20231114/eu-west-1/monitoring/aws4_request";
        let value =
            format!("AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={names}, Signature={signature}");
        Header::new("authorization", value)
    }

    /// The expected signatures are those that botocore's `SigV4Auth` computes for the same requests.
    #[test]
    fn signatures_match_those_of_the_aws_sdk() {
        let content_type = Header::form_content();
        let date = Header::public("x-amz-date", "20231114T221320Z");
        let signed = authorization(
            "content-type;host;x-amz-date",
            "d0d4f0642ac67f57a4202888d6518aee7fac5ba19805e89031602a5696348dd8",
        );
        assert_eq!(sign(None), [content_type.clone(), date.clone(), signed]);

        let token = Header::new("x-amz-security-token", "a/b+c==");
        let signed = authorization(
            "content-type;host;x-amz-date;x-amz-security-token",
            "096e23a6539f245b9ce34402770e13191bdc5a07d8d471f67eeebd283995805d",
        );
        assert_eq!(sign(Some("a/b+c==")), [content_type, date, token, signed]);
    }
}
