//! Which commands of a pipeline may be sent again after a failure.
//!
//! Commands on one partition take effect in their order. So none is retried once a later one on its partition may have taken
//! effect. The client applies this to what it has sent, and the proxy to what its own node has executed.

use predis_types::PartitionId;
use std::collections::BTreeSet;

/// What is known about one attempt to execute a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    /// The command has its final reply.
    Replied,
    /// The command was not executed.
    NotExecuted,
    /// The command may have been executed.
    Unknown {
        /// Whether it may have changed keys.
        may_write: bool,
        /// Whether it would be safe to repeat if it were alone.
        may_repeat: bool,
    },
}

/// Returns for each command of a pipeline, given by its partition and its attempt, whether it may be retried.
pub fn retriable(attempts: impl DoubleEndedIterator<Item = (PartitionId, Attempt)>) -> Vec<bool> {
    let mut overtaken = BTreeSet::new();
    let mut retriable = Vec::new();
    for (partition, attempt) in attempts.rev() {
        let (may_retry, overtakes) = match attempt {
            Attempt::Replied => (false, true),
            Attempt::NotExecuted => (true, false),
            Attempt::Unknown { may_write, may_repeat } => (may_repeat, may_write),
        };
        retriable.push(may_retry && !overtaken.contains(&partition));
        if overtakes {
            overtaken.insert(partition);
        }
    }
    retriable.reverse();
    retriable
}

#[cfg(test)]
mod tests {
    use super::{Attempt::*, *};

    const GET: Attempt = Unknown { may_write: false, may_repeat: true };
    const SET: Attempt = Unknown { may_write: true, may_repeat: true };
    const INCR: Attempt = Unknown { may_write: true, may_repeat: false };

    #[test]
    fn only_a_later_command_on_the_same_partition_prevents_a_retry() {
        for (attempts, on_one_partition, on_two) in [
            ([SET, GET], [true, true], [true, true]),
            ([GET, SET], [false, true], [true, true]),
            ([SET, INCR], [false, false], [true, false]),
            ([SET, NotExecuted], [true, true], [true, true]),
            ([NotExecuted, Replied], [false, false], [true, false]),
        ] {
            let on = |partitions: [u16; 2]| retriable(partitions.map(PartitionId).into_iter().zip(attempts));
            assert_eq!(on([0, 0]), on_one_partition, "{attempts:?}");
            assert_eq!(on([0, 1]), on_two, "{attempts:?}");
        }
    }
}
