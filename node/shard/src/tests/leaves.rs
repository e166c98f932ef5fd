//! Small collections: what they take, and that they are changed where they lie.

use predis_resp::Reply;

use super::rig::Rig;

fn usage(rig: &mut Rig) -> i64 {
    let Reply::Integer(bytes) = rig.call("MEMORY USAGE k") else { panic!("a number") };
    bytes
}

#[test]
fn members_of_one_length_take_their_own_bytes_and_no_more() {
    let [few, many] = [20, 60].map(|count| {
        let mut rig = Rig::new();
        rig.call(&format!("SADD k{}", (0..count).map(|at| format!(" {at:010}")).collect::<String>()));
        usage(&mut rig)
    });
    assert_eq!(many - few, 40 * 10 * 11 / 10);
}

#[test]
fn one_that_grows_moves_seldom_and_one_that_shrinks_gives_its_room_back() {
    let (mut rig, mut sizes) = (Rig::new(), Vec::new());
    for number in 0..128 {
        rig.call(&format!("SADD k {number:020}"));
        sizes.push(usage(&mut rig));
    }
    sizes.dedup();
    assert!(sizes.len() < 32, "{sizes:?}");
    (4..128).for_each(|number| drop(rig.call(&format!("SREM k {number:020}"))));
    assert!(usage(&mut rig) < 256);
}
