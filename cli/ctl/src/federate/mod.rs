//! `predis federate`: one participant of federated rounds. Does not know how models are masked or added up.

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
use predis_federation::{FederationError, Roster, Round, public_key};
use predis_model::document::{Draft, short, sign};
use predis_policy::Model;
use rand::{RngCore, SeedableRng, rngs::StdRng};
use serde_json::json;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// How often the exchange is looked at.
const PACE: Duration = Duration::from_millis(250);

/// Learn one model with other regions or customers, of whom none sees another's.
#[derive(Debug, Args)]
pub struct FederateArgs {
    #[command(subcommand)]
    command: FederateCommand,
    /// This participant's secret; made if there is none. FILE.ledger has the rounds that it took part in [default: federation.key
    /// beside the contexts of `predis ctl`].
    #[arg(long, value_name = "FILE", global = true)]
    identity: Option<PathBuf>,
    /// Print JSON instead of a sentence.
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum FederateCommand {
    /// Print this participant's public key, for the roster.
    Key,
    /// Contribute a model to a round, and write the mean of all that were contributed.
    Round(RoundArgs),
}

#[derive(Debug, Args)]
struct RoundArgs {
    /// The number of the round, the same for all. An identity sends once for each number, whatever the roster.
    number: u64,
    /// Who takes part, and on which terms: TOML, the same for all.
    #[arg(long, value_name = "FILE")]
    roster: PathBuf,
    /// A folder that all can read and write. It need not be trusted.
    #[arg(long, value_name = "DIR")]
    exchange: PathBuf,
    /// What is contributed, as `predis ctl models learn` or `predis train` writes it.
    #[arg(long, value_name = "FILE")]
    model: PathBuf,
    /// Where the common model is written.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// How long to wait for the others, in each of the two phases.
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    key: KeyArgs,
}

/// Chance that nobody can guess.
struct Secure(StdRng);

impl predis_types::Rng for Secure {
    fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }
}

/// Does what is asked.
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
    let own = is_new.then_some(&*own);
    let (model, contributors) =
        take_part(&round, &roster, &exchange, own, args.wait).map_err(Failure::failed)?;
    let source = format!("round {} of {} participants", args.number, contributors.len());
    let draft = Draft { source: source.clone(), ..Draft::default() };
    let id = model_file::write(&args.out, &sign(&draft, &model, &key).map_err(Failure::usage)?)?.id;
    let out = args.out.display().to_string();
    let spent = epsilon
        .map_or_else(|| "without noise".to_owned(), |epsilon| format!("epsilon is {epsilon:.2} so far"));
    let text = format!("{out} has model {}, from {source}; {spent}", short(&id));
    Ok((text, json!({ "model": id, "out": out, "contributors": contributors, "epsilon": epsilon })))
}

/// Both phases; the common model and who contributed. Without a model of its own it sends nothing, and only reads the result.
fn take_part(
    round: &Round<'_>,
    roster: &Roster,
    exchange: &Exchange<'_>,
    own: Option<&Model>,
    wait: Duration,
) -> anyhow::Result<(Model, BTreeSet<String>)> {
    let rng = &mut Secure(StdRng::from_entropy());
    if let Some(model) = own {
        exchange.send(Phase::Share, &round.share(model, rng))?;
    }
    tracing::info!("waiting for the shares of the others");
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
            Err(error) => tracing::warn!("{error}: the sums of the others must do"),
        }
    }
    tracing::info!(contributors = contributors.len(), "waiting for their sums");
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
