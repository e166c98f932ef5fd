//! Accepts a client that presents one of the trusted certificates itself.
//!
//! Small Redis deployments use one self-signed certificate as the CA, for the server and for its clients. OpenSSL accepts that,
//! while rustls rejects any certificate that is marked as a CA's. Accepting it grants nothing new: the handshake proves that the
//! client has the CA's private key, with which it could issue itself any certificate.

use super::validity;
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    pki_types::{CertificateDer, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};
use std::sync::Arc;

/// Verifies as `chains` does, except for a certificate that equals one of `trusted` byte for byte.
#[derive(Debug)]
pub(super) struct WithSelfSigned {
    pub(super) chains: Arc<dyn ClientCertVerifier>,
    pub(super) trusted: Vec<CertificateDer<'static>>,
}

/// Checks the validity period and the purposes of a trusted certificate.
fn check_usable(certificate: &CertificateDer<'_>, now: UnixTime) -> Result<(), CertificateError> {
    let (_, parsed) =
        x509_parser::parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
    validity::check(certificate, now)?;
    match parsed.extended_key_usage().map_err(|_| CertificateError::BadEncoding)? {
        Some(purposes) if !purposes.value.client_auth => Err(CertificateError::InvalidPurpose),
        _ => Ok(()),
    }
}

impl ClientCertVerifier for WithSelfSigned {
    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if !self.trusted.contains(end_entity) {
            return self.chains.verify_client_cert(end_entity, intermediates, now);
        }
        check_usable(end_entity, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn client_auth_mandatory(&self) -> bool {
        self.chains.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chains.root_hint_subjects()
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
