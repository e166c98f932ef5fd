//! Azure Blob Storage.

use super::{Environment, is_plain_http, retries};
use crate::{error::invalid, location::BucketUrl};
use object_store::azure::{AzureConfigKey as Key, MicrosoftAzureBuilder};
use std::{collections::BTreeMap, io};

pub(super) fn builder(url: &BucketUrl, environment: &Environment) -> io::Result<MicrosoftAzureBuilder> {
    let mut builder = MicrosoftAzureBuilder::new().with_retry(retries());
    if let Some(text) = environment.get("AZURE_STORAGE_CONNECTION_STRING") {
        builder = with_connection_string(builder, text)?;
    }
    // These are the names that the `az` command and App Service use.
    let aliases = [
        ("AZURE_STORAGE_ACCOUNT", Key::AccountName),
        ("AZURE_STORAGE_KEY", Key::AccessKey),
        ("IDENTITY_ENDPOINT", Key::MsiEndpoint),
    ];
    let aliased = aliases.into_iter().filter_map(|(name, key)| Some((key, environment.get(name)?)));
    for (key, value) in aliased.chain(environment.settings("AZURE_")?) {
        builder = builder.with_config(key, value);
    }
    if let Some(endpoint) = builder.get_config_value(&Key::Endpoint)
        && is_plain_http("AZURE_STORAGE_ENDPOINT", &endpoint)?
    {
        builder = builder.with_allow_http(true);
    }
    let is_emulated = builder.get_config_value(&Key::UseEmulator).is_some_and(|value| value == "true");
    let is_account = |name: String| name.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let has_account = builder.get_config_value(&Key::AccountName).is_some_and(is_account);
    if !has_account && !is_emulated && !url.bucket.contains('@') {
        return Err(invalid("AZURE_STORAGE_ACCOUNT must be the name of the storage account"));
    }
    Ok(builder.with_url(format!("az://{}", url.bucket)))
}

/// Applies text such as `AccountName=acme;AccountKey=...;EndpointSuffix=core.windows.net`.
fn with_connection_string(
    mut builder: MicrosoftAzureBuilder,
    text: &str,
) -> io::Result<MicrosoftAzureBuilder> {
    let fields: BTreeMap<&str, &str> =
        text.split(';').filter_map(|field| field.trim().split_once('=')).collect();
    let keys = [
        ("AccountName", Key::AccountName),
        ("AccountKey", Key::AccessKey),
        ("SharedAccessSignature", Key::SasKey),
        ("UseDevelopmentStorage", Key::UseEmulator),
    ];
    if !keys[1..].iter().any(|(name, _)| fields.contains_key(name)) {
        return Err(invalid(
            "AZURE_STORAGE_CONNECTION_STRING has neither AccountKey nor SharedAccessSignature",
        ));
    }
    if let Some((account, suffix)) = fields.get("AccountName").zip(fields.get("EndpointSuffix")) {
        builder = builder.with_endpoint(format!("https://{account}.blob.{suffix}"));
    }
    if let Some(endpoint) = fields.get("BlobEndpoint") {
        builder = builder.with_endpoint((*endpoint).to_owned());
        // A string with a signature has the account's name only in its endpoint.
        if let Some((account, _)) = endpoint.strip_prefix("https://").and_then(|host| host.split_once('.')) {
            builder = builder.with_account(account);
        }
    }
    for (name, key) in keys {
        if let Some(value) = fields.get(name) {
            builder = builder.with_config(key, *value);
        }
    }
    Ok(builder)
}
