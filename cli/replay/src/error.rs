//! Errors of `predis replay` and `predis train`, and which of them are usage errors.

use super::args::SizeUnit;
use predis_cli_common::failure::Failure;
use predis_trace::TraceError;

/// What went wrong.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplayError {
    /// The trace cannot be read.
    #[error(transparent)]
    Trace(#[from] TraceError),
    /// A directory has no access log.
    #[error("the directory {0} has no access logs of `predis collect`: name the trace files themselves")]
    NoAccessLogs(String),
    /// What was asked for, named first, needs more than one pass over the trace.
    #[error("{0} reads the trace more than once, which is not possible with standard input: pass a file")]
    StandardInputOnce(&'static str),
    /// The percentage comes to nothing.
    #[error("--cache-size rounds down to 0 of the trace's {footprint} {}: use a \
        larger percentage", unit.name())]
    NothingFits {
        /// All that the trace asks for.
        footprint: u64,
        /// What it counts.
        unit: SizeUnit,
    },
    /// The cache holds no key of the sample.
    #[error(
        "--cache-size is too small for access logs that have one key in {one_in}: collect with a higher --rate"
    )]
    SampleTooSparse {
        /// The sampling rate.
        one_in: u32,
    },
    /// Nobody would go by the model.
    #[error("--model applies only to the learned policy: add learned to --policy")]
    NobodyLearns,
    /// The trace asks for nothing again.
    #[error("cannot train a model on {0}: too few keys are requested more than once")]
    TeachesNothing(String),
    /// The curves cannot be drawn.
    #[error("cannot draw the plot: {0}")]
    Undrawn(String),
    /// The file, named first, cannot be written.
    #[error("cannot write {0}")]
    Unwritten(String, #[source] std::io::Error),
}

impl From<ReplayError> for Failure {
    fn from(error: ReplayError) -> Failure {
        match error {
            ReplayError::StandardInputOnce(_)
            | ReplayError::NoAccessLogs(_)
            | ReplayError::NothingFits { .. }
            | ReplayError::SampleTooSparse { .. }
            | ReplayError::NobodyLearns => Failure::usage(error),
            ReplayError::Trace(error) => Failure::failed(error),
            ReplayError::Undrawn(_) | ReplayError::Unwritten(..) | ReplayError::TeachesNothing(_) => {
                Failure::failed(error)
            }
        }
    }
}
