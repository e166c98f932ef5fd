//! The client on whose behalf commands are executed.

use predis_resp::Protocol;
use predis_shard::{ClientId, Source};
use predis_types::{Database, TenantId};

/// The part of a client's session that affects how its commands are executed.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    /// The tenant whose keys the commands access.
    pub tenant: TenantId,
    /// The database that the client has selected.
    pub database: Database,
    /// The RESP version in which replies are encoded.
    pub protocol: Protocol,
    /// Whether the server has to look up and authorize each command that the client's scripts call.
    pub has_restricted_calls: bool,
    /// Whether all keys of the tenant are stored in one partition.
    pub is_colocated: bool,
    /// Whether reads leave keys untouched: they do not count as accesses for eviction, and do not remove expired keys.
    pub no_touch: bool,
    /// The client's ID if it uses client-side caching (`CLIENT TRACKING`).
    pub tracking_id: Option<u64>,
    /// The client's ID if the keys that it reads with the current commands are tracked for invalidation.
    pub tracked_reader: Option<u64>,
    /// Whether the client may wait for a long-running command or script. A connection that many callers share may not.
    pub may_block: bool,
    /// Whether quorum writes need `min-in-sync` replicas. Only a restore into a cluster with fewer members does without.
    pub needs_min_in_sync: bool,
    /// Whether the writes come from an RDB file or from the Redis that this node follows, instead of from a client.
    pub is_loader: bool,
    /// The connection, unless many clients share it. The cost of a miss depends on what else the connection does.
    pub client: Option<ClientId>,
}

impl Caller {
    /// Creates an unrestricted caller in the first database, without tracking.
    pub fn new(tenant: TenantId, protocol: Protocol) -> Caller {
        Caller {
            tenant,
            database: Database::FIRST,
            protocol,
            has_restricted_calls: false,
            is_colocated: false,
            no_touch: false,
            tracking_id: None,
            tracked_reader: None,
            may_block: true,
            needs_min_in_sync: true,
            is_loader: false,
            client: None,
        }
    }

    /// Returns the source of the caller's commands, as a shard sees it.
    #[inline]
    pub(crate) fn source(&self) -> Source {
        Source::client(self.client)
    }

    /// Creates the caller that loads Redis's data into the default tenant.
    pub fn loader() -> Caller {
        let caller = Caller::new(TenantId::default(), Protocol::Resp2);
        Caller { is_colocated: true, needs_min_in_sync: false, is_loader: true, ..caller }
    }
}
