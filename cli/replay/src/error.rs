//! Why a replay gave no result. Each message names what was wrong, and where.

use super::args::SizeUnit;
use predis_cli_common::failure::Failure;
use predis_trace::TraceError;

/// What went wrong.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The trace cannot be read.
    #[error(transparent)]
    Trace(#[from] TraceError),
    /// What was asked for, named first, needs more than one pass over the trace.
    #[error("{0} reads the trace more than once, and standard input cannot be: give a file")]
    StandardInputOnce(&'static str),
    /// The percentage comes to nothing.
    #[error("--cache-size is less than 1 of the trace's {footprint} {}: give a larger percentage", unit.name())]
    NothingFits {
        /// All that the trace asks for.
        footprint: u64,
        /// What it counts.
        unit: SizeUnit,
    },
    /// Nobody would go by the model.
    #[error("--model is for the policy learned, which --policy does not name")]
    NobodyLearns,
    /// The trace asks for nothing again.
    #[error("{0} teaches nothing: too few keys are asked for again")]
    TeachesNothing(String),
    /// The curves cannot be drawn.
    #[error("cannot draw the curves: {0}")]
    Undrawn(String),
    /// The file, named first, cannot be written.
    #[error("cannot write {0}")]
    Unwritten(String, #[source] std::io::Error),
}

impl From<ReplayError> for Failure {
    fn from(error: ReplayError) -> Failure {
        match error {
            ReplayError::StandardInputOnce(_)
            | ReplayError::NothingFits { .. }
            | ReplayError::NobodyLearns => Failure::usage(error),
            ReplayError::Trace(error) => Failure::failed(error),
            ReplayError::Undrawn(_) | ReplayError::Unwritten(..) | ReplayError::TeachesNothing(_) => {
                Failure::failed(error)
            }
        }
    }
}
