//! Records which links are cut or held, so that a power loss can cut them briefly and restore their state.

use std::collections::BTreeMap;

/// What was done to the link between two machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    /// Nothing gets through.
    Both,
    /// Nothing gets through from this machine, the first or the second of the pair.
    From(bool),
    /// Everything waits.
    Held,
}

/// The links that have a fault.
#[derive(Debug, Default)]
pub(crate) struct Links(BTreeMap<(String, String), Cut>);

impl Links {
    /// Records a fault of the link from `a` to `b`. One-way cuts add to earlier cuts; other faults replace them.
    pub(crate) fn cut(&mut self, a: &str, b: &str, cut: Cut) {
        let (pair, swapped) = pair(a, b);
        let cut = match cut {
            Cut::From(first) => Cut::From(first != swapped),
            cut => cut,
        };
        let cut = match (self.0.get(&pair), cut) {
            (Some(Cut::From(before)), Cut::From(now)) if *before != now => Cut::Both,
            (Some(Cut::Both), Cut::From(_)) => Cut::Both,
            _ => cut,
        };
        self.0.insert(pair, cut);
    }

    /// Records that a link has healed.
    pub(crate) fn healed(&mut self, a: &str, b: &str) {
        self.0.remove(&pair(a, b).0);
    }

    /// What was done to the link from one machine to another.
    pub(crate) fn of(&self, a: &str, b: &str) -> Option<Cut> {
        let (pair, swapped) = pair(a, b);
        self.0.get(&pair).map(|cut| match cut {
            Cut::From(first) => Cut::From(*first != swapped),
            cut => *cut,
        })
    }
}

/// Two machines in order, and whether they had to be swapped for that.
fn pair(a: &str, b: &str) -> ((String, String), bool) {
    if a <= b { ((a.to_owned(), b.to_owned()), false) } else { ((b.to_owned(), a.to_owned()), true) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_remembered_from_both_ends() {
        let mut links = Links::default();
        links.cut("b", "a", Cut::From(true));
        assert_eq!(links.of("b", "a"), Some(Cut::From(true)));
        assert_eq!(links.of("a", "b"), Some(Cut::From(false)));
        links.cut("a", "b", Cut::From(true));
        assert_eq!(links.of("b", "a"), Some(Cut::Both), "cut one way, then the other");
        links.healed("b", "a");
        assert_eq!(links.of("a", "b"), None);
    }
}
