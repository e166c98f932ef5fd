//! Tells a path from the URL of a bucket.

use crate::error::invalid;
use object_store::path::Path as Key;
use std::{
    io,
    path::{Path, PathBuf},
};
use url::Url;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Provider {
    S3,
    Google,
    Azure,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Local(PathBuf),
    Remote(BucketUrl),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct BucketUrl {
    pub(crate) provider: Provider,
    /// The scheme, in lower case.
    pub(crate) scheme: String,
    /// The bucket's name or, for Azure, also `CONTAINER@ACCOUNT.dfs.core.windows.net`.
    pub(crate) bucket: String,
    pub(crate) prefix: Key,
}

impl Location {
    /// Parses an argument. No error repeats more than its scheme, because a mistaken URL may contain a credential.
    pub(crate) fn parse(argument: &Path) -> io::Result<Location> {
        let text = argument.to_string_lossy();
        let local = || Ok(Location::Local(argument.to_owned()));
        let Some((scheme, rest)) = text.split_once(':').filter(|(scheme, _)| !scheme.contains('/')) else {
            return local();
        };
        let scheme = scheme.to_ascii_lowercase();
        let provider = match scheme.as_str() {
            "s3" | "s3a" => Some(Provider::S3),
            "gs" | "gcs" => Some(Provider::Google),
            "az" | "azure" | "abfs" | "abfss" => Some(Provider::Azure),
            _ => None,
        };
        match (provider, rest.strip_prefix("//")) {
            (Some(provider), Some(rest)) => BucketUrl::parse(provider, scheme, rest).map(Location::Remote),
            (Some(_), None) => Err(invalid(format!(
                "a URL must begin with {scheme}://; to name a directory on disk, begin with ./"
            ))),
            (None, Some(_)) if scheme == "file" => {
                let path = Url::parse(&text).ok().and_then(|url| url.to_file_path().ok());
                path.map(Location::Local).ok_or_else(|| invalid("a file URL must have the form file:///PATH"))
            }
            (None, Some(_)) => Err(invalid(format!(
                "the scheme {scheme:?} is not supported: use s3://, gs://, az:// or a directory"
            ))),
            (None, None) => local(),
        }
    }
}

impl BucketUrl {
    /// Parses what follows `scheme://`. The prefix is literal text, as it is for the providers' own tools.
    fn parse(provider: Provider, scheme: String, rest: &str) -> io::Result<BucketUrl> {
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_name = |name: &str| {
            name.starts_with(|first: char| first.is_ascii_alphanumeric())
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        };
        let is_valid = match bucket.split_once('@') {
            Some((container, host)) => provider == Provider::Azure && is_name(container) && is_name(host),
            None => is_name(bucket),
        };
        // What follows a question mark is probably a signature, and a secret key may contain a slash.
        if !is_valid || prefix.contains('?') {
            return Err(invalid(format!(
                "the URL must have the form {scheme}://BUCKET/PREFIX; the endpoint and the credentials come from environment \
                 variables"
            )));
        }
        let prefix = Key::parse(prefix.trim_end_matches('/')).map_err(|_| {
            invalid("the URL's prefix must not have an empty segment, `.`, `..` or a control character")
        })?;
        Ok(BucketUrl { provider, scheme, bucket: bucket.to_owned(), prefix })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Location, String> {
        Location::parse(Path::new(text)).map_err(|error| error.to_string())
    }

    #[test]
    fn urls_name_a_provider_a_bucket_and_a_prefix() {
        for (text, provider, bucket, prefix) in [
            ("s3://bucket/a/b/", Provider::S3, "bucket", "a/b"),
            ("S3A://my.bucket", Provider::S3, "my.bucket", ""),
            ("gcs://bucket/a b%20", Provider::Google, "bucket", "a b%20"),
            (
                "abfss://box@acme.dfs.core.windows.net/a",
                Provider::Azure,
                "box@acme.dfs.core.windows.net",
                "a",
            ),
        ] {
            let Ok(Location::Remote(url)) = parse(text) else { panic!("{text}") };
            assert_eq!((url.provider, url.bucket.as_str(), url.prefix.as_ref()), (provider, bucket, prefix));
        }
    }

    #[test]
    fn paths_may_contain_colons() {
        for text in ["backups/monday", "2027-01-04T12:00", "./s3://bucket/x", "/mnt/a://b", "disk:/a"] {
            assert_eq!(parse(text), Ok(Location::Local(text.into())));
        }
        assert_eq!(parse("file:///var/a%20b"), Ok(Location::Local("/var/a b".into())));
    }

    #[test]
    fn a_mistaken_url_is_an_error_that_repeats_no_secret() {
        for (text, reason) in [
            ("ftp://user:secret@host/x", "scheme \"ftp\" is not supported"),
            ("https://host/x?sig=secret", "scheme \"https\" is not supported"),
            (" s3://bucket", "scheme \" s3\" is not supported"),
            ("s3:/bucket/x", "must begin with s3://"),
            ("gs:bucket", "must begin with gs://"),
            ("s3://", "must have the form"),
            ("s3://key:secret/more@bucket/x", "must have the form"),
            ("s3://host:9000/bucket", "must have the form"),
            ("az://box/x?sig=secret", "must have the form"),
            ("s3://bucket/a/../b", "prefix must not"),
            ("file://relative/x", "file:///PATH"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(reason) && !error.contains("secret"), "{text}: {error}");
        }
    }
}
