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

/// The former and the current name of each log target that has moved. A filter may use either, so a level for `predis_node`
/// applies to all of these crates.
const MOVED_TARGETS: &[(&str, &str)] = &[
    ("predis::allocator", "predis_runtime::allocator"),
    ("predis_node::access", "predis_access"),
    ("predis_node::agent", "predis_cluster::agent"),
    ("predis_node::agent::hand_over", "predis_cluster::agent::switchover"),
    ("predis_node::append_log", "predis_persistence::append_log"),
    ("predis_node::front", "predis_server"),
    ("predis_node::grpc", "predis_grpc"),
    ("predis_node::http", "predis_status"),
    ("predis_node::life", "predis_node::lifecycle"),
    ("predis_node::links", "predis_cluster::links"),
    ("predis_node::replication", "predis_cluster::replication"),
    ("predis_node::replication::sets", "predis_cluster::replication::in_sync"),
    ("predis_node::saving", "predis_persistence::saving"),
    ("predis_node::shards", "predis_engine"),
    ("predis_node::supervisor", "predis_cluster::supervisor"),
    ("predis_node::supervisor::desk", "predis_cluster::supervisor::lease_manager"),
    ("predis_node::supervisor::steer", "predis_cluster::supervisor::rollout"),
    ("predis_node::tls", "predis_tls"),
    ("predis_server::client_limits", "predis_server::clients::client_limits"),
    ("predis_server::cross_slot_stats", "predis_server::stats::cross_slot_stats"),
    ("predis_server::insight", "predis_server::stats::insight"),
    ("predis_server::redis_replicas", "predis_server::standalone::redis_replicas"),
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
    for &(former, current) in MOVED_TARGETS {
        // A level that is given only for the current name takes precedence.
        if given.iter().any(|(target, _)| current.starts_with(target) && !former.starts_with(target)) {
            continue;
        }
        let inherited = given.iter().filter(|(target, _)| former.starts_with(target));
        if let Some((_, level)) = inherited.max_by_key(|(target, _)| target.len()) {
            filter = filter.with_target(current, level);
        }
        for (target, level) in given.iter() {
            if let Some(submodule) = target.strip_prefix(former).filter(|rest| rest.starts_with("::")) {
                filter = filter.with_target(format!("{current}{submodule}"), level);
            }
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

    #[test]
    fn a_filter_may_use_the_former_name_of_a_module() {
        for (text, target, is_enabled) in [
            ("predis_node=debug", "predis_grpc::guard", true),
            ("predis_node::saving::load=debug", "predis_persistence::saving::load", true),
            ("predis_node::saving::load=debug", "predis_persistence::saving::write", false),
            ("debug,predis_node::supervisor::desk=off", "predis_cluster::supervisor::lease_manager", false),
            ("predis_node=off,predis_node::life::holders=debug", "predis_node::lifecycle::holders", true),
            ("predis_node=debug,predis_cluster=off", "predis_cluster::agent", false),
        ] {
            assert_eq!(
                filter(text).unwrap().would_enable(target, &Level::DEBUG.into_level().unwrap()),
                is_enabled,
                "{text}"
            );
        }
    }
}
