//! The price file: instances, regions and round trips, as its user has edited them.

use crate::error::Error;
use serde::Deserialize;
use std::collections::BTreeMap;

/// The file that is used without one.
pub const EXAMPLE: &str = include_str!("../prices.toml");

pub(crate) const HOURS_A_MONTH: f64 = 730.0;
pub(crate) const GB: f64 = (1u64 << 30) as f64;

/// A plan tries every set of up to four regions.
const MAX_REGIONS: usize = 40;

/// A cluster of the default 256 partitions is spread evenly up to about here.
const MAX_NODES: f64 = 49.0;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Instance {
    pub(crate) cloud: String,
    cpus: f64,
    memory_gb: f64,
    pub(crate) hour: f64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Region {
    pub(crate) cloud: String,
    pub(crate) factor: f64,
    at: [f64; 2],
}

/// See `prices.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Prices {
    /// Of all sums.
    pub currency: String,
    pub(crate) calls_per_cpu: f64,
    usable_memory: f64,
    transfer_gb: f64,
    transfer_gb_between_clouds: f64,
    pub(crate) instances: BTreeMap<String, Instance>,
    pub(crate) regions: BTreeMap<String, Region>,
    #[serde(default)]
    latency_ms: BTreeMap<String, BTreeMap<String, f64>>,
}

/// One of the file's, by name.
pub(crate) fn named<'p, T>(what: &str, all: &'p BTreeMap<String, T>, name: &str) -> Result<&'p T, Error> {
    let known = || all.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
    all.get(name)
        .ok_or_else(|| Error::Refused(format!("the price file has no {what} {name:?}; it lists {}", known())))
}

impl Prices {
    /// Reads a file's text.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(text: &str) -> Result<Prices, Error> {
        let prices: Prices =
            toml::from_str(text).map_err(|error| Error::Refused(error.to_string().trim_end().to_owned()))?;
        let within = |name: &str, value: f64, least: f64, most: f64| match (least..=most).contains(&value) {
            true => Ok(()),
            false => Err(Error::Refused(format!("{name} must be {least} to {most}, got {value}"))),
        };
        within("calls_per_cpu", prices.calls_per_cpu, 1.0, 1e9)?;
        within("usable_memory", prices.usable_memory, 0.01, 1.0)?;
        within("transfer_gb", prices.transfer_gb, 0.0, 1e9)?;
        within("transfer_gb_between_clouds", prices.transfer_gb_between_clouds, 0.0, 1e9)?;
        within("the number of regions", prices.regions.len() as f64, 1.0, MAX_REGIONS as f64)?;
        for (name, one) in &prices.instances {
            let fields = [("cpus", one.cpus), ("memory_gb", one.memory_gb), ("hour", one.hour)];
            fields
                .into_iter()
                .try_for_each(|(field, value)| within(&format!("{name}: {field}"), value, 0.0001, 1e9))?;
        }
        for (name, one) in &prices.regions {
            within(&format!("{name}: factor"), one.factor, 0.01, 100.0)?;
            one.at
                .into_iter()
                .zip([90.0, 180.0])
                .try_for_each(|(degrees, most)| within(&format!("{name}: at"), degrees, -most, most))?;
        }
        for (from, (to, ms)) in
            prices.latency_ms.iter().flat_map(|(from, all)| all.iter().map(move |one| (from, one)))
        {
            named("region", &prices.regions, from).and(named("region", &prices.regions, to))?;
            within(&format!("latency_ms: {from}.{to}"), *ms, 0.0, 1e5)?;
        }
        Ok(prices)
    }

    /// The round trip between two of its regions.
    pub(crate) fn latency_ms(&self, a: &str, b: &str) -> f64 {
        let measured = |from, to| self.latency_ms.get(from)?.get(to).copied();
        measured(a, b).or(measured(b, a)).unwrap_or_else(|| {
            let [a, b] = [a, b].map(|name| self.regions[name].at.map(f64::to_radians));
            let angle = (a[0].sin() * b[0].sin() + a[0].cos() * b[0].cos() * (a[1] - b[1]).cos())
                .clamp(-1.0, 1.0)
                .acos();
            (1.0 + 0.015 * 6371.0 * angle).round()
        })
    }

    /// What so many bytes a second between two of its regions cost a month.
    pub(crate) fn transfer(&self, a: &str, b: &str, bytes: f64) -> f64 {
        let is_one_cloud = self.regions[a].cloud == self.regions[b].cloud;
        let price = if a == b {
            0.0
        } else if is_one_cloud {
            self.transfer_gb
        } else {
            self.transfer_gb_between_clouds
        };
        price * bytes / GB * 3600.0 * HOURS_A_MONTH
    }

    /// The cheapest instances of a cloud that hold and serve so much with `spare` of them gone: which, how many, and
    /// their price a month.
    pub(crate) fn fleet(
        &self,
        cloud: &str,
        (bytes, cpus): (f64, f64),
        (least, spare): (f64, f64),
    ) -> Option<(&str, u32, f64)> {
        let fleets = self.instances.iter().filter(|(_, one)| one.cloud == cloud).filter_map(|(name, one)| {
            let count = ((bytes / GB / one.memory_gb / self.usable_memory).max(cpus / one.cpus).ceil()
                + spare)
                .max(least);
            (count <= MAX_NODES).then_some((name.as_str(), count as u32, count * one.hour * HOURS_A_MONTH))
        });
        fleets.min_by(|a, b| a.2.total_cmp(&b.2))
    }
}
