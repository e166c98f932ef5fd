//! The metrics of a cluster's nodes, as numbers. Reads the pages that nodes write, not every page of the format.

use crate::AdminChannel;
use predis_proto::admin::{MetricsRequest, cluster_client::ClusterClient};
use std::collections::BTreeMap;

/// The most that the pages of all nodes may take.
const MAX_BYTES: usize = 256 << 20;

/// One line of a page.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// The metric.
    pub name: String,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Its value.
    pub value: f64,
}

/// One node's.
#[derive(Clone, Debug, Default)]
pub struct Metrics(pub Vec<Sample>);

impl Sample {
    /// Values of labels are names, so they have no quotes.
    fn parse(line: &str) -> Option<Sample> {
        let (series, value) = line.rsplit_once(' ').filter(|_| !line.starts_with('#'))?;
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        let labels = labels.trim_end_matches("\"}").split("\",").filter_map(|label| label.split_once("=\""));
        let labels = labels.map(|(label, value)| (label.to_owned(), value.to_owned())).collect();
        Some(Sample { name: name.to_owned(), labels, value: value.parse().ok()? })
    }

    /// The value of a label; empty if it has none.
    pub fn label(&self, label: &str) -> &str {
        self.labels.get(label).map_or("", String::as_str)
    }
}

impl Metrics {
    /// Those of every node that answers the one that is asked, by id; with how long it took as `predis_answer_seconds`.
    ///
    /// # Errors
    /// What that node said.
    pub async fn of_cluster(channel: AdminChannel) -> Result<BTreeMap<u64, Metrics>, tonic::Status> {
        let reply = ClusterClient::new(channel)
            .max_decoding_message_size(MAX_BYTES)
            .metrics(MetricsRequest {})
            .await?;
        let nodes = reply.into_inner().nodes.into_iter().map(|node| {
            let mut metrics = Metrics::parse(&node.page);
            metrics.0.push(Sample {
                name: "predis_answer_seconds".to_owned(),
                labels: BTreeMap::new(),
                value: node.took_us as f64 / 1e6,
            });
            (node.node_id, metrics)
        });
        Ok(nodes.collect())
    }

    /// Of a page.
    pub fn parse(page: &str) -> Metrics {
        Metrics(page.lines().filter_map(Sample::parse).collect())
    }

    /// The samples of a metric.
    pub fn named<'m>(&'m self, name: &'m str) -> impl Iterator<Item = &'m Sample> {
        self.0.iter().filter(move |sample| sample.name == name)
    }

    /// Their sum; `None` without any.
    pub fn sum(&self, name: &str) -> Option<f64> {
        self.named(name).map(|sample| sample.value).reduce(|sum, value| sum + value)
    }
}
