//! Several instances on one machine: independent ones, and replicas that take over.

use super::instance::{Instance, eventually, failure};

#[test]
fn instances_run_side_by_side_and_share_nothing() {
    let [first, second] = [Instance::started(&[]), Instance::started(&[])];
    assert_eq!(first.send(&["SET a 1"]), "+OK");
    assert_eq!(second.send(&["GET a"]), "$-1");
    assert_ne!(first.ctl(&["cluster", "status"])["cluster"], second.ctl(&["cluster", "status"])["cluster"]);
}

#[test]
fn nodes_join_at_the_client_port_and_take_over() {
    let password = ["--requirepass", "two words"];
    let auth = "AUTH \"two words\"";
    let mut first = Instance::new();
    let addr = first.addr();
    let join = [&password[..], &["--join", &addr]].concat();

    // The order in which the nodes start does not matter.
    let mut second = Instance::new();
    second.spawn(second.command_line(&join));
    first.start(&[&password[..], &["--maxmemory-policy", "allkeys-lru"]].concat());
    second.wait_until_ready();
    for (args, cause) in [(&[][..], "has a password"), (&["--requirepass", "other"], "password differs")] {
        let (status, error) = failure(Instance::new().command_line(&[args, &["--join", &addr]].concat()));
        assert!(status == 2 && error.contains(cause), "{error}");
    }
    let third = Instance::started(&join);
    eventually("three replicas", || {
        let partitions = third.ctl(&["partitions"]);
        let partitions = partitions["partitions"].as_array().unwrap();
        partitions.iter().all(|partition| partition["in_sync"].as_array().unwrap().len() == 3)
    });
    eventually("three voters", || {
        let status = third.ctl(&["cluster", "status"]);
        status["nodes"].as_array().unwrap().iter().all(|node| node["role"] != "learner")
    });
    assert_eq!(third.send(&[auth, "MSET a 1 b 2", "WAIT 2 0"]), "+OK +OK :2");
    assert_eq!(third.send(&[auth, "CONFIG GET maxmemory-policy"]), "+OK maxmemory-policy allkeys-lru");

    let partitions = third.ctl(&["partitions"]);
    assert_eq!(partitions["partitions"].as_array().unwrap().len(), 1);
    assert_eq!(partitions["partitions"][0]["primary"], 1, "a join does not move the primary");

    first.kill();
    for survivor in [&second, &third] {
        eventually("the failover", || survivor.send(&[auth, "MGET a b"]) == "+OK 1 2");
    }

    // A member restarts although the node in its --join is down, and the first node needs no --join to come back.
    second.stop();
    second.spawn(second.command_line(&join));
    second.wait_until_ready();
    first.start(&password);
    eventually("the first node", || first.send(&[auth, "MGET a b"]) == "+OK 1 2");
}
