//! Tests of the sources of AWS credentials. Every endpoint is a mock on loopback, and no test reads the real environment.

use super::*;
use crate::{
    config::{Config, Destination},
    exporter::fixtures::{AT, MockServer, file_with},
};
use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering::SeqCst},
};

const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "env-id"), ("AWS_SECRET_ACCESS_KEY", "env-secret")];
const ROLE_ARN: &str = "arn:aws:iam::1:role/ops";
const ROLE_FORM: &str =
    "Version=2011-06-15&RoleArn=arn%3Aaws%3Aiam%3A%3A1%3Arole%2Fops&RoleSessionName=predis-ops";

fn open(settings: &str, variables: &[(&str, &str)]) -> Result<Provider, ExportError> {
    let config =
        Config::parse(&format!("[[export]]\nto = 'cloudwatch'\nregion = 'eu-west-1'\n{settings}")).unwrap();
    let [Destination::CloudWatch(config)] = &config.destinations[..] else { panic!("not CloudWatch") };
    let variables = variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned()));
    Provider::new(config, &Environment(variables.collect()), None)
}

fn error_of(settings: &str, variables: &[(&str, &str)]) -> String {
    open(settings, variables).err().expect("the settings are invalid").to_string()
}

/// Returns the parts of the current credentials, separated by spaces.
fn current(provider: &Provider) -> String {
    let AwsCredentials { access_key_id, secret_access_key, session_token } = provider.current().unwrap();
    format!("{access_key_id} {secret_access_key} {}", session_token.as_deref().unwrap_or("-"))
}

fn profile(header: &str, id: &str) -> String {
    format!("{header}\nAWS_ACCESS_KEY_ID={id}\naws_secret_access_key = key\n")
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Starts an STS whose credentials `id-N` expire N hours after [`AT`]. It fails while N is 0.
async fn start_sts(number: Arc<AtomicU32>) -> MockServer {
    MockServer::start(move |request| match number.load(SeqCst) {
        0 => (
            400,
            format!("<Error><Code>InvalidIdentityToken</Code><Message>{}</Message></Error>", {
                request.body.rsplit('=').next().unwrap()
            }),
        ),
        number => {
            let expiration = crate::utc(AT + 3600.0 * f64::from(number), "%FT%TZ");
            let fields = format!(
                "<AccessKeyId>id-{number}</AccessKeyId><SecretAccessKey>key</SecretAccessKey>\
                 <SessionToken>a/b+c==</SessionToken><Expiration>{expiration}</Expiration>"
            );
            (200, format!("<Response xmlns='sts'><Credentials>{fields}</Credentials></Response>"))
        }
    })
    .await
}

#[test]
fn a_credentials_file_has_one_profile_or_a_named_one() {
    let from = |contents: &str, more: &str| {
        let file = file_with(contents);
        let provider = open(&format!("credentials_file = {file:?}\n{more}"), &KEYS);
        provider.map(|provider| current(&provider)).unwrap_or_else(|error| error.to_string())
    };
    assert_eq!(from(&profile("", "id"), ""), "id key -");
    assert_eq!(from(&(profile("[prod]", "id") + "aws_session_token = a/b=="), ""), "id key a/b==");

    let two =
        profile("[default]", "first") + &profile("[ prod ] # Live", "second") + "; aws_session_token = old";
    assert_eq!(from(&two, "profile = 'prod'"), "second key -");
    assert!(from(&two, "").ends_with(": there are several profiles: choose one with `profile`"));
    assert!(from(&two, "profile = 'test'").ends_with(": there is no profile test"));
    assert!(from("aws_access_key_id = id", "").ends_with(": the profile has no aws_secret_access_key"));
    assert!(from("sso_session = work", "").ends_with(": a profile with sso_session is not supported"));
    assert!(from("role_arn = x", "sts_url = 'http://localhost'").ends_with("or web_identity_token_file"));
}

#[test]
fn without_settings_the_environment_comes_before_the_shared_files() {
    let home = tempfile::tempdir().unwrap();
    std::fs::create_dir(home.path().join(".aws")).unwrap();
    let credentials = home.path().join(".aws/credentials");
    std::fs::write(&credentials, profile("[default]", "default-id") + &profile("[prod]", "prod-id")).unwrap();
    let config = profile("[profile prod]", "overridden") + &profile("[profile test]", "test-id");
    std::fs::write(home.path().join(".aws/config"), config).unwrap();
    let home = ("HOME", text(home.path()));

    let with = |settings, variables: &[(&str, &str)]| current(&open(settings, variables).unwrap());
    assert_eq!(with("", &[home, KEYS[0], KEYS[1], ("AWS_SESSION_TOKEN", "t")]), "env-id env-secret t");
    assert_eq!(with("", &[home, ("AWS_ACCESS_KEY_ID", "")]), "default-id key -");
    assert_eq!(with("", &[home, ("AWS_PROFILE", "prod")]), "prod-id key -");
    assert_eq!(with("", &[("AWS_SHARED_CREDENTIALS_FILE", text(&credentials))]), "default-id key -");
    assert_eq!(with("profile = 'test'", &[home, KEYS[0], KEYS[1], ("AWS_PROFILE", "prod")]), "test-id key -");

    let provider = open("", &[home]).unwrap();
    std::fs::write(&credentials, profile("[default]", "rotated")).unwrap();
    assert_eq!(current(&provider), "rotated key -");
}

#[test]
fn missing_and_contradictory_settings_are_named() {
    let instance_role = "credentials = 'instance-role'\nmetadata_url = 'http://localhost'";
    let identity = [("AWS_ROLE_ARN", ROLE_ARN), ("AWS_WEB_IDENTITY_TOKEN_FILE", "no.token")];
    for (error, cause) in [
        (error_of("", &[]), "no AWS credentials were found"),
        (
            error_of("", &[("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://localhost")]),
            "no AWS credentials were found",
        ),
        (error_of("", &KEYS[..1]), "AWS_SECRET_ACCESS_KEY is not set"),
        (error_of("credentials = 'web-identity'", &KEYS), "AWS_ROLE_ARN is not set"),
        (error_of("sts_url = 'http://localhost'", &identity), "no.token: "),
        (error_of("sts_url = 'http://sts.example'", &identity), "STS: the URL must use https"),
        (error_of("profile = 'prod'", &[]), "there is no profile prod"),
        (error_of("credentials = 'environment'\nprofile = 'prod'", &KEYS), "need credentials = \"profile\""),
        (error_of("metadata_url = 'http://localhost'", &KEYS), "needs credentials = \"instance-role\""),
        (error_of(instance_role, &[("AWS_EC2_METADATA_DISABLED", "TRUE")]), "AWS_EC2_METADATA_DISABLED"),
    ] {
        assert!(error.contains(cause), "{error}");
    }
}

#[tokio::test]
async fn a_web_identity_is_renewed_before_it_expires_and_outlasts_a_failure_of_sts() {
    let number = Arc::new(AtomicU32::new(1));
    let sts = start_sts(number.clone()).await;
    let token = file_with("first.jwt\n");
    let variables = [
        ("AWS_ROLE_ARN", ROLE_ARN),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", text(&token)),
        ("AWS_ENDPOINT_URL_STS", &*sts.url),
    ];
    let provider = open("", &variables).unwrap();
    assert!(sts.requests().is_empty());

    let (first, second) = tokio::join!(provider.renew_if_due(AT), provider.renew_if_due(AT));
    first.and(second).unwrap();
    provider.renew_if_due(AT + 3290.0).await.unwrap();
    assert_eq!((&*current(&provider), sts.requests().len()), ("id-1 key a/b+c==", 1));

    number.store(2, SeqCst);
    std::fs::write(&token, "second.jwt").unwrap();
    provider.renew_if_due(AT + 3300.0).await.unwrap();
    assert_eq!(current(&provider), "id-2 key a/b+c==");
    let request = &sts.requests()[1];
    assert_eq!(
        request.body,
        format!("Action=AssumeRoleWithWebIdentity&{ROLE_FORM}&WebIdentityToken=second.jwt")
    );
    assert_eq!(request.header("authorization"), None);

    number.store(0, SeqCst);
    provider.renew_if_due(AT + 7000.0).await.unwrap();
    provider.renew_if_due(AT + 7090.0).await.unwrap();
    assert_eq!((&*current(&provider), sts.requests().len()), ("id-2 key a/b+c==", 3));
    let error = provider.renew_if_due(AT + 7200.0).await.unwrap_err().to_string();
    assert_eq!(error, "cannot get AWS credentials from STS: status 400: InvalidIdentityToken: [redacted]");
}

#[tokio::test]
async fn a_profile_assumes_its_role_with_the_keys_of_its_source_profile() {
    let sts = start_sts(Arc::new(AtomicU32::new(1))).await;
    let role = format!("[profile ops]\nrole_arn = {ROLE_ARN}\nsource_profile = base\nexternal_id = acme\n");
    let file = file_with(&(role + &profile("[profile base]", "base-id")));
    let provider =
        open(&format!("profile = 'ops'\nsts_url = '{}'", sts.url), &[("AWS_CONFIG_FILE", text(&file))])
            .unwrap();
    provider.renew_if_due(AT).await.unwrap();
    assert_eq!(current(&provider), "id-1 key a/b+c==");
    let request = &sts.requests()[0];
    assert_eq!(request.body, format!("Action=AssumeRole&{ROLE_FORM}&ExternalId=acme"));
    assert!(
        request.header("authorization").unwrap().contains("=base-id/20231114/eu-west-1/sts/aws4_request,")
    );
}

/// Starts a metadata service that replies with `roles` and `credentials`, and only to requests with its token.
async fn start_metadata(roles: (u16, &'static str), credentials: &'static str) -> (MockServer, Provider) {
    let server = MockServer::start(move |request| {
        let has_token = request.header("x-aws-ec2-metadata-token") == Some("session");
        let (status, body) = match &*request.line {
            "PUT /latest/api/token" if request.header("x-aws-ec2-metadata-token-ttl-seconds").is_some() => {
                (200, "session")
            }
            "GET /latest/meta-data/iam/security-credentials/" if has_token => roles,
            "GET /latest/meta-data/iam/security-credentials/ops" if has_token => (200, credentials),
            _ => (401, ""),
        };
        (status, body.to_owned())
    })
    .await;
    let provider =
        open(&format!("credentials = 'instance-role'\nmetadata_url = '{}'", server.url), &KEYS).unwrap();
    (server, provider)
}

#[tokio::test]
async fn an_instance_role_is_read_with_a_session_token() {
    let json = r#"{"Code": "Success", "AccessKeyId": "id", "SecretAccessKey": "key", "Token": "t",
                   "Expiration": "2023-11-14T23:13:20Z"}"#;
    let (server, provider) = start_metadata((200, "ops\n"), json).await;
    for now in [AT, AT + 3000.0] {
        provider.renew_if_due(now).await.unwrap();
    }
    assert_eq!((&*current(&provider), server.requests().len()), ("id key t", 3));

    for (roles, cause) in [
        ((404, ""), "the instance has no IAM role"),
        ((200, "ops"), "the reply is not in the expected format"),
    ] {
        let (_server, provider) = start_metadata(roles, r#""secret""#).await;
        let error = provider.renew_if_due(AT).await.unwrap_err().to_string();
        assert_eq!(error, format!("cannot get AWS credentials from the instance metadata service: {cause}"));
    }
}

#[tokio::test]
async fn a_pod_identity_is_fetched_with_the_current_token() {
    let agent = MockServer::start(|request| match (&*request.line, request.header("authorization")) {
        ("GET /v1/credentials", Some("revoked.jwt")) => {
            (400, r#"{"message": "revoked.jwt is invalid"}"#.to_owned())
        }
        ("GET /v1/credentials", Some(token)) => {
            let keys = format!(r#""AccessKeyId": "id", "SecretAccessKey": "key", "Token": "for-{token}""#);
            (200, format!(r#"{{{keys}, "AccountId": "1", "Expiration": "2023-11-14T23:13:20Z"}}"#))
        }
        _ => (404, String::new()),
    })
    .await;
    let url = format!("{}/v1/credentials", agent.url.trim_end_matches('/'));
    let url = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*url);
    let token = file_with("first.jwt\n");
    let provider = open("", &[url, ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", text(&token))]).unwrap();
    provider.renew_if_due(AT).await.unwrap();
    assert_eq!(current(&provider), "id key for-first.jwt");

    std::fs::write(&token, "second.jwt").unwrap();
    provider.renew_if_due(AT + 3300.0).await.unwrap();
    assert_eq!((&*current(&provider), agent.requests().len()), ("id key for-second.jwt", 2));

    let variables = [url, ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "revoked.jwt"), KEYS[0], KEYS[1]];
    assert_eq!(current(&open("", &variables).unwrap()), "env-id env-secret -");
    let error = open("credentials = 'container'", &variables).unwrap().renew_if_due(AT).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "cannot get AWS credentials from the container's agent: status 400: [redacted] is invalid"
    );
}

/// Choosing a source makes no request.
#[test]
fn a_containers_token_goes_without_tls_only_to_an_agent() {
    let full_uri = |url| ("AWS_CONTAINER_CREDENTIALS_FULL_URI", url);
    for url in ["http://169.254.170.23/v1/credentials", "http://[fd00:ec2::23]/v1/credentials"] {
        assert!(open("", &[full_uri(url)]).is_ok(), "{url}");
    }
    assert!(open("", &[("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/v2/credentials/1")]).is_ok());
    let no_token = [full_uri("http://localhost"), ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "no.token")];
    for (error, cause) in [
        (error_of("", &[full_uri("http://agent.example/")]), "agent: the URL must use https"),
        (error_of("", &no_token), "no.token: "),
        (error_of("credentials = 'container'", &[]), "AWS_CONTAINER_CREDENTIALS_FULL_URI is not set"),
    ] {
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn chinas_regions_have_their_own_domain() {
    assert_eq!(regional_url("sts", "eu-west-1"), "https://sts.eu-west-1.amazonaws.com");
    assert_eq!(regional_url("monitoring", "cn-north-1"), "https://monitoring.cn-north-1.amazonaws.com.cn");
}
