//! The reply to FT.INFO.

use crate::args::name_of;
use crate::results::items_of;
use crate::schema::{FIELD_FLAGS, Field, FieldKind, SOURCES, Schema};
use crate::text::LANGUAGES;
use crate::vector::{ELEMENTS, METRICS};
use bytes::Bytes;
use memchr::memmem;
use predis_resp::{Protocol, Reply};

/// This library fails unless `index_definition` is an array, although it uses RESP3 by default with redis-py 8.
const NEEDS_FLAT_DEFINITION: &[u8] = b"langchain-redis_v0.2.";

/// The state of an index on one node, or on all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The number of indexed documents.
    pub documents: u64,
    /// About how many keys have yet to be examined before a search can run.
    pub backlog: u64,
    /// The number of vectors that have yet to be linked into their graph.
    pub unlinked_vectors: u64,
    /// The memory that the documents take in the index.
    pub memory_bytes: u64,
    /// How often a document was left out because of an invalid value.
    pub failures: u64,
    /// The key of the latest such document.
    pub(crate) failed_key: Bytes,
    /// What was wrong with it.
    pub(crate) failure: Bytes,
}

impl Summary {
    fn counts(&mut self) -> [&mut u64; 5] {
        [
            &mut self.documents,
            &mut self.backlog,
            &mut self.unlinked_vectors,
            &mut self.memory_bytes,
            &mut self.failures,
        ]
    }

    /// Adds the summary of another node.
    pub fn add(&mut self, mut other: Summary) {
        self.counts().into_iter().zip(other.counts()).for_each(|(sum, count)| *sum += *count);
        if other.failures > 0 {
            self.failed_key = other.failed_key;
            self.failure = other.failure;
        }
    }

    /// Encodes one node's summary for the node that adds them up.
    pub fn encode(mut self) -> Reply {
        let counts = self.counts().map(|count| Reply::Integer(*count as i64));
        Reply::Array(vec![
            Reply::Array(counts.into()),
            Reply::Bulk(self.failed_key),
            Reply::Bulk(self.failure),
        ])
    }

    /// Decodes the result of [`Summary::encode`].
    pub fn decode(reply: Reply) -> Option<Summary> {
        let [Reply::Array(counts), Reply::Bulk(failed_key), Reply::Bulk(failure)] = items_of(reply)? else {
            return None;
        };
        let mut summary = Summary { failed_key, failure, ..Summary::default() };
        for (count, reply) in summary.counts().into_iter().zip(counts) {
            let Reply::Integer(number) = reply else { return None };
            *count = number as u64;
        }
        Some(summary)
    }

    /// Returns the reply to FT.INFO. `library` is the name that the client has given in CLIENT SETINFO.
    pub fn into_reply(self, name: Bytes, schema: &Schema, protocol: Protocol, library: &[u8]) -> Reply {
        let count = |count: u64| Reply::Integer(count as i64);
        let if_failed = |text| if self.failures > 0 { Reply::Bulk(text) } else { Reply::text("N/A") };
        let unindexed = self.backlog as f64 / (self.documents + self.backlog).max(1) as f64;
        let definition = [
            ("key_type", Reply::text(name_of(SOURCES, schema.source))),
            ("prefixes", bulks(&schema.prefixes)),
            ("default_language", Reply::text(name_of(LANGUAGES, schema.language))),
            ("default_score", Reply::Double(schema.score)),
        ];
        let definition = if memmem::find(library, NEEDS_FLAT_DEFINITION).is_some() {
            Reply::Array(flatten(definition).collect())
        } else {
            Reply::map(definition)
        };
        let errors = Reply::map([
            ("indexing failures", count(self.failures)),
            ("last indexing error", if_failed(self.failure)),
            ("last indexing error key", if_failed(self.failed_key)),
        ]);
        let facts = [
            ("index_name", Reply::Bulk(name)),
            ("index_options", bulks(&schema.options)),
            ("index_definition", definition),
            (
                "attributes",
                Reply::Array(schema.fields.iter().map(|field| describe(field, protocol)).collect()),
            ),
            ("num_docs", count(self.documents)),
            ("total_index_memory_sz_mb", Reply::Double(self.memory_bytes as f64 / f64::from(1 << 20))),
            ("hash_indexing_failures", count(self.failures)),
            ("indexing", count(u64::from(self.backlog > 0))),
            ("percent_indexed", Reply::Double(1.0 - unindexed)),
            ("unlinked_vectors", count(self.unlinked_vectors)),
            ("Index Errors", errors),
        ];
        Reply::map(
            facts.into_iter().chain(schema.stop_words.as_ref().map(|words| ("stopwords_list", bulks(words)))),
        )
    }
}

fn flatten(facts: impl IntoIterator<Item = (&'static str, Reply)>) -> impl Iterator<Item = Reply> {
    facts.into_iter().flat_map(|(name, value)| [Reply::text(name), value])
}

fn bulks(texts: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Reply {
    Reply::Array(texts.into_iter().map(|text| Reply::bulk(text.as_ref().to_vec())).collect())
}

fn describe(field: &Field, protocol: Protocol) -> Reply {
    let mut facts = vec![
        ("identifier", Reply::Bulk(field.identifier.clone())),
        ("attribute", Reply::Bulk(field.name.clone())),
        ("type", Reply::text(field.kind.name())),
    ];
    match field.kind {
        FieldKind::Text { weight } => facts.push(("WEIGHT", Reply::Double(weight))),
        FieldKind::Tag { separator } => facts.push(("SEPARATOR", Reply::bulk(Vec::from_iter(separator)))),
        FieldKind::Numeric => {}
        FieldKind::Vector(options) => {
            facts.extend([
                ("algorithm", Reply::text(if options.graph.is_some() { "HNSW" } else { "FLAT" })),
                ("data_type", Reply::text(name_of(ELEMENTS, options.element))),
                ("dim", Reply::Integer(options.dimensions as i64)),
                ("distance_metric", Reply::text(name_of(METRICS, options.metric))),
            ]);
            if let Some(graph) = options.graph {
                let numbers = [
                    ("M", graph.links),
                    ("ef_construction", graph.ef_construction),
                    ("ef_runtime", graph.ef_runtime),
                ];
                facts.extend(numbers.map(|(name, number)| (name, Reply::Integer(number as i64))));
            }
        }
    }
    let flags = field.flags.iter().map(|flag| Reply::text(name_of(FIELD_FLAGS, *flag)));
    if protocol == Protocol::Resp2 {
        return Reply::Array(flatten(facts).chain(flags).collect());
    }
    facts.push(("flags", Reply::Array(flags.collect())));
    Reply::map(facts)
}
