//! Encodes one access log.
//!
//! ```text
//!   | "PREDISA1" | nonce 12 | AES-256-GCM of gzip of CSV, with the first 8 bytes as associated data | tag 16 |
//! ```
//! The CSV has only numbers and command names, and no text from users.

use std::io::{self, BufWriter, Write};

use flate2::{Compression, write::GzEncoder};
use predis_proto::admin::AccessEvent;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};

const MAGIC: &[u8; 8] = b"PREDISA1";

const HEADER: &str = "time,key,size,command,hit,latency_ns,tenant,node,arm";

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
    pub(super) fn add(&mut self, node: u64, event: &AccessEvent) -> io::Result<()> {
        if self.events == 0 {
            writeln!(self.csv, "{HEADER}")?;
        }
        let AccessEvent { at_us, tenant_id, command, key_hash, hit, size_bytes, latency_ns, on_trial } =
            event;
        let (seconds, micros) = (at_us / 1_000_000, at_us % 1_000_000);
        let hit = hit.map_or("", |hit| if hit { "1" } else { "0" });
        let arm = if *on_trial { "trial" } else { "control" };
        writeln!(
            self.csv,
            "{seconds}.{micros:06},{key_hash:016x},{size_bytes},{command},{hit},{latency_ns},{tenant_id},{node},{arm}"
        )?;
        self.events += 1;
        Ok(())
    }

    /// Returns the contents of the file.
    pub(super) fn seal(self, key: &[u8; 32]) -> io::Result<Vec<u8>> {
        let (mut body, mut nonce) = (self.csv.into_inner()?.finish()?, [0; NONCE_LEN]);
        let sealed = SystemRandom::new().fill(&mut nonce).and_then(|()| {
            let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key)?);
            key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(MAGIC), &mut body)
        });
        sealed.map_err(|_| io::Error::other("encryption failed"))?;
        Ok([&MAGIC[..], &nonce, &body].concat())
    }
}
