//! A deployment's secrets: drawn once, kept in its folder, renewed when asked.

use crate::{
    error::Error,
    folder::Folder,
    spec::{Spec, Word},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The users that a deployment has, with their roles.
const USERS: [(&str, &str); 4] =
    [("admin", "admin"), ("app", "read_write"), ("reader", "read_only"), ("monitor", "operator")];

/// What a dry run shows in place of a secret.
const MASK: &str = "********";

/// A certificate and its key, as PEM.
#[derive(Clone, Serialize)]
pub struct Pair {
    /// The certificate.
    pub certificate: String,
    /// Its key.
    pub key: String,
}

/// Draws secrets from the operating system.
pub trait Mint {
    /// A token or password.
    fn token(&self) -> Result<String, Error>;
    /// A new authority.
    fn authority(&self) -> Result<Pair, Error>;
    /// A member's certificate for these hosts and loopback.
    fn member(&self, authority: &Pair, hosts: Vec<String>) -> Result<Pair, Error>;
}

/// A user's.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Token {
    pub(crate) role: String,
    pub(crate) token: String,
    /// The one that it replaces, until the cluster is known to have the new one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) previous: Option<String>,
}

/// `auth_tokens.json`: by user.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Tokens(pub(crate) BTreeMap<Word, Token>);

impl Tokens {
    /// Reads the file's text.
    ///
    /// # Errors
    /// Where it is wrong; not what stands there.
    pub fn parse(text: &str) -> Result<Tokens, Error> {
        let wrong = |error: serde_json::Error| {
            Error::Refused(format!(
                "auth_tokens.json, line {}: each user must have a role and a token",
                error.line()
            ))
        };
        serde_json::from_str(text.trim_start_matches('\u{feff}')).map_err(wrong)
    }

    pub(crate) fn of(&self, user: &str) -> Result<&Token, Error> {
        user.parse()
            .ok()
            .and_then(|user: Word| self.0.get(&user))
            .ok_or_else(|| Error::Refused(format!("auth_tokens.json has no user {user}")))
    }
}

/// All that must not be seen.
#[derive(Clone, Serialize)]
pub struct Secrets {
    pub(crate) authority: Pair,
    pub(crate) server: Pair,
    pub(crate) tokens: Tokens,
    pub(crate) grafana_password: String,
    pub(crate) datadog_key: Option<String>,
}

struct Masks;

impl Mint for Masks {
    fn token(&self) -> Result<String, Error> {
        Ok(MASK.to_owned())
    }

    fn authority(&self) -> Result<Pair, Error> {
        Ok(Pair { certificate: MASK.to_owned(), key: MASK.to_owned() })
    }

    fn member(&self, _: &Pair, _: Vec<String>) -> Result<Pair, Error> {
        self.authority()
    }
}

impl Secrets {
    /// None at all, for a dry run.
    pub fn masked(spec: &Spec) -> Result<Secrets, Error> {
        Ok(Secrets { datadog_key: Some(MASK.to_owned()), ..Secrets::draw(spec, &Masks)? })
    }

    pub(crate) fn draw(spec: &Spec, mint: &dyn Mint) -> Result<Secrets, Error> {
        let (authority, mut tokens) = (mint.authority()?, Tokens::default());
        for (user, role) in USERS {
            let token = Token { role: role.to_owned(), token: mint.token()?, previous: None };
            tokens.0.extend(user.parse().map(|user| (user, token)));
        }
        let server = mint.member(&authority, spec.certified_hosts())?;
        Ok(Secrets { authority, server, tokens, grafana_password: mint.token()?, datadog_key: None })
    }

    pub(crate) fn read(folder: &Folder) -> Result<Secrets, Error> {
        let pair = |certificate, key| {
            Ok::<_, Error>(Pair { certificate: folder.read(certificate)?, key: folder.read(key)? })
        };
        let env = folder.read(".env")?;
        let variable = |name| env.lines().find_map(|line| Some(line.strip_prefix(name)?.trim().to_owned()));
        Ok(Secrets {
            authority: pair("authority/ca.crt", "authority/ca.key")?,
            server: pair("certs/server.crt", "certs/server.key")?,
            tokens: Tokens::parse(&folder.read("auth_tokens.json")?)?,
            grafana_password: variable("GRAFANA_PASSWORD=")
                .ok_or_else(|| Error::at(&folder.path(".env"), "has no GRAFANA_PASSWORD"))?,
            datadog_key: variable("DD_API_KEY="),
        })
    }

    /// Renews the tokens and the password. A token that the cluster may not have yet stays.
    pub(crate) fn rotate(&mut self, mint: &dyn Mint) -> Result<(), Error> {
        for user in self.tokens.0.values_mut().filter(|user| user.previous.is_none()) {
            user.previous = Some(std::mem::replace(&mut user.token, mint.token()?));
        }
        self.grafana_password = mint.token()?;
        Ok(())
    }

    /// Whether a rotation is under way.
    pub(crate) fn is_rotating(&self) -> bool {
        self.tokens.0.values().any(|user| user.previous.is_some())
    }
}
