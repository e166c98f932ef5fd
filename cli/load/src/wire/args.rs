//! Command-line arguments for authenticating to a RESP server and for TLS.

use super::{Credentials, Dialer};
use anyhow::{Context, anyhow};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_client::Tls;
use predis_types::Secret;
use std::path::PathBuf;

/// The authentication and TLS flags of commands that connect to a RESP server.
#[derive(Clone, Debug, Args)]
pub struct DialArgs {
    /// User name to authenticate as; requires --token-file.
    #[arg(long, value_name = "NAME", requires = "token_file")]
    user: Option<String>,
    /// File that contains the token or password.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Connect with TLS and trust the CA certificates in this file.
    #[arg(long = "tls-ca", alias = "tls-authority", value_name = "FILE")]
    tls_authority: Option<PathBuf>,
    /// Client certificate, for servers that require mutual TLS; requires --tls-key and --tls-ca.
    #[arg(long, value_name = "FILE", requires = "tls_key", requires = "tls_authority")]
    tls_certificate: Option<PathBuf>,
    /// Private key for --tls-certificate.
    #[arg(long, value_name = "FILE", requires = "tls_certificate")]
    tls_key: Option<PathBuf>,
}

impl DialArgs {
    /// Reads the TLS and token files and returns a dialer that uses them.
    ///
    /// # Errors
    /// Returns a usage error if a file cannot be read or is invalid.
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
            return Err(Failure::usage(anyhow!(
                "--token-file {}: the file is empty; it must contain a token",
                path.display()
            )));
        }
        Ok(Some(Credentials { user: self.user.clone(), token }))
    }
}
