//! Calls as parts of the caller's distributed trace. The caller's own tracer samples, and has the client's span.

use predis_types::TraceParent;

tokio::task_local! {
    static PARENT: TraceParent;
}

/// Has nodes record the commands and admin calls of a future as children of a span, if that is sampled.
pub async fn traced<F: Future>(parent: TraceParent, calls: F) -> F::Output {
    PARENT.scope(parent, calls).await
}

/// The `traceparent` that goes with a call now.
pub(crate) fn header() -> Option<String> {
    PARENT.try_with(|parent| parent.is_sampled.then(|| parent.to_string())).ok()?
}
