//! The command line: which figures are counted, and how.

use anyhow::{Context, bail};
use std::{
    fs,
    path::{Path, PathBuf},
};

pub(crate) const USAGE: &str = "\
usage: .ci/instructions [PREDIS] [OPTION...]

  PREDIS            a release build or that of `cargo xtask dist`, to count whole server processes as well
  --only NAME,...   figures such as server_zadd_16, or commands such as zadd for all their figures
  --rounds N        measurements of each server figure, of which the lowest counts [default: 5]
  --profiles DIR    keeps callgrind's profile of each figure there, for callgrind_annotate

PREDIS_BLESS=1 records the counts in benches/instructions/figures.txt.";

/// The parsed command line.
#[derive(Debug)]
pub(crate) struct Options {
    pub(crate) predis: Option<PathBuf>,
    /// The names after `--only`. If there are none, everything is counted.
    pub(crate) only: Vec<String>,
    pub(crate) rounds: usize,
    profiles: Option<PathBuf>,
}

impl Options {
    pub(crate) fn parse(mut words: impl Iterator<Item = String>) -> anyhow::Result<Options> {
        let mut options = Options { predis: None, only: Vec::new(), rounds: 5, profiles: None };
        while let Some(word) = words.next() {
            let mut value = || words.next().with_context(|| format!("{word} needs a value"));
            match word.as_str() {
                "--only" => options.only.extend(value()?.split(',').map(str::to_owned)),
                "--rounds" => {
                    let rounds = value()?.parse().ok().filter(|rounds| *rounds > 0);
                    options.rounds = rounds.context("--rounds needs a number above 0")?;
                }
                "--profiles" => options.profiles = Some(value()?.into()),
                path if !path.starts_with('-') && options.predis.is_none() => {
                    options.predis = Some(path.into());
                }
                _ => bail!("unexpected argument {word}"),
            }
        }
        Ok(options)
    }

    /// Returns true if the figure, which counts `command`, is to be counted.
    pub(crate) fn selects(&self, figure: &str, command: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|name| name == figure || name == command)
    }

    /// Copies one of callgrind's dumps to the folder of `--profiles`, if there is one.
    pub(crate) fn keep_profile(&self, figure: &str, dump: &Path) -> anyhow::Result<()> {
        let Some(folder) = &self.profiles else { return Ok(()) };
        fs::create_dir_all(folder)
            .and_then(|()| fs::copy(dump, folder.join(format!("{figure}.callgrind"))))
            .map(drop)
            .with_context(|| format!("cannot write to {}", folder.display()))
    }
}
