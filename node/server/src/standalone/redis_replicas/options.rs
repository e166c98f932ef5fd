//! REPLCONF: what a replica says about itself before it sends SYNC or PSYNC.

use crate::error::Error;
use bytes::Bytes;
use predis_rdb::Dialect;
use predis_resp::{Reply, parse_integer};
use std::net::IpAddr;

/// The options that a connection has set.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplicaOptions {
    /// The port under which INFO and ROLE list the replica.
    pub(super) port: u16,
    /// The address under which they list it, instead of that of its connection.
    pub(super) ip: Option<IpAddr>,
    /// Whether it accepts a snapshot whose size is not announced.
    pub(super) accepts_eof: bool,
    /// Whether it wants no commands after the snapshot.
    pub(super) is_rdb_only: bool,
    /// Whether it wants only function libraries in the snapshot.
    pub(super) skips_keys: bool,
    /// The dialect that it is known to need.
    pub(super) dialect: Option<Dialect>,
}

impl ReplicaOptions {
    /// Executes REPLCONF with these arguments. As in Redis, an acknowledgement gets no reply.
    pub(crate) fn set(&mut self, args: &[Bytes]) -> Result<Option<Reply>, Error> {
        for pair in args.chunks(2) {
            let [name, value] = pair else { return Err(Error::Syntax) };
            match &name.to_ascii_lowercase()[..] {
                b"ack" | b"getack" => return Ok(None),
                b"listening-port" => {
                    let port = parse_integer(value).and_then(|port| port.try_into().ok());
                    self.port = port.ok_or(Error::Message("value is not an integer or out of range"))?;
                }
                b"ip-address" => self.ip = str::from_utf8(value).ok().and_then(|ip| ip.parse().ok()),
                b"capa" => self.accepts_eof |= value.eq_ignore_ascii_case(b"eof"),
                b"rdb-only" => self.is_rdb_only = value != "0",
                b"rdb-filter-only" if value.eq_ignore_ascii_case(b"functions") => self.skips_keys = true,
                // Only Valkey, and clients that read its dialect, report a version.
                b"version" => self.dialect = Some(Dialect::Valkey),
                // Files are never compressed, and always have a checksum.
                b"rdb-no-compress" | b"rdb-no-checksum" => {}
                _ => {
                    let name = predis_psync::printable(name);
                    return Err(Error::Raw(format!("ERR Unrecognized REPLCONF option: {name}")));
                }
            }
        }
        Ok(Some(Reply::ok()))
    }
}
