//! Reads credentials from their files.

use super::{api::Header, error::ExportError};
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

/// Reads a file with one `Name: value` on each line. Empty lines and those that begin with `#` are skipped.
pub(super) fn read_headers(path: &Path) -> Result<Vec<Header>, ExportError> {
    let text = read_secret(path)?;
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let parse = |line: &str| {
        let (name, value) = line.split_once(':')?;
        Some(Header::new(name.trim(), value.trim())).filter(|header| header.validate().is_ok())
    };
    // A line that is not a header may be a bare secret, so the error does not repeat it.
    let invalid = || ExportError::invalid_file(path, "each line must have the form `Name: value`");
    lines.map(|line| parse(line).ok_or_else(invalid)).collect()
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
    fn a_file_of_headers_has_one_on_each_line() {
        let headers = read_headers(&file_with("# Team\r\nX-Team : a:b\r\n\r\napi-key:secret")).unwrap();
        assert_eq!(headers, [Header::new("x-team", "a:b"), Header::new("api-key", "secret")]);
        for text in ["secret", "api-key=secret", "key secret: 1", ": secret"] {
            let error = read_headers(&file_with(text)).unwrap_err().to_string();
            assert!(
                error.ends_with("must have the form `Name: value`") && !error.contains("secret"),
                "{error}"
            );
        }
    }
}
