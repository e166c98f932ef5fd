//! Where to run and what it costs: the cheapest of all homes with up to three more regions that meets a demand.
//!
//! Clients read from the nearest region with data and write to the home, which tells the others.

use crate::{
    error::Error,
    prices::{Prices, named},
};
use serde::Serialize;

/// What is asked for.
#[derive(Clone)]
pub struct Demand {
    /// Of keys, without copies.
    pub bytes: f64,
    /// Calls a second, in equal parts from the regions.
    pub rate: f64,
    /// The share of them that write.
    pub writes: f64,
    /// What a call carries.
    pub value_bytes: f64,
    /// Where the clients are.
    pub regions: Vec<String>,
    /// The longest round trip of a read.
    pub max_latency_ms: Option<f64>,
    /// At home.
    pub copies: u32,
    /// The only cloud that may be used.
    pub cloud: Option<String>,
}

/// The nodes of one region.
#[derive(Debug, Serialize)]
pub struct Site {
    /// Where.
    pub region: String,
    /// `home`, `copy` or `witness`.
    pub role: &'static str,
    /// Of what.
    pub instance: String,
    /// How many.
    pub nodes: u32,
    /// Of every key.
    pub copies: u32,
    /// Their price a month.
    pub month: f64,
}

/// How the clients of one region fare.
#[derive(Debug, Serialize)]
pub struct Reach {
    /// Where they are.
    pub region: String,
    /// Where they read.
    pub reads_from: String,
    /// The round trip of a read.
    pub read_ms: f64,
    /// That of a write.
    pub write_ms: f64,
}

/// A proposal.
#[derive(Debug, Serialize)]
pub struct Plan {
    /// The home first.
    pub sites: Vec<Site>,
    /// By region of clients.
    pub clients: Vec<Reach>,
    /// What goes between regions costs so much a month.
    pub transfer: f64,
    /// All of it a month.
    pub month: f64,
}

impl Demand {
    /// The cheapest plan, and by how much a month each constraint makes it dearer.
    ///
    /// # Errors
    /// When the price file has nothing that meets it.
    pub fn plan(&self, prices: &Prices) -> Result<(Plan, Vec<(String, f64)>), Error> {
        self.regions.iter().try_for_each(|name| named("region", &prices.regions, name).map(drop))?;
        let all = || self.clone();
        let relaxed = [
            self.max_latency_ms
                .map(|ms| (format!("reads within {ms} ms"), Demand { max_latency_ms: None, ..all() })),
            self.cloud.as_ref().map(|cloud| (format!("using only {cloud}"), Demand { cloud: None, ..all() })),
            Some((format!("{} commands per second", self.rate), Demand { rate: 0.0, ..all() })),
            (self.copies > 1).then(|| {
                (format!("replication factor {} instead of 1", self.copies), Demand { copies: 1, ..all() })
            }),
            Some((
                "the full memory size instead of half".to_owned(),
                Demand { bytes: self.bytes / 2.0, ..all() },
            )),
        ];
        let mut relaxed = relaxed
            .into_iter()
            .flatten()
            .filter_map(|(words, demand)| Some((words, demand.cheapest(prices)?.month)));
        let Some(plan) = self.cheapest(prices) else {
            let cure = relaxed
                .next()
                .map_or("add larger instance types to the price file".to_owned(), |(words, _)| {
                    format!("a plan exists if you relax this constraint: {words}")
                });
            return Err(Error::Refused(format!(
                "no combination of the price file's regions and instance types meets the requirements; {cure}"
            )));
        };
        let costs = relaxed.map(|(words, month)| (words, plan.month - month)).collect();
        Ok((plan, costs))
    }

    fn cheapest(&self, prices: &Prices) -> Option<Plan> {
        let allowed = prices
            .regions
            .iter()
            .filter(|(_, one)| self.cloud.as_ref().is_none_or(|cloud| *cloud == one.cloud));
        let allowed: Vec<&str> = allowed.map(|(name, _)| name.as_str()).collect();
        let mut sets: Vec<Vec<&str>> = vec![Vec::new()];
        for region in &allowed {
            let smaller = sets.iter().filter(|set| set.len() < self.regions.len().min(4));
            sets.extend(smaller.map(|set| [&set[..], &[region]].concat()).collect::<Vec<_>>());
        }
        let plans =
            sets.iter().flat_map(|set| set.iter().filter_map(|home| self.with(prices, home, set, &allowed)));
        plans.min_by(|a, b| a.month.total_cmp(&b.month))
    }

    /// The plan with data in these regions.
    fn with(&self, prices: &Prices, home: &str, set: &[&str], allowed: &[&str]) -> Option<Plan> {
        let reach = |region: &String| {
            let near = set
                .iter()
                .map(|site| (site, prices.latency_ms(region, site)))
                .min_by(|a, b| a.1.total_cmp(&b.1));
            let (site, read_ms) =
                near.filter(|(_, ms)| self.max_latency_ms.is_none_or(|most| *ms <= most))?;
            Some(Reach {
                region: region.clone(),
                reads_from: (*site).to_owned(),
                read_ms,
                write_ms: prices.latency_ms(region, home),
            })
        };
        let clients: Vec<Reach> = self.regions.iter().map(reach).collect::<Option<_>>()?;
        let (writes, count) = (self.rate * self.writes, clients.len() as f64);
        let reads_each = (self.rate - writes) / count;
        let site = |region: &str, role, copies: u32, nodes| {
            let calls = writes * f64::from(copies)
                + reads_each * clients.iter().filter(|one| one.reads_from == region).count() as f64;
            let (place, load) =
                (&prices.regions[region], (self.bytes * f64::from(copies), calls / prices.calls_per_cpu));
            let (instance, nodes, month) = prices.fleet(&place.cloud, load, nodes)?;
            Some(Site {
                region: region.to_owned(),
                role,
                instance: instance.to_owned(),
                nodes,
                copies,
                month: month * place.factor,
            })
        };
        // The home has room for the keys of a node that dies.
        let mut sites = vec![site(home, "home", self.copies, (f64::from(self.copies + 1).max(3.0), 1.0))?];
        for region in set.iter().filter(|region| **region != home) {
            sites.push(site(region, "copy", 1, (1.0, 0.0))?);
        }
        if set.len() == 2 {
            let witnesses = allowed
                .iter()
                .filter(|region| !set.contains(region))
                .filter_map(|region| site(region, "witness", 0, (1.0, 0.0)));
            let is_foreign = |one: &Site| prices.regions[&one.region].cloud != prices.regions[home].cloud;
            sites.push(
                witnesses
                    .min_by(|a, b| a.month.total_cmp(&b.month).then(is_foreign(a).cmp(&is_foreign(b))))?,
            );
        }
        let sent = |from: &str, to: &str, calls: f64| prices.transfer(from, to, calls * self.value_bytes);
        let calls = clients.iter().map(|one| {
            sent(&one.reads_from, &one.region, reads_each) + sent(&one.region, home, writes / count)
        });
        let transfer: f64 = calls.chain(set.iter().map(|region| sent(home, region, writes))).sum();
        Some(Plan {
            month: transfer + sites.iter().map(|site| site.month).sum::<f64>(),
            sites,
            clients,
            transfer,
        })
    }
}
