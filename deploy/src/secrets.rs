//! A deployment's secrets. They are generated once, stored in its folder, and rotated on request.

use crate::{
    error::Error,
    folder::Folder,
    render::{SIGNING_KEY, docker::CONSOLE_FOLDER},
    spec::{Spec, Word},
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fs, time::Duration};

/// The user that the trainer runs as. Adding, testing and promoting models all need the admin role.
const TRAINER: &str = "trainer";

/// The users of every deployment, with their roles.
const USERS: [(&str, &str); 5] = [
    ("admin", "admin"),
    ("app", "read_write"),
    ("reader", "read_only"),
    ("monitor", "operator"),
    (TRAINER, "admin"),
];

/// What a dry run shows in place of a secret.
const MASK: &str = "********";

/// A certificate and its private key, in PEM format.
#[derive(Clone, Serialize)]
pub struct Pair {
    /// The certificate.
    pub certificate: String,
    /// The private key.
    pub key: String,
}

/// Generates and inspects tokens, keys and certificates.
pub trait Mint {
    /// Generates a token or password.
    fn token(&self) -> Result<String, Error>;
    /// Generates a CA.
    fn authority(&self) -> Result<Pair, Error>;
    /// Issues a node certificate for these hosts and for loopback.
    fn member(&self, authority: &Pair, hosts: Vec<String>) -> Result<Pair, Error>;
    /// Returns true if a certificate names all of these hosts.
    fn covers(&self, certificate: &str, hosts: &[String]) -> bool;
    /// Generates an Ed25519 key for signing models, in PEM format.
    fn signing_key(&self) -> Result<String, Error>;
    /// Returns the public half of a signing key, in hexadecimal.
    fn public_key(&self, signing_key: &str) -> Result<String, Error>;
}

/// A user's entry in `auth_tokens.json`.
///
/// `predis deploy finish` reads it inside the nodes' image, which may be of an earlier release. That ignores unknown fields.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Token {
    pub(crate) role: String,
    pub(crate) token: String,
    /// The token that this one replaces, until the cluster is known to have the new one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) previous: Option<String>,
    /// How long `previous` stays valid, in seconds, for cloud machines that complete the rotation by themselves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) overlap_s: Option<u64>,
    /// Whether the user was added to an existing folder, and the cluster is not yet known to have its token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_new: bool,
    /// The public key of the models that this user submits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) model_signer: Option<String>,
}

impl Token {
    fn generate(role: &str, mint: &dyn Mint) -> Result<Token, Error> {
        Ok(Token {
            role: role.to_owned(),
            token: mint.token()?,
            previous: None,
            overlap_s: None,
            is_new: false,
            model_signer: None,
        })
    }

    /// Returns the token that running programs should use: during a rotation, the cluster may only know the old one.
    pub(crate) fn in_use(&self) -> &str {
        self.previous.as_deref().unwrap_or(&self.token)
    }
}

/// The contents of `auth_tokens.json`, by user name.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Tokens(pub(crate) BTreeMap<Word, Token>);

impl Tokens {
    /// Parses the file.
    ///
    /// # Errors
    /// Names the invalid line, without quoting it.
    pub fn parse(text: &str) -> Result<Tokens, Error> {
        serde_json::from_str(text.trim_start_matches('\u{feff}')).map_err(|error| {
            Error::Refused(format!(
                "auth_tokens.json, line {}: each user must have a role and a token",
                error.line()
            ))
        })
    }

    pub(crate) fn of(&self, user: &str) -> Result<&Token, Error> {
        user.parse()
            .ok()
            .and_then(|user: Word| self.0.get(&user))
            .ok_or_else(|| Error::Refused(format!("auth_tokens.json has no user {user}")))
    }
}

fn user_name(name: &'static str) -> Word {
    name.parse().expect("the built-in user names are valid")
}

/// All secrets of a deployment.
#[derive(Clone, Serialize)]
pub struct Secrets {
    pub(crate) authority: Pair,
    pub(crate) server: Pair,
    pub(crate) tokens: Tokens,
    /// The key with which the trainer signs models, in PEM format.
    pub(crate) signing_key: String,
    pub(crate) grafana_password: String,
    pub(crate) datadog_key: Option<String>,
    /// The console's files for cloud machines, by name. They may contain the keys of exporters.
    pub(crate) console_files: BTreeMap<String, String>,
}

/// Returns [`MASK`] for every secret.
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

    fn covers(&self, _: &str, _: &[String]) -> bool {
        true
    }

    fn signing_key(&self) -> Result<String, Error> {
        self.token()
    }

    fn public_key(&self, _: &str) -> Result<String, Error> {
        self.token()
    }
}

impl Secrets {
    /// Returns placeholders, for a dry run.
    pub fn masked(spec: &Spec) -> Result<Secrets, Error> {
        Ok(Secrets { datadog_key: Some(MASK.to_owned()), ..Secrets::generate(spec, &Masks)? })
    }

    /// Generates the secrets of a new deployment.
    pub(crate) fn generate(spec: &Spec, mint: &dyn Mint) -> Result<Secrets, Error> {
        let authority = mint.authority()?;
        let mut tokens = Tokens::default();
        for (user, role) in USERS {
            tokens.0.insert(user_name(user), Token::generate(role, mint)?);
        }
        let mut secrets = Secrets {
            server: mint.member(&authority, spec.certified_hosts())?,
            authority,
            tokens,
            signing_key: mint.signing_key()?,
            grafana_password: mint.token()?,
            datadog_key: None,
            console_files: BTreeMap::new(),
        };
        secrets.complete_trainer(mint)?;
        Ok(secrets)
    }

    /// Reads the secrets of an existing deployment. The trainer's are generated if an earlier release wrote the folder.
    pub(crate) fn load(folder: &Folder, mint: &dyn Mint) -> Result<Secrets, Error> {
        let pair = |certificate, key| {
            Ok::<_, Error>(Pair { certificate: folder.read(certificate)?, key: folder.read(key)? })
        };
        let env = folder.read(".env")?;
        let variable = |name| env.lines().find_map(|line| Some(line.strip_prefix(name)?.trim().to_owned()));
        let mut secrets = Secrets {
            authority: pair("authority/ca.crt", "authority/ca.key")?,
            server: pair("certs/server.crt", "certs/server.key")?,
            tokens: Tokens::parse(&folder.read("auth_tokens.json")?)?,
            signing_key: if folder.has(SIGNING_KEY)? {
                folder.read(SIGNING_KEY)?
            } else {
                mint.signing_key()?
            },
            grafana_password: variable("GRAFANA_PASSWORD=")
                .ok_or_else(|| Error::at(&folder.path(".env"), "has no GRAFANA_PASSWORD"))?,
            datadog_key: variable("DD_API_KEY="),
            console_files: BTreeMap::new(),
        };
        secrets.complete_trainer(mint).map_err(|error| Error::at(&folder.path(SIGNING_KEY), error))?;
        Ok(secrets)
    }

    /// Reads the files in the console's folder, except for hidden ones and editors' backups.
    pub(crate) fn load_console_files(&mut self, folder: &Folder) -> Result<(), Error> {
        if !folder.has(CONSOLE_FOLDER)? {
            return Ok(());
        }
        let directory = folder.path(CONSOLE_FOLDER);
        for entry in fs::read_dir(&directory).map_err(|error| Error::at(&directory, error))? {
            let path = entry.map_err(|error| Error::at(&directory, error))?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if name.starts_with('.') || name.ends_with('~') {
                continue;
            }
            if name.starts_with('-') || !name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
            {
                return Err(Error::at(
                    &path,
                    "the name may contain only letters, digits and the characters . _ -",
                ));
            }
            let text = folder.read(&format!("{CONSOLE_FOLDER}/{name}"))?;
            self.console_files.insert(name.into_owned(), text.trim_end().to_owned());
        }
        Ok(())
    }

    /// Adds the trainer's user if it is missing, and records the public half of the signing key with it.
    fn complete_trainer(&mut self, mint: &dyn Mint) -> Result<(), Error> {
        let name = user_name(TRAINER);
        let mut trainer = match self.tokens.0.remove(&name) {
            Some(existing) => existing,
            None => Token { is_new: true, ..Token::generate("admin", mint)? },
        };
        trainer.model_signer = Some(mint.public_key(&self.signing_key)?);
        self.tokens.0.insert(name, trainer);
        Ok(())
    }

    /// Replaces the tokens and the Grafana password. A token that the cluster may not have yet is kept.
    ///
    /// The signing key is kept too, because the models in production are signed with it.
    pub(crate) fn rotate(&mut self, mint: &dyn Mint, overlap: Duration) -> Result<(), Error> {
        for user in self.tokens.0.values_mut().filter(|user| user.previous.is_none()) {
            user.previous = Some(std::mem::replace(&mut user.token, mint.token()?));
            user.overlap_s = Some(overlap.as_secs());
        }
        self.grafana_password = mint.token()?;
        Ok(())
    }

    /// Returns true if a rotation has begun, and the cluster is not yet known to have the new tokens.
    pub(crate) fn is_rotating(&self) -> bool {
        self.tokens.0.values().any(|user| user.previous.is_some())
    }

    /// Records that the cluster has all current tokens.
    pub(crate) fn confirm_tokens(&mut self) {
        for user in self.tokens.0.values_mut() {
            user.previous = None;
            user.overlap_s = None;
            user.is_new = false;
        }
    }
}
