//! Classifies a verified certificate as a cluster member's or an ordinary client's.

use super::MEMBER_NAME;
use predis_io::Peer;
use rustls::pki_types::{CertificateDer, ServerName};
use webpki::EndEntityCert;

/// Returns the DNS name that every member's certificate must contain.
pub(super) fn member_name() -> ServerName<'static> {
    ServerName::try_from(MEMBER_NAME).expect("a constant that is a DNS name")
}

/// Returns the kind of peer that presented `chain`. The chain must already have been verified against the CA.
pub(super) fn identify(chain: Option<&[CertificateDer<'_>]>) -> Peer {
    let Some(certificate) = chain.and_then(<[_]>::first) else { return Peer::Unverified };
    let is_member = EndEntityCert::try_from(certificate)
        .is_ok_and(|certificate| certificate.verify_is_valid_for_subject_name(&member_name()).is_ok());
    if is_member { Peer::Member } else { Peer::Client }
}
