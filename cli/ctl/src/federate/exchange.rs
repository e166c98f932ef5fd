//! The shared directory through which participants exchange messages.
//!
//! ```text
//!   7.share.eu.us    round 7, from eu to us         7.contributors    whose shares count; the first writer decides
//!   7.share.eu       eu has written all its shares  7.sum.eu.us, 7.sum.eu
//! ```
//! Each file appears atomically and never changes. Messages are opaque here.

use anyhow::Context;
use predis_federation::{MESSAGE_BYTES, Roster};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File, Permissions},
    io::{self, Read, Write},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

const CONTRIBUTORS: &str = "contributors";

/// The two phases of a round.
#[derive(Clone, Copy)]
pub(super) enum Phase {
    Share,
    Sum,
}

impl Phase {
    fn name(self) -> &'static str {
        match self {
            Phase::Share => "share",
            Phase::Sum => "sum",
        }
    }
}

/// One participant's view of one round.
pub(super) struct Exchange<'a> {
    folder: &'a Path,
    number: u64,
    roster: &'a Roster,
    own: &'a str,
}

impl<'a> Exchange<'a> {
    /// Checks that the directory is writable, so that a round fails before it spends any privacy budget.
    pub(super) fn open(
        folder: &'a Path,
        number: u64,
        roster: &'a Roster,
        own: &'a str,
    ) -> anyhow::Result<Exchange<'a>> {
        let tried = fs::create_dir_all(folder).and_then(|()| tempfile::tempfile_in(folder));
        tried.with_context(|| format!("cannot write into {}", folder.display()))?;
        Ok(Exchange { folder, number, roster, own })
    }

    pub(super) fn send(&self, phase: Phase, messages: &BTreeMap<String, Vec<u8>>) -> anyhow::Result<()> {
        for (to, message) in messages {
            self.write(&[phase.name(), self.own, to], message)?;
        }
        self.write(&[phase.name(), self.own], b"")
    }

    /// Returns the participants that have sent their messages to everyone.
    pub(super) fn senders(&self, phase: Phase) -> impl Iterator<Item = &String> {
        self.roster.participants.keys().filter(move |from| self.path(&[phase.name(), from]).exists())
    }

    /// Returns the messages for this participant, by sender. An unreadable message is empty.
    pub(super) fn receive(&self, phase: Phase) -> BTreeMap<String, Vec<u8>> {
        self.senders(phase)
            .map(|from| (from.clone(), self.read(&[phase.name(), from, self.own]).unwrap_or_default()))
            .collect()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.path(&[CONTRIBUTORS]).exists()
    }

    /// Records the contributors, unless another participant already has.
    pub(super) fn close<'n>(&self, contributors: impl Iterator<Item = &'n String>) -> anyhow::Result<()> {
        let lines: String = contributors.flat_map(|name| [name, "\n"]).collect();
        let written = self.write(&[CONTRIBUTORS], lines.as_bytes());
        if self.is_closed() { Ok(()) } else { written }
    }

    pub(super) fn contributors(&self) -> anyhow::Result<BTreeSet<String>> {
        let bytes = self.read(&[CONTRIBUTORS]).context("cannot read the list of contributors")?;
        let text = String::from_utf8_lossy(&bytes);
        Ok(text
            .lines()
            .filter(|name| self.roster.participants.contains_key(*name))
            .map(String::from)
            .collect())
    }

    fn path(&self, parts: &[&str]) -> PathBuf {
        self.folder.join(format!("{}.{}", self.number, parts.join(".")))
    }

    fn read(&self, parts: &[&str]) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        File::open(self.path(parts))?.take(MESSAGE_BYTES as u64).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn write(&self, parts: &[&str], bytes: &[u8]) -> anyhow::Result<()> {
        let path = self.path(parts);
        let file =
            tempfile::Builder::new().permissions(Permissions::from_mode(0o644)).tempfile_in(self.folder);
        let written = file.and_then(|mut file| {
            file.write_all(bytes)?;
            file.persist_noclobber(&path).map(drop).map_err(|error| error.error)
        });
        written.with_context(|| format!("cannot write {}", path.display()))
    }
}
