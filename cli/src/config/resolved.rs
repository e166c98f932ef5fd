//! Resolves each setting from its highest-priority source (flag, environment variable, file, default) and validates the
//! result.

use super::{
    document::Document,
    fields::{self, Field, Name},
    flags::Flags,
    problem::{Origin, Problem, Problems},
    rules,
    typed::{of_file, typed},
};
use crate::server::has_identity;
use predis_settings::File;
use serde_json::{Map, Value};
use std::{collections::BTreeMap, ffi::OsString, path::PathBuf};

/// The prefix of all variables.
const PREFIX: &str = "PREDIS_";

/// The variable that names the file.
pub(crate) const FILE_VARIABLE: &str = "PREDIS_CONFIG";

/// The environment variables that concern Predis.
#[derive(Clone, Debug, Default)]
pub(crate) struct Variables(pub(crate) BTreeMap<String, OsString>);

impl Variables {
    /// Returns the `PREDIS_*` variables of this process, ignoring empty ones.
    pub(crate) fn of_process() -> Variables {
        let named = std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value)));
        Variables(named.filter(|(name, value)| name.starts_with(PREFIX) && !value.is_empty()).collect())
    }

    /// Returns the names of the variables that are not node settings.
    pub(crate) fn others(&self) -> Vec<&str> {
        let is_ours = |variable: &str| {
            variable == FILE_VARIABLE
                || variable == crate::standalone::PROTECTED_MODE_VARIABLE
                || variable == crate::image::USER_VARIABLE
                || fields::fields().iter().flat_map(Field::names).any(|name| name.variable == variable)
        };
        self.0.keys().map(String::as_str).filter(|name| !is_ours(name)).collect()
    }
}

/// The sources of a node's configuration.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sources {
    /// The file, if one is named by a flag.
    pub(crate) config: Option<PathBuf>,
    /// Whether `--bootstrap` was given.
    pub(crate) bootstrap: bool,
    /// What the command line says.
    pub(crate) flags: Flags,
    /// What the environment says.
    pub(crate) variables: Variables,
}

impl Sources {
    /// The file that is read, if there is one.
    pub(crate) fn path(&self) -> Option<PathBuf> {
        self.config.clone().or_else(|| self.variables.0.get(FILE_VARIABLE).map(PathBuf::from))
    }

    /// Reads the file and puts everything together.
    ///
    /// # Errors
    /// All that is wrong.
    pub(crate) fn resolve(&self) -> Result<Resolved, Problems> {
        let document = self.path().as_deref().map(Document::read).transpose()?;
        self.resolve_with(&document.unwrap_or_default())
    }

    /// Puts everything together with a file that was read.
    ///
    /// # Errors
    /// All that is wrong.
    pub(crate) fn resolve_with(&self, document: &Document) -> Result<Resolved, Problems> {
        let mut problems = document.unknown();
        problems.extend(document.repeated());
        let mut settings = Vec::new();
        for field in fields::fields() {
            let setting = self.first(field, document)?;
            problems.extend(rules::broken(&setting));
            settings.push(setting);
        }
        if !problems.is_empty() {
            return Err(Problems(problems));
        }
        let resolved = Resolved::new(settings)?;
        let founds = self.bootstrap && !has_identity(&resolved.file.data_dir);
        let problems = rules::together(&resolved, founds);
        if problems.is_empty() { Ok(resolved) } else { Err(Problems(problems)) }
    }

    /// Takes a setting from the first source that has it: flag, environment variable, file, default. Within one source
    /// the preferred name wins over the alias.
    fn first(&self, field: &'static Field, document: &Document) -> Result<Setting, Problem> {
        let setting = |name: &'static Name, value, origin| Setting { field, name: &name.key, value, origin };
        for name in field.names() {
            if let Some(text) = self.flags.0.get(&*name.key) {
                return Ok(setting(name, Some(typed(field, text)), Origin::Flag(&name.flag)));
            }
        }
        for name in field.names() {
            if let Some(text) = self.variables.0.get(&name.variable) {
                let origin = Origin::Variable(name.variable.clone());
                let Some(text) = text.to_str() else {
                    return Err(setting(name, None, origin).problem("must be UTF-8"));
                };
                return Ok(setting(name, Some(typed(field, text)), origin));
            }
        }
        for name in field.names() {
            if let Some((value, line)) = document.get(&name.key) {
                let origin = Origin::File(document.name.clone(), line);
                return Ok(setting(name, Some(of_file(field, value)), origin));
            }
        }
        Ok(setting(&field.name, field.default.clone(), Origin::Default))
    }
}

/// A field with its value.
#[derive(Clone, Debug)]
pub(crate) struct Setting {
    /// The definition of the setting.
    pub(crate) field: &'static Field,
    /// The name under which the user set the value, or the preferred name for a default. Messages use it.
    pub(crate) name: &'static str,
    /// The value; `None` if it is not set and has no default.
    pub(crate) value: Option<Value>,
    /// The source of the value.
    pub(crate) origin: Origin,
}

impl Setting {
    /// The value for people: a text as it is.
    pub(crate) fn shown(&self) -> String {
        match &self.value {
            None => "none".to_owned(),
            Some(Value::String(text)) => text.clone(),
            Some(Value::Array(values)) => {
                values.iter().map(|value| value.as_str().unwrap_or_default()).collect::<Vec<_>>().join(",")
            }
            Some(value) => value.to_string(),
        }
    }

    /// Says that the value breaks a rule.
    pub(crate) fn problem(&self, rule: impl Into<String>) -> Problem {
        Problem {
            field: Some(self.name.to_owned()),
            rule: rule.into(),
            value: self.value.clone(),
            origin: self.origin.clone(),
        }
    }
}

/// All settings, checked.
#[derive(Clone, Debug)]
pub(crate) struct Resolved {
    /// One by one, in the order of [`fields::fields`].
    pub(crate) settings: Vec<Setting>,
    /// The same, typed.
    pub(crate) file: File,
}

impl Resolved {
    fn new(settings: Vec<Setting>) -> Result<Resolved, Problem> {
        let mut root = Map::new();
        for Setting { field, value, .. } in &settings {
            let Some(value) = value.clone() else { continue };
            root.insert(field.key.replace('.', "_"), value);
        }
        let file: File = serde_json::from_value(root.into()).map_err(|error| Problem {
            field: None,
            rule: error.to_string(),
            value: None,
            origin: Origin::Default,
        })?;
        let mut resolved = Resolved { settings, file };
        resolved.name_the_nameless();
        Ok(resolved)
    }

    /// A node without a name is called after its port.
    fn name_the_nameless(&mut self) {
        if self.file.name.is_none() {
            let port = self.file.listen.rsplit_once(':').map_or("0", |(_, port)| port);
            let name = format!("predis-{port}");
            self.file.name = Some(name.clone());
            let setting = self.settings.iter_mut().find(|setting| setting.field.key == "name");
            setting.expect("a field").value = Some(name.into());
        }
    }

    /// One of them.
    ///
    /// # Panics
    /// When there is no such field.
    pub(crate) fn setting(&self, key: &str) -> &Setting {
        self.settings.iter().find(|setting| setting.field.key == key).expect("a field of this name")
    }
}
