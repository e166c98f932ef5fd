//! A service unit gives the same command each time: a node that has founded a cluster, or joined one, goes on as what it is.

use crate::process::{Server, config_file, predis};
use serde_json::Value;

fn status(server: &Server) -> Value {
    let out = predis(&["ctl", "--addr", &server.grpc, "--json", "cluster", "status"]).output().unwrap();
    assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    serde_json::from_slice(&out.stdout).unwrap()
}

#[test]
fn a_node_founds_or_joins_once_and_then_goes_on() {
    let directory = tempfile::tempdir().unwrap();
    let file = config_file(directory.path());
    let start = |data: &str, args: &[&str]| Server::start(&file, &directory.path().join(data), args);
    let mut one = start("one", &["--bootstrap", "--name", "one"]);
    let seed = one.grpc.clone();
    let join = ["--join", &seed, "--name", "two"];
    let mut two = start("two", &join);
    let before = status(&one);

    assert_eq!(two.stop(), 0);
    let two_grpc = two.grpc.clone();
    let two = start("two", &[&join[..], &["--grpc", &two_grpc]].concat());
    assert_eq!(one.stop(), 0);
    // What counts only at a founding is of no effect any more, and no reason to refuse.
    let again = ["--bootstrap", "--name", "one", "--grpc", &seed, "--copies", "3", "--policy", "learned"];
    let mut one = start("one", &again);
    let words = "ignoring bootstrap-only settings that differ from the existing cluster: copies is 2, not 3";
    if !one.log.iter().any(|line| line.contains(words)) {
        one.wait_for(words);
    }
    for server in [&one, &two] {
        let now = status(server);
        assert_eq!((&now["cluster"], &now["copies"]), (&before["cluster"], &2.into()));
        assert_eq!(now["nodes"].as_array().unwrap().len(), 2, "{now}");
    }
}
