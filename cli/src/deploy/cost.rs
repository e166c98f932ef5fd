//! `predis deploy plan` and `predis deploy advise`: cost estimates for a planned or a running cluster.

use clap::Args;
use predis_cli_common::failure::Failure;
use predis_client::Metrics;
use predis_ctl::{AskArgs, answer::Answer, show, table::render, words::percent};
use predis_deploy::{
    advice,
    plan::Demand,
    prices::{EXAMPLE, Prices},
};
use predis_types::parse_size;
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, Args)]
struct PriceArgs {
    /// File with your prices and round-trip times; `predis deploy prices` prints a template.
    #[arg(long, value_name = "FILE")]
    prices: Option<PathBuf>,
}

impl PriceArgs {
    /// The prices, and where they are from.
    fn read(&self) -> Result<(Prices, String), Failure> {
        let Some(path) = &self.prices else {
            return Ok((
                Prices::parse(EXAMPLE).map_err(super::failure)?,
                "example prices, not quotes: pass your own with --prices".to_owned(),
            ));
        };
        let prices = Prices::parse(&super::read(path)?).map_err(|error| {
            super::failure(error).map_message(|words| format!("{}: {words}", path.display()))
        })?;
        Ok((prices, path.display().to_string()))
    }
}

/// What is needed.
#[derive(Debug, Args)]
pub(super) struct PlanArgs {
    /// Size of the data excluding replicas, in gigabytes or as a size such as 512mb.
    #[arg(long, value_name = "SIZE", value_parser = super::gigabytes)]
    memory: u64,
    /// Requests per second.
    #[arg(long, value_name = "N")]
    rate: u64,
    /// Regions that the clients run in.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', num_args = 1.., required = true)]
    regions: Vec<String>,
    /// Maximum round-trip time of a read, such as 30ms.
    #[arg(long, value_name = "MS", value_parser = |text: &str| text.trim_end_matches("ms").trim().parse::<u32>().map_err(|_| "must be in milliseconds, such as 30ms"))]
    max_latency: Option<u32>,
    /// Percentage of requests that are writes.
    #[arg(long, value_name = "N%", default_value = "10%", value_parser = |text: &str| percent(text).filter(|share| (0.0..=100.0).contains(share)).ok_or("must be 0% to 100%"))]
    writes: f64,
    /// Average value size, in bytes or as a size such as 4kb.
    #[arg(long, value_name = "SIZE", default_value = "500", value_parser = parse_size)]
    value_size: u64,
    /// Number of nodes in the home region that store each partition, including the primary.
    #[arg(long, visible_alias = "copies", value_name = "N", default_value = "2", value_parser = clap::value_parser!(u32).range(1..=5))]
    replication_factor: u32,
    /// Consider only this cloud provider.
    #[arg(long, value_name = "NAME")]
    cloud: Option<String>,
    #[command(flatten)]
    prices: PriceArgs,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Which cluster, and what it runs on.
#[derive(Debug, Args)]
pub(super) struct AdviseArgs {
    /// Instance type that the nodes run on, as named in the price file.
    #[arg(long, value_name = "NAME")]
    instance: Option<String>,
    #[command(flatten)]
    prices: PriceArgs,
    #[command(flatten)]
    cluster: AskArgs,
}

pub(super) fn plan(args: &PlanArgs) -> Result<(), Failure> {
    let (prices, source) = args.prices.read()?;
    let demand = Demand {
        bytes: args.memory as f64,
        rate: args.rate as f64,
        writes: args.writes / 100.0,
        value_bytes: args.value_size as f64,
        regions: args
            .regions
            .iter()
            .map(|region| region.trim().to_owned())
            .filter(|region| !region.is_empty())
            .collect(),
        max_latency_ms: args.max_latency.map(f64::from),
        copies: args.replication_factor,
        cloud: args.cloud.as_deref().map(str::to_lowercase),
    };
    let ((plan, costs), money) =
        (demand.plan(&prices).map_err(super::failure)?, |sum: f64| format!("{sum:.0} {}", prices.currency));
    let sites = plan.sites.iter().map(|one| {
        vec![
            one.region.clone(),
            one.role.to_owned(),
            format!("{} x {}", one.nodes, one.instance),
            one.copies.to_string(),
            money(one.month),
        ]
    });
    let clients = plan.clients.iter().map(|one| {
        vec![
            one.region.clone(),
            one.reads_from.clone(),
            format!("{} ms", one.read_ms),
            format!("{} ms", one.write_ms),
        ]
    });
    let text = [
        render(&["REGION", "ROLE", "NODES", "REPLICATION FACTOR", "PER MONTH"], &Vec::from_iter(sites)),
        render(&["CLIENTS IN", "READ FROM", "READ LATENCY", "WRITE LATENCY"], &Vec::from_iter(clients)),
        render(
            &["CONSTRAINT", "COST PER MONTH"],
            &Vec::from_iter(costs.iter().map(|(words, sum)| vec![words.clone(), money(*sum)])),
        ),
        format!(
            "{} per month, including {} for transfer between regions\nprices: {source}",
            money(plan.month),
            money(plan.transfer)
        ),
    ];
    let costs: Vec<_> =
        costs.iter().map(|(constraint, month)| json!({"constraint": constraint, "month": month})).collect();
    let json = json!({"plan": plan, "constraints": costs, "currency": prices.currency, "prices": source});
    show(&Answer::new(text.join("\n\n"), json), args.json)
}

pub(super) fn advise(args: &AdviseArgs) -> Result<(), Failure> {
    let (prices, source) = args.prices.read()?;
    args.cluster.ask(async |session| {
        let metrics =
            Metrics::of_cluster(session.channel.clone()).await.map_err(|status| session.failure(&status))?;
        let all = advice::advise(&session.status(false).await?, &metrics, &prices, args.instance.as_deref())
            .map_err(super::failure)?;
        let saves = |month: Option<f64>| {
            month.map(|sum| format!(": saves {sum:.0} {} per month", prices.currency)).unwrap_or_default()
        };
        let lines: String = all
            .iter()
            .map(|one| format!("{}{}\n  {}\n", one.advice, saves(one.month), one.evidence))
            .collect();
        let text = format!(
            "{lines}\nbased on averages since the nodes started; check your peak load first\nprices: {source}"
        );
        Ok(Some(Answer::new(text, json!({"advice": all, "currency": prices.currency, "prices": source}))))
    })
}
