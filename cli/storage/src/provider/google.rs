//! Google Cloud Storage.

use super::{Environment, is_plain_http, retries};
use crate::{error::invalid, location::BucketUrl};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey as Key};
use std::{io, path::Path};

/// The file that `gcloud auth application-default login` writes, below the home directory.
const LOGIN_FILE: &str = ".config/gcloud/application_default_credentials.json";

pub(super) fn builder(url: &BucketUrl, environment: &Environment) -> io::Result<GoogleCloudStorageBuilder> {
    // Batches need the JSON API, which many emulators and compatible stores lack.
    let mut builder = GoogleCloudStorageBuilder::new().with_retry(retries()).with_disable_bulk_delete(true);
    for (key, value) in environment.settings("GOOGLE_")? {
        builder = builder.with_config(key, value);
    }
    let emulator = environment.get("STORAGE_EMULATOR_HOST");
    if let Some(host) = emulator {
        let scheme = if host.contains("://") { "" } else { "http://" };
        let endpoint = format!("{scheme}{}", host.trim_end_matches('/'));
        // A fixed token keeps the client from looking for credentials.
        builder = builder.with_config(Key::BaseUrl, endpoint).with_config(Key::BearerToken, "emulator");
    }
    if let Some(endpoint) = builder.get_config_value(&Key::BaseUrl) {
        is_plain_http(
            if emulator.is_some() { "STORAGE_EMULATOR_HOST" } else { "GOOGLE_BASE_URL" },
            &endpoint,
        )?;
    }
    let sources = [Key::ServiceAccount, Key::ServiceAccountKey, Key::ApplicationCredentials];
    let has_source = emulator.or(environment.get("GOOGLE_BEARER_TOKEN")).is_some()
        || sources.iter().any(|key| builder.get_config_value(key).is_some())
        || environment.get("HOME").is_some_and(|home| Path::new(home).join(LOGIN_FILE).exists());
    if !has_source && environment.is_true("NO_GCE_CHECK") {
        return Err(invalid(
            "no Google credentials were found, and NO_GCE_CHECK forbids the metadata server: set \
             GOOGLE_APPLICATION_CREDENTIALS",
        ));
    }
    Ok(builder.with_bucket_name(&url.bucket))
}
