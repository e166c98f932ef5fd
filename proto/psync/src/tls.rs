//! TLS towards a Redis server.
//!
//! A replica always verifies the server's certificate chain. Redis's own clients and replicas do not verify the host name, so a
//! private server's certificate often has no subject alternative name. Such a certificate is accepted only from a CA that the user
//! has configured.

use predis_io::BoxedStream;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::WebPkiClientVerifier,
};
use std::{fmt::Display, path::Path, sync::Arc};
use tokio_rustls::TlsConnector;

/// The CAs that are trusted, and the certificate that is presented.
#[derive(Clone)]
pub struct Tls {
    config: Arc<ClientConfig>,
    /// Why a server that trusts the same CAs would reject the presented certificate. Servers may trust other CAs.
    identity_problem: Option<rustls::Error>,
}

/// What is verified of the server's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verification {
    /// A trusted CA has issued it for the server's name.
    IssuerAndName,
    /// A trusted CA has issued it, or it is itself one of the CA certificates.
    Issuer,
    /// Nothing, for `redis-cli --insecure`.
    None,
}

impl Tls {
    /// Reads PEM files. Without `ca`, the system's CAs are trusted. `identity` is a certificate and its private key.
    ///
    /// # Errors
    /// The file that cannot be used, and why.
    pub fn read(ca: Option<&Path>, identity: Option<(&Path, &Path)>) -> Result<Tls, String> {
        Tls::read_with(ca, identity, Verification::IssuerAndName)
    }

    /// Like [`Tls::read`], with a choice of what is verified.
    ///
    /// # Errors
    /// As [`Tls::read`].
    pub fn read_with(
        ca: Option<&Path>,
        identity: Option<(&Path, &Path)>,
        verification: Verification,
    ) -> Result<Tls, String> {
        let configured = ca.map(certificates).transpose()?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(
            configured.clone().unwrap_or_else(|| rustls_native_certs::load_native_certs().certs),
        );
        let provider = Arc::new(predis_net::crypto_provider());
        let roots = Arc::new(roots);
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build();
        let chains = WebPkiServerVerifier::builder_with_provider(roots, provider.clone()).build();
        let chains = chains.map_err(|_| match ca {
            Some(path) => unusable(path, "it has no CA certificate"),
            None => "this system has no CA certificates".to_owned(),
        })?;
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("ring has ciphers for the default versions of TLS")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier {
                chains,
                verification,
                configured: configured.unwrap_or_default(),
            }));
        let mut identity_problem = None;
        let config = match identity {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let private_key = PrivateKeyDer::from_pem_file(key).map_err(|error| unusable(key, error))?;
                let chain = certificates(certificate)?;
                if let (Ok(clients), Some((leaf, intermediates))) = (clients, chain.split_first()) {
                    identity_problem = clients.verify_client_cert(leaf, intermediates, UnixTime::now()).err();
                }
                let config = builder.with_client_auth_cert(chain, private_key);
                config.map_err(|error| unusable(certificate, error))?
            }
        };
        Ok(Tls { config: Arc::new(config), identity_problem })
    }

    /// Reads the files again, like [`Tls::read`].
    ///
    /// # Errors
    /// Also fails if the certificate is outside its validity period, or if the CAs trusted the previous one but not this one.
    pub fn renew(&self, ca: Option<&Path>, identity: Option<(&Path, &Path)>) -> Result<Tls, String> {
        let renewed = Tls::read(ca, identity)?;
        let reason = match &renewed.identity_problem {
            Some(rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { .. })) => {
                "it has expired"
            }
            Some(rustls::Error::InvalidCertificate(CertificateError::NotValidYetContext { .. })) => {
                "it is not valid yet"
            }
            Some(_) if self.identity_problem.is_none() => "the trusted CAs do not accept it",
            _ => return Ok(renewed),
        };
        identity.map_or(Ok(renewed), |(certificate, _)| Err(unusable(certificate, reason)))
    }

    /// Secures a connection to the server at `addr`, which is `host:port`.
    ///
    /// # Errors
    /// Why the handshake has failed.
    pub async fn handshake(&self, addr: &str, stream: BoxedStream) -> Result<BoxedStream, String> {
        let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host).trim_matches(['[', ']']);
        let name =
            ServerName::try_from(host.to_owned()).map_err(|_| "the host is not a valid name for TLS")?;
        let secured = TlsConnector::from(self.config.clone()).connect(name, stream).await;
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
    verification: Verification,
    /// The CAs that the user has configured. Their certificates without a subject alternative name are valid for any host.
    configured: Vec<CertificateDer<'static>>,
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
        let ignores_name = self.verification == Verification::Issuer;
        if self.verification == Verification::None || ignores_name && self.configured.contains(end_entity) {
            return Ok(ServerCertVerified::assertion());
        }
        // The name is compared last, so this error implies a valid chain.
        match self.chains.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now) {
            Err(rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext {
                presented,
                ..
            })) if ignores_name || !self.configured.is_empty() && presented.is_empty() => {
                Ok(ServerCertVerified::assertion())
            }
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
