//! Reads credentials from their files.

use super::error::ExportError;
use std::path::Path;

/// Returns the contents of a file without the byte order mark and the white space that editors add.
pub(super) fn read_secret(path: &Path) -> Result<String, ExportError> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| ExportError::UnreadableFile { path: path.to_owned(), error })?;
    let secret = text.trim_start_matches('\u{feff}').trim();
    if secret.is_empty() {
        return Err(ExportError::EmptyFile { path: path.to_owned() });
    }
    Ok(secret.to_owned())
}

pub(super) struct AwsCredentials {
    pub(super) access_key_id: String,
    pub(super) secret_access_key: String,
    /// Only temporary credentials have one.
    pub(super) session_token: Option<String>,
}

impl AwsCredentials {
    /// Reads a file in the format of `~/.aws/credentials`. It must have a single profile, so that the account is
    /// never guessed.
    pub(super) fn read(path: &Path) -> Result<AwsCredentials, ExportError> {
        let text = read_secret(path)?;
        let only = |field: &'static str| {
            let mut values = text
                .lines()
                .filter_map(|line| line.split_once('='))
                .filter(|(name, _)| name.trim().eq_ignore_ascii_case(field))
                .map(|(_, value)| value.trim());
            match (values.next(), values.next()) {
                (Some(value), None) => Ok(value.to_owned()),
                _ => Err(ExportError::AwsField { path: path.to_owned(), field }),
            }
        };
        Ok(AwsCredentials {
            secret_access_key: only("aws_secret_access_key")?,
            access_key_id: only("aws_access_key_id")?,
            session_token: only("aws_session_token").ok(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exporter::fixtures::file_with;

    #[test]
    fn a_secret_is_read_without_what_editors_add() {
        assert_eq!(read_secret(&file_with("\u{feff}secret\r\n")).unwrap(), "secret");
        let error = read_secret(&file_with(" \n")).unwrap_err();
        assert!(error.to_string().ends_with(" is empty"), "{error}");
    }

    #[test]
    fn aws_credentials_come_from_exactly_one_profile() {
        let profile = "[default]\nAWS_ACCESS_KEY_ID=id\naws_secret_access_key = key\n";
        let read = AwsCredentials::read(&file_with(&format!("{profile}aws_session_token = a/b=="))).unwrap();
        assert_eq!(read.access_key_id, "id");
        assert_eq!(read.secret_access_key, "key");
        assert_eq!(read.session_token.as_deref(), Some("a/b=="));

        let error = AwsCredentials::read(&file_with(&profile.repeat(2))).err().unwrap();
        assert!(error.to_string().ends_with("must contain exactly one aws_secret_access_key"), "{error}");
    }
}
