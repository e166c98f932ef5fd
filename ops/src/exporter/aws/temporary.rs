//! Fetches temporary credentials from the Security Token Service (STS), a container's agent, or EC2's instance metadata service.

use super::{
    AwsCredentials,
    container::Agent,
    profile::Profile,
    sigv4::{Target, signed_headers},
};
use crate::{
    exporter::{
        api::{Header, join_url},
        credentials::read_secret,
        error::ExportError,
        reason::{Secrets, xml_text},
        transport::{Http, Request, Response, Transport, host_header, parse_url},
    },
    series::UnixSeconds,
};
use reqwest::Method;
use serde::Deserialize;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::time::timeout;

const ISSUE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) const CONTAINER_AGENT: &str = "the container's agent";

const METADATA_TOKEN_PATH: &str = "/latest/api/token";
const METADATA_ROLES_PATH: &str = "/latest/meta-data/iam/security-credentials/";

/// Each renewal gets its own token from the metadata service, so the token need not last long.
const METADATA_TOKEN_TTL_S: &str = "60";

pub(super) struct Issued {
    pub(super) credentials: AwsCredentials,
    pub(super) expires_at: UnixSeconds,
}

pub(super) struct Role {
    pub(super) arn: String,
    pub(super) session_name: String,
}

/// A way to get temporary credentials.
pub(super) enum Issuer {
    /// The token is read for every renewal, because Kubernetes rotates it.
    WebIdentity {
        sts: Sts,
        role: Role,
        token_file: PathBuf,
    },
    AssumedRole {
        sts: Sts,
        role: Role,
        caller: Profile,
        external_id: Option<String>,
    },
    Container(Agent),
    InstanceRole {
        metadata: Http,
    },
}

impl Issuer {
    /// Checks that the files which a renewal needs can be read.
    pub(super) fn check(&self) -> Result<(), ExportError> {
        match self {
            Issuer::WebIdentity { token_file, .. } => read_secret(token_file).map(drop),
            Issuer::AssumedRole { caller, .. } => caller.keys().map(drop),
            Issuer::Container(agent) => agent.authorization().map(drop),
            Issuer::InstanceRole { .. } => Ok(()),
        }
    }

    pub(super) async fn issue(&self, now: UnixSeconds) -> Result<Issued, ExportError> {
        let service = match self {
            Issuer::WebIdentity { .. } | Issuer::AssumedRole { .. } => "STS",
            Issuer::Container(_) => CONTAINER_AGENT,
            Issuer::InstanceRole { .. } => "the instance metadata service",
        };
        let issued = timeout(ISSUE_TIMEOUT, self.request(now)).await.unwrap_or(Err(ExportError::Timeout));
        issued.map_err(|cause| ExportError::AwsService { service, cause: Box::new(cause) })
    }

    async fn request(&self, now: UnixSeconds) -> Result<Issued, ExportError> {
        match self {
            Issuer::WebIdentity { sts, role, token_file } => {
                let token = read_secret(token_file)?;
                let body = role.form("AssumeRoleWithWebIdentity", "WebIdentityToken", Some(&token));
                let mut secrets = Secrets::default();
                secrets.add(&token);
                // The token is the proof of identity, so this request is not signed.
                sts.call(Request { headers: vec![Header::form_content()], body }, secrets).await
            }
            Issuer::AssumedRole { sts, role, caller, external_id } => {
                let body = role.form("AssumeRole", "ExternalId", external_id.as_deref());
                let target = Target { host: &sts.host, region: &sts.region, service: "sts" };
                let headers = signed_headers(&target, &caller.keys()?, &body, now);
                sts.call(Request { headers, body }, Secrets::default()).await
            }
            Issuer::Container(agent) => parse_role(
                &metadata_text(&agent.http, Method::GET, &agent.path, agent.authorization()?).await?,
            ),
            Issuer::InstanceRole { metadata } => instance_credentials(metadata).await,
        }
    }
}

impl Role {
    /// Returns the body of a request for this role, with one further parameter if it has a value.
    fn form(&self, action: &str, parameter: &str, value: Option<&str>) -> String {
        form_urlencoded::Serializer::new(String::new())
            .extend_pairs([("Action", action), ("Version", "2011-06-15")])
            .extend_pairs([("RoleArn", &self.arn), ("RoleSessionName", &self.session_name)])
            .extend_pairs(value.map(|value| (parameter, value)))
            .finish()
    }
}

/// An endpoint of STS.
pub(super) struct Sts {
    http: Http,
    host: String,
    region: String,
}

impl Sts {
    pub(super) fn new(url: &str, region: &str, ca_file: Option<&Path>) -> Result<Sts, ExportError> {
        let url = join_url(url, "/");
        let http = Http::new(&url, true, ca_file)
            .map_err(|cause| ExportError::AwsService { service: "STS", cause: Box::new(cause) })?;
        Ok(Sts { http, host: host_header(&parse_url(&url)?), region: region.to_owned() })
    }

    async fn call(&self, request: Request, mut secrets: Secrets) -> Result<Issued, ExportError> {
        secrets.add_headers(&request.headers);
        let body = successful_body(self.http.post(request).await?, &secrets)?;
        let document = roxmltree::Document::parse(body.trim()).map_err(|_| ExportError::UnexpectedReply)?;
        let field = |name| xml_text(&document, name).map(str::trim).ok_or(ExportError::UnexpectedReply);
        let credentials = AwsCredentials {
            access_key_id: field("AccessKeyId")?.to_owned(),
            secret_access_key: field("SecretAccessKey")?.to_owned(),
            session_token: Some(field("SessionToken")?.to_owned()),
        };
        Ok(Issued { credentials, expires_at: parse_time(field("Expiration")?)? })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RoleCredentials {
    access_key_id: String,
    secret_access_key: String,
    token: String,
    expiration: String,
}

/// Speaks version 2 of the metadata service, in which every request presents a session token.
async fn instance_credentials(metadata: &Http) -> Result<Issued, ExportError> {
    let ttl = Header::public("x-aws-ec2-metadata-token-ttl-seconds", METADATA_TOKEN_TTL_S);
    let token = metadata_text(metadata, Method::PUT, METADATA_TOKEN_PATH, Some(ttl)).await?;
    let token = Header::new("x-aws-ec2-metadata-token", token.trim());

    let roles = match metadata_text(metadata, Method::GET, METADATA_ROLES_PATH, Some(token.clone())).await {
        Err(ExportError::Status { status: 404, .. }) => String::new(),
        roles => roles?,
    };
    let no_role = || ExportError::Settings("the instance has no IAM role".to_owned());
    let path = format!("{METADATA_ROLES_PATH}{}", roles.split_whitespace().next().ok_or_else(no_role)?);

    parse_role(&metadata_text(metadata, Method::GET, &path, Some(token)).await?)
}

/// Parses the credentials of an instance's or a container's role, which have the same form.
fn parse_role(json: &str) -> Result<Issued, ExportError> {
    // The parser's message could quote the credentials.
    let reply: RoleCredentials = serde_json::from_str(json).map_err(|_| ExportError::UnexpectedReply)?;
    let credentials = AwsCredentials {
        access_key_id: reply.access_key_id,
        secret_access_key: reply.secret_access_key,
        session_token: Some(reply.token),
    };
    Ok(Issued { credentials, expires_at: parse_time(&reply.expiration)? })
}

async fn metadata_text(
    metadata: &Http,
    method: Method,
    path: &str,
    header: Option<Header>,
) -> Result<String, ExportError> {
    let request = Request { headers: Vec::from_iter(header), body: String::new() };
    let mut secrets = Secrets::default();
    secrets.add_headers(&request.headers);
    successful_body(metadata.call(method, path, request).await?, &secrets)
}

fn successful_body(response: Response, secrets: &Secrets) -> Result<String, ExportError> {
    if !response.is_success() {
        return Err(ExportError::Status {
            status: response.status,
            reason: secrets.reason_in(&response.body),
        });
    }
    Ok(response.body)
}

fn parse_time(text: &str) -> Result<UnixSeconds, ExportError> {
    let time = chrono::DateTime::parse_from_rfc3339(text).map_err(|_| ExportError::UnexpectedReply)?;
    Ok(time.timestamp() as f64)
}
