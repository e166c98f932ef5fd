//! A model in a file. Does not know what is done with it.

use crate::failure::Failure;
use anyhow::Context;
use predis_model::document::{Document, MAX_BYTES};
use std::{fs::File, io::Read, path::Path};

/// The text of a model that is whole and signed, and what it says.
pub fn read(path: &Path) -> Result<(String, Document), Failure> {
    let mut bytes = Vec::new();
    // One byte more shows that there is more.
    let read = File::open(path).and_then(|file| file.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes));
    read.with_context(|| format!("cannot read {}", path.display())).map_err(Failure::failed)?;
    let text = String::from_utf8_lossy(&bytes).into_owned();
    let document =
        Document::read(&text).with_context(|| path.display().to_string()).map_err(Failure::usage)?;
    Ok((text, document))
}

/// Writes a signed model; what it says.
pub fn write(path: &Path, text: &str) -> Result<Document, Failure> {
    let document = Document::read(text).map_err(Failure::failed)?;
    let written = std::fs::write(path, format!("{text}\n"));
    written.with_context(|| format!("cannot write {}", path.display())).map_err(Failure::failed)?;
    Ok(document)
}
