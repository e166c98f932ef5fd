//! [`StandaloneConfig`]: what a node in standalone mode starts with.

use super::{Settings, directives};
use crate::client_limits::OutputLimitsUpdate;
use crate::commands::parameters::{self, Change, TunableChange};
use predis_types::Secret;
use std::collections::BTreeMap;

/// The configuration of standalone mode. It takes effect at every start of the node.
#[derive(Clone, Debug)]
pub struct StandaloneConfig {
    /// The settings that exist only in standalone mode.
    pub settings: Settings,
    /// Further parameters that CONFIG GET shows and CONFIG SET cannot change, such as `dir`, by their lowercase names.
    pub read_only: BTreeMap<String, String>,
    /// Whether the user's port replies LOADING until [`super::Standalone::finish_loading`] is called.
    pub is_loading: bool,
    pub(super) internal_token: Secret,
    pub(super) parameters: Parameters,
}

/// The values of parameters that CONFIG SET has in every mode, with their names, in the order in which they were given.
#[derive(Clone, Debug)]
pub(super) struct Parameters(pub(super) Vec<(&'static str, Change)>);

impl StandaloneConfig {
    /// Creates a configuration with Redis's defaults.
    ///
    /// `internal_token` must be random, and new at each start. The internal RESP ports of all members accept it as the password
    /// of the default user. The user's port and the admin API do not.
    pub fn new(internal_token: Secret) -> StandaloneConfig {
        let output_limits = Change::Tunable(TunableChange::OutputLimits(OutputLimitsUpdate::REDIS_DEFAULTS));
        StandaloneConfig {
            settings: Settings::default(),
            read_only: BTreeMap::new(),
            is_loading: false,
            internal_token,
            parameters: Parameters(vec![("client-output-buffer-limit", output_limits)]),
        }
    }

    /// Returns true if [`StandaloneConfig::set`] accepts the parameter `name`.
    pub fn knows(name: &str) -> bool {
        directives::find(name.as_bytes()).is_some()
            || parameters::find_parameter(name.as_bytes()).is_some_and(|parameter| parameter.parse.is_some())
            || StandaloneConfig::ignores(name)
    }

    /// Returns true if the parameter `name` is accepted and shown, but has no effect.
    pub fn ignores(name: &str) -> bool {
        parameters::find_ignored(name.as_bytes()).is_some()
    }

    /// Sets a parameter. `value` is written as for CONFIG SET.
    ///
    /// # Errors
    /// What is wrong with the name or the value, in Redis's words. The text never contains the value.
    pub fn set(&mut self, name: &str, value: &[u8]) -> Result<(), String> {
        if let Some(directive) = directives::find(name.as_bytes()) {
            return (directive.set)(&mut self.settings, value);
        }
        let parsed = if let Some(name) = parameters::find_ignored(name.as_bytes()) {
            (name, parameters::parse_ignored(name, value)?)
        } else {
            let parameter = parameters::find_parameter(name.as_bytes()).ok_or("unknown parameter")?;
            let parse = parameter.parse.ok_or(parameters::IMMUTABLE)?;
            (parameter.name, parse(&String::from_utf8_lossy(value))?)
        };
        self.parameters.0.push(parsed);
        Ok(())
    }
}
