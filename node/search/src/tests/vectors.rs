//! Tests of distances, and of the graph's accuracy while its vectors are replaced.

use super::*;
use half::{bf16, f16};
use predis_types::{Rng, SplitMix64};

fn random_vector(rng: &mut SplitMix64, dimensions: usize) -> Vec<f32> {
    (0..dimensions).map(|_| rng.below(512) as f32 / 256.0 - 1.0).collect()
}

fn exact_distance(metric: &str, left: &[f32], right: &[f32]) -> f64 {
    let dot =
        |left: &[f32], right: &[f32]| left.iter().zip(right).map(|(l, r)| f64::from(l * r)).sum::<f64>();
    match metric {
        "L2" => dot(left, left) + dot(right, right) - 2.0 * dot(left, right),
        "IP" => 1.0 - dot(left, right),
        _ => 1.0 - dot(left, right) / (dot(left, left) * dot(right, right)).sqrt(),
    }
}

#[test]
fn flat_returns_the_exact_distances() {
    let mut rng = SplitMix64::new(1);
    for (metric, element) in
        ["L2", "IP", "COSINE"].into_iter().flat_map(|metric| [(metric, 16), (metric, 32)])
    {
        let encode = |values: &[f32]| match element {
            16 => values.iter().flat_map(|value| f16::from_f32(*value).to_le_bytes()).collect(),
            _ => blob(values),
        };
        for dimensions in [3, 16, 47, 384] {
            let field = format!("TYPE FLOAT{element} DIM {dimensions} DISTANCE_METRIC {metric}");
            let mut cluster = Cluster::new(2, &format!("SCHEMA v VECTOR FLAT 6 {field}"));
            let mut vectors = BTreeMap::new();
            for _ in 0..700 {
                let key = rng.below(400).to_string();
                let values = random_vector(&mut rng, dimensions);
                cluster.set(&key, &[("v", encode(&values))]);
                vectors.insert(key, values);
            }
            let query = random_vector(&mut rng, dimensions);
            cluster.parameter = encode(&query);
            let mut expected: Vec<f64> =
                vectors.values().map(|values| exact_distance(metric, &query, values)).collect();
            expected.sort_by(f64::total_cmp);
            let hits = cluster.results("*=>[KNN 10 @v $v]", "").hits;
            assert_eq!(hits.len(), 10);
            for (hit, expected) in hits.iter().zip(expected) {
                assert!((f64::from(hit.distances[0].unwrap()) - expected).abs() < 1e-4, "{field}");
            }
        }
    }
}

#[test]
fn every_element_type_gives_the_same_distances() {
    let values = [3.0, 100.0];
    let encodings: [(&str, Bytes); 6] = [
        ("FLOAT32", blob(&values)),
        ("FLOAT64", values.iter().flat_map(|value| f64::from(*value).to_le_bytes()).collect()),
        ("FLOAT16", values.iter().flat_map(|value| f16::from_f32(*value).to_le_bytes()).collect()),
        ("BFLOAT16", values.iter().flat_map(|value| bf16::from_f32(*value).to_le_bytes()).collect()),
        ("INT8", bytes([-3_i8 as u8, 100])),
        ("UINT8", bytes([3, 100])),
    ];
    for (element, vector) in encodings {
        let mut cluster =
            Cluster::new(1, &format!("SCHEMA v VECTOR HNSW 6 TYPE {element} DIM 2 DISTANCE_METRIC L2"));
        cluster.parameter = bytes(vec![0; vector.len()]);
        cluster.set("a", &[("v", vector)]);
        assert_eq!(cluster.reply("*=>[KNN 1 @v $v AS d]", "RETURN 1 d"), "1 a (d=10009)", "{element}");
    }
}

#[test]
fn a_document_with_several_vectors_counts_once_with_its_nearest() {
    let field = "VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";
    let mut cluster = Cluster::new(2, &format!("ON JSON SCHEMA $.parts[*].v AS v {field}"));
    cluster.set("a", &[("$", r#"{"parts":[{"v":[9]},{"v":[1]},{"v":[2]}]}"#)]);
    cluster.set("b", &[("$", r#"{"parts":[{"v":[3]},{"v":null}]}"#)]);
    cluster.set("c", &[("$", r#"{"parts":[]}"#)]);
    cluster.parameter = blob(&[0.0]);
    assert_eq!(cluster.reply("*=>[KNN 2 @v $v AS d]", "RETURN 1 d"), "2 a (d=1) b (d=9)");
    cluster.parameter = blob(&[9.0]);
    assert_eq!(cluster.matches("@v:[VECTOR_RANGE 1 $v]", ""), ["a"]);
    assert_eq!(cluster.matches("*", ""), ["a", "b", "c"]);
}

const DIMENSIONS: usize = 16;
const VECTORS: u64 = 5_000;
const GRAPH: &str =
    "SCHEMA t TAG v VECTOR HNSW 8 TYPE FLOAT32 DIM 16 DISTANCE_METRIC COSINE EF_CONSTRUCTION 64";

fn add(cluster: &mut Cluster, rng: &mut SplitMix64, key: u64) {
    let fields = [("v", blob(&random_vector(rng, DIMENSIONS))), ("t", bytes((key % 4).to_string()))];
    cluster.set(&key.to_string(), &fields);
}

fn assert_accurate(cluster: &mut Cluster, rng: &mut SplitMix64) {
    for query in ["*=>[KNN 10 @v $v]", "-@t:{0}=>[KNN 10 @v $v]", "@v:[VECTOR_RANGE 0.4 $v]"] {
        let mut found = 0;
        let mut expected = 0;
        for _ in 0..30 {
            cluster.parameter = blob(&random_vector(rng, DIMENSIONS));
            let exact = cluster.matches(&format!("{query}=>{{$HYBRID_POLICY: ADHOC_BF}}"), "");
            found += cluster.matches(query, "").iter().filter(|key| exact.contains(key)).count();
            expected += exact.len();
        }
        assert!(expected >= 100 && found * 100 >= expected * 97, "{query}: {found} of {expected}");
    }
}

/// Returns true if a search takes less than half of the work of a scan.
fn is_quick(cluster: &Cluster) -> bool {
    let search = cluster.parse(b"*=>[KNN 10 @v $v]", "").unwrap();
    cluster.run(&search, &mut Budget::of(10 * VECTORS)).is_ok()
}

#[test]
fn the_graph_stays_accurate_while_all_of_its_vectors_are_replaced() {
    let mut rng = SplitMix64::new(2);
    let mut cluster = Cluster::new(1, GRAPH);
    (0..VECTORS).for_each(|key| add(&mut cluster, &mut rng, key));
    assert_accurate(&mut cluster, &mut rng);
    assert!(!is_quick(&cluster));
    cluster.maintain();
    for key in 0..VECTORS {
        cluster.remove(&key.to_string());
        add(&mut cluster, &mut rng, VECTORS + key);
        if key % 700 == 0 {
            cluster.maintain();
        }
    }
    assert_accurate(&mut cluster, &mut rng);
    assert!(is_quick(&cluster));

    (0..PARTITIONS / 2).for_each(|partition| cluster.nodes[0].remove_partition(PartitionId(partition)));
    cluster.maintain();
    assert_accurate(&mut cluster, &mut rng);
}

#[test]
fn searches_are_accurate_before_during_and_after_a_repair() {
    let mut rng = SplitMix64::new(4);
    let mut cluster = Cluster::new(1, GRAPH);
    (0..2 * VECTORS).for_each(|key| add(&mut cluster, &mut rng, key));
    cluster.maintain();
    (0..VECTORS).for_each(|key| cluster.remove(&key.to_string()));
    assert_accurate(&mut cluster, &mut rng);
    (0..300).for_each(|_| cluster.nodes[0].maintain());
    assert!(cluster.nodes[0].needs_maintenance());
    assert_accurate(&mut cluster, &mut rng);
    cluster.maintain();
    assert_accurate(&mut cluster, &mut rng);
}

#[test]
fn vectors_that_differ_by_less_than_a_byte_can_hold_are_told_apart() {
    let mut rng = SplitMix64::new(5);
    let mut cluster = Cluster::new(1, &GRAPH.replace("COSINE", "L2"));
    for key in 0..VECTORS {
        let values = [&[1000.0], &random_vector(&mut rng, DIMENSIONS - 1)[..]].concat();
        cluster.set(&key.to_string(), &[("v", blob(&values))]);
    }
    cluster.maintain();
    for key in (0..VECTORS).step_by(100).map(|key| key.to_string()) {
        cluster.parameter = cluster.keys[key.as_bytes()][0].1.clone();
        assert_eq!(cluster.matches("*=>[KNN 1 @v $v]", ""), [key]);
    }
    assert!(is_quick(&cluster));
}

#[test]
fn copies_of_one_vector_do_not_trap_a_search() {
    let mut rng = SplitMix64::new(3);
    let mut cluster = Cluster::new(1, GRAPH);
    let copy = blob(&random_vector(&mut rng, DIMENSIONS));
    (0..500).for_each(|key| cluster.set(&format!("copy {key}"), &[("v", &copy)]));
    (0..2_000).for_each(|key| add(&mut cluster, &mut rng, key));
    cluster.maintain();
    for key in (0..2_000).step_by(20).map(|key| key.to_string()) {
        cluster.parameter = cluster.keys[key.as_bytes()][0].1.clone();
        assert_eq!(cluster.matches("@v:[VECTOR_RANGE 0 $v]", ""), [key]);
    }
    cluster.parameter = copy;
    assert!(cluster.matches("*=>[KNN 10 @v $v]", "").iter().all(|key| key.starts_with("copy")));
}

#[test]
fn a_write_that_keeps_the_vector_keeps_its_links() {
    let mut cluster = Cluster::new(1, GRAPH);
    let vector = blob(&[1.0; DIMENSIONS]);
    cluster.set("a", &[("v", &vector)]);
    cluster.maintain();
    cluster.set("a", &[("v", vector), ("t", bytes("new"))]);
    assert!(!cluster.nodes[0].needs_maintenance());
}
