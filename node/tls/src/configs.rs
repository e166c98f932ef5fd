//! Builds the rustls configurations for each port and for outgoing connections to other members.
//!
//! The node verifies its own certificate as other members will, so a bad one is rejected when it is loaded. Session resumption is
//! disabled, so that every connection is authenticated by a certificate that is still valid.

use super::{
    ClientCertificates, Port, TlsConfig, TlsError,
    files::{self, CA, CERTIFICATE, KEY, PemFiles, unusable},
    peer::member_name,
    reasons,
    renewal::Source,
    time::NodeTime,
    validity,
};
use predis_types::Clock;
use rustls::{
    ClientConfig, ServerConfig,
    client::{Resumption, WebPkiServerVerifier, danger::ServerCertVerifier},
    crypto::CryptoProvider,
    server::{NoServerSessionStorage, WebPkiClientVerifier, danger::ClientCertVerifier},
};
use std::{path::Path, sync::Arc};

/// The files of a member, and the clock against which they are checked.
#[derive(Clone)]
pub(super) struct MemberFiles {
    pub(super) config: TlsConfig,
    pub(super) clock: Arc<dyn Clock>,
}

impl Source for MemberFiles {
    type Loaded = Configs;

    const NAME: &'static str = "member";

    fn paths(&self) -> Vec<&Path> {
        vec![&self.config.authority, &self.config.certificate, &self.config.key]
    }

    fn load(&self) -> Result<Configs, TlsError> {
        Configs::read(&self.config, self.clock.clone())
    }
}

/// The rustls configurations that were built from one load of the certificate and key files.
pub(super) struct Configs {
    resp: Arc<ServerConfig>,
    grpc: Arc<ServerConfig>,
    metrics: Arc<ServerConfig>,
    /// The configuration for outgoing connections to other members.
    pub(super) member: Arc<ClientConfig>,
    /// When the node's certificate expires, in seconds since the Unix epoch.
    pub(super) expires_at_s: i64,
    /// When the first of the CAs that it depends on expires.
    pub(super) ca_expires_at_s: Option<i64>,
}

/// The certificate verifiers for incoming connections (`clients`) and outgoing connections (`members`).
struct Verifiers {
    clients: Arc<dyn ClientCertVerifier>,
    members: Arc<WebPkiServerVerifier>,
}

impl Configs {
    /// Reads and validates the certificate and key files, and builds the configurations.
    pub(super) fn read(config: &TlsConfig, clock: Arc<dyn Clock>) -> Result<Configs, TlsError> {
        let pem = files::read(config)?;
        let provider = Arc::new(predis_net::crypto_provider());
        let time = Arc::new(NodeTime(clock));
        let verifiers = Verifiers::new(config, &pem, &provider)?;
        verifiers
            .check(&pem, &time)
            .map_err(|problem| unusable(CERTIFICATE, &config.certificate, problem))?;
        let build = || {
            let server = |alpn: &[&[u8]]| server(&pem, &verifiers, &provider, &time, alpn);
            Ok(Configs {
                resp: server(&[])?,
                grpc: server(&[b"h2"])?,
                metrics: server(&[b"http/1.1"])?,
                member: member(&pem, &verifiers, &provider, &time)?,
                expires_at_s: validity::expires_at_s(&pem.chain),
                ca_expires_at_s: validity::ca_expires_at_s(&pem.chain, &pem.authorities),
            })
        };
        build().map_err(|error: rustls::Error| {
            let certificate = config.certificate.display();
            unusable(
                KEY,
                &config.key,
                format!("must be the private key of {certificate}: {}", reasons::describe(&error)),
            )
        })
    }

    /// Returns the configuration for incoming connections on `port`.
    pub(super) fn server(&self, port: Port) -> Arc<ServerConfig> {
        match port {
            Port::Resp | Port::Proxy => self.resp.clone(),
            Port::Grpc => self.grpc.clone(),
            Port::Metrics => self.metrics.clone(),
        }
    }
}

impl Verifiers {
    fn new(
        config: &TlsConfig,
        pem: &PemFiles,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Verifiers, TlsError> {
        let ca_error = |error| unusable(CA, &config.authority, format!("{error}"));
        let clients = WebPkiClientVerifier::builder_with_provider(pem.roots.clone(), provider.clone());
        let clients = match config.clients {
            ClientCertificates::Optional => clients.allow_unauthenticated(),
            ClientCertificates::Required => clients,
        };
        let members = WebPkiServerVerifier::builder_with_provider(pem.roots.clone(), provider.clone());
        Ok(Verifiers {
            clients: clients.build().map_err(ca_error)?,
            members: members.build().map_err(ca_error)?,
        })
    }

    /// Checks that other members will accept this node's certificate, both as a server and as a client certificate.
    fn check(&self, pem: &PemFiles, time: &NodeTime) -> Result<(), String> {
        let Some((leaf, intermediates)) = pem.chain.split_first() else { return Err("is empty".to_owned()) };
        let now = time.now();
        let as_server = self.members.verify_server_cert(leaf, intermediates, &member_name(), &[], now);
        as_server.map_err(|error| reasons::describe_own_certificate(&error))?;
        self.clients
            .verify_client_cert(leaf, intermediates, now)
            .map_err(|error| reasons::describe_own_certificate(&error))?;
        Ok(())
    }
}

fn server(
    pem: &PemFiles,
    verifiers: &Verifiers,
    provider: &Arc<CryptoProvider>,
    time: &Arc<NodeTime>,
    alpn: &[&[u8]],
) -> Result<Arc<ServerConfig>, rustls::Error> {
    let mut config = ServerConfig::builder_with_details(provider.clone(), time.clone())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifiers.clients.clone())
        .with_single_cert(pem.chain.clone(), pem.key.clone_key())?;
    config.alpn_protocols = alpn.iter().map(|name| name.to_vec()).collect();
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

fn member(
    pem: &PemFiles,
    verifiers: &Verifiers,
    provider: &Arc<CryptoProvider>,
    time: &Arc<NodeTime>,
) -> Result<Arc<ClientConfig>, rustls::Error> {
    let mut config = ClientConfig::builder_with_details(provider.clone(), time.clone())
        .with_safe_default_protocol_versions()?
        .with_webpki_verifier(verifiers.members.clone())
        .with_client_auth_cert(pem.chain.clone(), pem.key.clone_key())?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}
