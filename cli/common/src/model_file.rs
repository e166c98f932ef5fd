//! Reads and writes files that contain a signed eviction model.

use crate::failure::Failure;
use anyhow::Context;
use predis_model::document::{Document, MAX_BYTES};
use std::{fs::File, io::Read, path::Path};

/// Reads a model file and checks that it is complete and signed. Returns the text and the parsed document.
pub fn read(path: &Path) -> Result<(String, Document), Failure> {
    let mut bytes = Vec::new();
    // Read one byte past the limit, so that an oversized file is detected.
    let read = File::open(path).and_then(|file| file.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes));
    read.with_context(|| format!("cannot read {}", path.display())).map_err(Failure::failed)?;
    let text = String::from_utf8_lossy(&bytes).into_owned();
    let document =
        Document::read(&text).with_context(|| path.display().to_string()).map_err(Failure::usage)?;
    Ok((text, document))
}

/// Validates a signed model, writes it to `path`, and returns the parsed document.
pub fn write(path: &Path, text: &str) -> Result<Document, Failure> {
    let document = Document::read(text).map_err(Failure::failed)?;
    let written = std::fs::write(path, format!("{text}\n"));
    written.with_context(|| format!("cannot write {}", path.display())).map_err(Failure::failed)?;
    Ok(document)
}
