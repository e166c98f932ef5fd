//! `predis ctl experiments`: manual control of experiments with eviction models.

use super::{
    answer::Answer,
    models::{WhyArgs, find, listed},
    session::Session,
    time::{millis, parse_duration},
};
use clap::Subcommand;
use predis_cli_common::failure::Failure;
use predis_model::document::short;
use predis_proto::admin::{
    ListModelsRequest, ModelStatus, PromoteModelRequest, RefuseModelRequest, TryModelRequest,
    models_client::ModelsClient,
};
use serde_json::json;
use std::time::Duration;

/// Test an eviction model on a share of the keys, with the other keys as the control.
#[derive(Debug, Subcommand)]
pub(crate) enum ExperimentsCommand {
    /// List the eviction models under evaluation, whether in a simulated cache or on a share of real keys.
    List,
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
pub(crate) async fn run(session: &Session, command: &ExperimentsCommand) -> Result<Answer, Failure> {
    let mut client = ModelsClient::new(session.channel.clone());
    let refused = |status| session.failure(&status);
    let (id, words) = match command {
        ExperimentsCommand::List => {
            let mut models = client.list(ListModelsRequest {}).await.map_err(refused)?.into_inner().models;
            models.retain(|model| matches!(model.status(), ModelStatus::Candidate | ModelStatus::Trial));
            return Ok(listed(&models));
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
