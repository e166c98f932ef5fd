//! The link to the Redis that the server follows: how to connect, and its state. The link itself is a task of the node.

use super::Settings;
use predis_io::{Connector, Pending};
use predis_psync::{Endpoint, Link, Tls};
use predis_settings::RedisPrimary;
use predis_types::lock;
use std::{
    path::{Path, PathBuf},
    sync::Mutex,
};

/// The TLS files of the link. They are read for each connection, and the last valid ones stay in use while they are invalid.
#[derive(Default)]
pub struct LinkTls(Mutex<Option<LastValid>>);

struct LastValid {
    paths: [Option<PathBuf>; 3],
    tls: Tls,
    /// The problem with the current files that was logged last.
    logged: Option<String>,
}

impl LinkTls {
    fn read(&self, ca: Option<&Path>, identity: Option<(&Path, &Path)>) -> Result<Tls, String> {
        let (certificate, key) = identity.unzip();
        let paths = [ca, certificate, key].map(|path| path.map(Path::to_owned));
        let mut last = lock(&self.0);
        // Files that CONFIG SET has named since are no renewal, so their errors are reported.
        let tls = match last.as_mut().filter(|last| last.paths == paths) {
            None => Tls::read(ca, identity)?,
            Some(last) => match last.tls.renew(ca, identity) {
                Ok(renewed) => renewed,
                Err(error) => {
                    if last.logged.as_ref() != Some(&error) {
                        tracing::warn!(error, "the link to the Redis keeps its previous TLS files");
                        last.logged = Some(error);
                    }
                    return Ok(last.tls.clone());
                }
            },
        };
        *last = Some(LastValid { paths, tls: tls.clone(), logged: None });
        Ok(tls)
    }
}

/// Returns the address of `primary` with the credentials that `settings` have for it.
///
/// # Errors
/// The TLS file that cannot be used.
pub fn endpoint(settings: &Settings, primary: &RedisPrimary, tls: &LinkTls) -> Result<Endpoint, String> {
    let client_identity =
        settings.tls_client_cert_file.as_deref().zip(settings.tls_client_key_file.as_deref());
    let identity =
        client_identity.or(settings.tls_cert_file.as_deref().zip(settings.tls_key_file.as_deref()));
    let tls = settings.tls_replication.then(|| tls.read(settings.tls_ca_cert_file.as_deref(), identity));
    Ok(Endpoint {
        addr: primary.addr(),
        // As in Redis, a user without a password is not used.
        user: settings.primary_user.clone().filter(|_| settings.primary_password.is_some()),
        password: settings.primary_password.as_ref().map(super::Password::expose),
        tls: tls.transpose()?,
    })
}

/// Returns the message for a source that is a Predis.
pub fn use_join_instead(primary: &RedisPrimary) -> String {
    let addr = primary.addr();
    format!(
        "{addr} is a Predis, and REPLICAOF follows only Redis and Valkey. To add a replica that can take over, start a node \
         with --join {addr}"
    )
}

/// Checks that `primary` is not a Predis. A server that cannot be reached at once passes, because it may be started later.
///
/// # Errors
/// The message that recommends `--join`.
pub fn ensure_is_redis<'a>(
    connector: &'a dyn Connector,
    settings: &'a Settings,
    primary: &'a RedisPrimary,
) -> Pending<'a, Result<(), String>> {
    Box::pin(async move {
        const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(1);
        let is_predis = async {
            let endpoint = endpoint(settings, primary, &LinkTls::default()).ok()?;
            Link::connect(connector, &endpoint).await.ok()?.is_predis().await.ok()
        };
        match tokio::time::timeout(TIMEOUT, is_predis).await {
            Ok(Some(true)) => Err(use_join_instead(primary)),
            _ => Ok(()),
        }
    })
}

/// How far the link to the Redis has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LinkPhase {
    /// There is no connection.
    #[default]
    Down,
    /// A snapshot is being received or loaded.
    Syncing,
    /// Commands are being applied.
    Up,
}

/// The state of the link, on the node that has it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkStatus {
    /// How far it has come.
    pub phase: LinkPhase,
    /// The Redis's replication ID. `None` if the link has never been up.
    pub id: Option<String>,
    /// The Redis's offset up to which its commands have been applied.
    pub offset: u64,
    /// When the last command arrived, in microseconds of the monotonic clock. `None` if the link has never been up.
    pub active_us: Option<u64>,
    /// Why the last attempt has ended. It is cleared when the link is up.
    pub error: Option<String>,
}
