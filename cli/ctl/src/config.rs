//! `predis ctl config`: cluster-wide settings, which are stored in the cluster metadata.

use super::{answer::Answer, session::Session, words::setting};
use anyhow::anyhow;
use clap::Subcommand;
use predis_cli_common::failure::Failure;
use predis_proto::admin::{GetConfigRequest, SetConfigRequest, Setting, config_client::ConfigClient};
use serde_json::{Value, json};
use textwrap::WordSplitter::NoHyphenation;

/// The width at which the description of a setting is wrapped.
const WRAP_COLUMNS: usize = 120;

/// Show and change cluster-wide settings. Per-node settings are in each node's configuration file.
#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Show all settings with their defaults and allowed values, or the value of one setting.
    Get {
        /// The setting's name [default: all settings].
        #[arg(value_parser = setting)]
        name: Option<String>,
    },
    /// Change a setting on the whole cluster.
    Set {
        /// The setting's name, as listed by `config get`.
        #[arg(value_parser = setting)]
        name: String,
        /// The new value.
        value: String,
    },
    /// Reset a setting to its default.
    Unset {
        /// The setting's name, as listed by `config get`.
        #[arg(value_parser = setting)]
        name: String,
    },
}

/// Runs a `config` subcommand.
pub(crate) async fn run(session: &Session, command: &ConfigCommand) -> Result<Answer, Failure> {
    let mut client = ConfigClient::new(session.channel.clone());
    let refused = |status| session.failure(&status);
    let (name, value) = match command {
        ConfigCommand::Get { name } => {
            let settings = client.get(GetConfigRequest {}).await.map_err(refused)?.into_inner().settings;
            return show(&settings, name.as_deref());
        }
        ConfigCommand::Set { name, value } => (name, Some(value.clone())),
        ConfigCommand::Unset { name } => (name, None),
    };
    client.set(SetConfigRequest { name: name.clone(), value: value.clone() }).await.map_err(refused)?;
    let text = match &value {
        Some(value) => format!("{name} is {value}"),
        None => format!("{name} was reset to its default"),
    };
    Ok(Answer::new(text, json!({ "name": name, "value": value })))
}

fn show(settings: &[Setting], name: Option<&str>) -> Result<Answer, Failure> {
    let Some(name) = name else {
        let entry = |Setting { name, value, default, rule, summary }: &Setting| {
            let details = format!("{summary}\nrule: {rule}\ndefault: {default}");
            let indented =
                textwrap::Options::new(WRAP_COLUMNS).initial_indent("    ").subsequent_indent("    ");
            format!("{name} = {value}\n{}", textwrap::fill(&details, indented.word_splitter(NoHyphenation)))
        };
        let entries: Vec<String> = settings.iter().map(entry).collect();
        let text = format!("Cluster settings:\n\n{}", entries.join("\n"));
        return Ok(Answer::new(text, json!({ "settings": settings.iter().map(json).collect::<Vec<_>>() })));
    };
    let setting = settings.iter().find(|setting| setting.name == name);
    let setting = setting.ok_or_else(|| Failure::failed(anyhow!("there is no setting {name:?}")))?;
    Ok(Answer::new(setting.value.clone(), json(setting)))
}

fn json(setting: &Setting) -> Value {
    json!({
        "name": setting.name, "value": setting.value, "default": setting.default, "rule": setting.rule,
        "summary": setting.summary,
    })
}
