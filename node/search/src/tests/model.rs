//! Compares random queries with a direct test of each document, while documents change and partitions are removed.

use super::*;
use predis_types::{Rng, SplitMix64};

struct Row {
    words: Vec<u64>,
    tag: u64,
    number: i64,
}

type Predicate = Box<dyn Fn(&Row) -> bool>;

fn random_query(rng: &mut SplitMix64, depth: u32) -> (String, Predicate) {
    let [first, second] = [rng.below(12), rng.below(12)];
    match rng.below(if depth == 0 { 5 } else { 9 }) {
        0 => (format!("x{first}"), Box::new(move |row| row.words.contains(&first))),
        1 => ("x1*".to_owned(), Box::new(|row| row.words.iter().any(|word| matches!(word, 1 | 10..)))),
        2 => (
            format!("\"x{first} x{second}\""),
            Box::new(move |row| row.words.windows(2).any(|pair| pair == [first, second])),
        ),
        3 => (format!("@t:{{{first}|{second}}}"), Box::new(move |row| [first, second].contains(&row.tag))),
        4 => {
            let [min, max] = [first, second].map(|bound| bound as i64 - 6);
            (format!("@n:[{min} ({max}]"), Box::new(move |row| (min..max).contains(&row.number)))
        }
        operator => {
            let (left, is_left) = random_query(rng, depth - 1);
            let (right, is_right) = random_query(rng, depth - 1);
            match operator {
                5 => (format!("-({left})"), Box::new(move |row| !is_left(row))),
                6 => (format!("({left} {right})"), Box::new(move |row| is_left(row) && is_right(row))),
                _ => (format!("({left} | {right})"), Box::new(move |row| is_left(row) || is_right(row))),
            }
        }
    }
}

#[test]
fn searches_agree_with_the_documents_on_any_number_of_nodes() {
    let mut rng = SplitMix64::new(1);
    let mut clusters = [1, 3].map(|nodes| Cluster::new(nodes, "SCHEMA w TEXT t TAG n NUMERIC"));
    let mut rows: BTreeMap<String, Row> = BTreeMap::new();
    for _ in 0..1_000 {
        let key = rng.below(60).to_string();
        let partition = partition_of(key.as_bytes());
        match rng.below(40) {
            0 => {
                rows.retain(|key, _| partition_of(key.as_bytes()) != partition);
                clusters
                    .iter_mut()
                    .for_each(|cluster| cluster.node_of(partition).remove_partition(partition));
            }
            1 => clusters.iter_mut().for_each(Cluster::maintain),
            2..10 => {
                rows.remove(&key);
                clusters.iter_mut().for_each(|cluster| cluster.remove(&key));
            }
            _ => {
                let words: Vec<u64> = (0..rng.below(8)).map(|_| rng.below(12)).collect();
                let text = words.iter().map(|word| format!("x{word} ")).collect();
                let row = Row { words, tag: rng.below(12), number: rng.below(12) as i64 - 6 };
                let fields = [("w", text), ("t", row.tag.to_string()), ("n", row.number.to_string())];
                clusters.iter_mut().for_each(|cluster| cluster.set(&key, &fields));
                rows.insert(key, row);
            }
        }
        let (query, matches) = random_query(&mut rng, 3);
        let mut expected: Vec<String> = rows.keys().filter(|key| matches(&rows[*key])).cloned().collect();
        assert_eq!(clusters[1].matches(&query, ""), expected, "{query}");

        let [single, sharded] =
            clusters.each_ref().map(|cluster| cluster.reply(&query, "WITHSCORES LIMIT 2 3"));
        assert_eq!(single, sharded, "{query}");

        expected.sort_by_key(|key| -rows[key].number);
        let page = clusters[0].results(&query, "SORTBY n DESC LIMIT 1 3").hits;
        assert!(page.iter().map(|hit| &hit.key).eq(expected.iter().skip(1).take(3)), "{query}");
    }
}
