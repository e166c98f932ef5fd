//! The part of a node's configuration that concerns its users: the ACL file and the internal token.

use anyhow::{Context, anyhow};
use predis_acl::{ChannelDefault, UserList};
use predis_cli_common::{failure::Failure, token};
use predis_io::TextFile;
use predis_node::config::AccessConfig;
use std::{fs::File, path::Path};

/// Returns the configuration of a node without an ACL file.
pub(crate) fn with_internal_token() -> Result<AccessConfig, Failure> {
    let token = token::draw().context("cannot get random bytes").map_err(Failure::failed)?;
    Ok(AccessConfig { internal_token: Some(token), ..AccessConfig::default() })
}

/// Returns the configuration of a node, with the users of its ACL file if it has one.
pub(crate) fn read(aclfile: Option<&Path>, channels: ChannelDefault) -> Result<AccessConfig, Failure> {
    let Some(path) = aclfile else { return with_internal_token() };
    let read = || {
        Ok::<_, std::io::Error>((
            std::path::absolute(path)?,
            predis_redis_conf::read_text(File::open(path)?)?,
        ))
    };
    let (path, text) =
        read().with_context(|| format!("aclfile: cannot read {}", path.display())).map_err(Failure::usage)?;
    let users = UserList::parse(&text, channels).map_err(|errors| {
        let lines: Vec<String> =
            errors.iter().map(|error| format!("{}, line {error}", path.display())).collect();
        Failure::usage(anyhow!(lines.join("\n")))
    })?;
    Ok(AccessConfig { acl_file: Some(TextFile::at(&path)), users: Some(users), ..with_internal_token()? })
}
