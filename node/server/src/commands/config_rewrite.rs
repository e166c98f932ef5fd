//! CONFIG REWRITE: writes the running configuration of a standalone node into the file that it was started with.

use super::{Request, acl_file, parameters};
use crate::error::Error;
use crate::standalone::config_text::{ConfigText, line};
use crate::standalone::{ConfigFile, Standalone};
use bytes::Bytes;
use predis_acl::{Definition, UserList};
use predis_resp::Reply;
use predis_settings::{ALL, Access, Id, REPLICAOF, Scope, Setting, Type};
use predis_types::lock;

/// Executes CONFIG REWRITE.
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let standalone =
        request.server.context.standalone.as_ref().ok_or(Error::Message(
            "CONFIG REWRITE is not allowed: edit the node's configuration file instead",
        ))?;
    request.require_cluster_scope()?;
    let ConfigFile { file, holds_users, .. } = standalone
        .config_file
        .as_ref()
        .ok_or(Error::Message("The server is running without a config file"))?;
    let failure = |reason: &dyn std::fmt::Display| {
        tracing::warn!(%reason, "CONFIG REWRITE failed");
        Error::Raw(format!("ERR Rewriting config file: {reason}"))
    };

    let _writing = request.server.file_lock.lock().await;
    let old = file.read().await.map_err(|error| failure(&error))?;
    let mut text =
        ConfigText::parse(&old).ok_or_else(|| failure(&"it must be converted from UTF-16 to UTF-8"))?;
    for setting in ALL {
        write_setting(request, standalone, setting, &mut text);
    }
    let list = acl_file::current_users(request);
    let has_users = list.users.len() > 1
        || request.server.context.meta.published().state.users().contains_key(predis_meta::DEFAULT_USER);
    let writes_users = *holds_users && (has_users || text.has(&["user"]));
    if writes_users {
        text.replace(&["user"], user_lines(&list));
    }
    file.replace(text.to_bytes()).await.map_err(|error| failure(&error))?;
    if writes_users {
        acl_file::record_saved(request, &list).await?;
    }
    tracing::info!(%file, "CONFIG REWRITE executed with success");
    Ok(Reply::ok())
}

fn user_lines(list: &UserList) -> Vec<Vec<u8>> {
    let user_line = |(name, definition): (&String, &Definition)| {
        line("user", [name.as_bytes().to_vec()].into_iter().chain(definition.rules()))
    };
    list.users.iter().map(user_line).collect()
}

/// Updates the lines of a setting, if its value may differ from what the file says.
fn write_setting(request: &Request<'_>, standalone: &Standalone, setting: &Setting, text: &mut ConfigText) {
    let is_writable = setting.standalone.is_some() || setting.config == Some(Access::Writable);
    if !is_writable && setting.id != REPLICAOF.id {
        return;
    }
    let names: Vec<&str> = setting.names().collect();
    let own_value = standalone.settings().get(setting);
    let value = own_value.unwrap_or_else(|| parameters::current_value(request, setting).into());
    // What is stored in the cluster metadata may have been changed through any node.
    let may_differ = shared_default(setting).is_some_and(|default| text.has(&names) || value != default);
    if may_differ || lock(&standalone.overridden).contains(setting.name) {
        let lines = lines_of(setting, &value, text.has(&["include"]));
        text.replace(&names, lines);
    }
}

/// Returns the default of a setting that is stored in the cluster metadata, as CONFIG GET shows it.
fn shared_default(setting: &Setting) -> Option<String> {
    match setting.id {
        Id::MAXMEMORY | Id::SAVE => None,
        Id::POLICY => Some("noeviction".to_owned()),
        _ if matches!(setting.scope, Scope::Cluster | Scope::Tenant) => Some(setting.normalized_default()),
        _ => None,
    }
}

fn lines_of(setting: &Setting, value: &Bytes, has_includes: bool) -> Vec<Vec<u8>> {
    let name = setting.redis_name.unwrap_or(setting.name);
    let words: Vec<&[u8]> = value.split(|byte| *byte == b' ').collect();
    match setting.kind {
        _ if setting.id == REPLICAOF.id && value.is_empty() => {
            Vec::from_iter(has_includes.then(|| line(name, ["no", "one"])))
        }
        _ if setting.id == REPLICAOF.id => vec![line(name, words)],
        // Rules add up, so those of an included file have to be removed first.
        Type::SaveRules if has_includes && !value.is_empty() => vec![line(name, [""]), line(name, words)],
        Type::SaveRules | Type::BindAddresses | Type::OutputLimits => vec![line(name, words)],
        Type::Size(..) | Type::SizeInAnyUnit => {
            vec![line(name, [with_unit(&String::from_utf8_lossy(value))])]
        }
        _ => vec![line(name, [value])],
    }
}

/// Returns a number of bytes in the largest unit that divides it.
fn with_unit(number: &str) -> String {
    let bytes: u64 = number.parse().unwrap_or(0);
    let unit = [(30, "gb"), (20, "mb"), (10, "kb")]
        .into_iter()
        .find(|(bits, _)| bytes > 0 && bytes.trailing_zeros() >= *bits);
    unit.map_or_else(|| number.to_owned(), |(bits, unit)| format!("{}{unit}", bytes >> bits))
}
