//! `predis ctl context`: manages saved connection settings.

use super::{
    answer::Answer,
    contexts::{Context, ContextsFile},
    table,
    target::TargetArgs,
};
use anyhow::{Context as _, anyhow};
use clap::{Args, Subcommand};
use predis_cli_common::failure::Failure;
use serde_json::{Value, json};
use std::path::PathBuf;

/// Manage contexts: saved connection settings for a cluster.
///
/// Contexts are stored in contexts.toml under $XDG_CONFIG_HOME/predis or ~/.config/predis.
#[derive(Debug, Subcommand)]
pub(crate) enum ContextCommand {
    /// Save --addr, --token-file, --address-map and the TLS flags under a name, replacing any context of that name.
    ///
    /// If there is no current context, the new one becomes current.
    #[command(after_help = crate::examples::CONTEXT_ADD)]
    Add(NamedArgs),
    /// Make a context current. Commands use it when neither --addr nor --context is given.
    Use(NamedArgs),
    /// List the contexts. The current one is marked with *.
    #[command(visible_alias = "list")]
    Ls,
    /// Remove a context.
    Rm(NamedArgs),
    /// Show a context's settings.
    Show {
        /// The context's name [default: the current context].
        name: Option<String>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct NamedArgs {
    /// The context's name.
    name: String,
}

/// Runs a `context` subcommand. It contacts no node.
pub(crate) fn run(
    file: &ContextsFile,
    target: &TargetArgs,
    command: &ContextCommand,
) -> Result<Answer, Failure> {
    let mut contexts = file.read()?;
    match command {
        ContextCommand::Add(NamedArgs { name }) => {
            let plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
            if name.is_empty() || name.len() > 64 || !name.chars().all(plain) {
                let rule = "must be 1 to 64 letters, digits, '.', '_' or '-'";
                return Err(Failure::usage(anyhow!("name: {rule}, got {name:?}")));
            }
            let context = given(target)?;
            let shown = json(name, &context, contexts.current.get_or_insert_with(|| name.clone()) == name);
            contexts.contexts.insert(name.clone(), context);
            file.write(&contexts)?;
            Ok(Answer::new(format!("context {name} saved in {}", file.path().display()), shown))
        }
        ContextCommand::Use(NamedArgs { name }) => {
            let shown = json(name, contexts.named(name)?, true);
            contexts.current = Some(name.clone());
            file.write(&contexts)?;
            Ok(Answer::new(format!("switched to context {name}"), shown))
        }
        ContextCommand::Rm(NamedArgs { name }) => {
            contexts.named(name)?;
            contexts.contexts.remove(name);
            contexts.current.take_if(|current| current == name);
            file.write(&contexts)?;
            Ok(Answer::new(format!("context {name} removed"), json!({ "name": name })))
        }
        ContextCommand::Ls => {
            let in_use = |name: &String| contexts.current.as_ref() == Some(name);
            let row = |(name, context): (&String, &Context)| {
                let tls = if context.tls_authority.is_some() { "yes" } else { "no" };
                let token = shown(context.token_file.as_ref());
                let mark = if in_use(name) { "*" } else { "" };
                vec![mark.to_owned(), name.clone(), context.addr.clone(), tls.to_owned(), token]
            };
            let rows: Vec<Vec<String>> = contexts.contexts.iter().map(row).collect();
            let all: Vec<Value> = contexts.contexts.iter().map(|(n, c)| json(n, c, in_use(n))).collect();
            let text = table::render(&["", "NAME", "ADDR", "TLS", "TOKEN FILE"], &rows);
            Ok(Answer::new(text, json!({ "current": contexts.current, "contexts": all })))
        }
        ContextCommand::Show { name } => {
            let name = name.as_ref().or(contexts.current.as_ref());
            let name = name.ok_or_else(|| {
                Failure::failed(anyhow!(
                    "there is no current context: select one with `predis ctl context use`"
                ))
            })?;
            let context = contexts.named(name)?;
            let text = format!(
                "name             {name}\naddr             {}\ntoken file       {}\ntls ca           {}\n\
                 tls certificate  {}\ntls key          {}\naddress map      {}",
                context.addr,
                shown(context.token_file.as_ref()),
                shown(context.tls_authority.as_ref()),
                shown(context.tls_certificate.as_ref()),
                shown(context.tls_key.as_ref()),
                shown(context.address_map.as_ref()),
            );
            Ok(Answer::new(text, json(name, context, contexts.current.as_ref() == Some(name))))
        }
    }
}

/// Builds a context from the flags. Paths are made absolute, so that the context works from any directory.
fn given(target: &TargetArgs) -> Result<Context, Failure> {
    let addr = target.given_addr()?;
    let addr = addr.ok_or_else(|| Failure::usage(anyhow!("a context needs --addr HOST:PORT")))?;
    let absolute = |path: &Option<PathBuf>| {
        let made = path.as_ref().map(std::path::absolute).transpose();
        made.context("cannot determine the current directory").map_err(Failure::failed)
    };
    Ok(Context {
        addr,
        token_file: absolute(&target.token_file)?,
        tls_authority: absolute(&target.tls_ca())?,
        tls_certificate: absolute(&target.tls_certificate)?,
        tls_key: absolute(&target.tls_key)?,
        address_map: absolute(&target.address_map)?,
    })
}

fn shown(path: Option<&PathBuf>) -> String {
    path.map_or("-".to_owned(), |path| path.display().to_string())
}

fn json(name: &str, context: &Context, current: bool) -> Value {
    json!({
        "name": name, "current": current, "addr": context.addr, "token_file": context.token_file,
        "tls_authority": context.tls_authority, "tls_certificate": context.tls_certificate,
        "tls_key": context.tls_key, "address_map": context.address_map,
    })
}
