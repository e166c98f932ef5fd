//! TLS towards a Redis server.
//!
//! The server's certificate chain is always verified. Redis's own clients and replicas do not verify the host name, so a
//! private server's certificate often has no subject alternative name. Such a certificate is accepted only from a CA that the user
//! has configured.

use predis_io::BoxedStream;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
};
use std::{fmt::Display, path::Path, sync::Arc};
use tokio_rustls::TlsConnector;

/// The CAs that are trusted, and the certificate that is presented.
#[derive(Clone)]
pub struct Tls(Arc<ClientConfig>);

impl Tls {
    /// Reads PEM files. Without `ca`, the system's CAs are trusted. `identity` is a certificate and its private key.
    ///
    /// # Errors
    /// The file that cannot be used, and why.
    pub fn read(ca: Option<&Path>, identity: Option<(&Path, &Path)>) -> Result<Tls, String> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match ca {
            Some(path) => certificates(path)?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        let provider = Arc::new(ring::default_provider());
        let chains = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build();
        let chains = chains.map_err(|_| match ca {
            Some(path) => unusable(path, "it has no CA certificate"),
            None => "this system has no CA certificates".to_owned(),
        })?;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("ring has ciphers for the default versions of TLS")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier { chains, accepts_nameless: ca.is_some() }));
        let config = match identity {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let private_key = PrivateKeyDer::from_pem_file(key).map_err(|error| unusable(key, error))?;
                let config = builder.with_client_auth_cert(certificates(certificate)?, private_key);
                config.map_err(|error| unusable(certificate, error))?
            }
        };
        Ok(Tls(Arc::new(config)))
    }

    pub(crate) async fn handshake(&self, addr: &str, stream: BoxedStream) -> Result<BoxedStream, String> {
        let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host).trim_matches(['[', ']']);
        let name =
            ServerName::try_from(host.to_owned()).map_err(|_| "the host is not a valid name for TLS")?;
        let secured = TlsConnector::from(self.0.clone()).connect(name, stream).await;
        Ok(Box::new(secured.map_err(|error| format!("the TLS handshake failed: {error}"))?))
    }
}

fn unusable(path: &Path, reason: impl Display) -> String {
    format!("{} cannot be used: {reason}", path.display())
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    CertificateDer::pem_file_iter(path).and_then(Iterator::collect).map_err(|error| unusable(path, error))
}

#[derive(Debug)]
struct Verifier {
    chains: Arc<WebPkiServerVerifier>,
    /// Whether a certificate without a subject alternative name is valid for any host.
    accepts_nameless: bool,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        // The name is compared last, so this error implies a valid chain.
        match self.chains.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now) {
            Err(rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext {
                presented,
                ..
            })) if self.accepts_nameless && presented.is_empty() => Ok(ServerCertVerified::assertion()),
            result => result,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
