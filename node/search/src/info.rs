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

/// The fields of Redis's garbage collector, which Predis does not have.
const GC_FIELDS: [&str; 7] = [
    "bytes_collected",
    "total_ms_run",
    "total_cycles",
    "average_cycle_time_ms",
    "last_run_time_ms",
    "gc_numeric_trees_missed",
    "gc_blocks_denied",
];

/// The cursors on the node that replies.
#[derive(Clone, Copy, Debug)]
pub struct CursorCounts {
    /// Those of the client's tenant.
    pub open: u64,
    /// Those of the index.
    pub of_index: u64,
    /// The most that there may be.
    pub capacity: u64,
}

/// The state of an index on one node, or on all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The number of indexed documents.
    pub documents: u64,
    /// About how many keys have yet to be examined before a search can run.
    pub backlog: u64,
    /// The number of nodes on which the build waits for free memory.
    pub paused_nodes: u64,
    /// The number of vectors that have yet to be linked into their graph.
    pub unlinked_vectors: u64,
    /// The number of removed vectors around which the graph has yet to be repaired.
    pub retired_vectors: u64,
    /// The memory of all vectors, including those.
    pub(crate) vector_bytes: u64,
    /// How often a document was indexed.
    pub(crate) changes: u64,
    /// The number of different words, counted once for each field and node.
    pub(crate) terms: u64,
    /// The number of pairs of a word or a tag and a document that has it.
    pub(crate) postings: u64,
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
    fn counts(&mut self) -> [&mut u64; 11] {
        [
            &mut self.documents,
            &mut self.backlog,
            &mut self.unlinked_vectors,
            &mut self.memory_bytes,
            &mut self.failures,
            &mut self.retired_vectors,
            &mut self.vector_bytes,
            &mut self.changes,
            &mut self.terms,
            &mut self.postings,
            &mut self.paused_nodes,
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
    ///
    /// Some clients read the fields by their positions. So all of Redis's are there in its order, with 0 for what only Redis has.
    pub fn into_reply(
        self,
        name: Bytes,
        schema: &Schema,
        cursors: CursorCounts,
        protocol: Protocol,
        library: &[u8],
    ) -> Reply {
        let count = |count: u64| Reply::Integer(count as i64);
        let megabytes = |bytes: u64| Reply::Double(bytes as f64 / f64::from(1 << 20));
        let ratio = |total: u64, count: u64| Reply::Double(total as f64 / count.max(1) as f64);
        let zero = || Reply::Double(0.0);
        let inverted_bytes = self.memory_bytes.saturating_sub(self.vector_bytes);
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
            (
                "background indexing status",
                Reply::text(if self.paused_nodes > 0 { "OOM failure" } else { "OK" }),
            ),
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
            ("max_doc_id", count(self.changes)),
            ("num_terms", count(self.terms)),
            ("num_records", count(self.postings)),
            ("inverted_sz_mb", megabytes(inverted_bytes)),
            ("vector_index_sz_mb", megabytes(self.vector_bytes)),
            ("total_inverted_index_blocks", count(0)),
            ("offset_vectors_sz_mb", zero()),
            ("doc_table_size_mb", zero()),
            ("sortable_values_size_mb", zero()),
            ("key_table_size_mb", zero()),
            ("tag_overhead_sz_mb", zero()),
            ("text_overhead_sz_mb", zero()),
            ("total_index_memory_sz_mb", megabytes(self.memory_bytes)),
            ("geoshapes_sz_mb", zero()),
            ("records_per_doc_avg", ratio(self.postings, self.documents)),
            ("bytes_per_record_avg", ratio(inverted_bytes, self.postings)),
            ("offsets_per_term_avg", zero()),
            ("offset_bits_per_record_avg", zero()),
            ("hash_indexing_failures", count(self.failures)),
            ("total_indexing_time", zero()),
            ("indexing", count(u64::from(self.backlog > 0))),
            ("percent_indexed", Reply::Double(1.0 - unindexed)),
            ("number_of_uses", count(0)),
            ("cleaning", count(u64::from(self.retired_vectors > 0))),
            ("gc_stats", Reply::map(GC_FIELDS.map(|name| (name, zero())))),
            (
                "cursor_stats",
                Reply::map([
                    ("global_idle", count(cursors.open)),
                    ("global_total", count(cursors.open)),
                    ("index_capacity", count(cursors.capacity)),
                    ("index_total", count(cursors.of_index)),
                ]),
            ),
        ];
        let stop_words = schema.stop_words.as_ref().map(|words| ("stopwords_list", bulks(words)));
        let statistics = |field: &Field| {
            Reply::map([
                ("identifier", Reply::Bulk(field.identifier.clone())),
                ("attribute", Reply::Bulk(field.name.clone())),
            ])
        };
        let last = [
            (
                "dialect_stats",
                Reply::map(["dialect_1", "dialect_2", "dialect_3", "dialect_4"].map(|name| (name, count(0)))),
            ),
            ("Index Errors", errors),
            ("field statistics", Reply::Array(schema.fields.iter().map(statistics).collect())),
            ("unlinked_vectors", count(self.unlinked_vectors)),
            ("retired_vectors", count(self.retired_vectors)),
        ];
        Reply::map(facts.into_iter().chain(stop_words).chain(last))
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
        FieldKind::Numeric | FieldKind::Geo => {}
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
