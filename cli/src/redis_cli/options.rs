//! The options of `redis-cli` that are supported.

use clap::{ArgAction, Parser};
use predis_psync::{Tls, Verification};
use std::{env, ffi::OsString, io::IsTerminal, path::PathBuf};

/// The variables that may have the password, in order of precedence.
const PASSWORD_VARIABLES: [&str; 2] = ["VALKEYCLI_AUTH", "REDISCLI_AUTH"];

/// A small redis-cli that comes with Predis. It executes a command, or else each line of standard input.
#[derive(Debug, Parser)]
#[command(name = "redis-cli", version = predis_script::REDIS_VERSION, args_override_self = true)]
#[command(disable_help_flag = true, disable_version_flag = true)]
pub(super) struct Options {
    /// Server host
    #[arg(short = 'h', default_value = "127.0.0.1")]
    pub(super) host: String,
    /// Server port
    #[arg(short, default_value_t = 6379)]
    pub(super) port: u16,
    /// Unix socket, instead of the host and port
    #[arg(short)]
    pub(super) socket: Option<PathBuf>,
    /// Timeout for connecting, or 0 for none
    #[arg(short, value_name = "SECONDS", default_value_t = 0.0)]
    pub(super) timeout_s: f64,
    /// Password; REDISCLI_AUTH is safer
    #[arg(short = 'a', long = "pass", allow_hyphen_values = true)]
    pub(super) password: Option<OsString>,
    /// ACL user
    #[arg(long)]
    pub(super) user: Option<String>,
    /// Do not warn about a password on the command line
    #[arg(long)]
    pub(super) no_auth_warning: bool,
    /// Database number
    #[arg(short = 'n', default_value_t = 0)]
    pub(super) database: u32,
    /// Use RESP3
    #[arg(short = '3')]
    pub(super) uses_resp3: bool,
    /// Read the last argument from standard input
    #[arg(short = 'x')]
    pub(super) reads_last_argument: bool,
    /// Exit with status 1 if a command fails
    #[arg(short = 'e')]
    pub(super) fails_on_error: bool,
    /// Print replies without types and quotes; the default unless the output is a terminal
    #[arg(long, overrides_with = "no_raw")]
    raw: bool,
    /// Print replies with types and quotes
    #[arg(long)]
    no_raw: bool,
    /// Use TLS
    #[arg(long)]
    tls: bool,
    /// Server name for TLS
    #[arg(long, value_name = "HOST")]
    pub(super) sni: Option<String>,
    /// CA certificate that the server's is verified with, instead of the system's
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// Do not verify the server's certificate
    #[arg(long)]
    insecure: bool,
    /// Client certificate
    #[arg(long, value_name = "FILE", requires = "key")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// Print help
    #[arg(long, action = ArgAction::Help)]
    help: Option<bool>,
    /// Print the version of Redis that this program stands in for
    #[arg(short, long, action = ArgAction::Version)]
    version: Option<bool>,
    /// The command and its arguments
    #[arg(trailing_var_arg = true)]
    pub(super) command: Vec<OsString>,
}

impl Options {
    pub(super) fn address(&self) -> String {
        self.socket
            .as_ref()
            .map_or_else(|| format!("{}:{}", self.host, self.port), |path| path.display().to_string())
    }

    pub(super) fn password(&self) -> Option<OsString> {
        self.password.clone().or_else(|| PASSWORD_VARIABLES.into_iter().find_map(env::var_os))
    }

    pub(super) fn is_raw(&self) -> bool {
        self.raw || !self.no_raw && !std::io::stdout().is_terminal()
    }

    pub(super) fn tls(&self) -> anyhow::Result<Option<Tls>> {
        let verification = match (self.insecure, &self.cacert) {
            (true, _) => Verification::None,
            // A health check connects to localhost, which a certificate rarely names. Redis's program ignores the name too.
            (false, Some(_)) => Verification::Issuer,
            (false, None) => Verification::IssuerAndName,
        };
        let identity = self.cert.as_deref().zip(self.key.as_deref());
        let tls = self.tls.then(|| Tls::read_with(self.cacert.as_deref(), identity, verification));
        tls.transpose().map_err(anyhow::Error::msg)
    }
}
