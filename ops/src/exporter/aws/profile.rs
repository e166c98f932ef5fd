//! Reads profiles from files in the format of `~/.aws/credentials` and `~/.aws/config`.

use super::AwsCredentials;
use crate::exporter::{credentials::read_secret, error::ExportError};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

pub(super) const DEFAULT_PROFILE: &str = "default";

/// The settings of one profile, by their names in lower case.
pub(super) type Settings = BTreeMap<String, String>;

/// A profile, and the files that may define it.
#[derive(Clone)]
pub(super) struct Profile {
    /// A setting in a later file overrides that in an earlier one.
    pub(super) files: Vec<PathBuf>,
    /// `None` selects the only profile. If there are several, the account is never guessed.
    pub(super) name: Option<String>,
}

impl Profile {
    pub(super) fn settings(&self) -> Result<Settings, ExportError> {
        let mut profiles: BTreeMap<String, Settings> = BTreeMap::new();
        for path in &self.files {
            match read_secret(path) {
                Ok(text) => parse_into(&text, &mut profiles),
                // One of the two shared files is often left empty.
                Err(ExportError::EmptyFile { .. }) if self.files.len() > 1 => {}
                Err(error) => return Err(error),
            }
        }
        match &self.name {
            Some(name) => {
                profiles.remove(name).ok_or_else(|| self.error(&format!("there is no profile {name}")))
            }
            None if profiles.len() > 1 => {
                Err(self.error("there are several profiles: choose one with `profile`"))
            }
            None => Ok(profiles.into_values().next().unwrap_or_default()),
        }
    }

    pub(super) fn keys(&self) -> Result<AwsCredentials, ExportError> {
        let settings = self.settings()?;
        let required = |field: &str| {
            let profile =
                self.name.as_ref().map_or("the profile".to_owned(), |name| format!("profile {name}"));
            settings.get(field).cloned().ok_or_else(|| self.error(&format!("{profile} has no {field}")))
        };
        Ok(AwsCredentials {
            access_key_id: required("aws_access_key_id")?,
            secret_access_key: required("aws_secret_access_key")?,
            session_token: settings.get("aws_session_token").cloned(),
        })
    }

    pub(super) fn error(&self, problem: &str) -> ExportError {
        let paths: Vec<_> = self.files.iter().map(PathBuf::as_path).map(Path::to_string_lossy).collect();
        ExportError::Settings(format!("{}: {problem}", paths.join(" and ")))
    }
}

fn parse_into(text: &str, profiles: &mut BTreeMap<String, Settings>) {
    // A file with a single profile need not name it.
    let mut profile = DEFAULT_PROFILE;
    for line in text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])) {
        if let Some((section, _comment)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            // The config file has `[profile NAME]` where the credentials file has `[NAME]`.
            let section = section.trim();
            profile = section.strip_prefix("profile ").unwrap_or(section).trim();
        } else if let Some((name, value)) = line.split_once('=').filter(|(_, value)| !value.trim().is_empty())
        {
            let settings = profiles.entry(profile.to_owned()).or_default();
            settings.insert(name.trim().to_ascii_lowercase(), value.trim().to_owned());
        }
    }
}
