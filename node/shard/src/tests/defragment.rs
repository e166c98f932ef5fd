//! Defragmenting moves what it is asked to, and nobody notices.

use std::cell::RefCell;
use std::collections::BTreeSet;

use super::rig::{Rig, TENANT};

/// Goes through all steps; the addresses that were asked about, and how many steps there were.
fn defragment(rig: &mut Rig, leaves: impl Fn(usize) -> bool) -> (BTreeSet<usize>, usize) {
    let asked = RefCell::new(BTreeSet::new());
    let leaves = |address| {
        asked.borrow_mut().insert(address);
        leaves(address)
    };
    let steps = (0..).take_while(|step| rig.shard.defragment(TENANT, *step, &leaves)).count() + 1;
    (asked.into_inner(), steps)
}

#[test]
fn what_leaves_its_address_is_the_same_elsewhere() {
    let mut rig = Rig::new();
    for number in 0..4_000 {
        let length = if number % 100 == 0 { 5_000 } else { 200 };
        rig.call(&format!("SETEX k{number} 100 {}{number}", "v".repeat(length)));
    }
    let (state, used) = (rig.state(), rig.pool.used());
    rig.effects.clear();
    let (before, steps) = defragment(&mut rig, |_| false);
    assert!(steps > 1 && before.len() > 90, "{steps} steps over {} pieces", before.len());
    assert_eq!(defragment(&mut rig, |_| false).0, before);

    // One at a time, since an address that was left may be given out again.
    for address in before.iter().step_by(7) {
        defragment(&mut rig, |asked| asked == *address);
        assert!(!defragment(&mut rig, |_| false).0.contains(address));
    }
    defragment(&mut rig, |_| true);
    assert_eq!((rig.state(), rig.pool.used(), rig.effects.is_empty()), (state, used, true));
    rig.script(&[("DEL k0 k1 k3999", ":3")]);
}
