//! What a running cluster could do without, by what its nodes have counted since they booted. Peaks are not among that.

use crate::{
    error::Error,
    prices::{GB, HOURS_A_MONTH, Prices, named},
};
use predis_client::Metrics;
use predis_proto::admin::{RaftRole, StatusReply};
use serde::Serialize;
use std::collections::BTreeMap;

/// A smaller cluster has so many times the memory that is used, and the mean processor time.
const MEMORY_ROOM: f64 = 1.3;
const CPU_ROOM: f64 = 4.0;

/// One thing to do.
#[derive(Debug, Serialize)]
pub struct Advice {
    /// What.
    pub advice: String,
    /// What was measured.
    pub evidence: String,
    /// What it saves a month, where that can be reckoned.
    pub month: Option<f64>,
}

/// Advises a cluster whose nodes are of this instance, if that is known.
///
/// # Errors
/// When the price file lacks the instance, or a node's metrics are missing.
pub fn advise(
    status: &StatusReply,
    metrics: &BTreeMap<u64, Metrics>,
    prices: &Prices,
    instance: Option<&str>,
) -> Result<Vec<Advice>, Error> {
    let instance = instance.map(|name| named("instance", &prices.instances, name)).transpose()?;
    let (mut regions, mut all) = (BTreeMap::<&str, Vec<&Metrics>>::new(), Vec::new());
    let factor = |region: &str| prices.regions.get(region).map_or(1.0, |region| region.factor);
    for node in status.up_nodes() {
        let silent = || Error::Failed(format!("node {} did not return its metrics: try again", node.id));
        if node.seats > 0 {
            regions.entry(&node.region).or_default().push(metrics.get(&node.id).ok_or_else(silent)?);
        } else if node.role() == RaftRole::Learner {
            let month = instance.map(|one| one.hour * HOURS_A_MONTH * factor(&node.region));
            all.push(Advice {
                advice: format!("remove {}", node.name),
                evidence: "the node holds no replicas and is not a Raft voter".to_owned(),
                month,
            });
        }
    }
    for (region, nodes) in &regions {
        let sum = |name| nodes.iter().filter_map(|node| node.sum(name)).sum::<f64>();
        let (count, bytes) =
            (nodes.len() as f64, sum("predis_memory_used_bytes") + sum("predis_replica_memory_used_bytes"));
        let seconds = (sum("predis_uptime_seconds") / count).max(1.0);
        let (cpus, evicted) = (sum("predis_cpu_seconds_total") / seconds, sum("predis_evicted_keys_total"));
        let evidence = format!(
            "{count} nodes hold {:.2} GB; in {:.1} hours they used {cpus:.2} CPUs on average and \
             evicted {evicted} keys",
            bytes / GB,
            seconds / 3600.0
        );
        let place = if region.is_empty() { String::new() } else { format!(" in {region}") };
        let least = count.min(f64::from(status.copies + 1).max(3.0));
        let cheaper = instance.and_then(|now| {
            let (name, nodes, month) =
                prices.fleet(&now.cloud, (bytes * MEMORY_ROOM, cpus * CPU_ROOM), (least, 1.0))?;
            Some((name, nodes, (count * now.hour * HOURS_A_MONTH - month) * factor(region)))
                .filter(|cheaper| cheaper.2 > 0.5)
        });
        all.push(match cheaper {
            Some((name, nodes, month)) => Advice {
                advice: format!("switch to {nodes} {name} instances{place}"),
                evidence,
                month: Some(month),
            },
            None if instance.is_some() => {
                Advice { advice: format!("keep the current nodes{place}"), evidence, month: None }
            }
            None => Advice {
                advice: format!(
                    "pass --instance with the type of the nodes{place} to estimate savings from other types"
                ),
                evidence,
                month: None,
            },
        });
    }
    all.extend(idle_tenants(status, metrics));
    Ok(all)
}

fn idle_tenants(status: &StatusReply, metrics: &BTreeMap<u64, Metrics>) -> Vec<Advice> {
    let mut all = Vec::new();
    for tenant in status.tenants.iter().map(|tenant| &tenant.name) {
        let sum = |name| {
            metrics
                .values()
                .flat_map(|node| node.named(name))
                .filter(|one| one.label("tenant") == tenant)
                .map(|one| one.value)
                .sum::<f64>()
        };
        let (keys, hits) = (sum("predis_keys"), sum("predis_keyspace_hits_total"));
        if hits < keys / 10.0 && keys >= 1000.0 {
            let evidence = format!(
                "its {keys} keys use {:.2} GB but had only {hits} hits",
                sum("predis_memory_used_bytes") / GB
            );
            all.push(Advice {
                advice: format!("reduce the memory budget of tenant {tenant}"),
                evidence,
                month: None,
            });
        }
    }
    all
}
