//! Amazon S3, and servers that are compatible with it.

use super::{Environment, is_plain_http, retries};
use crate::{error::invalid, location::BucketUrl};
use object_store::{
    Certificate, ClientConfigKey, ClientOptions,
    aws::{AmazonS3Builder, AmazonS3ConfigKey as Key},
};
use std::io;

pub(super) fn builder(url: &BucketUrl, environment: &Environment) -> io::Result<AmazonS3Builder> {
    let mut builder = AmazonS3Builder::new().with_client_options(trust(environment)?).with_retry(retries());
    for (key, value) in environment.settings("AWS_")? {
        builder = builder.with_config(key, value);
    }
    if let Some(endpoint) = environment.get("AWS_EC2_METADATA_SERVICE_ENDPOINT") {
        is_plain_http("AWS_EC2_METADATA_SERVICE_ENDPOINT", endpoint)?;
        builder = builder.with_metadata_endpoint(endpoint.trim_end_matches('/'));
    }
    let endpoint = builder.get_config_value(&Key::S3Endpoint).or(builder.get_config_value(&Key::Endpoint));
    if let Some(endpoint) = endpoint
        && is_plain_http("AWS_ENDPOINT_URL", &endpoint)?
    {
        builder = builder.with_config(Key::Client(ClientConfigKey::AllowHttp), "true");
    }
    let region = builder.get_config_value(&Key::Region).unwrap_or_default();
    if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
        return Err(invalid("AWS_REGION must be a region's name, such as eu-west-1"));
    }
    check_credentials(&builder, environment)?;
    Ok(builder.with_bucket_name(&url.bucket))
}

/// Adds the CA certificates of `AWS_CA_BUNDLE` to those of the system.
fn trust(environment: &Environment) -> io::Result<ClientOptions> {
    let Some(path) = environment.get("AWS_CA_BUNDLE") else { return Ok(ClientOptions::new()) };
    let pem = std::fs::read(path)
        .map_err(|error| invalid(format!("AWS_CA_BUNDLE: cannot read {path}: {error}")))?;
    let certificates = Certificate::from_pem_bundle(&pem).ok().filter(|found| !found.is_empty());
    let certificates =
        certificates.ok_or_else(|| invalid(format!("AWS_CA_BUNDLE: {path} has no valid certificate")))?;
    Ok(certificates.into_iter().fold(ClientOptions::new(), ClientOptions::with_root_certificate))
}

/// The client falls back to the instance's role whatever else was meant, so that case is rejected here.
fn check_credentials(builder: &AmazonS3Builder, environment: &Environment) -> io::Result<()> {
    let has = |key: Key| builder.get_config_value(&key).is_some();
    let has_source = has(Key::AccessKeyId)
        || has(Key::SecretAccessKey)
        || has(Key::WebIdentityTokenFile) && has(Key::RoleArn)
        || has(Key::ContainerCredentialsRelativeUri)
        || has(Key::ContainerCredentialsFullUri) && has(Key::ContainerAuthorizationTokenFile);
    let reason = if has_source || environment.is_true("AWS_SKIP_SIGNATURE") {
        return Ok(());
    } else if has(Key::WebIdentityTokenFile) {
        "AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN"
    } else if has(Key::ContainerCredentialsFullUri) {
        "AWS_CONTAINER_CREDENTIALS_FULL_URI needs AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"
    } else if environment.get("AWS_PROFILE").is_some() {
        "AWS_PROFILE is not supported: set the variables that `aws configure export-credentials --format env` prints"
    } else if environment.is_true("AWS_EC2_METADATA_DISABLED") {
        "no AWS credentials were found, and AWS_EC2_METADATA_DISABLED forbids an instance role: set AWS_ACCESS_KEY_ID and \
         AWS_SECRET_ACCESS_KEY"
    } else {
        return Ok(());
    };
    Err(invalid(reason))
}
