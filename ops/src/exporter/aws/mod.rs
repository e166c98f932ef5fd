//! AWS credentials: where they come from, when they are renewed, and how they sign a request.
//!
//! ```text
//! ops.toml, environment --> source --> profile: keys in files
//!                              '-----> temporary: STS, a container's agent or the instance metadata service --> Provider's cache --> sigv4
//! ```

mod container;
mod profile;
pub(super) mod sigv4;
mod source;
mod temporary;
#[cfg(test)]
mod tests;

pub(super) use source::Environment;

use super::error::ExportError;
use crate::{config::CloudWatchConfig, series::UnixSeconds};
use predis_types::lock;
use source::Source;
use std::{path::Path, sync::Mutex};

/// Temporary credentials are renewed this long before they expire. EC2 has new ones ready by then.
const RENEWAL_MARGIN_S: f64 = 300.0;

#[derive(Clone)]
pub(super) struct AwsCredentials {
    pub(super) access_key_id: String,
    pub(super) secret_access_key: String,
    /// Only temporary credentials have one.
    pub(super) session_token: Option<String>,
}

/// Returns the URL of a service's endpoint in a region.
pub(super) fn regional_url(service: &str, region: &str) -> String {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    format!("https://{service}.{region}.{domain}")
}

/// Supplies the credentials of one destination to all of its APIs.
pub(super) struct Provider {
    source: Source,
    cached: Mutex<Option<Cached>>,
    /// Held during a renewal, so that the APIs share one request.
    renewal: tokio::sync::Mutex<()>,
}

struct Cached {
    credentials: AwsCredentials,
    expires_at: UnixSeconds,
    renew_at: UnixSeconds,
}

impl Provider {
    /// Chooses the source, and checks that its files can be read. It makes no request.
    pub(super) fn new(
        config: &CloudWatchConfig,
        environment: &Environment,
        ca_file: Option<&Path>,
    ) -> Result<Provider, ExportError> {
        let source = Source::choose(config, environment, ca_file)?;
        match &source {
            Source::Keys(keys) => drop(keys.read()?),
            Source::Temporary(issuer) => issuer.check()?,
        }
        Ok(Provider { source, cached: Mutex::default(), renewal: tokio::sync::Mutex::default() })
    }

    /// Fetches temporary credentials if there are none yet, or if they expire soon.
    ///
    /// # Errors
    /// Fails only if there are no credentials that are still valid.
    pub(super) async fn renew_if_due(&self, now: UnixSeconds) -> Result<(), ExportError> {
        let Source::Temporary(issuer) = &self.source else { return Ok(()) };
        let _renewing = self.renewal.lock().await;
        if lock(&self.cached).as_ref().is_some_and(|cached| now < cached.renew_at) {
            return Ok(());
        }
        let issued = issuer.issue(now).await;
        let mut cached = lock(&self.cached);
        match (issued, cached.as_mut().filter(|cached| now < cached.expires_at)) {
            (Ok(issued), _) => {
                let renew_at = renewal_time(issued.expires_at, now);
                *cached =
                    Some(Cached { credentials: issued.credentials, expires_at: issued.expires_at, renew_at });
            }
            (Err(error), Some(valid)) => {
                tracing::warn!(
                    "export: {error}; the present ones are used for up to {:.0} s",
                    valid.expires_at - now
                );
                valid.renew_at = renewal_time(valid.expires_at, now);
            }
            (Err(error), None) => return Err(error),
        }
        Ok(())
    }

    /// Returns the credentials for a request. Call [`Provider::renew_if_due`] first.
    pub(super) fn current(&self) -> Result<AwsCredentials, ExportError> {
        match &self.source {
            Source::Keys(keys) => keys.read(),
            Source::Temporary(_) => lock(&self.cached)
                .as_ref()
                .map(|cached| cached.credentials.clone())
                .ok_or_else(|| ExportError::Settings("no AWS credentials have been fetched yet".to_owned())),
        }
    }
}

/// Close to the expiry, half of the remaining time is waited out, so that a failing service is not asked for every request.
fn renewal_time(expires_at: UnixSeconds, now: UnixSeconds) -> UnixSeconds {
    expires_at - RENEWAL_MARGIN_S.min((expires_at - now) / 2.0)
}
