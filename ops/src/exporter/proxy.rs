//! Checks the environment variables that name a proxy.
//!
//! `reqwest` ignores a value that it cannot parse, and would then send requests past the proxy without a warning.

use super::error::ExportError;
use axum::http::Uri;
use reqwest::Url;

/// SOCKS is not supported, but a request that needs it fails with a clear error, and `NO_PROXY` may exempt its host.
const RECOGNIZED_SCHEMES: [&str; 6] = ["http", "https", "socks4", "socks4a", "socks5", "socks5h"];

/// Checks the variable that selects the proxy for URLs of a scheme. `lookup` returns the value of a variable.
///
/// # Errors
/// Fails if its value is not the URL of a proxy. The error does not repeat the value, which may have a password.
pub(super) fn check_variables(
    scheme: &str,
    lookup: impl Fn(&str) -> Option<String>,
) -> Result<(), ExportError> {
    // The order is that of `reqwest`: a name in upper case hides the one in lower case, even if its value is empty.
    let read = |prefix: &str| {
        let name = format!("{prefix}_proxy");
        let found =
            [name.to_ascii_uppercase(), name].into_iter().find_map(|name| Some((lookup(&name)?, name)));
        found.filter(|(value, _)| !value.is_empty())
    };
    match read(scheme).or_else(|| read("all")) {
        Some((value, variable)) if !is_proxy_url(&value) => Err(ExportError::InvalidProxy { variable }),
        _ => Ok(()),
    }
}

fn is_proxy_url(value: &str) -> bool {
    let Ok(uri) = value.parse::<Uri>() else { return false };
    let Some(authority) = uri.authority().map(|authority| authority.as_str()) else { return false };
    // After a `/`, `?`, `#` or `@` in a password, a part of the credentials would be taken for the host.
    let has_stray_at_sign = value.matches('@').count() > usize::from(authority.contains('@'));
    !has_stray_at_sign
        && Url::parse(&format!("http://{authority}")).is_ok()
        && uri.scheme_str().is_none_or(|scheme| RECOGNIZED_SCHEMES.contains(&scheme))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error_of(scheme: &str, variables: &[(&str, &str)]) -> Option<String> {
        let lookup = |name: &str| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        };
        check_variables(scheme, lookup).err().map(|error| error.to_string())
    }

    #[test]
    fn the_usual_forms_of_a_proxy_are_accepted() {
        for value in
            ["", "proxy", "proxy:3128", "http://proxy:3128/", "https://ann:p%40ss@[::1]:1", "socks5://proxy"]
        {
            assert_eq!(error_of("https", &[("HTTPS_PROXY", value)]), None, "{value}");
        }
    }

    #[test]
    fn a_proxy_that_would_be_ignored_or_misread_is_rejected_without_being_repeated() {
        for value in [
            "ftp://secret",
            "http://",
            "/secret",
            "\"http://secret:3128\"",
            "http://secret:port",
            "http://ann:a secret@proxy",
            "http://ann:1#secret@proxy",
            "http://ann:1/secret@proxy",
            "http://ann:a@secret@proxy",
        ] {
            let error = error_of("https", &[("HTTPS_PROXY", value)]).expect(value);
            assert!(error.starts_with("HTTPS_PROXY must be") && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn only_the_variable_that_applies_is_checked() {
        let invalid = "ftp://proxy";
        assert_eq!(error_of("https", &[("HTTP_PROXY", invalid)]), None);
        assert_eq!(error_of("https", &[("HTTPS_PROXY", "proxy"), ("https_proxy", invalid)]), None);
        assert_eq!(error_of("https", &[("https_proxy", "proxy"), ("ALL_PROXY", invalid)]), None);
        assert!(error_of("http", &[("http_proxy", invalid)]).unwrap().starts_with("http_proxy "));
        assert!(
            error_of("https", &[("HTTPS_PROXY", ""), ("ALL_PROXY", invalid)])
                .unwrap()
                .starts_with("ALL_PROXY ")
        );
    }
}
