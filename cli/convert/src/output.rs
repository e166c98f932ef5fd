//! Writes an RDB file from one keyspace after another, so that only one of them has to be in memory.

use crate::keyspace::Keyspace;
use anyhow::Result;
use predis_rdb::{Checksum, Dialect, Encoder};
use predis_types::IndexDefinitions;
use std::fs::File;
use std::io::{BufRead, BufReader, Seek, Write};

/// The size of one read when the checksum is computed.
const READ_BYTES: usize = 1 << 20;

/// An RDB file that is being written.
pub(crate) struct Output<'f> {
    file: &'f File,
    dialect: Dialect,
    has_field_expiry: bool,
}

impl<'f> Output<'f> {
    /// Begins in an empty file that is open for reading and writing.
    pub(crate) fn begin(
        mut file: &'f File,
        dialect: Dialect,
        now_ms: u64,
        libraries: &[&[u8]],
        indexes: &IndexDefinitions,
    ) -> Result<Output<'f>> {
        let mut header = Encoder::default();
        header.header(dialect, false);
        header.origin(dialect, now_ms / 1000);
        header.indexes(indexes.iter());
        libraries.iter().for_each(|code| header.library(code));
        file.write_all(&header.into_bytes())?;
        Ok(Output { file, dialect, has_field_expiry: false })
    }

    /// Appends keys, none of which may have been added before.
    pub(crate) fn add(&mut self, keyspace: Keyspace, after_step: impl FnMut() -> Result<()>) -> Result<()> {
        self.has_field_expiry |= keyspace.write(self.dialect, &mut self.file, after_step)?;
        Ok(())
    }

    /// Completes the file, and makes it durable. Returns its size in bytes.
    pub(crate) fn finish(mut self) -> Result<u64> {
        // The format's version depends on the keys, and the checksum covers it, so both come last.
        let mut signature = Encoder::default();
        signature.header(self.dialect, self.has_field_expiry);
        self.file.rewind()?;
        self.file.write_all(&signature.into_bytes())?;
        self.file.rewind()?;
        let mut checksum = Checksum::default();
        let mut reader = BufReader::with_capacity(READ_BYTES, self.file);
        while let bytes @ [_, ..] = reader.fill_buf()? {
            checksum.update(bytes);
            let size_bytes = bytes.len();
            reader.consume(size_bytes);
        }
        self.file.write_all(&checksum.into_trailer())?;
        self.file.sync_all()?;
        Ok(self.file.stream_position()?)
    }
}
