//! The agent that hands a container the credentials of its role: EKS Pod Identity, or the task role of ECS.

use super::Environment;
use crate::exporter::{
    api::Header,
    credentials::read_secret,
    error::ExportError,
    transport::{Http, parse_url},
};
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    path::{Path, PathBuf},
};

const RELATIVE_URI: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const FULL_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";

const ECS_AGENT: IpAddr = IpAddr::V4(Ipv4Addr::new(169, 254, 170, 2));

/// The addresses of the agents on a machine. Apart from loopback, only they get the token without TLS.
const AGENTS: [IpAddr; 3] = [
    ECS_AGENT,
    IpAddr::V4(Ipv4Addr::new(169, 254, 170, 23)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23)),
];

pub(super) struct Agent {
    pub(super) http: Http,
    pub(super) path: String,
    token: Option<Token>,
}

enum Token {
    /// The file is read for every renewal, because Kubernetes rotates it.
    File(PathBuf),
    Fixed(String),
}

impl Agent {
    /// Returns true if the platform has given this process an agent.
    pub(super) fn is_announced(environment: &Environment) -> bool {
        environment.get(RELATIVE_URI).or(environment.get(FULL_URI)).is_some()
    }

    pub(super) fn new(environment: &Environment, ca_file: Option<&Path>) -> Result<Agent, ExportError> {
        let text = match environment.get(RELATIVE_URI) {
            Some(path) => format!("http://{ECS_AGENT}/{}", path.trim_start_matches('/')),
            None => environment.require(FULL_URI)?,
        };
        let url = parse_url(&text)?;
        let address = url.host_str().and_then(|host| host.trim_matches(['[', ']']).parse().ok());
        let http = if url.scheme() == "http" && address.is_some_and(|address| AGENTS.contains(&address)) {
            Http::link_local(&text)?
        } else {
            Http::new(&text, true, ca_file)?
        };
        let file =
            environment.get("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE").map(|path| Token::File(path.into()));
        let fixed =
            environment.get("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(|token| Token::Fixed(token.into()));
        Ok(Agent { http, path: url.path().to_owned(), token: file.or(fixed) })
    }

    /// Returns the header that proves the container's identity. The agent of ECS needs none.
    pub(super) fn authorization(&self) -> Result<Option<Header>, ExportError> {
        let token = match &self.token {
            Some(Token::File(path)) => read_secret(path)?,
            Some(Token::Fixed(token)) => token.clone(),
            None => return Ok(None),
        };
        Ok(Some(Header::new("authorization", &token)))
    }
}
