//! How a client that shares its connections between callers may send each command.
//!
//! A command on keys travels on a shared connection. Every other command has to be listed here, and a test fails if one is not.

use crate::{CommandId, CommandSpec, Reply};

/// How a command may be sent by a client whose callers share connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Travel {
    /// On a shared connection, unless its arguments make it [block](CommandSpec::timeout_of).
    Shared,
    /// On a shared connection, and always to the same node, so that consecutive calls agree with each other.
    SameNode,
    /// On a dedicated connection, because it may wait for other nodes.
    Dedicated,
    /// To every partition, because it concerns all keys.
    AllKeys,
    /// To every node, because each node has its own copy of the state that it changes.
    EveryNode,
    /// Only to a node that the caller names, because its arguments mean something else on each node.
    NamedNode,
    /// Not as it is. It waits for the writes of its connection, so the client has to ask each primary about its own writes.
    AfterWrites,
    /// Never on a shared connection, because it reads or changes the connection's state.
    Stateful,
    /// Never on a connection that pairs requests with replies, because it does not get exactly one reply.
    Unpaired,
}

impl CommandSpec {
    /// Returns how the command may be sent by a client whose callers share connections.
    #[inline]
    pub fn travel(&self) -> Travel {
        listed_travel(self.id).unwrap_or(Travel::Shared)
    }

    /// Returns true if `reply` is what the command replies when it has been executed before. After a retry, such a reply does
    /// not tell whether the first attempt changed anything.
    pub fn may_hide_first_execution(&self, arg_count: usize, reply: &Reply) -> bool {
        use CommandId::*;
        match (self.id, reply) {
            (
                Del | Delex | Unlink | Expire | Pexpire | Expireat | Pexpireat | Persist | Hset | Hdel | Sadd
                | Srem | Zadd | Zrem | Zremrangebyscore | Zremrangebylex | Pfadd | Geoadd | Xdel | Xtrim
                | Xack | XgroupCreateconsumer | XgroupDelconsumer | XgroupDestroy | AclDeluser,
                reply,
            ) => *reply == Reply::Integer(0),
            // A time that has passed deletes the key.
            (Getex, Reply::Null) => arg_count > 3,
            (Hpersist, Reply::Array(fields)) => !fields.contains(&Reply::Integer(1)),
            _ => false,
        }
    }
}

#[inline]
fn listed_travel(id: CommandId) -> Option<Travel> {
    use CommandId::*;
    Some(match id {
        Ping
        | Echo
        | Time
        | Lolwut
        | Role
        | ModuleList
        | Swapdb
        | AclCat
        | AclDryrun
        | AclGenpass
        | AclGetuser
        | AclList
        | AclUsers
        | AclWhoami
        | Command
        | CommandCount
        | CommandDocs
        | CommandGetkeys
        | CommandGetkeysandflags
        | CommandInfo
        | CommandList
        | ClusterCountkeysinslot
        | ClusterGetkeysinslot
        | ClusterKeyslot
        | ClusterShards
        | ClusterSlots
        | FunctionDump
        | FunctionList
        | FtList
        | PartitionAcks
        | PartitionExec
        | PartitionFlush
        | PartitionFlushdb
        | PartitionKeys
        | PartitionLen
        | PartitionRandomkey
        | PartitionScan
        | PartitionWatch
        | SentinelCkquorum
        | SentinelGetMasterAddrByName
        | SentinelGetPrimaryAddrByName
        | SentinelMaster
        | SentinelMasters
        | SentinelPrimaries
        | SentinelPrimary
        | SentinelReplicas
        | SentinelSlaves => Travel::Shared,

        // Messages that different nodes relay could overtake each other.
        Publish | PubsubChannels | PubsubNumpat | PubsubNumsub | PubsubShardchannels | PubsubShardnumsub
        | Info | Lastsave | ConfigGet | ClientList | MemoryStats | AclLog | ClusterInfo | ClusterMyid
        | ClusterNodes | SlowlogGet | SlowlogLen | LatencyDoctor | LatencyHistogram | LatencyHistory
        | LatencyLatest | SentinelMyid | SentinelSentinels => Travel::SameNode,

        AclSetuser | AclDeluser | AclLoad | SentinelFailover | Debug | Pfselftest | ScriptExists
        | ScriptFlush | ScriptKill | ScriptLoad | FunctionDelete | FunctionFlush | FunctionKill
        | FunctionLoad | FunctionRestore | FunctionStats | FtCreate | FtAlter | FtDropindex | FtInfo
        | FtAggregate | FtAliasadd | FtAliasdel | FtAliasupdate | FtCursorDel | FtCursorRead | FtSearch
        | PartitionSearch => Travel::Dedicated,

        Dbsize | Flushall | Flushdb | Keys | Randomkey | Scan => Travel::AllKeys,

        Save | Bgsave | Bgrewriteaof | AclSave | ConfigSet | ConfigResetstat | ConfigRewrite
        | ClientPause | ClientUnpause | SlowlogReset | LatencyReset => Travel::EveryNode,

        ClientKill | ClientUnblock | Shutdown | Replicaof | Slaveof => Travel::NamedNode,

        Wait | Waitaof => Travel::AfterWrites,

        Auth | Hello | Select | Quit | Reset | Asking | Readonly | Readwrite | Multi | Exec | Discard
        | Watch | Unwatch | ClientCaching | ClientGetname | ClientGetredir | ClientId | ClientInfo
        | ClientNoEvict | ClientNoTouch | ClientSetinfo | ClientSetname | ClientTracking
        | ClientTrackinginfo | PartitionAcquire | PartitionAwait | PartitionCall | PartitionCommit
        | PartitionLock | PartitionRebuilds | PartitionResubscribe | PartitionUnlock | PredisContainsids
        | PredisEvent | PredisLookup | PredisLookupids | PredisPut | PredisPutids | PredisRing
        | PredisTrace | Replconf => Travel::Stateful,

        Subscribe | Psubscribe | Ssubscribe | Unsubscribe | Punsubscribe | Sunsubscribe | Monitor
        | ClientReply | Sync | Psync => Travel::Unpaired,

        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{commands, find};

    #[test]
    fn every_command_without_keys_is_listed() {
        let all = commands().flat_map(|spec| std::iter::once(spec).chain(spec.subcommands));
        let needs_entry = |spec: &&CommandSpec| {
            !spec.has_keys() && spec.subcommands.is_empty() && spec.short_name() != "help"
        };
        let unlisted = all.filter(needs_entry).filter(|spec| listed_travel(spec.id).is_none());
        assert_eq!(unlisted.map(|spec| spec.name).collect::<Vec<_>>(), [""; 0]);
    }

    #[test]
    fn only_a_reply_that_reports_no_change_may_hide_a_first_execution() {
        for (name, arg_count, reply, expected) in [
            ("sadd", 3, Reply::Integer(0), true),
            ("sadd", 3, Reply::Integer(1), false),
            ("scard", 2, Reply::Integer(0), false),
            ("getex", 4, Reply::Null, true),
            ("getex", 2, Reply::Null, false),
            ("hpersist", 5, Reply::Array(vec![Reply::Integer(-1)]), true),
        ] {
            let spec = find(name.as_bytes()).unwrap();
            assert_eq!(spec.may_hide_first_execution(arg_count, &reply), expected, "{name} {reply:?}");
        }
    }
}
