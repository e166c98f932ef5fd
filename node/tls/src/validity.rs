//! Reads the validity periods of certificates.

use rustls::{
    CertificateError,
    pki_types::{CertificateDer, UnixTime},
};
use x509_parser::prelude::{FromDer, X509Certificate};

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    X509Certificate::from_der(certificate).ok().map(|(_, parsed)| parsed)
}

/// Returns when the first certificate of `chain` expires, in seconds since the Unix epoch, or 0 if it cannot be parsed.
pub(super) fn expires_at_s(chain: &[CertificateDer<'_>]) -> i64 {
    chain.first().and_then(parse).map_or(0, |leaf| leaf.validity().not_after.timestamp())
}

/// Returns when the first of the CAs that `chain` depends on expires: its intermediate certificates, and its issuer in `trusted`.
///
/// Other CAs in `trusted` do not count, because a bundle often keeps one that has been replaced.
pub(super) fn ca_expires_at_s(chain: &[CertificateDer<'_>], trusted: &[CertificateDer<'_>]) -> Option<i64> {
    let expiry = |certificate: &X509Certificate<'_>| certificate.validity().not_after.timestamp();
    let chain: Vec<_> = chain.iter().filter_map(parse).collect();
    let is_issuer = |ca: &X509Certificate<'_>| chain.iter().any(|issued| issued.issuer() == ca.subject());
    let root = trusted.iter().filter_map(parse).filter(is_issuer).map(|ca| expiry(&ca)).max();
    chain.iter().skip(1).map(expiry).chain(root).min()
}

/// Checks that `now` is within the certificate's validity period.
pub(super) fn check(certificate: &CertificateDer<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let parsed = parse(certificate).ok_or(CertificateError::BadEncoding)?;
    let now_s = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now_s < parsed.validity().not_before.timestamp() {
        return Err(CertificateError::NotValidYet);
    }
    if now_s > parsed.validity().not_after.timestamp() {
        return Err(CertificateError::Expired);
    }
    Ok(())
}
