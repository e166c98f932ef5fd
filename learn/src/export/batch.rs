//! Encodes one access log. Its CSV has only numbers and command names, and no text from users.

use std::io::{self, BufWriter, Write};

use flate2::{Compression, write::GzEncoder};
use predis_model::access_log;
use predis_proto::admin::AccessEvent;
use ring::rand::{SecureRandom, SystemRandom};

const HEADER: &str = "time,key,size,command,hit,latency_ns,tenant,node,arm,keys_one_in";

/// The events of one file.
pub(super) struct Batch {
    csv: BufWriter<GzEncoder<Vec<u8>>>,
    pub(super) events: u64,
}

impl Default for Batch {
    fn default() -> Batch {
        Batch { csv: BufWriter::new(GzEncoder::new(Vec::new(), Compression::fast())), events: 0 }
    }
}

impl Batch {
    /// Adds an event of a node that was asked to sample one key in `one_in`.
    pub(super) fn add(&mut self, node: u64, one_in: u32, event: &AccessEvent) -> io::Result<()> {
        if self.events == 0 {
            writeln!(self.csv, "{HEADER}")?;
        }
        let AccessEvent { at_us, tenant_id, command, key_hash, hit, size_bytes, latency_ns, on_trial } =
            event;
        let (seconds, micros) = (at_us / 1_000_000, at_us % 1_000_000);
        let hit = hit.map_or("", |hit| if hit { "1" } else { "0" });
        let arm = if *on_trial { "trial" } else { "control" };
        write!(
            self.csv,
            "{seconds}.{micros:06},{key_hash:016x},{size_bytes},{command},{hit},{latency_ns},{tenant_id},{node},{arm},"
        )?;
        // Other keys come from a node of a release that samples commands, or were buffered for a collector with another rate.
        if key_hash.is_multiple_of(one_in.into()) {
            write!(self.csv, "{one_in}")?;
        }
        writeln!(self.csv)?;
        self.events += 1;
        Ok(())
    }

    /// Returns the contents of the file.
    pub(super) fn seal(self, key: &[u8; 32]) -> io::Result<Vec<u8>> {
        let body = self.csv.into_inner()?.finish()?;
        let mut nonce = [0; _];
        let file =
            SystemRandom::new().fill(&mut nonce).ok().and_then(|()| access_log::encrypt(key, nonce, body));
        file.ok_or_else(|| io::Error::other("encryption failed"))
    }
}
