//! Executes one command on a keyspace: checks its arity, and calls its function from the command table.

use predis_resp::{CommandId, Flag, Reply};

use crate::commands::compare::Comparison;
use crate::context::Context;
use crate::effect::Journal;
use crate::error::CommandError;
use crate::reply_writer::ReplyWriter;
use crate::request::Request;
use crate::responder::{ReplySink, Responder, SinkResponder};
use crate::shard::Shard;
use crate::store::Store;
use crate::table;
use crate::types::Kind;

/// Executes a command and encodes its reply for a client.
#[inline]
pub(crate) fn encode_reply(store: &mut Store<'_>, request: &Request<'_>, out: &mut ReplyWriter<'_>) {
    if let Err(error) = execute(store, request, out) {
        out.write_reply(&error.into());
    }
}

/// Executes a command and returns its reply as a value.
pub(crate) fn reply(store: &mut Store<'_>, request: &Request<'_>) -> Reply {
    let mut reply = Reply::Null;
    match execute(store, request, &mut reply) {
        Ok(()) => reply,
        Err(error) => error.into(),
    }
}

impl Shard {
    /// Executes `request`, and lends its reply to `sink`.
    pub fn execute_to_sink(
        &mut self,
        cx: &Context<'_>,
        request: &Request<'_>,
        effects: &mut dyn Journal,
        sink: &mut dyn ReplySink,
    ) {
        let mut responder = SinkResponder { sink, is_in_array: false };
        if let Err(error) = self.with_store(cx, effects, |store| execute(store, request, &mut responder)) {
            responder.sink.reply(error.into());
        }
    }
}

#[inline(always)]
fn execute<R: Responder>(
    store: &mut Store<'_>,
    request: &Request<'_>,
    responder: &mut R,
) -> Result<(), CommandError> {
    let command = request.command;
    command.check_arity(request.args.len())?;
    let rehashed;
    let request = if store.keyspace.is_renumbered() {
        rehashed = store.keyspace.rehash(request);
        &rehashed
    } else {
        request
    };
    if store.keyspace.tiered().is_some() {
        fetch_from_device(store, request, R::DEFERS_DEVICE_READS)?;
    }
    table::call(store, request, responder)?;
    if !store.has_accessed && command.flags.contains(Flag::Write) {
        touch_unchanged_key(store, request);
    }
    Ok(())
}

/// Counts a write that has changed nothing as an access to its first key. As in Redis, a lock then stays cached while clients wait
/// for it. A hint is no access, because that would end it.
#[inline(never)]
fn touch_unchanged_key(store: &mut Store<'_>, request: &Request<'_>) {
    if request.command.keys.first > 0
        && request.command.id != CommandId::PredisHint
        && let Some(at) = store.lookup(request.key())
    {
        store.touch(request.key(), at);
    }
}

/// Moves the strings of a command's keys from the device to host memory, unless the command is known not to read them.
#[inline(never)]
fn fetch_from_device(
    store: &mut Store<'_>,
    request: &Request<'_>,
    defers_reads: bool,
) -> Result<(), CommandError> {
    use CommandId::*;
    let &Request { command, args, .. } = request;
    let reads_strings = match command.id {
        Get | Mget if defers_reads => false,
        Set => args[3..]
            .iter()
            .any(|option| option.eq_ignore_ascii_case(b"GET") || Comparison::named(option).is_some()),
        Delex => args.len() > 2,
        Setnx | Setex | Psetex | Mset | Msetnx | Msetex => false,
        Strlen | Del | Unlink | Exists | Type | Touch => false,
        Expire | Pexpire | Expireat | Pexpireat | Ttl | Pttl | Expiretime | Pexpiretime | Persist => false,
        ObjectRefcount | ObjectIdletime | ObjectFreq | MemoryUsage | PredisCost | PredisHint => false,
        // Collections are always stored on the host.
        _ => Kind::of(command.group).is_none(),
    };
    let keys =
        command.keys_of(args).take_while(|_| reads_strings).filter_map(|index| args.get(index).copied());
    store.keyspace.fetch_from_device(keys).map_err(|_| CommandError::DeviceFailed)
}
