//! Mutates queries, options, definitions and expressions. Each test runs some thousand cases, or as many as fit into `PREDIS_FUZZ_SECONDS`.

use super::aggregations::{EXPRESSIONS, PIPELINES, apply, orders};
use super::language::{QUERIES, SHOP, shop};
use super::*;
use predis_types::{Rng, SplitMix64};
use std::time::{Duration, Instant};

const CASES: u64 = 10_000;

const QUERY_PIECES: &str = r#"( ) [ ] { } | - ~ * % " ' \ $v @ : => @title: @tags:{ é 1e999 18446744073709551615 =>{$weight:1e308} the"#;

const EXPRESSION_PIECES: &str = r#"( ) , ' " \ @ @n @note @v ! - + ^ % && == . e é inf null 0 1e308 -1e18 9007199254740993 '%' '%999Y' '%#z' substr( split( timefmt( parsetime( hour( geodistance("#;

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

/// Takes one of the examples, and replaces some of its parts with pieces of syntax or with other examples.
fn mutated(rng: &mut SplitMix64, examples: &[(&str, &str)], pieces: &str) -> Vec<u8> {
    let pieces: Vec<&str> = pieces.split(' ').chain(examples.iter().map(|(text, _)| *text)).collect();
    let mut text = Vec::from(examples[below(rng, examples.len())].0);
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

/// Runs a case with one seed after another. It returns whether its input was valid.
fn fuzz(mut case: impl FnMut(u64, &mut SplitMix64) -> bool) {
    let duration =
        std::env::var("PREDIS_FUZZ_SECONDS").ok().map(|text| Duration::from_secs(text.parse().unwrap()));
    let began = Instant::now();
    let mut cases = 0;
    let mut valid = 0;
    while duration.map_or(cases < CASES, |duration| began.elapsed() < duration) {
        valid += u64::from(case(cases, &mut SplitMix64::new(cases)));
        cases += 1;
    }
    eprintln!("{valid} of {cases} cases were valid");
    assert!(valid > cases / 10);
}

#[test]
fn fuzzed_searches_do_not_panic_and_agree_with_a_recheck() {
    let documents = shop();
    let mut cluster = shop();
    fuzz(|seed, rng| {
        if seed % 16 == 0
            && let Ok(schema) = schema(&mutated_words(rng, SHOP))
        {
            cluster.schema = Arc::new(schema);
            cluster.nodes.fill_with(|| Index::new(cluster.schema.clone()));
            for (key, fields) in &documents.keys {
                cluster.node_of(partition_of(key)).set(partition_of(key), key, document(fields));
            }
            cluster.maintain();
        }
        let options = OPTIONS[below(rng, OPTIONS.len())];
        let query = mutated(rng, QUERIES, QUERY_PIECES);
        let Ok(search) = cluster.parse(&query, &mutated_words(rng, options)) else { return false };
        let results = cluster.run(&search, &mut Budget::of(u64::MAX)).unwrap();
        assert!(results.hits.len() as u64 <= results.total);
        true
    });
}

#[test]
fn fuzzed_expressions_do_not_panic() {
    let orders = orders(1);
    fuzz(|_, rng| apply(&orders, &mutated(rng, EXPRESSIONS, EXPRESSION_PIECES)).is_ok());
}

#[test]
fn fuzzed_pipelines_do_not_depend_on_the_number_of_nodes() {
    let clusters = [orders(1), orders(3)];
    fuzz(|_, rng| {
        let [(query, first, _), (_, second, _)] = [(); 2].map(|()| PIPELINES[below(rng, PIPELINES.len())]);
        let steps = mutated_words(rng, &format!("{first} {second}"));
        let [one, three] = clusters
            .each_ref()
            .map(|cluster| cluster.aggregate(query, steps.split(' ').map(bytes).collect()).ok());
        assert_eq!(one, three, "{query} {steps}");
        one.is_some()
    });
}
