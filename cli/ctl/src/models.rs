//! `predis ctl models`: models of the eviction policy `learned`, and what other policies would have scored.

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
use predis_proto::admin::{
    AddModelRequest, ListModelsRequest, Model, RollBackModelRequest, models_client::ModelsClient,
};
use serde_json::json;
use std::path::PathBuf;

/// The usual reason for what somebody wants.
const WANTED: &str = "an operator decided so";

/// Models of the eviction policy `learned`. ID is a model's, or its first digits.
#[derive(Debug, Subcommand)]
pub(super) enum ModelsCommand {
    /// All that the cluster knows, and what became of them.
    List,
    /// Which models each node has verified and goes by.
    Status,
    /// What other policies would have scored on the node that is asked, for each tenant with a budget.
    Shadows,
    /// Write what all nodes have learned from a tenant's traffic into a file, as `predis train` does of a trace.
    Learn {
        /// Where the model is written.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        #[command(flatten)]
        from: LearnArgs,
    },
    /// Make a model known: nodes try it in their shadow caches.
    Add {
        /// The model, as `predis train` writes it.
        file: PathBuf,
        /// Whose keys it is for; the default tenant's serves all who have none.
        #[arg(long, value_name = "NAME", default_value = "default")]
        tenant: String,
    },
    /// Make a candidate now of what all nodes have learned.
    Train(LearnArgs),
    /// Take the model in production back; the one before it comes back.
    #[command(alias = "rollback")]
    RollBack(WhyArgs),
}

#[derive(Debug, Args)]
pub(super) struct LearnArgs {
    /// Whose traffic has taught it.
    #[arg(long, value_name = "NAME", default_value = "default")]
    tenant: String,
    #[command(flatten)]
    key: KeyArgs,
}

#[derive(Debug, Args)]
pub(super) struct WhyArgs {
    /// The model.
    pub(super) id: String,
    /// Why; it is kept with the model.
    #[arg(long, value_name = "TEXT", default_value = WANTED)]
    pub(super) reason: String,
}

/// Asks.
pub(super) async fn run(session: &Session, command: &ModelsCommand) -> Result<Answer, Failure> {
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
            let text = format!(
                "{out} has model {}, learned from {intervals} intervals between uses of a key",
                short(&id)
            );
            Ok(Answer::new(
                text,
                json!({ "out": out, "intervals": intervals, "model": id, "signer": signer }),
            ))
        }
        ModelsCommand::Add { file, tenant } => add(session, tenant, model_file::read(file)?.0).await,
        ModelsCommand::Train(from) => add(session, &from.tenant, learn(session, from).await?).await,
        ModelsCommand::RollBack(WhyArgs { id, reason }) => {
            let (id, reason) = (find(session, &mut client, id).await?, reason.clone());
            client
                .roll_back(RollBackModelRequest { id: id.clone(), reason, token: 0 })
                .await
                .map_err(refused)?;
            Ok(Answer::new(format!("model {} is taken back", short(&id)), json!({ "model": id })))
        }
    }
}

/// The whole id of a model, by its first digits.
pub(super) async fn find(
    session: &Session,
    client: &mut ModelsClient<AdminChannel>,
    id: &str,
) -> Result<String, Failure> {
    if id.len() == 64 {
        return Ok(id.to_ascii_lowercase());
    }
    let listed = client.list(ListModelsRequest {}).await.map_err(|status| session.failure(&status))?;
    let models = listed.into_inner().models;
    let begins = id.to_ascii_lowercase();
    let mut found = models.iter().filter(|model| !begins.is_empty() && model.id.starts_with(&begins));
    match (found.next(), found.next()) {
        (Some(model), None) => Ok(model.id.clone()),
        (Some(_), Some(_)) => {
            Err(Failure::usage(anyhow!("several models begin with {id:?}: give more digits")))
        }
        (None, _) => Err(Failure::failed(anyhow!("there is no model {id:?}"))),
    }
}

async fn add(session: &Session, tenant: &str, document: String) -> Result<Answer, Failure> {
    let request = AddModelRequest { tenant: tenant.to_owned(), document, token: 0 };
    let added = ModelsClient::new(session.channel.clone()).add(request).await;
    let id = added.map_err(|status| session.failure(&status))?.into_inner().id;
    Ok(Answer::new(format!("model {} is a candidate", short(&id)), json!({ "model": id })))
}

/// What all nodes have learned, as a signed document.
async fn learn(session: &Session, args: &LearnArgs) -> Result<String, Failure> {
    let key = args.key.read()?;
    let nodes = members::members(session.target.clone()).find().await.map_err(Failure::failed)?;
    let (model, draft) = predis_learn::lessons(&nodes, &args.tenant).await.map_err(Failure::failed)?;
    sign(&Draft { made_at_ms: now_ms(), ..draft }, &model, &key).map_err(Failure::usage)
}

/// Models as a table.
pub(super) fn listed(models: &[Model]) -> Answer {
    let head = ["ID", "TENANT", "STATUS", "KEYS", "SINCE", "REASON"];
    let row = |model: &Model| {
        let share = match (&model.trial, model.status.as_str()) {
            (Some(trial), _) => format!("{}%", f64::from(trial.share) / 100.0),
            (None, "production") => "100%".to_owned(),
            _ => "-".to_owned(),
        };
        let reason = if model.reason.is_empty() { "-" } else { &model.reason };
        vec![
            short(&model.id).to_owned(),
            model.tenant.clone(),
            model.status.clone(),
            share,
            utc(model.changed_at_ms),
            reason.to_owned(),
        ]
    };
    let text = table::render(&head, &models.iter().map(row).collect::<Vec<_>>());
    let json = |model: &Model| {
        let trial = model.trial.as_ref().map(|trial| {
            json!({ "share": trial.share, "began_at_ms": trial.began_at_ms, "ends_at_ms": trial.ends_at_ms })
        });
        let read = Document::read(&model.document).ok();
        let (signer, draft) = (read.as_ref().map(|read| &read.signer), read.as_ref().map(|read| &read.draft));
        json!({
            "signer": signer, "source": draft.map(|draft| &draft.source), "parent": draft.map(|draft| &draft.parent),
            "id": model.id, "tenant": model.tenant, "status": model.status, "reason": model.reason,
            "trial": trial, "added_at_ms": model.added_at_ms, "changed_at_ms": model.changed_at_ms,
        })
    };
    Answer::new(text, json!({ "models": models.iter().map(json).collect::<Vec<_>>() }))
}
