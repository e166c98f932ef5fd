//! What is counted: each function here is a step, from the end of the one before to its own.
//!
//! None is inlined, so that valgrind sees where it ends. Nothing else may be here, closures included.

use predis_instructions::Store;
use predis_resp::{CommandSpec, Read, RequestDecoder, lookup};

/// Ends what is not counted.
#[inline(never)]
pub(crate) fn begin() {
    std::hint::black_box(());
}

/// Reads requests as they lie and finds their commands; how many arguments these want at least.
#[inline(never)]
pub(crate) fn parse(decoder: &mut RequestDecoder, mut requests: &[u8]) -> usize {
    let mut arity = 0;
    let mut args = Vec::new();
    while let Ok(Read::Whole(size_bytes)) = decoder.read(requests, &mut args) {
        if let Ok(spec) = lookup(&args) {
            arity += spec.arity.unsigned_abs() as usize;
        }
        args.clear();
        requests = &requests[size_bytes..];
    }
    arity
}

/// Reads keys that are there.
#[inline(never)]
pub(crate) fn get(store: &mut Store, keys: &[&[u8]]) {
    for key in keys {
        store.get(key);
    }
}

/// Writes keys that are there.
#[inline(never)]
pub(crate) fn set(store: &mut Store, keys: &[&[u8]]) {
    for key in keys {
        store.set(key, &[b'w'; 64]);
    }
}

/// Writes keys that are new.
#[inline(never)]
pub(crate) fn set_new(store: &mut Store, keys: &[&[u8]]) {
    for key in keys {
        store.set(key, &[b'v'; 64]);
    }
}

/// Executes commands of one kind.
#[inline(never)]
pub(crate) fn execute(store: &mut Store, spec: &'static CommandSpec, commands: &[Vec<&[u8]>]) {
    for args in commands {
        store.execute(spec, args);
    }
}
