//! Hides a large type from the compiler's proofs of `Send` and `Sync`.
//!
//! The compiler proves again for each method of a service that its future is `Send`, by visiting every type that the service
//! can reach. For the state of a whole node, that takes half a second per method. The proof ends at a trait object.

use std::{borrow::Borrow, ops::Deref, sync::Arc};

/// A shared `T` behind a trait object.
#[derive(Clone)]
pub struct Opaque<T>(Arc<dyn Borrow<T> + Send + Sync>);

impl<T: Send + Sync + 'static> From<T> for Opaque<T> {
    fn from(value: T) -> Opaque<T> {
        Opaque(Arc::new(value))
    }
}

impl<T> Deref for Opaque<T> {
    type Target = T;

    fn deref(&self) -> &T {
        (*self.0).borrow()
    }
}
