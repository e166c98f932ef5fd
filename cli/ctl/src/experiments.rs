//! `predis ctl experiments`: trials of models, by hand.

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
    ListModelsRequest, PromoteModelRequest, RefuseModelRequest, TryModelRequest, models_client::ModelsClient,
};
use serde_json::json;
use std::time::Duration;

/// Trials: a model decides for a share of the keys. ID is a model's, or its first digits.
#[derive(Debug, Subcommand)]
pub(super) enum ExperimentsCommand {
    /// Models that are being tried, in shadows or on keys.
    List,
    /// Have a model decide for a share of the keys, or for another one than before.
    Start {
        /// The model.
        id: String,
        /// The share, from 0.01% to 50%.
        #[arg(long, value_name = "N%", default_value = "10%", value_parser = share)]
        share: u32,
        /// How long it lasts at the most, as 12h or 7d.
        #[arg(long, value_name = "TIME", default_value = "1d", value_parser = parse_duration)]
        longest: Duration,
    },
    /// Have a model that is on trial decide for all keys.
    Promote(WhyArgs),
    /// End a trial, or give up a candidate.
    Stop(WhyArgs),
}

/// A share of the keys in hundredths of a percent.
pub fn share(text: &str) -> Result<u32, &'static str> {
    let share = super::words::percent(text).map(|percent| (percent * 100.0).round());
    let share = share.filter(|share| (1.0..=5_000.0).contains(share)).map(|share| share as u32);
    share.ok_or("must be a percentage from 0.01% to 50%, so that the other keys are the control")
}

/// Asks.
pub(super) async fn run(session: &Session, command: &ExperimentsCommand) -> Result<Answer, Failure> {
    let mut client = ModelsClient::new(session.channel.clone());
    let refused = |status| session.failure(&status);
    let (id, words) = match command {
        ExperimentsCommand::List => {
            let mut models = client.list(ListModelsRequest {}).await.map_err(refused)?.into_inner().models;
            models.retain(|model| ["candidate", "trial"].contains(&model.status.as_str()));
            return Ok(listed(&models));
        }
        ExperimentsCommand::Start { id, share, longest } => {
            let id = find(session, &mut client, id).await?;
            let longest_ms = millis(*longest);
            let request = TryModelRequest { id: id.clone(), share: *share, longest_ms, token: 0 };
            client.r#try(request).await.map_err(refused)?;
            (id, format!("decides for {}% of the keys", f64::from(*share) / 100.0))
        }
        ExperimentsCommand::Promote(WhyArgs { id, reason }) => {
            let (id, reason) = (find(session, &mut client, id).await?, reason.clone());
            client
                .promote(PromoteModelRequest { id: id.clone(), reason, token: 0 })
                .await
                .map_err(refused)?;
            (id, "decides for all keys".to_owned())
        }
        ExperimentsCommand::Stop(WhyArgs { id, reason }) => {
            let (id, reason) = (find(session, &mut client, id).await?, reason.clone());
            client.refuse(RefuseModelRequest { id: id.clone(), reason, token: 0 }).await.map_err(refused)?;
            (id, "is given up".to_owned())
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
