//! Where log lines go: standard error, filtered, as text or as JSON. Results go to standard output and are not
//! logged. Does not know who logs.

use anyhow::Context;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::io::IsTerminal;
use tracing_subscriber::{
    Layer, Registry,
    filter::{LevelFilter, ParseError, Targets},
    fmt,
    layer::SubscriberExt,
    reload,
    util::SubscriberInitExt,
};

use crate::failure::Failure;

/// The environment variable with the filter, such as `debug` or `predis_node=trace,warn`.
const VARIABLE: &str = "PREDIS_LOG";
/// The filter when none is given. openraft reports at length what our own lines say shortly, and a node says itself why it ends.
pub const DEFAULT: &str = "info,openraft=off";

/// How a log line is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum Format {
    /// For people.
    #[default]
    Text,
    /// One JSON object a line.
    Json,
}

/// The filter of the environment, or else the one given. One that cannot be read is a usage error.
pub fn from_environment(default: &str) -> Result<Targets, Failure> {
    let text = std::env::var(VARIABLE).ok().filter(|text| !text.is_empty());
    let text = text.as_deref().unwrap_or(default);
    filter(text)
        .with_context(|| format!("{VARIABLE} '{text}' must be a level or a list of target=level"))
        .map_err(Failure::usage)
}

/// Starts logging for the whole process with the filter of the environment. One that cannot be read is a usage error.
pub fn init(format: Format) -> Result<(), Failure> {
    start(format, from_environment(DEFAULT)?);
    Ok(())
}

/// Reads a filter.
///
/// # Errors
/// When it is none.
pub fn filter(text: &str) -> Result<Targets, ParseError> {
    // An empty part would mean everything.
    let parts: Vec<&str> = text.split(',').map(str::trim).filter(|part| !part.is_empty()).collect();
    if parts.is_empty() {
        Ok(Targets::new().with_default(LevelFilter::ERROR))
    } else {
        parts.join(",").parse()
    }
}

/// Changes the filter of a process that logs.
pub struct Refilter(Box<dyn Fn(Targets) + Send>);

impl Refilter {
    /// Changes it through this function.
    pub fn through(set: impl Fn(Targets) + Send + 'static) -> Refilter {
        Refilter(Box::new(set))
    }

    /// From now on this filter decides.
    pub fn set(&self, filter: Targets) {
        (self.0)(filter);
    }
}

/// Starts logging for the whole process.
pub fn start(format: Format, filter: Targets) -> Refilter {
    let (filter, handle) = reload::Layer::new(filter);
    // By itself it would say on standard error that it cannot write there, and panic when it cannot do that either.
    let layer = fmt::layer::<Registry>().log_internal_errors(false).with_writer(std::io::stderr);
    let layer = match format {
        Format::Text => layer.with_ansi(std::io::stderr().is_terminal()).boxed(),
        Format::Json => layer.json().boxed(),
    };
    tracing_subscriber::registry().with(layer.with_filter(filter)).init();
    // A handle fails only when nothing logs any more.
    Refilter::through(move |filter| drop(handle.reload(filter)))
}
