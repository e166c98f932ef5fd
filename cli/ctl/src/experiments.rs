//! `predis ctl experiments`: the evidence of experiments with eviction models, and manual control of them.

mod report;

use super::{
    answer::Answer,
    models::{WhyArgs, find, find_by_prefix},
    session::Session,
    time::{millis, parse_duration},
};
use anyhow::anyhow;
use clap::{Args, Subcommand};
use predis_cli_common::failure::Failure;
use predis_client::AdminChannel;
use predis_learn::evidence::{Search, is_under_test};
use predis_model::document::short;
use predis_proto::admin::{
    ListExperimentsRequest, ListModelsRequest, PromoteModelRequest, RefuseModelRequest, TryModelRequest,
    models_client::ModelsClient,
};
use report::Experiment;
use serde_json::json;
use std::time::Duration;
use tonic::Code;

/// Test an eviction model on a share of the keys, with the other keys as the control.
///
/// Without a subcommand, lists the running and the finished experiments with their results.
#[derive(Debug, Args)]
pub(crate) struct ExperimentsArgs {
    #[command(subcommand)]
    command: Option<ExperimentsCommand>,
}

#[derive(Debug, Subcommand)]
enum ExperimentsCommand {
    /// List the eviction models under evaluation, whether in a simulated cache or on a share of real keys.
    List {
        /// Also list the models that have been promoted or rejected.
        #[arg(long)]
        all: bool,
    },
    /// Show both arms of an experiment, the lift with its confidence interval over time, and the reason for the verdict.
    Show {
        /// The model's ID, or a unique prefix of it. By default, the newest model.
        id: Option<String>,
    },
    /// Start an experiment with a model, or change the share of a running one.
    #[command(after_help = crate::examples::EXPERIMENTS_START)]
    Start {
        /// The model's ID, or a unique prefix of it.
        id: String,
        /// The share of the keys that the model manages, from 0.01% to 50%.
        #[arg(long, value_name = "N%", default_value = "10%", value_parser = share)]
        share: u32,
        /// The maximum duration of the experiment, such as 12h or 7d.
        #[arg(long, alias = "longest", value_name = "DURATION", default_value = "1d", value_parser = parse_duration)]
        max_duration: Duration,
    },
    /// Promote the model of an experiment to production, where it manages all keys.
    Promote(WhyArgs),
    /// Reject a model: stop its experiment, or discard it as a candidate.
    Stop(WhyArgs),
}

/// Parses a percentage of the keys into hundredths of a percent.
///
/// # Errors
/// Returns the rule if the text is not a percentage from 0.01% to 50%.
pub fn share(text: &str) -> Result<u32, &'static str> {
    let share = super::words::percent(text).map(|percent| (percent * 100.0).round());
    let share = share.filter(|share| (1.0..=5_000.0).contains(share)).map(|share| share as u32);
    share.ok_or("must be a percentage from 0.01% to 50%, so that the other keys are the control")
}

/// Runs an `experiments` subcommand.
pub(crate) async fn run(session: &Session, args: &ExperimentsArgs) -> Result<Answer, Failure> {
    let mut client = ModelsClient::new(session.channel.clone());
    let refused = |status| session.failure(&status);
    let (id, words) = match args.command.as_ref().unwrap_or(&ExperimentsCommand::List { all: true }) {
        ExperimentsCommand::List { all } => {
            let (mut experiments, searches) = fetch(session, &mut client).await?;
            experiments.retain(|experiment| *all || is_under_test(experiment.model.status()));
            return Ok(report::list(&experiments, &searches));
        }
        ExperimentsCommand::Show { id: None } => {
            let newest = fetch(session, &mut client).await?.0.pop();
            return newest
                .as_ref()
                .map(report::show)
                .ok_or_else(|| Failure::failed(anyhow!("there is no model yet")));
        }
        ExperimentsCommand::Show { id: Some(id) } => {
            let (experiments, _) = fetch(session, &mut client).await?;
            return find_by_prefix(&experiments, |experiment| &experiment.model, id).map(report::show);
        }
        ExperimentsCommand::Start { id, share, max_duration } => {
            let id = find(session, &mut client, id).await?;
            let longest_ms = millis(*max_duration);
            let request = TryModelRequest { id: id.clone(), share: *share, longest_ms, token: 0 };
            client.r#try(request).await.map_err(refused)?;
            (id, format!("now manages {}% of the keys", f64::from(*share) / 100.0))
        }
        ExperimentsCommand::Promote(WhyArgs { id, reason }) => {
            let (id, reason) = (find(session, &mut client, id).await?, reason.clone());
            client
                .promote(PromoteModelRequest { id: id.clone(), reason, token: 0 })
                .await
                .map_err(refused)?;
            (id, "is in production and manages all keys".to_owned())
        }
        ExperimentsCommand::Stop(WhyArgs { id, reason }) => {
            let (id, reason) = (find(session, &mut client, id).await?, reason.clone());
            client.refuse(RefuseModelRequest { id: id.clone(), reason, token: 0 }).await.map_err(refused)?;
            (id, "was rejected".to_owned())
        }
    };
    Ok(Answer::new(format!("model {} {words}", short(&id)), json!({ "model": id })))
}

/// Returns all models, oldest first, with the trainer's reports on them.
async fn fetch(
    session: &Session,
    client: &mut ModelsClient<AdminChannel>,
) -> Result<(Vec<Experiment>, Vec<Search>), Failure> {
    let listed = client.list(ListModelsRequest {}).await.map_err(|status| session.failure(&status))?;
    let reports = match client.experiments(ListExperimentsRequest::default()).await {
        Ok(reply) => Some(reply.into_inner()),
        Err(status) if status.code() == Code::Unimplemented => None,
        Err(status) => return Err(session.failure(&status)),
    };
    let experiments = listed
        .into_inner()
        .models
        .into_iter()
        .map(|model| Experiment::new(model, reports.as_ref()))
        .collect();
    Ok((experiments, reports.into_iter().flat_map(|reply| reply.searches).map(Search::from).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_is_a_percentage() {
        assert_eq!((share("10%"), share("0.01%"), share("50%")), (Ok(1_000), Ok(1), Ok(5_000)));
        for wrong in ["10", "0%", "50.1%", "100%", "120%", "%", "nan%", "-1%"] {
            assert!(share(wrong).unwrap_err().contains("from 0.01% to 50%"), "{wrong}");
        }
    }
}
