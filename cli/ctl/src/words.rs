//! Normalizes typed names to the admin API's spelling. The node validates them, because it may know newer ones.

use predis_policy::PolicyKind;

/// Normalizes an API value: `Read-Write` becomes `read_write`.
pub(crate) fn word(text: &str) -> Result<String, !> {
    Ok(text.to_ascii_lowercase().replace('-', "_"))
}

/// Normalizes the name of a cluster setting: `require_auth` becomes `require-auth`.
pub(crate) fn setting(text: &str) -> Result<String, !> {
    let name = text.to_ascii_lowercase().replace('_', "-");
    let renamed = predis_settings::find_directive(&name).filter(|setting| setting.redis_name.is_some());
    Ok(renamed.map_or(name, |setting| setting.name.to_owned()))
}

/// Normalizes a policy name: `allkeys-lru` becomes `lru`. An unknown name is passed through.
pub(crate) fn policy(text: &str) -> Result<String, !> {
    let known = text.parse::<PolicyKind>();
    Ok(known.map_or_else(|_| text.to_owned(), |kind| kind.name().to_owned()))
}

/// Parses the number in a percentage such as `10%` or `0,5 %`.
pub fn percent(text: &str) -> Option<f64> {
    text.trim().strip_suffix('%')?.trim().replace(',', ".").parse().ok()
}

/// Parses an enum variant by its serde name, ignoring case and accepting underscores or spaces for hyphens.
///
/// # Errors
/// Fails if no variant has that name.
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
        let policies = ["ALLKEYS-LRU", "volatile_ttl", "s3fifo", "", "clairvoyant"];
        assert_eq!(
            policies.map(|text| policy(text).unwrap()),
            ["lru", "volatile-ttl", "s3fifo", "", "clairvoyant"]
        );
    }
}
