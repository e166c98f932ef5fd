//! Classifies a trace's operations as reads or writes. Only reads are replayed.
//!
//! After a miss the traced client usually stored the object, and that write is in the trace too. Replaying both would
//! count a false hit after every miss.

/// As memcached, Redis, CacheLib and block traces call them.
const READS: &[&str] = &["get", "gets", "get_lease", "mget", "read", "r"];
/// The others that they have.
const WRITES: &[&str] = &[
    "set",
    "set_lease",
    "delete",
    "add",
    "replace",
    "cas",
    "append",
    "prepend",
    "incr",
    "decr",
    "touch",
    "del",
    "expire",
    "put",
    "write",
    "w",
];

/// Whether an operation is a read, in whatever letters; nothing if it is not known.
pub(super) fn is_read(operation: &[u8]) -> Option<bool> {
    let is_among = |names: &[&str]| names.iter().any(|name| operation.eq_ignore_ascii_case(name.as_bytes()));
    if is_among(READS) { Some(true) } else { is_among(WRITES).then_some(false) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_are_told_from_writes() {
        let known = ["get", "GET_LEASE", "Read", "set", "SET", "DELETE", "", "2a", "getter"]
            .map(|name| is_read(name.as_bytes()));
        let (read, write) = (Some(true), Some(false));
        assert_eq!(known, [read, read, read, write, write, write, None, None, None]);
    }
}
