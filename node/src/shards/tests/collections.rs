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

#[test]
fn a_turn_that_went_over_a_large_collection_is_over() {
    let rig = Rig::with_memory(1, 1 << 30);
    rig.shards.serving.set_level(5);
    rig.call(&(0..20_000).fold("SADD s".to_owned(), |line, member| line + " " + &member.to_string()));
    for (line, is_over) in
        [("SSCAN s 0", false), ("SINTER s none", false), ("SMEMBERS s", true), ("RENAME s t", true)]
    {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let mut turn = rig.shards.serving.turn(Caller::new(TENANT, Protocol::Resp2), 0);
        let request = Request {
            command: predis_resp::lookup(&args).unwrap(),
            args: &args,
            owned: &[],
            hash: turn.hash(b"s"),
        };
        let asked = Asked { partition: PartitionId(0), request, reader: None, from_copy: false };
        turn.command(&asked, (&mut Default::default(), &mut Vec::new(), &mut Default::default())).unwrap();
        assert_eq!(turn.is_over(), is_over, "{line}");
    }
}
