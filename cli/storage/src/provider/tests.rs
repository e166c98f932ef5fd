//! These tests only configure clients, which makes no request.

use super::*;
use crate::location::Location;
use object_store::azure::AzureConfigKey;

fn setup(url: &str, variables: &[(&str, &str)]) -> (BucketUrl, Environment) {
    let Ok(Location::Remote(url)) = Location::parse(url.as_ref()) else { panic!("{url}") };
    (url, Environment::new(variables.iter().map(|(name, value)| (name.to_string(), value.to_string()))))
}

fn error(url: &str, variables: &[(&str, &str)]) -> String {
    let (url, environment) = setup(url, variables);
    connect(&url, &environment).expect_err("the settings were accepted").to_string()
}

#[test]
fn a_metadata_service_is_not_used_if_it_is_forbidden_or_another_source_was_meant() {
    for (url, variable, value, reason) in [
        ("s3://b", "AWS_EC2_METADATA_DISABLED", "True", "forbids an instance role"),
        ("s3://b", "AWS_PROFILE", "work", "export-credentials"),
        ("s3://b", "AWS_WEB_IDENTITY_TOKEN_FILE", "/token", "needs AWS_ROLE_ARN"),
        ("s3://b", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://127.0.0.1:1", "needs AWS_CONTAINER_AUTH"),
        ("s3://b", "AWS_ACCESS_KEY_ID", "id", "SecretAccessKey"),
        ("gs://b", "NO_GCE_CHECK", "true", "forbids the metadata server"),
        ("az://b", "AZURE_STORAGE_CONNECTION_STRING", "AccountName=acme", "neither AccountKey"),
    ] {
        let error = error(url, &[(variable, value), ("AWS_SECRET_ACCESS_KEY", " ")]);
        assert!(error.contains(reason), "{variable}: {error}");
    }
}

#[test]
fn an_invalid_variable_is_named_without_its_value() {
    for (url, variable, value) in [
        ("s3://b", "AWS_ENDPOINT_URL", "secret:9000"),
        ("s3://b", "AWS_ENDPOINT_URL", "https://user:secret@host"),
        ("s3://b", "AWS_REGION", "secret region"),
        ("s3://b", "AWS_SESSION_TOKEN", "secret\nmore"),
        ("s3://b", "AWS_CA_BUNDLE", "/dev/null"),
        ("gs://b", "STORAGE_EMULATOR_HOST", "ftp://secret"),
        ("az://b", "AZURE_STORAGE_ACCOUNT", "secret account"),
    ] {
        let error = error(url, &[(variable, value)]);
        assert!(error.contains(variable) && !error.contains("secret"), "{error}");
    }
    let error = error("gs://b", &[("GOOGLE_SERVICE_ACCOUNT_KEY", "\"secret\"")]);
    assert!(error.contains("settings are invalid") && !error.contains("secret"), "{error}");
}

#[test]
fn a_connection_string_gives_the_account_and_its_endpoint() {
    for (text, endpoint) in [
        ("AccountName=acme;AccountKey=a2V5==;EndpointSuffix=core.example", "https://acme.blob.core.example"),
        (
            "BlobEndpoint=https://acme.blob.example/;SharedAccessSignature=sv=1&sig=2",
            "https://acme.blob.example/",
        ),
    ] {
        let (url, environment) = setup("az://box", &[("AZURE_STORAGE_CONNECTION_STRING", text)]);
        let builder = azure::builder(&url, &environment).unwrap();
        assert_eq!(builder.get_config_value(&AzureConfigKey::AccountName).unwrap(), "acme");
        assert_eq!(builder.get_config_value(&AzureConfigKey::Endpoint).unwrap(), endpoint);
    }
}
