//! Locks whose contents are whole after every statement, so that a panic elsewhere is no reason to stop using them.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks it, whether or not somebody panicked who held it.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
