//! Seeds that once showed a bug in the product or in an invariant. They pass now.

use predis_chaos::{run::run, scenario};

/// Scenario, seed, and what was wrong under it.
const KEPT: &[(&str, u64, &str)] = &[
    (
        "disk-faults",
        9695,
        "a leader that lost its power led on in its term, without entries of it that were committed",
    ),
    ("partition-and-heal", 3111, "a change of an in-sync set was waited for from a leader that was cut off"),
    ("partition-and-heal", 4077, "the same"),
    (
        "home-torn",
        84,
        "a copy brought back what a primary had lost, and the one after it had been seen without",
    ),
    (
        "one-way-partition",
        1003,
        "a proxy repeated a write whose answer was lost, after what others had written",
    ),
    ("everything", 1021, "the same"),
    (
        "everything",
        40208,
        "a node that lost its power before it had applied that it had left announced itself for ever",
    ),
    ("pause-primary", 880_047, "the full sync of a long list took a round trip for each small page"),
    ("device-faults", 35, "a primary went on evicting after its replicas had room again"),
    (
        "device-faults",
        990_257,
        "a restarted node of an idle cache had forgotten that it may evict for a replica",
    ),
    (
        "log-everysec-node-gone",
        68,
        "leaders kept stepping down, because nodes that waited to boot asked for no lease",
    ),
    ("full-memory", 950_194, "primaries kept shrinking for a full replica that had stopped reporting"),
    ("full-memory-idle-restart", 961_076, "primaries stayed capped for a replica that was gone"),
    ("all-stop", 965_008, "a stopping node did not save a replica whose admission was committed later"),
    (
        "region-one-link-back",
        920_172,
        "voters that had just heard from the leader denied its successor their votes",
    ),
    (
        "region-stale-standby",
        930_173,
        "a short `lost-after` ended while the nodes of a returning home region were rejoining",
    ),
    ("everything", 950_305, "`fail-stop` expected a node to exit while its only data thread was blocked"),
];

#[test]
fn what_was_wrong_once_is_right() {
    for &(name, seed, was) in KEPT {
        let scenario = scenario::named(name).expect("a scenario of this name");
        assert_eq!(run(scenario, seed, false).violation, None, "{name} {seed}: {was}");
    }
}
