//! The server to import from: its address and credentials, and what it reports about itself.

use crate::{database_of, info::Info};
use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use predis_client::Tcp;
use predis_psync::{Endpoint, Link, Tls, printable};
use predis_resp::Reply;
use predis_types::{Database, Secret};
use std::{collections::BTreeMap, path::Path};

const FORM: &str = "a source server must be given as redis://[USER@]HOST[:PORT], or as rediss://... for TLS";

/// The options that apply only to a running server.
#[derive(Clone, Copy, Debug, Default)]
pub struct SourceOptions<'a> {
    /// The file with the password.
    pub password_file: Option<&'a Path>,
    /// The CA of the server's certificate. Without it, the system's CAs are trusted.
    pub tls_ca: Option<&'a Path>,
    /// The client certificate and its private key.
    pub tls_identity: Option<(&'a Path, &'a Path)>,
    /// Whether to leave the other primaries of a Redis Cluster alone.
    pub is_single_node: bool,
}

/// The address and credentials of a running source server.
pub struct Source {
    endpoint: Endpoint,
    pub(crate) is_single_node: bool,
}

impl Source {
    /// Parses a source URL, and reads the files that `options` name. Returns `None` if `text` is a file path instead.
    ///
    /// # Errors
    /// Fails if the URL is invalid or a file is unusable. No error repeats the URL, which may contain a password.
    pub fn parse(text: &str, options: SourceOptions<'_>) -> Result<Option<Source>> {
        let SourceOptions { password_file, tls_ca, tls_identity, is_single_node } = options;
        let has_tls_files = tls_ca.is_some() || tls_identity.is_some();
        let Some((scheme, rest)) = text.split_once("://") else {
            ensure!(password_file.is_none(), "--source-password-file does not apply to an RDB file; {FORM}");
            ensure!(
                !has_tls_files && !is_single_node,
                "the options for a server do not apply to a file; {FORM}"
            );
            return Ok(None);
        };
        let (user, place) = rest.rsplit_once('@').unwrap_or(("", rest));
        ensure!(!user.contains(':'), "a password must not be in the URL: use --source-password-file");
        let tls = match scheme {
            "rediss" | "valkeys" => Some(Tls::read(tls_ca, tls_identity).map_err(anyhow::Error::msg)?),
            "redis" | "valkey" if has_tls_files => bail!("the --source-tls options need a rediss:// address"),
            "redis" | "valkey" => None,
            _ => bail!("{FORM}"),
        };
        let place = place.trim_end_matches('/');
        ensure!(
            !place.contains(['/', '?', '#']),
            "{FORM}, without a path or query: all databases are copied"
        );
        let (host, port) =
            place.rsplit_once(':').filter(|_| !place.ends_with(']')).unwrap_or((place, "6379"));
        ensure!(!host.is_empty() && port.parse::<u16>().is_ok(), "{FORM}");
        let endpoint = Endpoint {
            addr: format!("{host}:{port}"),
            user: (!user.is_empty()).then(|| user.to_owned()),
            password: password_file.map(read_password).transpose()?,
            tls,
        };
        Ok(Some(Source { endpoint, is_single_node }))
    }

    /// Returns the address that the user gave.
    pub(crate) fn addr(&self) -> &str {
        &self.endpoint.addr
    }

    /// Connects to this server or to another node of its cluster, and authenticates.
    pub(crate) async fn connect(&self, addr: &str) -> Result<Link> {
        Ok(Link::connect(&Tcp, &Endpoint { addr: addr.to_owned(), ..self.endpoint.clone() }).await?)
    }
}

fn read_password(path: &Path) -> Result<Bytes> {
    let text = std::fs::read_to_string(path).map(Secret::new);
    let text = text.with_context(|| format!("--source-password-file: cannot read {}", path.display()))?;
    let password = text.expose().trim_end_matches(['\r', '\n']);
    ensure!(
        !password.is_empty(),
        "--source-password-file: {} is empty; it must contain a password",
        path.display()
    );
    Ok(Bytes::copy_from_slice(password.as_bytes()))
}

/// What a server reports at one instant.
pub(crate) struct Moment {
    /// The replication offset, which a managed service may hide.
    pub(crate) offset: Option<u64>,
    /// The number of keys in each database that Predis has too.
    pub(crate) keys: BTreeMap<Database, u64>,
    /// Whether a database with a higher number has keys.
    pub(crate) has_further_databases: bool,
    /// Whether the server is a node of a Redis Cluster.
    pub(crate) is_cluster: bool,
}

impl Moment {
    /// Reads everything from a single INFO reply, so that it is consistent.
    pub(crate) async fn of(link: &mut Link) -> Result<Moment> {
        match link.ask(&["INFO"]).await? {
            Reply::Bulk(info) => Ok(Moment::parse(&Info::new(&info))),
            Reply::Error(line) if line.starts_with("NOAUTH") => {
                bail!("the source requires a password: use --source-password-file")
            }
            Reply::Error(line) => bail!("the source rejected INFO: {}", printable(line.as_bytes())),
            _ => bail!("the source's reply to INFO is not a text"),
        }
    }

    fn parse(info: &Info) -> Moment {
        let databases = info.lines().filter_map(|line| {
            let (number, rest) = line.strip_prefix("db")?.split_once(":keys=")?;
            Some((database_of(number.as_bytes()), rest.split(',').next()?.parse::<u64>().ok()?))
        });
        Moment {
            offset: info.number("master_repl_offset"),
            keys: databases.clone().filter_map(|(database, count)| Some((database?, count))).collect(),
            has_further_databases: databases.into_iter().any(|(database, _)| database.is_none()),
            is_cluster: info.field("cluster_enabled") == Some("1"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_place_and_no_password() {
        let parse = |text: &str| Source::parse(text, SourceOptions::default());
        let addr = |text: &str| parse(text).unwrap().map(|source| source.addr().to_owned());
        assert_eq!(addr("dump.rdb"), None);
        assert_eq!(addr("redis://ann@old:7000/").unwrap(), "old:7000");
        assert_eq!(addr("redis://[::1]").unwrap(), "[::1]:6379");
        for text in
            ["redis://:hush@old", "http://old", "redis://old?password=hush", "redis://old:hush", "redis://"]
        {
            assert!(!parse(text).err().unwrap().to_string().contains("hush"));
        }
    }
}
