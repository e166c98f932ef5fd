//! Tests of whole searches, on indexes that stand for the nodes of a cluster.

mod aggregations;
mod fuzz;
mod language;
mod model;
mod vectors;

use crate::{Budget, Document, Error, Index, Results, Schema, Scope, Search, Statistics};
use bytes::Bytes;
use predis_resp::{Protocol, Reply};
use predis_types::{PartitionId, key_slot};
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

const PARTITIONS: u16 = 6;
static ALL_PARTITIONS: LazyLock<Vec<PartitionId>> =
    LazyLock::new(|| (0..PARTITIONS).map(PartitionId).collect());

type Fields = Vec<(Bytes, Bytes)>;

fn schema(definition: &str) -> Result<Schema, Error> {
    Schema::parse(&definition.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
}

fn bytes(text: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(text.as_ref())
}

fn blob(values: &[f32]) -> Bytes {
    values.iter().flat_map(|value| value.to_le_bytes()).collect()
}

fn partition_of(key: &[u8]) -> PartitionId {
    PartitionId(key_slot(key).number() % PARTITIONS)
}

fn document(fields: &Fields) -> Document<'_> {
    Document { fields, expire_at_ms: None, version: 0 }
}

/// Writes a reply on one line.
fn show(reply: &Reply) -> String {
    match reply {
        Reply::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        Reply::Integer(number) => number.to_string(),
        Reply::Double(number) => format!("{number:.3}"),
        Reply::Array(items) => items.iter().map(show).collect::<Vec<_>>().join(" "),
        Reply::Map(pairs) => {
            let pairs: Vec<String> =
                pairs.iter().map(|(name, value)| format!("{}={}", show(name), show(value))).collect();
            format!("({})", pairs.join(" "))
        }
        other => format!("{other:?}"),
    }
}

struct Cluster {
    schema: Arc<Schema>,
    nodes: Vec<Index>,
    keys: BTreeMap<Bytes, Fields>,
    /// The value of the parameter `$v`.
    parameter: Bytes,
    now_ms: u64,
}

impl Cluster {
    fn new(nodes: usize, definition: &str) -> Cluster {
        let schema = Arc::new(schema(definition).unwrap());
        let nodes = (0..nodes).map(|_| Index::new(schema.clone())).collect();
        Cluster { schema, nodes, keys: BTreeMap::new(), parameter: Bytes::new(), now_ms: 0 }
    }

    fn node_of(&mut self, partition: PartitionId) -> &mut Index {
        let count = self.nodes.len();
        &mut self.nodes[usize::from(partition.0) % count]
    }

    fn set(&mut self, key: &str, fields: &[(&str, impl AsRef<[u8]>)]) {
        let fields: Fields = fields.iter().map(|(name, value)| (bytes(name), bytes(value))).collect();
        let partition = partition_of(key.as_bytes());
        self.node_of(partition).set(partition, key.as_bytes(), document(&fields));
        self.keys.insert(bytes(key), fields);
    }

    fn remove(&mut self, key: &str) {
        let partition = partition_of(key.as_bytes());
        self.node_of(partition).remove(partition, key.as_bytes());
        self.keys.remove(key.as_bytes());
    }

    fn maintain(&mut self) {
        for node in &mut self.nodes {
            while node.needs_maintenance() {
                node.maintain();
            }
        }
    }

    fn args(&self, query: &[u8], options: impl Iterator<Item = Bytes>) -> Vec<Bytes> {
        let start = [query, b"PARAMS", b"2", b"v", &self.parameter, b"DIALECT", b"2"];
        start.into_iter().map(bytes).chain(options).collect()
    }

    fn parse(&self, query: &[u8], options: &str) -> Result<Search, Error> {
        Search::parse(&self.schema, &self.args(query, options.split_whitespace().map(bytes)))
    }

    fn scope(&self) -> Scope<'static> {
        Scope { partitions: &ALL_PARTITIONS, now_ms: self.now_ms }
    }

    fn statistics(&self, search: &Search, budget: &mut Budget<'_>) -> Result<Statistics, Error> {
        let mut statistics = Statistics::default();
        for node in self.nodes.iter().filter(|_| search.needs_statistics()) {
            let own = node.statistics(search, self.scope(), budget)?;
            statistics.add(&Statistics::decode(&own.encode()).unwrap());
        }
        Ok(statistics)
    }

    fn run(&self, search: &Search, budget: &mut Budget<'_>) -> Result<Results, Error> {
        let scope = self.scope();
        let statistics = self.statistics(search, budget)?;
        let mut parts = Vec::new();
        let mut free_bytes = usize::MAX;
        for node in &self.nodes {
            let (total, matches) = node.search(search, scope, &statistics, self.nodes.len() == 1, budget)?;
            let mut hits = Vec::new();
            for mut hit in matches.into_iter().map(|found| found.hit) {
                let stored = document(&self.keys[&hit.key]);
                let rechecked = Index::recheck(&self.schema, search, &statistics, &hit.key, stored, budget)?;
                assert_eq!(rechecked.as_ref(), Some(&hit));
                hit.fill(search, stored, &mut free_bytes)?;
                hits.push(hit);
            }
            parts.push(Results::decode(Results { total, hits }.encode()).unwrap());
        }
        Ok(Results::merge(search, parts))
    }

    fn results(&self, query: &str, options: &str) -> Results {
        self.run(&self.parse(query.as_bytes(), options).expect(query), &mut Budget::of(u64::MAX)).unwrap()
    }

    /// Returns the reply or the error as text.
    fn reply(&self, query: &str, options: &str) -> String {
        match self.parse(query.as_bytes(), options) {
            Ok(search) => show(&self.results(query, options).into_reply(&search, Protocol::Resp2)),
            Err(error) => error.to_string(),
        }
    }

    /// Returns all matching keys in ascending order.
    fn matches(&self, query: &str, options: &str) -> Vec<String> {
        let hits = self.results(query, &format!("LIMIT 0 100000 NOCONTENT {options}")).hits;
        let mut keys: Vec<String> =
            hits.iter().map(|hit| String::from_utf8_lossy(&hit.key).into_owned()).collect();
        keys.sort();
        keys
    }
}
