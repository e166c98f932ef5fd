//! The optional first pass over a trace. It measures the footprint and, for `belady`, finds each key's next request.

use super::args::{Contender, ReplayArgs};
use super::belady::Future;
use super::cache_size::CacheSize;
use super::error::ReplayError;
use super::for_each_batch;
use crate::footprint::Footprint;
use predis_policy::Model;
use predis_trace::key_hash;
use std::sync::Arc;

/// What was found; nothing where nobody wants to know.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// All that the trace asks for, in the unit asked for.
    pub(super) footprint: Option<u64>,
    /// When each request's key comes again; empty where nobody knows the future.
    pub(super) future: Future,
    /// What the policy learned is to go by, if that is not what it learns.
    pub(super) model: Option<Arc<Model>>,
}

/// Reads the trace if what was asked for needs it.
pub(super) fn survey(args: &ReplayArgs) -> Result<Survey, ReplayError> {
    let knows_future = args.contenders().contains(&Contender::Belady);
    let reason = if matches!(args.cache_size, Some(CacheSize::Share(_))) {
        "--cache-size as a percentage"
    } else if args.plot.is_some() {
        "--plot"
    } else if knows_future {
        "--policy belady"
    } else {
        return Ok(Survey::default());
    };
    if args.trace.has_standard_input() {
        return Err(ReplayError::StandardInputOnce(reason));
    }
    let (mut footprint, mut future) = (Footprint::new(args.by.cost()), Future::default());
    for_each_batch(args, "measuring footprint", |batch| {
        for request in batch {
            footprint.count(request);
            if knows_future {
                future.note(key_hash(&request.key), request.operation);
            }
        }
    })?;
    Ok(Survey { footprint: Some(footprint.total()), future, model: None })
}
