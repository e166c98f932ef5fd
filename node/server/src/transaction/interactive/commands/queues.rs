//! Pops from the first of several keys that has elements, and reads of several streams. None of them waits here.

use super::ensure_success;
use crate::transaction::{interactive::Interactive, locking::Failure};
use bytes::Bytes;
use predis_engine::OwnedCommand;
use predis_resp::{CommandId, Flag, Reply};
use predis_types::planted::{self, Bug};

/// Returns true for LMPOP and its relatives, which have the number of keys before the keys, and options after them.
fn counts_its_keys(pop: &OwnedCommand) -> bool {
    pop.spec.flags.contains(Flag::Movablekeys)
}

/// Returns a pop like `original` whose only key is `key`.
fn pop_from(original: &OwnedCommand, key: &Bytes) -> OwnedCommand {
    let OwnedCommand { spec, args } = original;
    let indexes: Vec<usize> = spec.keys_of(args).collect();
    let first = indexes[0];
    let mut args = [&args[..first], std::slice::from_ref(key), &args[first + indexes.len()..]].concat();
    if counts_its_keys(original) {
        args[first - 1] = "1".into();
    }
    OwnedCommand { spec, args }
}

/// Returns one XREAD or XREADGROUP for each of the streams of `original`.
pub(in crate::transaction::interactive) fn reads_of_each_stream(
    original: &OwnedCommand,
) -> Vec<OwnedCommand> {
    let OwnedCommand { spec, args } = original;
    let count = spec.keys_of(args).len();
    let options = &args[..args.len() - 2 * count];
    let read = |at: usize| OwnedCommand {
        spec,
        args: [options, &[args[at].clone(), args[at + count].clone()]].concat(),
    };
    spec.keys_of(args).map(read).collect()
}

impl Interactive<'_> {
    /// Executes BLPOP, LMPOP or one of their relatives.
    pub(super) async fn pop_first(&mut self, original: &OwnedCommand) -> Result<Reply, Failure> {
        let keys: Vec<Bytes> = original.owned_keys().collect();
        let sizes = self.sizes(&keys).await?;
        let existing: Vec<&Bytes> =
            keys.iter().zip(sizes).filter_map(|(key, size)| size.map(|_| key)).collect();
        let mut found = Reply::Null;
        for key in existing {
            // The reply is nil if the key has expired since.
            let reply = self.call_on_queue(pop_from(original, key)).await?;
            if found == Reply::Null {
                found = reply;
            }
            if found != Reply::Null && !planted::active(Bug::PopFromEveryKey) {
                break;
            }
        }
        // The options of LMPOP and ZMPOP may be wrong, although there is nothing to pop.
        Ok(if found == Reply::Null && counts_its_keys(original) {
            self.execute_without_keys(original)
        } else {
            found
        })
    }

    /// Executes XREAD or XREADGROUP.
    pub(super) async fn read_streams(&mut self, original: &OwnedCommand) -> Result<Reply, Failure> {
        let reads = reads_of_each_stream(original);
        if original.spec.id == CommandId::Xreadgroup {
            self.check_groups(&reads).await?;
        }
        let mut streams = Vec::new();
        for reply in self.call(reads, self.options()).await? {
            if let Reply::Map(entries) = ensure_success(reply)? {
                streams.extend(entries);
            }
        }
        Ok(if streams.is_empty() { Reply::Null } else { Reply::Map(streams) })
    }

    /// Fails if any of the reads of an XREADGROUP would. The others must not deliver entries then, because the client would never
    /// see them.
    async fn check_groups(&mut self, reads: &[OwnedCommand]) -> Result<(), Failure> {
        let group_of = |read: &OwnedCommand| {
            let at = read.args.iter().position(|arg| arg.eq_ignore_ascii_case(b"GROUP"));
            at.and_then(|at| read.args.get(at + 1)).cloned().unwrap_or_default()
        };
        // These fail as the reads would, for a missing group, a wrong type or a malformed id, and change nothing.
        let probe = |read: &OwnedCommand| {
            let [.., key, id] = &read.args[..] else { unreachable!("a read has a key and an id") };
            let start = if id == ">" { "-".into() } else { id.clone() };
            OwnedCommand::new("XPENDING", [key.clone(), group_of(read), start, "+".into(), "0".into()])
        };
        let replies = self.call(reads.iter().map(probe).collect(), self.options()).await?;
        let failing: Vec<&OwnedCommand> =
            reads.iter().zip(replies).filter(|(_, reply)| reply.is_error()).map(|(read, _)| read).collect();
        for read in failing {
            ensure_success(self.call_one(read.clone(), self.options()).await?)?;
        }
        Ok(())
    }
}
