//! Translates rustls errors into messages that an operator can understand.

use super::{MEMBER_NAME, Outcome};
use rustls::{AlertDescription, CertificateError, Error, pki_types::UnixTime};
use std::io;

/// How to replace a certificate that OpenSSL accepts and rustls does not. An extension makes OpenSSL issue version 3.
const REISSUE: &str = "Issue one for the same key with: echo basicConstraints=CA:FALSE > client.ext && \
    openssl req -new -key client.key -subj /CN=client | \
    openssl x509 -req -CA ca.crt -CAkey ca.key -CAcreateserial -days 365 -extfile client.ext -out client.crt";

/// Returns the outcome to count and the reason to log for a handshake that failed with `error`.
pub(super) fn classify(error: &io::Error) -> (Outcome, String) {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) {
        Some(error) => (outcome(error), describe(error)),
        None if error.kind() == io::ErrorKind::UnexpectedEof => {
            (Outcome::Closed, "the connection was closed during the handshake".to_owned())
        }
        None => (Outcome::Closed, format!("the connection failed: {error}")),
    }
}

fn outcome(error: &Error) -> Outcome {
    match error {
        Error::NoCertificatesPresented | Error::InvalidCertificate(_) => Outcome::Refused,
        Error::AlertReceived(_) => Outcome::Rejected,
        _ => Outcome::Protocol,
    }
}

/// Describes a TLS error for an operator.
pub(super) fn describe(error: &Error) -> String {
    match error {
        Error::NoCertificatesPresented => "the peer presented no certificate, but one is required".to_owned(),
        Error::InvalidCertificate(error) => format!("the peer's certificate {}", certificate_problem(error)),
        Error::AlertReceived(alert) => alert_text(*alert),
        Error::InvalidMessage(_) => format!("the peer sent data that is not TLS ({error})"),
        Error::PeerIncompatible(_) => {
            format!("no TLS version or cipher suite in common with the peer ({error})")
        }
        Error::NoApplicationProtocol => {
            "the peer supports none of this port's application protocols (ALPN)".to_owned()
        }
        Error::InconsistentKeys(_) => "the certificate and the private key do not match".to_owned(),
        _ => error.to_string(),
    }
}

/// Describes why the node's own certificate failed verification.
pub(super) fn describe_own_certificate(error: &Error) -> String {
    let text = match error {
        Error::InvalidCertificate(error) => certificate_problem(error),
        _ => error.to_string(),
    };
    format!("{text}; members and clients would reject it")
}

/// Describes a certificate error as the rest of a sentence that begins with "the certificate".
fn certificate_problem(error: &CertificateError) -> String {
    use CertificateError as E;
    match error {
        E::UnknownIssuer | E::BadSignature => "is not signed by this cluster's CA".to_owned(),
        E::Expired => "has expired".to_owned(),
        E::ExpiredContext { time, not_after } => format!("expired {} ago", format_interval(not_after, time)),
        E::NotValidYet => "is not valid yet".to_owned(),
        E::NotValidYetContext { time, not_before } => {
            format!("is not valid for another {}: check the clocks", format_interval(time, not_before))
        }
        E::NotValidForName | E::NotValidForNameContext { .. } => {
            format!("is not a member certificate: {MEMBER_NAME} is not among its DNS names")
        }
        E::InvalidPurpose | E::InvalidPurposeContext { .. } => {
            format!("is not valid for this purpose ({error})")
        }
        E::BadEncoding => "cannot be decoded".to_owned(),
        E::Other(other) => match other.0.downcast_ref() {
            Some(webpki::Error::UnsupportedCertVersion) => format!("has X.509 version 1. {REISSUE}"),
            Some(webpki::Error::CaUsedAsEndEntity) => format!("is marked as that of a CA. {REISSUE}"),
            _ => format!("is not accepted ({error})"),
        },
        _ => format!("is not accepted ({error})"),
    }
}

/// Formats the time between `from` and `to` in the largest unit that fits into it at least twice.
fn format_interval(from: &UnixTime, to: &UnixTime) -> String {
    let seconds = to.as_secs().saturating_sub(from.as_secs());
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7_200 => format!("{} min", seconds / 60),
        7_200..172_800 => format!("{} h", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

fn alert_text(alert: AlertDescription) -> String {
    use AlertDescription as A;
    match alert {
        A::UnknownCA | A::BadCertificate | A::CertificateUnknown | A::CertificateExpired => {
            format!("the peer rejected this node's certificate ({alert:?})")
        }
        A::CertificateRequired => "the peer requires a certificate".to_owned(),
        _ => format!("the peer aborted the handshake ({alert:?})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn intervals_use_the_largest_unit_that_fits_twice() {
        let at = |s| UnixTime::since_unix_epoch(Duration::from_secs(s));
        for (seconds, expected) in [
            (0, "0 s"),
            (119, "119 s"),
            (120, "2 min"),
            (7_200, "2 h"),
            (172_799, "47 h"),
            (172_800, "2 days"),
        ] {
            assert_eq!(format_interval(&at(10), &at(10 + seconds)), expected);
        }
        assert_eq!(format_interval(&at(10), &at(3)), "0 s");
    }
}
