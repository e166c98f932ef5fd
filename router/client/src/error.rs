//! Why a call failed, and whether it may be made again.
//!
//! Knows nothing of how calls are made.

use predis_resp::{CommandId, Reply, Travel, find};
use predis_router::CrossSlot;
use predis_types::PartitionId;
use std::{sync::Arc, time::Duration};

/// Why a call gave no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The node refused; its error line, the code first. Nothing was changed.
    #[error("{0}")]
    Server(String),
    /// There was no answer in time. The call was not carried out, or may be carried out twice without harm. A write
    /// may still take effect later, until then nobody knows.
    #[error("no reply within {limit:?}{}", because(.last.as_ref()))]
    Deadline {
        /// The time that the call had.
        limit: Duration,
        /// What had gone wrong until then, if anything had.
        last: Option<Setback>,
    },
    /// The call may have been carried out, or not, and carrying it out twice could make a difference.
    #[error("the outcome is unknown: {cause}")]
    Ambiguous {
        /// Why there is no answer.
        cause: Setback,
    },
    /// The keys lie in different slots, and the command cannot be split.
    #[error(transparent)]
    CrossSlot(#[from] CrossSlot),
    /// The client gave up trying: too many calls are being repeated. The call was not carried out, or may be carried
    /// out twice without harm.
    #[error("{cause}, and the retry budget is exhausted")]
    Unavailable {
        /// What went wrong last.
        cause: Setback,
    },
    /// The client's user or token was refused, or its token cannot be read.
    #[error("authentication failed: {0}")]
    Auth(String),
    /// The command depends on its connection or its node, which calls share. The message names the alternative.
    #[error("'{0}' cannot be sent over a shared connection: {alternative}", alternative = alternative_to(.0))]
    Stateful(&'static str),
    /// The node answered something that is no answer to the command.
    #[error("unexpected reply to '{0}'")]
    Unexpected(&'static str),
}

/// Codes of errors that pass.
const PASSING: [&str; 8] =
    ["BUSY", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "MISCONF", "NOREPLICAS", "OOM", "TRYAGAIN"];

impl CallError {
    /// Whether making the same call again is harmless and may help.
    pub fn may_repeat(&self) -> bool {
        match self {
            CallError::Deadline { .. } | CallError::Unavailable { .. } => true,
            CallError::Server(line) => PASSING.contains(&code(line)),
            CallError::Ambiguous { .. }
            | CallError::CrossSlot(_)
            | CallError::Auth(_)
            | CallError::Stateful(_)
            | CallError::Unexpected(_) => false,
        }
    }

    /// Returns true if the command got no reply, as opposed to being rejected for what it is.
    pub(crate) fn is_delivery_failure(&self) -> bool {
        match self {
            CallError::Server(line) => code(line) == "TRYAGAIN",
            CallError::CrossSlot(_) | CallError::Stateful(_) => false,
            _ => true,
        }
    }

    /// Returns the error for a command that was not sent, because an earlier one in its pipeline failed with this error.
    pub(crate) fn skipped_after(&self) -> CallError {
        CallError::Server(format!("TRYAGAIN The command was not sent, because an earlier one failed: {self}"))
    }

    /// Converts an error reply to an error.
    pub(crate) fn check(reply: Reply) -> Result<Reply, CallError> {
        match reply {
            Reply::Error(line) => Err(CallError::Server(line.into_owned())),
            reply => Ok(reply),
        }
    }

    /// Converts the error to an error reply, for a place in an array of replies.
    pub(crate) fn into_reply(self) -> Reply {
        Reply::error(match self {
            CallError::Server(_) | CallError::CrossSlot(_) => self.to_string(),
            CallError::Ambiguous { .. } => format!("AMBIGUOUS {self}"),
            _ => format!("ERR {self}"),
        })
    }

    /// Returns the replies to all parts of a call, or the most serious error. An unknown outcome must not hide behind an error
    /// that allows a retry.
    pub(crate) fn all(results: Vec<Result<Reply, CallError>>) -> Result<Vec<Reply>, CallError> {
        let mut errors = results.iter().filter_map(|result| result.as_ref().err());
        match errors.find(|error| matches!(error, CallError::Ambiguous { .. })) {
            Some(unknown) => Err(unknown.clone()),
            None => results.into_iter().collect(),
        }
    }
}

/// Returns what to do instead of sending the command with this name.
fn alternative_to(name: &str) -> &'static str {
    use CommandId::*;
    let Some(spec) = find(name.as_bytes()) else { return "use Client::exclusive" };
    match spec.id {
        Auth | Hello => "set the credentials in Config",
        Select => "use Client::select",
        Quit | Reset => "drop the client",
        Asking => "the client follows redirects by itself",
        Readonly | Readwrite => "use Config::read_nearest or Client::on_primary",
        Multi | Exec | Discard | Watch | Unwatch => "use Client::watch or Client::transaction",
        ClientTracking | ClientCaching | ClientTrackinginfo | ClientGetredir => "use Config::near_cache",
        PredisTrace => "use predis_client::traced",
        Monitor => "use redis-cli on a node's port",
        ClientReply => "use Client::pipeline, and ignore the replies",
        _ => match spec.travel() {
            Travel::Unpaired => "use Client::subscribe",
            Travel::NamedNode => "name the node with Client::call_on",
            _ => "use Client::exclusive",
        },
    }
}

/// What went wrong with one attempt at a call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Setback {
    /// No connection could be opened.
    #[error("{addr} cannot be reached: {reason}")]
    Unreachable {
        /// Where to.
        addr: Arc<str>,
        /// Why not.
        reason: String,
    },
    /// The node closed the connection, or it broke.
    #[error("{addr} closed the connection")]
    Lost {
        /// Where to.
        addr: Arc<str>,
    },
    /// The node did not answer for so long that the connection was given up.
    #[error("{addr} is not responding")]
    Silent {
        /// Where to.
        addr: Arc<str>,
    },
    /// So much went wrong with a node that it is left alone for a moment.
    #[error("the circuit breaker for {addr} is open after repeated failures")]
    LeftAlone {
        /// Where it is.
        addr: Arc<str>,
    },
    /// A node cannot serve now; its error line.
    #[error("{addr} replied: {line}")]
    Refused {
        /// Where it is.
        addr: Arc<str>,
        /// What it said.
        line: String,
    },
    /// Nobody serves the partition.
    #[error("partition {0} has no primary")]
    Unserved(PartitionId),
    /// The cluster has no node that is up, as far as is known.
    #[error("no node is up")]
    NoNode,
    /// The call was sent and not answered in time.
    #[error("no reply within {0:?}")]
    Unanswered(Duration),
}

/// The code of an error line: its first word.
pub(crate) fn code(line: &str) -> &str {
    line.split(' ').next().unwrap_or_default()
}

fn because(last: Option<&Setback>) -> String {
    last.map_or(String::new(), |setback| format!(": {setback}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_may_be_repeated_is_said() {
        let addr: Arc<str> = "a:1".into();
        let cause = Setback::Lost { addr };
        let limit = Duration::from_secs(1);
        for (error, may) in [
            (CallError::Server("OOM command not allowed".into()), true),
            (CallError::Server("TRYAGAIN".into()), true),
            (CallError::Server("MISCONF Errors writing to the AOF file".into()), true),
            (CallError::Server("WRONGTYPE no".into()), false),
            (CallError::Deadline { limit, last: None }, true),
            (CallError::Unavailable { cause: cause.clone() }, true),
            (CallError::Ambiguous { cause: cause.clone() }, false),
            (CallError::CrossSlot(CrossSlot), false),
            (CallError::Auth("WRONGPASS".into()), false),
        ] {
            assert_eq!(error.may_repeat(), may, "{error}");
        }
        let said = CallError::Deadline { limit, last: Some(cause) }.to_string();
        assert_eq!(said, "no reply within 1s: a:1 closed the connection");
    }
}
