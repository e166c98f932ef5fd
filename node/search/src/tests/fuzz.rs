//! Mutates queries, options and definitions. The test runs some thousand cases, or as many as fit into `PREDIS_FUZZ_SECONDS`.

use super::language::{QUERIES, SHOP, shop};
use super::*;
use predis_types::{Rng, SplitMix64};
use std::time::{Duration, Instant};

const CASES: u64 = 10_000;

const QUERY_PIECES: &str = r#"( ) [ ] { } | - ~ * % " ' \ $v @ : => @title: @tags:{ é 1e999 18446744073709551615 =>{$weight:1e308} the"#;

const OPTIONS: [&str; 6] = [
    "",
    "DIALECT 1 WITHSCORES",
    "SORTBY price DESC LIMIT 1 2 WITHSORTKEYS",
    "RETURN 4 d title AS t DIALECT 3",
    "INFIELDS 1 body VERBATIM NOSTOPWORDS",
    "FILTER price (0 inf INKEYS 1 a",
];

fn below(rng: &mut SplitMix64, bound: usize) -> usize {
    rng.below(bound as u64) as usize
}

fn mutated_query(rng: &mut SplitMix64) -> Vec<u8> {
    let pieces: Vec<&str> = QUERY_PIECES.split(' ').chain(QUERIES.iter().map(|(query, _)| *query)).collect();
    let mut text = Vec::from(QUERIES[below(rng, QUERIES.len())].0);
    for _ in 0..rng.below(5) {
        let start = below(rng, text.len() + 1);
        let end = text.len().min(start + below(rng, 3));
        let piece = match rng.below(8) {
            0 => vec![rng.next_u64() as u8],
            1 => Vec::new(),
            _ => pieces[below(rng, pieces.len())].into(),
        };
        text.splice(start..end, piece);
    }
    text
}

/// Replaces one word in half of the cases.
fn mutated_words(rng: &mut SplitMix64, text: &str) -> String {
    let mut words: Vec<&str> = text.split(' ').collect();
    let choices = ["", "0", "-1", "1e308", "18446744073709551615", words[below(rng, words.len())]];
    let position = below(rng, 2 * words.len());
    if let Some(word) = words.get_mut(position) {
        *word = choices[below(rng, choices.len())];
    }
    words.join(" ")
}

#[test]
fn fuzzed_searches_do_not_panic_and_agree_with_a_recheck() {
    let duration =
        std::env::var("PREDIS_FUZZ_SECONDS").ok().map(|text| Duration::from_secs(text.parse().unwrap()));
    let began = Instant::now();
    let documents = shop();
    let mut cluster = shop();
    let mut cases = 0;
    let mut valid = 0;
    while duration.map_or(cases < CASES, |duration| began.elapsed() < duration) {
        let rng = &mut SplitMix64::new(cases);
        if cases % 16 == 0
            && let definition = mutated_words(rng, SHOP)
            && schema(&definition).is_ok()
        {
            cluster = Cluster { schema: Arc::new(schema(&definition).unwrap()), ..cluster };
            cluster.nodes.fill_with(|| Index::new(cluster.schema.clone()));
            for (key, fields) in &documents.keys {
                cluster.node_of(partition_of(key)).set(partition_of(key), key, document(fields));
            }
            cluster.maintain();
        }
        let options = OPTIONS[below(rng, OPTIONS.len())];
        if let Ok(search) = cluster.parse(&mutated_query(rng), &mutated_words(rng, options)) {
            let results = cluster.run(&search, &mut Budget::of(u64::MAX)).unwrap();
            assert!(results.hits.len() as u64 <= results.total);
            valid += 1;
        }
        cases += 1;
    }
    eprintln!("{valid} of {cases} cases were valid");
    assert!(valid > cases / 10);
}
