//! A small model checker, which visits every reachable state of a model once, breadth first.

use std::collections::hash_map::DefaultHasher;
use std::collections::{BTreeSet, VecDeque};
use std::hash::{Hash, Hasher};

/// The name of a transition, and a number that identifies its node or message in traces.
pub type Step = (&'static str, u64);

/// A state of a nondeterministic model.
pub trait World: Clone + Hash {
    /// Returns every successor state, with the transition that leads to it.
    fn steps(&self) -> Vec<(Step, Self)>;

    /// Describes the invariant that this state violates, if any.
    fn violation(&self) -> Option<String>;
}

/// The result of an exploration.
pub struct Explored {
    /// The number of distinct states found before the search ended.
    pub states: usize,
    /// The shortest trace to a violation, followed by the violation's description.
    pub counterexample: Option<Vec<String>>,
}

/// Explores from `start` until it finds a violation or has visited every state. Panics after `max_states`, because an
/// incomplete search proves nothing.
pub fn explore<W: World>(start: W, max_states: usize) -> Explored {
    let mut seen: BTreeSet<u64> = BTreeSet::from([fingerprint(&start)]);
    // Each state's predecessor and transition, from which the trace is reconstructed.
    let mut origin: Vec<(usize, Step)> = vec![(0, ("", 0))];
    let mut queue: VecDeque<(usize, W)> = VecDeque::from([(0, start)]);
    while let Some((at, world)) = queue.pop_front() {
        if let Some(violation) = world.violation() {
            let mut trace = vec![violation];
            let mut back = at;
            while back != 0 {
                let (name, subject) = origin[back].1;
                trace.push(format!("{name} {subject}"));
                back = origin[back].0;
            }
            trace.reverse();
            return Explored { states: seen.len(), counterexample: Some(trace) };
        }
        for (name, next) in world.steps() {
            if seen.insert(fingerprint(&next)) {
                assert!(seen.len() <= max_states, "more than {max_states} states");
                origin.push((at, name));
                queue.push_back((origin.len() - 1, next));
            }
        }
    }
    Explored { states: seen.len(), counterexample: None }
}

fn fingerprint(world: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    world.hash(&mut hasher);
    hasher.finish()
}
