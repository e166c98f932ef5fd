//! Sets up logging, as text or JSON. The log normally goes to standard error; command results go to standard output.

use anyhow::Context;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    fs::{File, OpenOptions},
    io::{self, IsTerminal, Write},
    path::{Path, PathBuf},
};
use tracing_subscriber::{
    Layer, Registry,
    filter::{LevelFilter, ParseError, Targets},
    fmt::{self, writer::BoxMakeWriter},
    layer::SubscriberExt,
    reload,
    util::SubscriberInitExt,
};

use crate::failure::Failure;

/// The environment variable with the filter, such as `debug` or `predis_node=trace,warn`.
const VARIABLE: &str = "PREDIS_LOG";
/// The default filter. It silences openraft, whose verbose messages duplicate the node's own, including the reason for
/// a shutdown.
pub const DEFAULT: &str = "info,openraft=off";

/// The crates that a node consists of besides `predis_node`. A filter may also name each by the module path here, so that a level
/// for `predis_node` applies to the whole node.
const NODE_CRATES: [(&str, &str); 3] = [
    ("predis_node::front", "predis_server"),
    ("predis_node::shards", "predis_engine"),
    ("predis_node::access", "predis_access"),
];

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum Format {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// Returns the filter in `PREDIS_LOG`, or `default` if that is not set. An invalid filter is a usage error.
pub fn from_environment(default: &str) -> Result<Targets, Failure> {
    let text = std::env::var(VARIABLE).ok().filter(|text| !text.is_empty());
    let text = text.as_deref().unwrap_or(default);
    filter(text)
        .with_context(|| format!("{VARIABLE} '{text}' must be a level or a list of target=level"))
        .map_err(Failure::usage)
}

/// Starts logging for the whole process with the filter in `PREDIS_LOG`. An invalid filter is a usage error.
pub fn init(format: Format) -> Result<(), Failure> {
    start(format, from_environment(DEFAULT)?);
    Ok(())
}

/// Parses a filter: a level, or a comma-separated list of `target=level`.
///
/// # Errors
/// Fails if the text is not a valid filter.
pub fn filter(text: &str) -> Result<Targets, ParseError> {
    // An empty directive would enable everything.
    let parts: Vec<&str> = text.split(',').map(str::trim).filter(|part| !part.is_empty()).collect();
    if parts.is_empty() {
        return Ok(Targets::new().with_default(LevelFilter::ERROR));
    }
    let given: Targets = parts.join(",").parse()?;
    let mut filter = given.clone();
    for (module, crate_name) in NODE_CRATES {
        let most_specific = given
            .iter()
            .filter(|(target, _)| module.starts_with(target))
            .max_by_key(|(target, _)| target.len());
        let is_named = given.iter().any(|(target, _)| target == crate_name);
        if let Some((_, level)) = most_specific.filter(|_| !is_named) {
            filter = filter.with_target(crate_name, level);
        }
    }
    Ok(filter)
}

/// A handle that replaces the log filter at run time.
pub struct Refilter(Box<dyn Fn(Targets) + Send>);

impl Refilter {
    /// Creates a handle that passes each new filter to `set`.
    pub fn through(set: impl Fn(Targets) + Send + 'static) -> Refilter {
        Refilter(Box::new(set))
    }

    /// Replaces the active filter.
    pub fn set(&self, filter: Targets) {
        (self.0)(filter);
    }
}

/// Where log lines go.
pub enum Destination {
    /// Standard error.
    Stderr,
    /// Standard output.
    Stdout,
    /// A file. It is reopened for every line, so it can be rotated without a signal.
    File(PathBuf),
}

impl Destination {
    /// Returns the destination for a file, which is created if it is missing.
    ///
    /// # Errors
    /// Fails if the file cannot be opened for appending.
    pub fn file(path: PathBuf) -> io::Result<Destination> {
        append_to(&path)?;
        Ok(Destination::File(path))
    }
}

fn append_to(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).open(path)
}

/// Starts logging to standard error for the whole process.
pub fn start(format: Format, filter: Targets) -> Refilter {
    start_to(Destination::Stderr, format, filter)
}

/// Starts logging for the whole process.
pub fn start_to(destination: Destination, format: Format, filter: Targets) -> Refilter {
    let (writer, is_terminal) = match destination {
        Destination::Stderr => (BoxMakeWriter::new(io::stderr), io::stderr().is_terminal()),
        Destination::Stdout => (BoxMakeWriter::new(io::stdout), io::stdout().is_terminal()),
        Destination::File(path) => {
            let open = move || -> Box<dyn Write> {
                match append_to(&path) {
                    Ok(file) => Box::new(file),
                    Err(_) => Box::new(io::stderr()),
                }
            };
            (BoxMakeWriter::new(open), false)
        }
    };
    let (filter, handle) = reload::Layer::new(filter);
    // By default the layer reports a failed write to standard error on standard error, and panics when that fails too.
    let layer = fmt::layer::<Registry>().log_internal_errors(false).with_writer(writer);
    let layer = match format {
        Format::Text => layer.with_ansi(is_terminal).boxed(),
        Format::Json => layer.json().boxed(),
    };
    tracing_subscriber::registry().with(layer.with_filter(filter)).init();
    // Reloading fails only after the subscriber has been dropped.
    Refilter::through(move |filter| drop(handle.reload(filter)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing_subscriber::filter::LevelFilter as Level;

    fn level(text: &str, target: &str) -> Option<Level> {
        filter(text).unwrap().iter().find(|(name, _)| *name == target).map(|(_, level)| level)
    }

    #[test]
    fn a_level_for_the_node_applies_to_all_of_its_crates() {
        assert_eq!(level("warn,predis_node=debug", "predis_engine"), Some(Level::DEBUG));
        assert_eq!(level("predis_node=debug,predis_node::front=trace", "predis_server"), Some(Level::TRACE));
        assert_eq!(level("predis_node=debug,predis_server=off", "predis_server"), Some(Level::OFF));
        assert_eq!(level("warn,predis_raft=debug", "predis_server"), None);
    }
}
