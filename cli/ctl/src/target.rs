//! Resolves which node to contact and with which credentials: flags and variables first, then a context, then defaults.

use super::contexts::{Context, ContextsFile};
use anyhow::{Context as _, anyhow};
use clap::Args;
use predis_cli_common::{addresses::Addresses, failure::Failure};
use predis_client::{AddressMap, AdminChannel, BoxedStream, Connector, Tls};
use predis_types::Secret;
use std::{
    ffi::OsString,
    io,
    path::{Path, PathBuf},
    time::Duration,
};

/// The timeout for establishing a connection.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);

/// The address to use if no flag, variable or context gives one.
const DEFAULT_ADDR: &str = "127.0.0.1:7379";

/// The environment variable that may contain a token.
const TOKEN_VARIABLE: &str = "PREDIS_TOKEN";

/// The former name of `PREDIS_TLS_CA`, which is still read.
const OLD_TLS_CA_VARIABLE: &str = "PREDIS_TLS_AUTHORITY";

/// How the standard library begins the error for a host name that does not resolve.
const LOOKUP_FAILURE: &str = "failed to lookup address";

/// The flags for connecting to a node.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct TargetArgs {
    /// The gRPC address of any node. Without --context, the current context is then ignored
    /// [default: 127.0.0.1:7379].
    #[arg(long, value_name = "HOST:PORT", env = "PREDIS_ADDR", global = true)]
    pub(crate) addr: Option<String>,
    /// The `dir` of a `predis standalone` node on this machine. Its gRPC address is used instead of --addr.
    #[arg(long = "dir", value_name = "DIR", global = true)]
    standalone_dir: Option<PathBuf>,
    /// Read the authentication token from this file. Without a file, PREDIS_TOKEN is used.
    #[arg(long, value_name = "FILE", env = "PREDIS_TOKEN_FILE", global = true)]
    pub(crate) token_file: Option<PathBuf>,
    /// Use TLS, and verify nodes against the CA certificates in this file.
    #[arg(long, alias = "tls-authority", value_name = "FILE", env = "PREDIS_TLS_CA", global = true)]
    tls_ca: Option<PathBuf>,
    /// The client certificate, for nodes that require one.
    #[arg(long, value_name = "FILE", env = "PREDIS_TLS_CERTIFICATE", global = true)]
    pub(crate) tls_certificate: Option<PathBuf>,
    /// The private key of the client certificate.
    #[arg(long, value_name = "FILE", env = "PREDIS_TLS_KEY", global = true)]
    pub(crate) tls_key: Option<PathBuf>,
    /// For nodes whose advertised addresses this machine cannot reach: a file in which each line has an advertised
    /// HOST:PORT, a space, and the HOST:PORT to connect to instead.
    #[arg(long, value_name = "FILE", env = "PREDIS_ADDRESS_MAP", global = true)]
    pub(crate) address_map: Option<PathBuf>,
}

/// A node's address with the token, the TLS configuration and the address map, loaded from their files.
#[derive(Clone)]
pub struct Target {
    /// The gRPC address of a node.
    pub addr: String,
    /// The token that each call presents.
    pub token: Option<Secret>,
    /// The TLS settings, or `None` for plain connections.
    pub tls: Option<Tls>,
    /// Translates the addresses that nodes advertise.
    pub address_map: AddressMap,
}

impl TargetArgs {
    /// Returns the CA file from `--tls-ca` or `PREDIS_TLS_CA`, or else from `PREDIS_TLS_AUTHORITY`.
    pub(crate) fn tls_ca(&self) -> Option<PathBuf> {
        self.tls_ca_with(std::env::var_os)
    }

    fn tls_ca_with(&self, variable: impl FnOnce(&'static str) -> Option<OsString>) -> Option<PathBuf> {
        self.tls_ca.clone().or_else(|| variable(OLD_TLS_CA_VARIABLE).map(PathBuf::from))
    }

    /// Returns the address from `--dir` or `--addr`.
    pub(crate) fn given_addr(&self) -> Result<Option<String>, Failure> {
        let Some(dir) = &self.standalone_dir else { return Ok(self.addr.clone()) };
        match Addresses::find(dir).map_err(Failure::usage)? {
            Some(addresses) => Ok(Some(addresses.grpc)),
            None => Err(Failure::usage(anyhow!(
                "--dir: no `predis standalone` node has run in {}",
                dir.display()
            ))),
        }
    }

    /// Fills in unset flags from a context: the named one or, if no address is given, the current one.
    pub(crate) fn settle(&self, context: Option<&str>) -> Result<Context, Failure> {
        let addr = self.given_addr()?;
        let found = match (context, &addr) {
            (Some(name), _) => Some(ContextsFile::of_user()?.read()?.named(name)?.clone()),
            (None, Some(_)) => None,
            // Without a home directory there are no contexts.
            (None, None) => match ContextsFile::of_user() {
                Ok(file) => {
                    let contexts = file.read()?;
                    contexts.current.as_deref().map(|name| contexts.named(name).cloned()).transpose()?
                }
                Err(_) => None,
            },
        };
        Ok(TargetArgs { addr, ..self.clone() }.over(found.unwrap_or_default()))
    }

    fn over(&self, context: Context) -> Context {
        let addr = Some(context.addr).filter(|addr| !addr.is_empty());
        Context {
            addr: self.addr.clone().or(addr).unwrap_or_else(|| DEFAULT_ADDR.to_owned()),
            token_file: self.token_file.clone().or(context.token_file),
            tls_authority: self.tls_ca().or(context.tls_authority),
            tls_certificate: self.tls_certificate.clone().or(context.tls_certificate),
            tls_key: self.tls_key.clone().or(context.tls_key),
            address_map: self.address_map.clone().or(context.address_map),
        }
    }
}

impl Target {
    /// Loads the files that `context` names. `PREDIS_TOKEN` is used only if it names no token file.
    pub(crate) fn read(context: Context) -> Result<Target, Failure> {
        let Context { addr, token_file, tls_authority, tls_certificate, tls_key, address_map } = context;
        let token = match &token_file {
            Some(path) => Some(read_token(path)?),
            None => std::env::var(TOKEN_VARIABLE).ok().filter(|token| !token.is_empty()).map(Secret::new),
        };
        let identity = match (&tls_certificate, &tls_key) {
            (Some(certificate), Some(key)) => Some((certificate.as_path(), key.as_path())),
            (None, None) => None,
            _ => {
                return Err(Failure::usage(anyhow!(
                    "--tls-certificate and --tls-key must be given together"
                )));
            }
        };
        let tls = match &tls_authority {
            Some(authority) => Some(Tls::read(authority, identity).map_err(Failure::usage)?),
            None if identity.is_some() => {
                return Err(Failure::usage(anyhow!("--tls-certificate needs --tls-ca")));
            }
            None => None,
        };
        let address_map = address_map.as_deref().map(read_address_map).transpose()?.unwrap_or_default();
        Ok(Target { addr, token, tls, address_map })
    }

    /// Connects to the address.
    pub(crate) async fn connect(&self) -> Result<AdminChannel, Failure> {
        self.connect_to(&self.addr).await
    }

    /// Connects to another node of the cluster, as the same user.
    pub(crate) async fn connect_to(&self, addr: &str) -> Result<AdminChannel, Failure> {
        use predis_client::ConnectError::{BadAddress, BadToken, Unreachable};
        let connected =
            self.address_map.connect_admin(addr, self.tls.as_ref(), self.token.as_ref(), CONNECT_LIMIT).await;
        connected.map_err(|error| match error {
            BadAddress { .. } | BadToken => Failure::usage(error),
            // The name came from the cluster, and is probably known only inside the cluster's own network.
            Unreachable { ref reason, .. } if addr != self.addr && reason.contains(LOOKUP_FAILURE) => Failure::failed(anyhow!(
                "{error}; if this machine reaches the node at another address, pass --address-map or set PREDIS_ADDRESS_MAP"
            )),
            Unreachable { .. } => Failure::failed(error),
        })
    }

    /// Opens a raw connection to the address, over TLS if that is configured.
    pub(crate) async fn dial(&self) -> io::Result<BoxedStream> {
        let stream = self.address_map.connect(&self.addr).await?;
        match &self.tls {
            None => Ok(stream),
            Some(tls) => tls.resp(&self.addr, stream).await,
        }
    }

    /// Returns true if TLS is configured.
    pub(crate) fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Returns true if a token is configured.
    pub(crate) fn has_token(&self) -> bool {
        self.token.is_some()
    }
}

fn read_address_map(path: &Path) -> Result<AddressMap, Failure> {
    let read = || anyhow::Ok(std::fs::read_to_string(path)?.parse()?);
    read().with_context(|| format!("--address-map {}", path.display())).map_err(Failure::usage)
}

pub(crate) fn read_token(path: &Path) -> Result<Secret, Failure> {
    let text = std::fs::read_to_string(path).map(Secret::new);
    let text = text.with_context(|| format!("--token-file: cannot read {}", path.display()));
    let text = text.map_err(Failure::usage)?;
    let token = Secret::new(text.expose().trim());
    if token.expose().is_empty() {
        return Err(Failure::usage(anyhow!(
            "--token-file: {} is empty; it must contain a token",
            path.display()
        )));
    }
    Ok(token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_given_wins_over_the_context() {
        let context = Context {
            addr: "a:1".into(),
            token_file: Some("/a".into()),
            tls_authority: Some("/ca".into()),
            ..Context::default()
        };
        let args = TargetArgs { token_file: Some("/b".into()), ..TargetArgs::default() };
        let settled = args.over(context.clone());
        assert_eq!(settled, Context { token_file: Some("/b".into()), ..context });
        assert_eq!(TargetArgs::default().over(Context::default()).addr, DEFAULT_ADDR);
    }

    #[test]
    fn the_old_ca_variable_is_a_fallback() {
        let variable = |name: &'static str| (name == "PREDIS_TLS_AUTHORITY").then(|| OsString::from("/old"));
        assert_eq!(TargetArgs::default().tls_ca_with(variable), Some("/old".into()));
        let args = TargetArgs { tls_ca: Some("/new".into()), ..TargetArgs::default() };
        assert_eq!(args.tls_ca_with(variable), Some("/new".into()));
    }

    #[test]
    fn an_invalid_address_map_is_named_with_its_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let context = Context { address_map: Some(file.path().to_owned()), ..Context::default() };
        std::fs::write(file.path(), "a:1 b:2\n").unwrap();
        assert_eq!(Target::read(context.clone()).ok().unwrap().address_map.get("a:1"), Some("b:2"));
        std::fs::write(file.path(), "a:1 b:2\nsecret\n").unwrap();
        let error = format!("{:#}", Target::read(context).err().unwrap());
        assert!(
            error.contains("--address-map") && error.contains("line 2") && !error.contains("secret"),
            "{error}"
        );
    }

    #[test]
    fn half_an_identity_is_refused() {
        let half = Context { addr: "a:1".into(), tls_certificate: Some("/c".into()), ..Context::default() };
        let refused = Target::read(half).err().unwrap().to_string();
        assert_eq!(refused, "--tls-certificate and --tls-key must be given together");
    }
}
