//! [`StandaloneConfig`]: what a node in standalone mode starts with.

use crate::commands::parameters::{self, Change};
use predis_io::TextFile;
use predis_settings::{OUTPUT_BUFFER, RedisPrimary, Settings, find_parameter, find_standalone};
use std::collections::BTreeMap;

/// The configuration of standalone mode. It takes effect at every start of the node.
#[derive(Clone, Debug)]
pub struct StandaloneConfig {
    /// The settings that exist only in standalone mode.
    pub settings: Settings,
    /// Further parameters that CONFIG GET shows and CONFIG SET cannot change, such as `dir`, by their lowercase names.
    pub read_only: BTreeMap<String, String>,
    /// Whether the node starts with an import, which [`super::StandaloneSaving::set_importing`] ends.
    pub is_loading: bool,
    /// Whether that import restores Predis's own keys, which `replicaof` must not replace.
    pub restores_cutover: bool,
    /// The name of the RDB file.
    pub dbfilename: String,
    /// The Redis to follow.
    pub replicaof: Option<RedisPrimary>,
    /// The configuration file, if the node was started with one.
    pub config_file: Option<ConfigFile>,
    pub(super) parameters: Parameters,
}

/// The main configuration file, which CONFIG REWRITE updates.
#[derive(Clone, Debug)]
pub struct ConfigFile {
    /// The file.
    pub file: TextFile,
    /// The parameters that flags or standard input have set.
    pub overridden: Vec<&'static str>,
    /// Whether it may get `user` lines. They would conflict with an ACL file, and with `user` directives elsewhere.
    pub holds_users: bool,
}

/// The values of parameters that CONFIG SET has in every mode, with their names, in the order in which they were given.
#[derive(Clone, Debug)]
pub(super) struct Parameters(pub(super) Vec<(&'static str, Change)>);

impl Default for StandaloneConfig {
    /// Returns a configuration with Redis's defaults.
    fn default() -> StandaloneConfig {
        let output_limits =
            parameters::parse(OUTPUT_BUFFER, OUTPUT_BUFFER.default_in_standalone().as_bytes())
                .expect("the default is valid");
        StandaloneConfig {
            settings: Settings::default(),
            read_only: BTreeMap::new(),
            is_loading: false,
            restores_cutover: false,
            dbfilename: "dump.rdb".to_owned(),
            replicaof: None,
            config_file: None,
            parameters: Parameters(vec![(OUTPUT_BUFFER.name, output_limits)]),
        }
    }
}

impl StandaloneConfig {
    /// Sets a parameter. `value` is written as for CONFIG SET.
    ///
    /// # Errors
    /// What is wrong with the name or the value, in Redis's words. The text never contains the value.
    pub fn set(&mut self, name: &str, value: &[u8]) -> Result<(), String> {
        if let Some(setting) = find_standalone(name.as_bytes()) {
            return self.settings.set(setting, value);
        }
        let (name, setting) = find_parameter(name.as_bytes()).ok_or("unknown parameter")?;
        self.parameters.0.push((name, parameters::parse(setting, value)?));
        Ok(())
    }
}
