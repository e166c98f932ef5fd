//! Writes that can never fit into the budget.

use super::*;

#[test]
fn a_result_that_can_never_fit_is_rejected_and_evicts_nothing() {
    let rig = Rig::with_memory(1, 100_000);
    rig.engine.executor.set_metadata_version(predis_meta::VERSION);
    rig.call(&format!("SET {{t}}v1 {:010000}", 0));
    rig.call(&format!("RPUSH {{t}}list{}", " 1".repeat(20)));
    let reply = rig.call("SORT {t}list GET {t}v* STORE {t}result");
    assert!(matches!(&reply, Came::Reply(Reply::Error(line)) if line.starts_with("OOM")), "{reply:?}");
    assert_eq!(rig.engine.memory.stats(TENANT).keys, 2);
}
