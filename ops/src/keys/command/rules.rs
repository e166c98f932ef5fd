//! Which commands the command line rejects, confirms and audits. The nodes decide which of them the viewer's role allows.

use crate::keys::connection::Args;
use predis_resp::{CommandId, CommandSpec};
use std::time::Duration;

/// The longest timeout of a blocking command.
const MAX_BLOCKING: Duration = Duration::from_secs(5);

/// Returns a command's name as users type it, such as `CONFIG SET`.
pub(super) fn display_name(spec: &CommandSpec) -> String {
    spec.name.replace('|', " ").to_uppercase()
}

/// Returns why a command cannot work when each command has a connection of its own.
pub(super) fn unsupported(spec: &CommandSpec) -> Option<&'static str> {
    use CommandId::*;
    Some(match spec.id {
        Subscribe | Psubscribe | Ssubscribe | Unsubscribe | Punsubscribe | Sunsubscribe | Monitor | Sync
        | Psync | Replconf => "It needs a connection that stays open. Use redis-cli.",
        Multi | Exec | Discard | Watch | Unwatch | PartitionAcquire | PartitionAwait | PartitionCall
        | PartitionLock | PartitionCommit | PartitionUnlock => {
            "Each command has a connection of its own, so a transaction cannot span commands. Use EVAL, or redis-cli."
        }
        Auth | Hello => "Commands run as the user who is logged in, over RESP2.",
        Wait | Waitaof => "It waits for the writes of its own connection, and each command has a new one.",
        Asking | Quit | Readonly | Readwrite | Reset | ClientCaching | ClientNoEvict | ClientNoTouch
        | ClientReply | ClientSetinfo | ClientSetname | ClientTracking | PredisTrace | PredisRing
        | PredisEvent | PredisLookup | PredisLookupids | PredisContainsids | PredisPut | PredisPutids
        | PartitionRebuilds | PartitionResubscribe => {
            "It applies to its own connection, and each command has a new one."
        }
        _ => return None,
    })
}

/// Rejects a blocking command that would wait for too long.
pub(super) fn check_blocking(spec: &CommandSpec, args: &Args) -> Result<(), String> {
    match spec.timeout_of(args)? {
        Some(timeout) if timeout > MAX_BLOCKING => Err(format!(
            "ERR the console waits at most {} s for a blocking command. Give a shorter timeout other than 0, or use redis-cli.",
            MAX_BLOCKING.as_secs()
        )),
        _ => Ok(()),
    }
}

/// Returns the consequence of a command that needs a confirmation.
pub(super) fn danger(spec: &CommandSpec) -> Option<&'static str> {
    use CommandId::*;
    Some(match spec.id {
        Flushall => "This deletes all keys of your tenant, in every database and on every node.",
        Flushdb => "This deletes all keys of your tenant in the selected database, on every node.",
        PartitionFlush | PartitionFlushdb => "This deletes your tenant's keys in a partition.",
        FtDropindex => "This drops a search index. With DD, it also deletes all of its documents.",
        Swapdb => "This swaps two databases for all clients of your tenant.",
        FunctionFlush | FunctionDelete | FunctionRestore => {
            "This can delete function libraries that applications call."
        }
        ScriptFlush => {
            "This removes your tenant's scripts from all nodes. EVALSHA fails until they are loaded again."
        }
        Shutdown => "This stops the server.",
        Replicaof | Slaveof => "This replaces all keys with those of another server, or stops following it.",
        Migrate => "This sends keys to another server, and deletes them here unless it has the option COPY.",
        ClientKill => "This closes connections of other clients.",
        ClientPause => "This suspends the commands of other clients.",
        ConfigSet => "This changes the configuration of a running server.",
        ConfigRewrite => "This changes the server's configuration file.",
        ConfigResetstat => "This resets the node's statistics.",
        SentinelFailover => "This moves the primary to another node.",
        AclSetuser | AclDeluser | AclLoad | AclSave => "This changes who has access to the cluster.",
        _ => return None,
    })
}

/// Returns true if a command may change keys or the server, and so belongs in the audit log.
pub(super) fn is_change(spec: &CommandSpec, args: &Args) -> bool {
    use CommandId::*;
    match spec.id {
        Bgrewriteaof | Bgsave | ClientUnblock | ClientUnpause | FunctionKill | FunctionLoad
        | LatencyReset | PartitionExec | PredisHint | Publish | Save | ScriptKill | ScriptLoad
        | SlowlogReset | Spublish => true,
        AclLog => args.last().is_some_and(|arg| arg.eq_ignore_ascii_case(b"RESET")),
        _ => spec.may_write() || danger(spec).is_some(),
    }
}

/// Returns true if a line may contain a password or a token. It need not be a valid command, because a mistyped line has the
/// same secret.
pub(super) fn is_sensitive(line: &str) -> bool {
    let line = line.to_ascii_lowercase();
    let mut words = line.split_whitespace().map(|word| word.trim_matches(['"', '\'']));
    words.any(|word| {
        matches!(
            word,
            "auth"
                | "auth2"
                | "setuser"
                | "requirepass"
                | "masterauth"
                | "primaryauth"
                | "sentinel-requirepass"
        ) || word.contains("predis_")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_resp::{Flag, Role, commands, lookup, split_inline};

    fn command(line: &'static str) -> (&'static CommandSpec, Args) {
        let args = split_inline(&line.into()).unwrap();
        (lookup(&args).unwrap(), args)
    }

    /// Fails when a privileged command is added to the table, until it is classified here or in `is_change`.
    #[test]
    fn every_privileged_command_is_audited_or_only_reads() {
        let all = commands().flat_map(|spec| {
            if spec.subcommands.is_empty() { std::slice::from_ref(spec) } else { spec.subcommands }
        });
        let privileged = all.filter(|spec| spec.role >= Role::ReadWrite || spec.flags.contains(Flag::Admin));
        let unaudited =
            privileged.filter(|spec| unsupported(spec).is_none() && !is_change(spec, &Args::new()));
        let mut names: Vec<&str> = unaudited.map(|spec| spec.name).collect();
        names.sort_unstable();
        let only_read = "acl|dryrun acl|getuser acl|list acl|log acl|users client|list config|get config|help \
                         debug latency|doctor latency|histogram latency|history latency|latest module|list pfselftest \
                         slowlog|get slowlog|len";
        assert_eq!(names.join(" "), only_read);
    }

    #[test]
    fn scripts_are_audited_unless_they_are_read_only() {
        for (line, expected) in [
            ("eval x 0", true),
            ("fcall f 0", true),
            ("eval_ro x 0", false),
            ("get a", false),
            ("acl log reset", true),
        ] {
            let (spec, args) = command(line);
            assert_eq!(is_change(spec, &args), expected, "{line}");
        }
    }

    #[test]
    fn blocking_is_allowed_for_a_few_seconds() {
        for (line, is_allowed) in [
            ("blpop a 5", true),
            ("blpop a 5.1", false),
            ("blpop a 0", false),
            ("xread streams a 0", true),
            ("xread block 100 streams a $", true),
            ("xread block 0 streams a $", false),
        ] {
            let (spec, args) = command(line);
            assert_eq!(check_blocking(spec, &args).is_ok(), is_allowed, "{line}");
        }
    }

    #[test]
    fn lines_with_secrets_are_recognized() {
        for line in [
            "AUTH x",
            "hello 3 auth a b",
            "acl SETUSER a >b",
            "config set \"requirepass\" \"x",
            "auht predis_abc",
        ] {
            assert!(is_sensitive(line), "{line}");
        }
        assert!(!is_sensitive("get author:1"));
    }
}
