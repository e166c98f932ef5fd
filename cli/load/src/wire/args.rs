//! As whom a server is dialled, and with what TLS.

use super::{Credentials, Dialer};
use anyhow::{Context, anyhow};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_client::Tls;
use predis_types::Secret;
use std::path::PathBuf;

#[derive(Clone, Debug, Args)]
pub struct DialArgs {
    /// Authenticate as this user; --token-file has the token.
    #[arg(long, value_name = "NAME", requires = "token_file")]
    user: Option<String>,
    /// The file with the token, or the password.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Speak TLS, and trust the authority whose certificates are in this file.
    #[arg(long, value_name = "FILE")]
    tls_authority: Option<PathBuf>,
    /// The certificate to show to servers that ask for one; --tls-key has its key.
    #[arg(long, value_name = "FILE", requires = "tls_key", requires = "tls_authority")]
    tls_certificate: Option<PathBuf>,
    /// The key of --tls-certificate.
    #[arg(long, value_name = "FILE", requires = "tls_certificate")]
    tls_key: Option<PathBuf>,
}

impl DialArgs {
    /// How connections are made.
    pub fn dialer(&self) -> Result<Dialer, Failure> {
        let identity = self.tls_certificate.as_deref().zip(self.tls_key.as_deref());
        let tls = self.tls_authority.as_deref().map(|authority| Tls::read(authority, identity));
        Ok(Dialer { tls: tls.transpose().map_err(Failure::usage)?, credentials: self.credentials()? })
    }

    fn credentials(&self) -> Result<Option<Credentials>, Failure> {
        let Some(path) = &self.token_file else { return Ok(None) };
        let read = std::fs::read_to_string(path);
        let text = read.with_context(|| format!("--token-file {}: cannot be read", path.display()));
        let text = text.map_err(Failure::usage)?;
        let token = Secret::new(text.trim());
        if token.expose().is_empty() {
            return Err(Failure::usage(anyhow!("--token-file {}: must hold a token", path.display())));
        }
        Ok(Some(Credentials { user: self.user.clone(), token }))
    }
}
