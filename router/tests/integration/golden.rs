//! Golden tests of placement. Each file in `tests/golden` is a script of membership changes with the expected placements.
//!
//! ```text
//! partitions 8                        sets the partition count; must come first, and only once
//! copies 2                            sets the replication factor
//! join 1 zone=a region=x weight=50    adds a node; everything after the id is optional
//! drain 1 | leave 1 | weigh 1 200
//! place                               computes a placement; the indented lines below it are the expected output
//! ```
//! `UPDATE_GOLDEN=1` rewrites the expected output. The files pin the ring's hash and every tie-break, because releases that
//! disagreed on them would move data needlessly.

use predis_router::{Balance, Moves, PlacementNode, place};
use predis_types::NodeId;
use std::fmt::Write;

#[derive(Default)]
struct Script {
    nodes: Vec<PlacementNode>,
    replication_factor: u8,
    replicas: Vec<Vec<NodeId>>,
}

impl Script {
    fn node(&mut self, id: &str) -> &mut PlacementNode {
        let id = NodeId(id.parse().unwrap());
        self.nodes.iter_mut().find(|node| node.id == id).expect("the script names a member")
    }

    /// Executes one line of the script, and returns its output.
    fn run(&mut self, line: &str) -> String {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            ["partitions", count] => self.replicas = vec![Vec::new(); count.parse().unwrap()],
            ["copies", replication_factor] => self.replication_factor = replication_factor.parse().unwrap(),
            ["join", id, ref rest @ ..] => self.join(id, rest),
            ["drain", id] => self.node(id).eligible = false,
            ["leave", id] => self.nodes.retain(|node| node.id.to_string() != id),
            ["weigh", id, weight] => self.node(id).weight = weight.parse().unwrap(),
            ["place"] => return self.place(),
            _ => panic!("what is {line:?}?"),
        }
        String::new()
    }

    fn join(&mut self, id: &str, rest: &[&str]) {
        let mut node = PlacementNode {
            id: NodeId(id.parse().unwrap()),
            weight: 100,
            zone: String::new(),
            region: String::new(),
            eligible: true,
        };
        for option in rest {
            match option.split_once('=').expect("name=value") {
                ("zone", zone) => node.zone = zone.into(),
                ("region", region) => node.region = region.into(),
                ("weight", weight) => node.weight = weight.parse().unwrap(),
                _ => panic!("what is {option:?}?"),
            }
        }
        self.nodes.push(node);
    }

    fn place(&mut self) -> String {
        let after = place(&self.nodes, self.replication_factor, &self.replicas);
        let moves = Moves::between(&self.replicas, &after);
        let balance = Balance::of(&self.nodes, self.replication_factor, &after);
        self.replicas = after;
        let mut output = String::new();
        for (partition, assigned) in self.replicas.iter().enumerate() {
            let ids: Vec<String> = assigned.iter().map(NodeId::to_string).collect();
            writeln!(output, "    {partition}: {}", ids.join(" ")).unwrap();
        }
        writeln!(output, "    moved: {} seats, {} primaries", moves.replicas, moves.primaries).unwrap();
        let Balance { zone_violations, region_violations, replica_violations, .. } = balance;
        writeln!(
            output,
            "    wrong: {replica_violations} seats, {zone_violations} zones, {region_violations} regions"
        )
        .unwrap();
        output
    }
}

fn run_script(text: &str) -> String {
    let mut script = Script::default();
    let mut outcome = String::new();
    for line in text.lines().filter(|line| !line.starts_with("    ")) {
        writeln!(outcome, "{line}").unwrap();
        if !line.is_empty() && !line.starts_with('#') {
            outcome.push_str(&script.run(line));
        }
    }
    outcome
}

#[test]
fn placements_are_as_recorded() {
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    let mut files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    assert!(files.len() >= 4, "golden files are missing");
    for file in files {
        let recorded = std::fs::read_to_string(&file).unwrap();
        let outcome = run_script(&recorded);
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            std::fs::write(&file, outcome).unwrap();
        } else {
            assert_eq!(outcome, recorded, "{}", file.display());
        }
    }
}
