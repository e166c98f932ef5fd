//! `predis federate`: runs one participant of a federated learning round. `predis_federation` does the secure aggregation.

mod exchange;
mod ledger;
mod roster;

use crate::time::parse_duration;
use anyhow::Context;
use clap::{Args, Subcommand};
use data_encoding::HEXLOWER;
use exchange::{Exchange, Phase};
use predis_cli_common::failure::Failure;
use predis_cli_common::home;
use predis_cli_common::key_file::{self, KeyArgs};
use predis_cli_common::logging;
use predis_cli_common::model_file;
use predis_cli_common::output;
use predis_federation::{Average, FederationError, Roster, Round, public_key};
use predis_model::document::{Draft, short, sign};
use predis_policy::Model;
use rand::{Rng, rngs::StdRng};
use serde_json::json;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// How often the exchange directory is polled.
const PACE: Duration = Duration::from_millis(250);

/// Train a shared eviction model with other regions or customers, without revealing any participant's own model.
#[derive(Debug, Args)]
#[command(after_help = crate::examples::FEDERATE)]
pub struct FederateArgs {
    #[command(subcommand)]
    command: FederateCommand,
    /// This participant's secret key, created if missing. Its rounds are recorded in FILE.ledger
    /// [default: federation.key in ~/.config/predis or $XDG_CONFIG_HOME/predis].
    #[arg(long, value_name = "FILE", global = true)]
    identity: Option<PathBuf>,
    /// Print JSON instead of text.
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum FederateCommand {
    /// Print this participant's public key, to put in the roster file.
    Key,
    /// Contribute a model to a round, and write the average of all contributed models.
    #[command(after_help = crate::examples::FEDERATE_ROUND)]
    Round(RoundArgs),
}

#[derive(Debug, Args)]
struct RoundArgs {
    /// The round number, which all participants must share. An identity contributes once per number, even with another roster.
    number: u64,
    /// The TOML file with the participants, threshold, privacy settings and cost exponent. All participants must use the same one.
    #[arg(long, value_name = "FILE")]
    roster: PathBuf,
    /// A directory that all participants can read and write. It does not need to be trusted.
    #[arg(long, value_name = "DIR")]
    exchange: PathBuf,
    /// The model to contribute, as written by `predis ctl models learn` or `predis train`.
    #[arg(long, value_name = "FILE")]
    model: PathBuf,
    /// The file to write the shared model to.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// How long to wait for the other participants in each of the round's two phases.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    key: KeyArgs,
}

/// A cryptographically secure random number generator.
struct Secure(StdRng);

impl predis_types::Rng for Secure {
    fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }
}

/// Runs `predis federate`.
///
/// # Errors
/// Fails if a file is invalid or inaccessible, the privacy budget is spent, or too few participants contribute.
pub fn run(args: &FederateArgs) -> Result<(), Failure> {
    logging::init(logging::Format::Text)?;
    let identity = args.identity.clone().map_or_else(|| home::file("federation.key"), Ok)?;
    let (text, json) = match &args.command {
        FederateCommand::Key => {
            let key = HEXLOWER.encode(&public_key(&*key_file::secret(&identity)?));
            (key.clone(), json!({ "key": key }))
        }
        FederateCommand::Round(args) => round(args, &identity)?,
    };
    if args.json { output::print(json) } else { output::print(text) }
}

fn round(args: &RoundArgs, identity: &Path) -> Result<(String, serde_json::Value), Failure> {
    let named = || args.roster.display().to_string();
    let roster = roster::read(&args.roster).with_context(named).map_err(Failure::usage)?;
    let round = Round::new(&roster, args.number, &*key_file::secret(identity)?)
        .with_context(named)
        .map_err(Failure::usage)?;
    let (own, key) = (model_file::read(&args.model)?.1.model, args.key.read()?);
    let exchange =
        Exchange::open(&args.exchange, args.number, &roster, round.name()).map_err(Failure::failed)?;
    let (is_new, epsilon) = ledger::enter(identity, args.number, roster.privacy).map_err(Failure::failed)?;
    let (Average { model, has_cost_exponent }, contributors) =
        take_part(&round, &roster, &exchange, is_new.then_some(&*own), args.wait).map_err(Failure::failed)?;
    if !has_cost_exponent && cost_exponent(&own) > 0.0 {
        let reason = if roster.averages_cost_exponents() {
            "a participant runs an older release, or its messages were cut short"
        } else {
            "a round with noise needs a line such as `cost_exponent = 0.75` in the roster"
        };
        tracing::warn!(
            "the shared model lacks the cost exponent of {} ({}): {reason}",
            args.model.display(),
            cost_exponent(&own)
        );
    }
    let source = format!("round {} of {} participants", args.number, contributors.len());
    let draft = Draft { source: source.clone(), ..Draft::default() };
    let id = model_file::write(&args.out, &sign(&draft, &model, &key).map_err(Failure::usage)?)?.id;
    let out = args.out.display().to_string();
    let spent = epsilon
        .map_or_else(|| "without noise".to_owned(), |epsilon| format!("epsilon is {epsilon:.2} so far"));
    let exponent = cost_exponent(&model);
    let weighting = if exponent > 0.0 { format!(", with cost exponent {exponent}") } else { String::new() };
    let text = format!("wrote model {} to {out}, from {source}{weighting}; {spent}", short(&id));
    let json = json!({ "model": id, "out": out, "contributors": contributors, "epsilon": epsilon, "cost_exponent": exponent });
    Ok((text, json))
}

fn cost_exponent(model: &Model) -> f64 {
    f64::from(model.settings().cost_exponent_percent) / 100.0
}

/// Runs both phases, and returns the shared model and the contributors. If `own` is `None`, it only reads the result.
fn take_part(
    round: &Round<'_>,
    roster: &Roster,
    exchange: &Exchange<'_>,
    own: Option<&Model>,
    wait: Duration,
) -> anyhow::Result<(Average, BTreeSet<String>)> {
    let rng = &mut Secure(rand::make_rng());
    if let Some(model) = own {
        exchange.send(Phase::Share, &round.share(model, rng))?;
    }
    tracing::info!("waiting for the other participants' shares");
    until(wait, || {
        exchange.is_closed() || exchange.senders(Phase::Share).count() == roster.participants.len()
    });
    if !exchange.is_closed() {
        let (shares, damaged): (Vec<_>, Vec<_>) =
            exchange.receive(Phase::Share).into_iter().partition(|(from, share)| round.accepts(from, share));
        for (from, _) in damaged {
            tracing::warn!("{}", FederationError::Damaged(from));
        }
        anyhow::ensure!(
            shares.len() >= roster.threshold,
            FederationError::TooFew(shares.len(), roster.threshold)
        );
        exchange.close(shares.iter().map(|(from, _)| from))?;
    }
    let contributors = exchange.contributors()?;
    if own.is_some() {
        let mut got = exchange.receive(Phase::Share);
        let shares =
            contributors.iter().map(|from| (from.clone(), got.remove(from).unwrap_or_default())).collect();
        match round.add_up(&shares, rng) {
            Ok(sums) => exchange.send(Phase::Sum, &sums)?,
            Err(error) => tracing::warn!("{error}: relying on the other participants' sums"),
        }
    }
    tracing::info!(contributors = contributors.len(), "waiting for the contributors' sums");
    let finish = || round.finish(&contributors, &exchange.receive(Phase::Sum));
    until(wait, || exchange.senders(Phase::Sum).count() >= roster.threshold && finish().is_ok());
    Ok((finish()?, contributors))
}

fn until(limit: Duration, is_done: impl Fn() -> bool) {
    let began = Instant::now();
    while !is_done() && began.elapsed() < limit {
        std::thread::sleep(PACE);
    }
}
