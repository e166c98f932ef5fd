//! For whom commands are carried out.

use predis_resp::{Protocol, Role};
use predis_types::{Database, TenantId};

/// What a partition has to know of a client.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    /// Whose keys it means.
    pub tenant: TenantId,
    /// In which of its databases.
    pub database: Database,
    /// How it is answered.
    pub protocol: Protocol,
    /// What its scripts may do.
    pub role: Role,
    /// Whether all keys of its tenant are in one partition.
    pub is_colocated: bool,
    /// Whether its reads leave keys as they are: not used, and not removed when their time has come.
    pub no_touch: bool,
    /// By which it is known, if it keeps copies of keys.
    pub tracking_id: Option<u64>,
    /// The same, if it keeps copies of what it reads now.
    pub tracked_reader: Option<u64>,
    /// Whether it may wait for a long command. A connection that a proxy shares between clients may not.
    pub may_block: bool,
}

impl Caller {
    /// A client that has chosen nothing but its protocol.
    pub fn new(tenant: TenantId, protocol: Protocol) -> Caller {
        Caller {
            tenant,
            database: Database::FIRST,
            protocol,
            role: Role::ReadWrite,
            is_colocated: false,
            no_touch: false,
            tracking_id: None,
            tracked_reader: None,
            may_block: true,
        }
    }
}
