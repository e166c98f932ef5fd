//! Collections among members of two versions, and within a budget.

use super::*;

#[test]
fn a_type_is_written_once_all_members_know_it() {
    let rig = Rig::with_memory(1, 1 << 20);
    rig.shards.serving.set_level(4);
    assert!(
        matches!(rig.call("HSET h a 1"), Came::Reply(Reply::Error(words)) if words.contains("all nodes are upgraded"))
    );
    assert_eq!(rig.call("HGET h a"), Came::Reply(Reply::Null));
    rig.shards.serving.set_level(5);
    assert_eq!(rig.call("HSET h a 1"), Came::Reply(Reply::Integer(1)));
}

#[test]
fn a_collection_stops_growing_before_it_would_evict_itself() {
    let rig = Rig::with_memory(1, 50_000);
    rig.shards.serving.set_level(5);
    let added = (0..5_000)
        .filter(|name| rig.call(&format!("HSET h f{name} value")) == Came::Reply(Reply::Integer(1)));
    let added = added.count() as i64;
    assert!((1_000..2_000).contains(&added) && rig.used() <= 50_000, "{added}");
    assert_eq!(rig.call("HLEN h"), Came::Reply(Reply::Integer(added)));
}
