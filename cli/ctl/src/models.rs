//! `predis ctl models`: manages the models of the `learned` eviction policy.

mod train;

use super::{
    answer::Answer,
    members,
    session::Session,
    shadows, table,
    time::{now_ms, utc},
};
use anyhow::anyhow;
use clap::{Args, Subcommand};
use predis_cli_common::failure::Failure;
use predis_cli_common::key_file::KeyArgs;
use predis_cli_common::model_file;
use predis_client::AdminChannel;
use predis_model::document::{Document, Draft, short, sign};
use predis_policy::Settings;
use predis_proto::admin::{
    AddModelRequest, ListModelsRequest, Model, ModelStatus, RollBackModelRequest, models_client::ModelsClient,
};
use serde::Serialize;
use serde_json::{Value, json};
use std::path::PathBuf;

/// The default for `--reason`.
const WANTED: &str = "requested by an operator";

/// Manage the models of the `learned` eviction policy.
#[derive(Debug, Subcommand)]
pub(crate) enum ModelsCommand {
    /// List all models and their status.
    List,
    /// Show which models each node has verified and is using.
    Status,
    /// Show the hit ratio that other eviction policies would have had on the contacted node.
    ///
    /// The figures come from shadow caches, which simulate each policy for every tenant that has a memory budget.
    Shadows,
    /// Build a model from a tenant's live traffic on all nodes, and write it to a file.
    ///
    /// `predis train` does the same from a trace.
    #[command(after_help = crate::examples::MODELS_LEARN)]
    Learn {
        /// The file to write the model to.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        #[command(flatten)]
        from: LearnArgs,
    },
    /// Upload a model as a candidate. Nodes evaluate it in their shadow caches.
    #[command(after_help = crate::examples::MODELS_ADD)]
    Add {
        /// The model file, as written by `predis train` or `predis ctl models learn`.
        file: PathBuf,
        /// The tenant that the model is for. The default tenant's model also serves tenants that have none.
        #[arg(long, value_name = "NAME", default_value = "default")]
        tenant: String,
    },
    /// Replay a tenant's recent traffic against several models, and upload the best one as a candidate.
    ///
    /// This is the search that `predis trainer` runs. If the nodes have sampled too little traffic, the candidate is
    /// built from their training statistics, as by `models learn`.
    Train(LearnArgs),
    /// Roll back the production model to the previous one.
    #[command(alias = "rollback")]
    RollBack(WhyArgs),
}

#[derive(Debug, Args)]
pub(crate) struct LearnArgs {
    /// The tenant whose traffic the model is built from.
    #[arg(long, value_name = "NAME", default_value = "default")]
    tenant: String,
    #[command(flatten)]
    key: KeyArgs,
}

#[derive(Debug, Args)]
pub(crate) struct WhyArgs {
    /// The model's ID, or a unique prefix of it.
    pub(crate) id: String,
    /// The reason, which is recorded with the model.
    #[arg(long, value_name = "TEXT", default_value = WANTED)]
    pub(crate) reason: String,
}

/// Runs a `models` subcommand.
pub(crate) async fn run(session: &Session, command: &ModelsCommand) -> Result<Answer, Failure> {
    let mut client = ModelsClient::new(session.channel.clone());
    let refused = |status| session.failure(&status);
    match command {
        ModelsCommand::List => {
            let models = client.list(ListModelsRequest {}).await.map_err(refused)?.into_inner().models;
            Ok(listed(&models))
        }
        ModelsCommand::Status => shadows::status(session).await,
        ModelsCommand::Shadows => shadows::scores(session).await,
        ModelsCommand::Learn { out, from } => {
            let Document { id, signer, draft, .. } = model_file::write(out, &learn(session, from).await?)?;
            let (out, intervals) = (out.display().to_string(), draft.intervals);
            let text =
                format!("wrote model {} to {out}, trained on {intervals} key reuse intervals", short(&id));
            Ok(Answer::new(
                text,
                json!({ "out": out, "intervals": intervals, "model": id, "signer": signer }),
            ))
        }
        ModelsCommand::Add { file, tenant } => {
            let id = add(session, tenant, model_file::read(file)?.0).await?;
            Ok(Answer::new(format!("model {} is a candidate", short(&id)), json!({ "model": id })))
        }
        ModelsCommand::Train(from) => train::run(session, from).await,
        ModelsCommand::RollBack(WhyArgs { id, reason }) => {
            let (id, reason) = (find(session, &mut client, id).await?, reason.clone());
            client
                .roll_back(RollBackModelRequest { id: id.clone(), reason, token: 0 })
                .await
                .map_err(refused)?;
            Ok(Answer::new(format!("model {} was rolled back", short(&id)), json!({ "model": id })))
        }
    }
}

/// Resolves a prefix of a model's ID to the full ID.
pub(crate) async fn find(
    session: &Session,
    client: &mut ModelsClient<AdminChannel>,
    id: &str,
) -> Result<String, Failure> {
    if id.len() == 64 {
        return Ok(id.to_ascii_lowercase());
    }
    let listed = client.list(ListModelsRequest {}).await.map_err(|status| session.failure(&status))?;
    let models = listed.into_inner().models;
    find_by_prefix(&models, |model| model, id).map(|model| model.id.clone())
}

/// Returns the one item whose model's ID starts with `prefix`.
pub(crate) fn find_by_prefix<'a, T>(
    items: &'a [T],
    model_of: impl Fn(&T) -> &Model,
    prefix: &str,
) -> Result<&'a T, Failure> {
    let lowercase = prefix.to_ascii_lowercase();
    let mut found =
        items.iter().filter(|item| !prefix.is_empty() && model_of(item).id.starts_with(&lowercase));
    match (found.next(), found.next()) {
        (Some(item), None) => Ok(item),
        (Some(_), Some(_)) => {
            Err(Failure::usage(anyhow!("several model IDs start with {prefix:?}: use a longer prefix")))
        }
        (None, _) => Err(Failure::failed(anyhow!("there is no model {prefix:?}"))),
    }
}

/// Uploads a candidate and returns its ID.
async fn add(session: &Session, tenant: &str, document: String) -> Result<String, Failure> {
    let request = AddModelRequest { tenant: tenant.to_owned(), document, token: 0 };
    let added = ModelsClient::new(session.channel.clone()).add(request).await;
    Ok(added.map_err(|status| session.failure(&status))?.into_inner().id)
}

/// Merges the training statistics of all nodes into a signed model document.
async fn learn(session: &Session, args: &LearnArgs) -> Result<String, Failure> {
    let key = args.key.read()?;
    let nodes = members::members(session.target.clone()).find().await.map_err(Failure::failed)?;
    let (model, draft) =
        predis_learn::merge_training_stats(&nodes, &args.tenant).await.map_err(Failure::failed)?;
    sign(&Draft { made_at_ms: now_ms(), ..draft }, &model, &key).map_err(Failure::usage)
}

/// Formats models as a table and as JSON.
fn listed(models: &[Model]) -> Answer {
    let head = ["ID", "TENANT", "STATUS", "KEYS", "SINCE", "REASON", "SOURCE"];
    let row = |model: &Model| {
        let reason = if model.reason.is_empty() { "-" } else { &model.reason };
        vec![
            short(&model.id).to_owned(),
            model.tenant.clone(),
            model.status.clone(),
            managed_keys(model),
            utc(model.changed_at_ms),
            reason.to_owned(),
            // The signer chose the text, so control characters are replaced.
            source(model)
                .filter(|text| !text.is_empty())
                .map_or("-".to_owned(), |text| text.replace(char::is_control, " ")),
        ]
    };
    let text = table::render(&head, &models.iter().map(row).collect::<Vec<_>>());
    Answer::new(text, json!({ "models": models.iter().map(model_json).collect::<Vec<_>>() }))
}

/// Returns what a model was trained on. For a model that an older cluster has added, only its document says so.
fn source(model: &Model) -> Option<String> {
    if model.source.is_empty() {
        Document::read(&model.document).ok().map(|document| document.draft.source)
    } else {
        Some(model.source.clone())
    }
}

/// Formats the share of the keys that a model manages.
pub(crate) fn managed_keys(model: &Model) -> String {
    match (&model.trial, model.status()) {
        (Some(trial), _) => format!("{}%", f64::from(trial.share) / 100.0),
        (None, ModelStatus::Production) => "100%".to_owned(),
        _ => "-".to_owned(),
    }
}

/// A model's settings in JSON.
#[derive(Serialize)]
struct SettingsView {
    weight: u32,
    fade_percent: u8,
    is_frozen: bool,
    cost_exponent_percent: u8,
}

impl From<Settings> for SettingsView {
    fn from(Settings { weight, fade_percent, is_frozen, cost_exponent_percent }: Settings) -> SettingsView {
        SettingsView { weight, fade_percent, is_frozen, cost_exponent_percent }
    }
}

/// Returns the JSON object that describes a model in a list.
pub(crate) fn model_json(model: &Model) -> Value {
    let trial = model.trial.as_ref().map(|trial| {
        json!({ "share": trial.share, "began_at_ms": trial.began_at_ms, "ends_at_ms": trial.ends_at_ms })
    });
    let read = Document::read(&model.document).ok();
    let (signer, draft) = (read.as_ref().map(|read| &read.signer), read.as_ref().map(|read| &read.draft));
    let settings = read.as_ref().map(|read| SettingsView::from(read.model.settings()));
    json!({
        "signer": signer, "source": source(model), "parent": draft.map(|draft| &draft.parent),
        "settings": settings,
        "id": model.id, "tenant": model.tenant, "status": model.status, "reason": model.reason,
        "trial": trial, "added_at_ms": model.added_at_ms, "changed_at_ms": model.changed_at_ms,
    })
}
