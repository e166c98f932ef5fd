//! Maps Raft and metadata errors to gRPC status codes.

use predis_meta::Rejected;
use predis_raft::ProposeError;
use tonic::{Code, Status};

/// Converts the error of a proposal or a linearizable read.
pub(super) fn from_error(error: &ProposeError) -> Status {
    match error {
        ProposeError::Rejected(rejected) => from_rejection(rejected),
        ProposeError::Invalid(_) => Status::invalid_argument(error.to_string()),
        ProposeError::VersionTooOld(_) => Status::failed_precondition(error.to_string()),
        ProposeError::Unavailable(_) => Status::unavailable(error.to_string()),
        // The command may have been committed, so a blind retry could apply it twice.
        ProposeError::Unknown(_) => {
            Status::unknown(format!("{error}; check whether the change was applied before you retry"))
        }
    }
}

/// Converts the state machine's rejection of a command.
pub(super) fn from_rejection(rejected: &Rejected) -> Status {
    Status::new(code(rejected), rejected.to_string())
}

fn code(rejected: &Rejected) -> Code {
    match rejected {
        _ if rejected.may_retry() => Code::Aborted,
        Rejected::Invalid { .. } => Code::InvalidArgument,
        Rejected::UnknownNode { .. }
        | Rejected::UnknownPartition { .. }
        | Rejected::UnknownTenant { .. }
        | Rejected::UnknownUser { .. }
        | Rejected::UnknownModel { .. }
        | Rejected::UnknownToken { .. } => Code::NotFound,
        Rejected::Taken { .. } | Rejected::TokenInUse | Rejected::ClusterExists => Code::AlreadyExists,
        Rejected::Full { .. } => Code::ResourceExhausted,
        Rejected::NoCluster => Code::Unavailable,
        _ => Code::FailedPrecondition,
    }
}

/// Returns true if the request was rejected for a reason that a retry will not fix.
pub fn is_permanent_error(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::FailedPrecondition
            | Code::InvalidArgument
            | Code::AlreadyExists
            | Code::ResourceExhausted
            | Code::NotFound
            | Code::PermissionDenied
            | Code::Unauthenticated
    )
}
