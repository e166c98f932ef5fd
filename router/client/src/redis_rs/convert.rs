//! Converts this client's replies and errors to those of redis-rs.

use crate::error::CallError;
use bytes::BytesMut;
use predis_resp::{CommandId, Flag, Protocol, Reply, lookup};
use redis::{ErrorKind, RedisError, RedisResult, Value, make_extension_error, parse_redis_value};
use std::io;

/// The code of the error for a command that may have been executed. Nodes use the same one.
const AMBIGUOUS: &str = "AMBIGUOUS";

/// Returns true if a command, or part of a pipeline, may have been executed although the call failed. Find out whether it took
/// effect before you repeat it. No other failure leaves a change that a second attempt would make again.
pub fn is_ambiguous(error: &RedisError) -> bool {
    error.code() == Some(AMBIGUOUS)
}

/// Converts a reply to the value that redis-rs would have parsed on a connection that speaks `protocol`.
pub(super) fn to_value(reply: Reply, protocol: Protocol) -> RedisResult<Value> {
    let convert = |reply| to_value(reply, protocol);
    let convert_all = |items: Vec<Reply>| items.into_iter().map(convert).collect::<RedisResult<Vec<Value>>>();
    Ok(match (reply, protocol) {
        (Reply::Null | Reply::NullArray, _) => Value::Nil,
        (Reply::Integer(number), _) => Value::Int(number),
        (Reply::Bulk(bytes), _) => Value::BulkString(bytes.into()),
        (Reply::Simple(text), _) if text == "OK" => Value::Okay,
        (Reply::Array(items), _) | (Reply::Set(items), Protocol::Resp2) => Value::Array(convert_all(items)?),
        (Reply::Set(items), Protocol::Resp3) => Value::Set(convert_all(items)?),
        (Reply::Map(pairs), Protocol::Resp2) => {
            Value::Array(convert_all(pairs.into_iter().flat_map(<[Reply; 2]>::from).collect())?)
        }
        (Reply::Map(pairs), Protocol::Resp3) => {
            let pairs = pairs.into_iter().map(|(key, value)| Ok((convert(key)?, convert(value)?)));
            Value::Map(pairs.collect::<RedisResult<_>>()?)
        }
        // Only redis-rs's parser can build the remaining values, whose types depend on its features.
        (reply, _) => {
            let mut encoded = BytesMut::new();
            reply.encode(protocol, &mut encoded);
            parse_redis_value(&encoded)?
        }
    })
}

/// Returns the error for a pipeline in which a command could not be delivered, or `None` if every command has an outcome.
pub(super) fn partial_failure(
    commands: &[Vec<&[u8]>],
    results: &[Result<Reply, CallError>],
) -> Option<RedisError> {
    let errors = || results.iter().filter_map(|result| result.as_ref().err());
    let failure = errors().find(|error| error.is_delivery_failure())?;
    if let Some(unknown) = errors().find(|error| matches!(error, CallError::Ambiguous { .. })) {
        return Some(unknown.clone().into());
    }
    // redis-rs reports one error for the whole pipeline, and a caller who retries would repeat the commands that succeeded.
    let has_effect = |args: &Vec<&[u8]>| {
        lookup(args).is_ok_and(|spec| {
            spec.may_write() || spec.flags.contains(Flag::Pubsub) || spec.id == CommandId::Exec
        })
    };
    if commands.iter().zip(results).any(|(args, result)| result.is_ok() && has_effect(args)) {
        let detail = format!("only a part of the pipeline was executed: {failure}");
        return Some(make_extension_error(AMBIGUOUS.to_owned(), Some(detail)));
    }
    Some(failure.clone().into())
}

impl From<CallError> for RedisError {
    fn from(error: CallError) -> RedisError {
        let text = error.to_string();
        match error {
            CallError::Server(_) | CallError::CrossSlot(_) => {
                match to_value(Reply::error(text), Protocol::Resp2) {
                    Ok(Value::ServerError(error)) => error.into(),
                    Ok(_) => (ErrorKind::Parse, "invalid error line").into(),
                    Err(error) => error,
                }
            }
            CallError::Deadline { .. } => io::Error::new(io::ErrorKind::TimedOut, text).into(),
            CallError::Unavailable { .. } => io::Error::new(io::ErrorKind::ConnectionRefused, text).into(),
            // An I/O error would tell callers, and redis-rs's `retry_method`, that sending the command again is safe.
            CallError::Ambiguous { .. } => make_extension_error(AMBIGUOUS.to_owned(), Some(text)),
            CallError::Auth(line) => (ErrorKind::AuthenticationFailed, "authentication failed", line).into(),
            CallError::Stateful(_) => (ErrorKind::Client, "unsupported command", text).into(),
            CallError::Unexpected(_) => (ErrorKind::UnexpectedReturnType, "unexpected reply", text).into(),
        }
    }
}
