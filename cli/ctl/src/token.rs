//! Generates new tokens locally and shows them once. Only a token's SHA-256 digest is sent when it is created.

use super::answer::Answer;
use anyhow::{Context, anyhow};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_cli_common::token;
use predis_proto::admin::NewToken;
use predis_types::Secret;
use serde_json::{Value, json};
use std::{
    fs::{self, OpenOptions},
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::Duration,
};
use tonic::{Code, Status};

use super::time::{from_now_ms, parse_duration, utc};

/// The flags for creating a token.
#[derive(Debug, Args)]
pub(crate) struct NewTokenArgs {
    /// A public name for the token, used to revoke it [default: derived from the token's digest].
    #[arg(long, value_name = "ID")]
    token_id: Option<String>,
    /// How long the token is valid, such as 30s, 10m, 1h or 7d [default: no expiry].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    expires: Option<Duration>,
    /// Write the token to this new file, with mode 0600, instead of printing it.
    #[arg(long, value_name = "FILE")]
    token_out: Option<PathBuf>,
}

/// A new token that has not been registered with the cluster yet.
pub(crate) struct Drawn {
    secret: Secret,
    /// The ID, digest and expiry that are sent to the cluster.
    pub(crate) message: NewToken,
    file: Option<PathBuf>,
}

impl NewTokenArgs {
    /// Generates a token and writes the `--token-out` file first, so that a registered token cannot be lost.
    pub(crate) fn draw(&self) -> Result<Drawn, Failure> {
        let secret = token::draw().map_err(|_| {
            Failure::failed(anyhow!("cannot generate a token: the system's random number generator failed"))
        })?;
        let sha256 = secret.digest().to_string();
        let id = self.token_id.clone().unwrap_or_else(|| format!("t-{}", &sha256[..8]));
        if let Some(path) = &self.token_out {
            write(path, &secret)
                .with_context(|| format!("--token-out: cannot write {}", path.display()))
                .map_err(Failure::failed)?;
        }
        let expires_at_ms = self.expires.map(from_now_ms);
        Ok(Drawn { secret, message: NewToken { id, sha256, expires_at_ms }, file: self.token_out.clone() })
    }
}

fn write(path: &Path, secret: &Secret) -> std::io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(secret.expose().as_bytes())?;
    file.write_all(b"\n")?;
    file.sync_all()
}

impl Drawn {
    /// Removes the token file if `status` proves that the cluster did not register the token.
    pub(crate) fn refused(&self, status: &Status) {
        // With any other code the token may have been registered, and the file is its only copy.
        let definite = [
            Code::InvalidArgument,
            Code::NotFound,
            Code::AlreadyExists,
            Code::PermissionDenied,
            Code::Unauthenticated,
            Code::FailedPrecondition,
            Code::ResourceExhausted,
            Code::Aborted,
        ];
        if let Some(path) = self.file.as_ref().filter(|_| definite.contains(&status.code())) {
            // The rejection is the error to report, so ignore a failure here.
            let _ = fs::remove_file(path);
        }
    }

    /// Returns the command's output: `text` and `json`, extended with the token or the path of its file.
    pub(crate) fn answer(&self, text: String, mut json: Value) -> Answer {
        let Drawn { secret, message, file } = self;
        json["token_id"] = message.id.clone().into();
        json["token_expires_at_ms"] = message.expires_at_ms.into();
        let until = message.expires_at_ms.map_or("never".to_owned(), utc);
        let (place, shown) = match file {
            Some(path) => ("token_file", path.display().to_string()),
            None => ("token", secret.expose().to_owned()),
        };
        let note = if file.is_some() {
            ""
        } else {
            "\n\nThe token is shown only once. Store it where only its user can read it."
        };
        json[place] = json!(shown);
        let label = if file.is_some() { "token in" } else { "token" };
        Answer::new(
            format!("{text}\ntoken id  {}\nexpires   {until}\n{label:<9} {shown}{note}", message.id),
            json,
        )
    }
}
