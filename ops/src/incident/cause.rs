//! The causes of incidents, and what the console and the manual say about each.

use crate::series::Metric;
use serde::{Deserialize, Serialize};
use std::fmt;

macro_rules! causes {
    ($($variant:ident),+ $(,)?) => {
        /// Why an incident was opened. Of two causes that both fit, the earlier one explains more.
        ///
        /// The names appear in rules, logs and exported events, so they must not change.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub(crate) enum Cause {
            $($variant,)+
        }

        impl Cause {
            #[cfg(test)]
            pub(super) const ALL: &[Cause] = &[$(Cause::$variant),+];
        }
    };
}

causes! {
    Unreachable,
    NoMajority,
    DataLost,
    NodeDown,
    DiskFailing,
    Certificate,
    Rollout,
    SyncEviction,
    SlowNode,
    Flush,
    Deletes,
    MemoryFull,
    MassExpiry,
    AuthFailures,
    Quota,
    ConnectionFlood,
    ClientErrors,
    HotKey,
    TenantBurst,
    Model,
    Move,
    SlowCommands,
    NewKeys,
    TrafficDrop,
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// A cause, and the node or tenant that it concerns. At most one incident is open for each diagnosis.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Diagnosis {
    pub(super) cause: Cause,
    /// Empty if the cause concerns the whole cluster.
    pub(super) subject: String,
}

/// What the subject of an incident names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum SubjectKind {
    Node,
    Tenant,
}

/// The explanation of a cause. Backticks enclose commands and names.
pub(super) struct Description {
    pub(super) title: &'static str,
    pub(super) meaning: &'static str,
    pub(super) advice: &'static str,
    /// The metrics to chart for every incident with this cause.
    pub(super) charts: &'static [Metric],
}

impl Cause {
    pub(super) fn of(self, subject: impl Into<String>) -> Diagnosis {
        Diagnosis { cause: self, subject: subject.into() }
    }

    pub(super) fn of_cluster(self) -> Diagnosis {
        self.of("")
    }

    pub(super) fn subject_kind(self) -> Option<SubjectKind> {
        match self {
            Cause::NodeDown | Cause::DiskFailing | Cause::Certificate | Cause::SlowNode => {
                Some(SubjectKind::Node)
            }
            Cause::SyncEviction | Cause::MemoryFull | Cause::TenantBurst | Cause::Model => {
                Some(SubjectKind::Tenant)
            }
            _ => None,
        }
    }

    /// Returns true if the cause is a failure of the cluster, which explains most anomalies that follow it.
    pub(super) fn is_outage(self) -> bool {
        matches!(
            self,
            Cause::Unreachable | Cause::NoMajority | Cause::DataLost | Cause::NodeDown | Cause::Rollout
        )
    }

    pub(super) fn description(self) -> Description {
        match self {
            Cause::Unreachable => Description {
                title: "Cluster unreachable",
                meaning: "No node replies to `predis ops`. The nodes may be down, or only the connection to them may \
                    be broken, in which case clients are still served.",
                advice: "Run `predis ctl cluster status` from the same machine. If that works, check the address, \
                    token and CA that `predis ops` uses. Otherwise check the network and the nodes' processes.",
                charts: &[Metric::NodesUp, Metric::Calls],
            },
            Cause::NoMajority => Description {
                title: "No Raft majority",
                meaning: "The nodes that reply cannot reach a majority of the Raft voters. Without a majority their \
                    leases expire, and they reject commands.",
                advice: "Restart or reconnect the missing voters. If they are gone for good, \
                    `predis ctl cluster recover-majority` lets the remaining nodes continue.",
                charts: &[Metric::Errors, Metric::Calls],
            },
            Cause::DataLost => Description {
                title: "Data lost",
                meaning: "Partitions lost all their in-sync replicas, and restarted empty or from an out-of-date \
                    copy. Reads of the lost keys miss until the application writes them again.",
                advice: "Expect more load on the database behind the cache. Restore a backup if the keys cannot be \
                    recomputed. A higher replication factor or a longer `lost-after` makes a loss less likely.",
                charts: &[Metric::Keys, Metric::HitRatio],
            },
            Cause::NodeDown => Description {
                title: "Node down",
                meaning: "A node crashed, was cut off, or was stopped and has not returned. Replicas on other nodes \
                    take over its partitions, and the cluster has less memory and redundancy until it is back.",
                advice: "Read the end of the node's log, and start it again with the same command. If it will not \
                    return, remove it with `predis ctl cluster forget`.",
                charts: &[Metric::NodesUp, Metric::Errors, Metric::Calls, Metric::HitRatio],
            },
            Cause::DiskFailing => Description {
                title: "Disk failing",
                meaning: "A node cannot write to its disk, which is full or faulty. It hands its partitions over to \
                    healthy replicas, where there are any.",
                advice: "Read the end of the node's log, and free space on its disk or repair it. The node takes \
                    partitions again by itself once it can write.",
                charts: &[Metric::Errors, Metric::Calls],
            },
            Cause::Certificate => Description {
                title: "Certificate expiring",
                meaning: "A node's TLS certificate is about to expire. After that, clients and other nodes cannot \
                    connect to the node.",
                advice: "Issue a new certificate, and replace the node's certificate and key files. The node loads \
                    them by itself.",
                charts: &[],
            },
            Cause::Rollout => Description {
                title: "Rollout failing",
                meaning: "A rollout has failed its health gate and is rolling back, or service got worse while it \
                    was moving partitions to the new group.",
                advice: "Compare the two groups on the Rollouts page. If the rollout is still running, roll it \
                    back. Fix the new nodes before you start another.",
                charts: &[Metric::HitRatio, Metric::Errors, Metric::LatencyUs, Metric::Calls],
            },
            Cause::SyncEviction => Description {
                title: "Keys evicted for replicas",
                meaning: "New replicas did not fit into a tenant's budget, so keys were evicted to make room. A full \
                    cache does this to regain its replicas after a node is lost, and during an upgrade.",
                advice: "Expect more misses until the cache has its memory back. Restart or replace any node that is \
                    down. To keep the keys and go without the replicas, set `evict-for-moves` to `no`.",
                charts: &[Metric::TenantEvictions, Metric::Keys, Metric::HitRatio],
            },
            Cause::SlowNode => Description {
                title: "Slow node",
                meaning: "One node responds much more slowly than the others. Its machine is probably short of CPU, \
                    swapping, or behind a congested link.",
                advice: "Check the machine, and the node's slow log. Drain the node to move its partitions to other \
                    nodes in the meantime.",
                charts: &[Metric::AnswerMs, Metric::LatencyUs],
            },
            Cause::Flush => Description {
                title: "Keys flushed",
                meaning: "A client ran `FLUSHALL` or `FLUSHDB`. Reads miss until the application has filled the \
                    cache again.",
                advice: "Expect more load on the database behind the cache. If the flush was not intended, find the \
                    client that sent it. Restore a backup if the keys cannot be recomputed.",
                charts: &[Metric::Keys, Metric::HitRatio],
            },
            Cause::Deletes => Description {
                title: "Keys deleted",
                meaning: "Many keys disappeared without being flushed, evicted or expired, so clients probably \
                    deleted them.",
                advice: "Look for `DEL` and `UNLINK` on the Commands page, and for a cleanup job or a removed tenant.",
                charts: &[Metric::Keys, Metric::HitRatio],
            },
            Cause::MemoryFull => Description {
                title: "Memory full",
                meaning: "A tenant has reached its memory limit, and evicts keys or rejects writes far more often \
                    than usual. Its data has grown, or its limit was lowered.",
                advice: "Raise the tenant's budget with `predis ctl tenants update`, or add nodes if the nodes \
                    themselves are full. The Keys page shows the biggest keys.",
                charts: &[Metric::TenantEvictions, Metric::HitRatio],
            },
            Cause::MassExpiry => Description {
                title: "Mass expiry",
                meaning: "Many keys expired at about the same time, which happens when they are written together \
                    with the same TTL.",
                advice: "Add a random amount to the TTLs, so that the keys expire gradually.",
                charts: &[Metric::Keys, Metric::Expirations],
            },
            Cause::AuthFailures => Description {
                title: "Failed logins",
                meaning: "Clients fail to authenticate far more often than usual. A token may have expired or been \
                    revoked, or someone may be guessing tokens.",
                advice: "Look at the denied requests on the Audit page, and give the affected clients a valid token.",
                charts: &[Metric::AuthFailures, Metric::Calls],
            },
            Cause::Quota => Description {
                title: "Quota exceeded",
                meaning: "Commands or connections are rejected because a tenant has reached its quota.",
                advice: "Raise the quota with `predis ctl tenants update`, or reduce the tenant's load. A quota \
                    that a `throttle` rule has set stays until you remove it.",
                charts: &[Metric::QuotaRefusals, Metric::TenantReads],
            },
            Cause::ConnectionFlood => Description {
                title: "Connection flood",
                meaning: "The number of client connections has jumped. An application may be leaking connections.",
                advice: "Run `CLIENT LIST` on a node to see where the connections come from. A connection limit on \
                    the tenant protects the other tenants.",
                charts: &[Metric::Connections, Metric::Calls],
            },
            Cause::ClientErrors => Description {
                title: "Client errors",
                meaning: "Error replies have risen, and nothing in the cluster explains them. An application \
                    probably sends invalid commands, or uses keys of the wrong type.",
                advice: "Run `INFO errorstats` on a node to see the error codes, and check which application was \
                    deployed last.",
                charts: &[Metric::Errors, Metric::Calls],
            },
            Cause::HotKey => Description {
                title: "Hot key",
                meaning: "One key receives a much larger share of the commands than usual. A single partition serves \
                    it, so more nodes do not help.",
                advice: "Find the key on the Keys page. Cache it in the application, read it from replicas, or split \
                    it into several keys.",
                charts: &[Metric::HottestKeyShare, Metric::LatencyUs],
            },
            Cause::TenantBurst => Description {
                title: "Traffic burst",
                meaning: "A tenant reads several times as much as usual, which can slow down the other tenants.",
                advice: "If the traffic is not wanted, limit it with `predis ctl tenants update --max-ops`. \
                    Otherwise check that the nodes have CPU to spare.",
                charts: &[Metric::TenantReads, Metric::LatencyUs],
            },
            Cause::Model => Description {
                title: "Eviction model regressed",
                meaning: "The hit ratio fell soon after a new eviction model was promoted, and LRU would now do \
                    better.",
                advice: "Compare the model with the shadow policies on the Learning page, and roll it back there.",
                charts: &[Metric::HitRatio, Metric::TenantHitRatio],
            },
            Cause::Move => Description {
                title: "Partitions moving",
                meaning: "Errors or latency rose while partitions were moving between nodes. Copying partitions \
                    takes CPU time and bandwidth.",
                advice: "This normally ends when the partitions are in place. `predis ctl cluster status` shows the \
                    progress, and any move that is blocked.",
                charts: &[Metric::LatencyUs, Metric::Errors],
            },
            Cause::SlowCommands => Description {
                title: "Slow commands",
                meaning: "Commands take much longer than usual, and nothing in the cluster explains it. Clients \
                    probably send expensive commands, such as `KEYS` or reads of whole large collections.",
                advice: "Find the commands on the Slow log page, and replace them with incremental ones such as \
                    `SCAN`.",
                charts: &[Metric::LatencyUs, Metric::Calls],
            },
            Cause::NewKeys => Description {
                title: "Hit ratio dropped",
                meaning: "Many more reads miss, although the cache has not lost its keys. Clients probably ask for \
                    different keys than before, for example after a release that renamed them, or during a scan.",
                advice: "Check that the database behind the cache can take the additional reads. The hit ratio \
                    recovers as the new keys are cached. If it does not, the working set no longer fits into memory.",
                charts: &[Metric::HitRatio, Metric::TenantHitRatio, Metric::Calls, Metric::Evictions],
            },
            Cause::TrafficDrop => Description {
                title: "Traffic dropped",
                meaning: "The cluster receives far fewer commands than usual, although it appears healthy.",
                advice: "Check that the applications are running, and that they can reach the cluster.",
                charts: &[Metric::Calls, Metric::Connections],
            },
        }
    }
}
