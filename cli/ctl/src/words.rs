//! Names as the admin API has them, however they were typed. Does not know which there are: the node that is asked does.

use predis_policy::PolicyKind;
use std::convert::Infallible;

/// A word of the API: `Read-Write` is `read_write`.
pub(super) fn word(text: &str) -> Result<String, Infallible> {
    Ok(text.to_ascii_lowercase().replace('-', "_"))
}

/// A setting of the cluster: `require_auth` is `require-auth`.
pub(super) fn setting(text: &str) -> Result<String, Infallible> {
    Ok(text.to_ascii_lowercase().replace('_', "-"))
}

/// A policy: `allkeys-lru` is `lru`. One that only the node may know stays as it is.
pub(super) fn policy(text: &str) -> Result<String, Infallible> {
    let known = text.parse::<PolicyKind>();
    Ok(known.map_or_else(|_| text.to_owned(), |kind| kind.name().to_owned()))
}

/// The number in `10%` or `0,5 %`.
pub fn percent(text: &str) -> Option<f64> {
    text.trim().strip_suffix('%')?.trim().replace(',', ".").parse().ok()
}

/// One of a type's variants, in whatever case, with hyphens or underscores.
pub fn variant<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, serde_json::Error> {
    serde_json::from_value(text.trim().to_lowercase().replace(['_', ' '], "-").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_the_api_however_they_are_typed() {
        assert_eq!(
            ["read-write", "Read_Only", "admin"].map(|text| word(text).unwrap()),
            ["read_write", "read_only", "admin"]
        );
        assert_eq!(
            ["require_auth", "copy-rate"].map(|text| setting(text).unwrap()),
            ["require-auth", "copy-rate"]
        );
        let policies = ["ALLKEYS-LFU", "volatile_ttl", "s3fifo", "", "clairvoyant"];
        assert_eq!(
            policies.map(|text| policy(text).unwrap()),
            ["lfu", "volatile-ttl", "s3fifo", "", "clairvoyant"]
        );
    }
}
