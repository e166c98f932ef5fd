//! The generic migration chain: decodes any earlier version of a stored type, and encodes a type in its previous version.

use crate::{DecodeError, VersionTooOld};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// One version of a stored type.
pub(crate) trait Versioned: DeserializeOwned {
    /// The version number.
    const VERSION: u32;
    /// The type of the previous version, or [`Nothing`] for the first one.
    type Previous: Versioned;

    /// Converts a value from the previous version. It cannot fail, because all stored data must stay readable.
    fn migrate(previous: Self::Previous) -> Self;
}

/// A stored type that can also be written in its previous version.
pub(crate) trait Downgrade: Versioned + Serialize {
    /// The type that is written for members that support only the previous version, or [`Nothing`] if there is none.
    type Older: Versioned + Serialize;

    /// Converts the value to the previous version, or fails if that version cannot represent it.
    fn downgrade(&self) -> Result<Self::Older, Unsupported>;
}

/// A feature that the previous version cannot represent.
pub(crate) struct Unsupported(pub(crate) &'static str);

/// An uninhabited type that serves as the predecessor of a stored type's first version.
#[derive(Serialize, Deserialize)]
pub(crate) enum Nothing {}

impl Versioned for Nothing {
    const VERSION: u32 = 0;
    type Previous = Nothing;

    fn migrate(previous: Nothing) -> Self {
        previous
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope<T> {
    version: u32,
    body: T,
}

/// The envelope's version field. It is parsed first, because the schema of the rest depends on it.
#[derive(Deserialize)]
struct Label {
    version: u32,
}

/// Decodes a `T` from its own or an earlier version.
pub(crate) fn read<T: Versioned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let Label { version } = serde_json::from_slice(bytes).map_err(DecodeError::NoEnvelope)?;
    if version > T::VERSION {
        return Err(DecodeError::TooNew { found: version, newest: T::VERSION });
    }
    decode_and_migrate(bytes, version)
}

/// Decodes the bytes as `version`, then migrates the value up to `T` one version at a time.
fn decode_and_migrate<T: Versioned>(bytes: &[u8], version: u32) -> Result<T, DecodeError> {
    if version < T::VERSION {
        return decode_and_migrate(bytes, version).map(T::migrate);
    }
    if version > T::VERSION || version == Nothing::VERSION {
        return Err(DecodeError::NoSuchVersion(version));
    }
    let envelope: Envelope<T> =
        serde_json::from_slice(bytes).map_err(|source| DecodeError::Malformed { version, source })?;
    Ok(envelope.body)
}

/// Encodes `body` in its own version.
pub(crate) fn write<T: Versioned + Serialize>(body: &T) -> Vec<u8> {
    serde_json::to_vec(&Envelope { version: T::VERSION, body }).expect("maps have plain keys")
}

/// Encodes `body` in its own version if `max_version` allows, and otherwise in the previous one.
pub(crate) fn write_at<T: Downgrade>(body: &T, max_version: u32) -> Result<Vec<u8>, VersionTooOld> {
    if max_version >= T::VERSION {
        return Ok(write(body));
    }
    if max_version < T::Older::VERSION {
        return Err(VersionTooOld { what: "anything", level: max_version });
    }
    match body.downgrade() {
        Ok(older) => Ok(write(&older)),
        Err(Unsupported(what)) => Err(VersionTooOld { what, level: max_version }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Version 8 of a sample type. It has a list of names, where version 7 had exactly one.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Named {
        names: Vec<String>,
    }

    #[derive(Debug, Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct NamedOnce {
        name: String,
    }

    impl Versioned for NamedOnce {
        const VERSION: u32 = 7;
        type Previous = Nothing;

        fn migrate(previous: Nothing) -> Self {
            match previous {}
        }
    }

    impl Versioned for Named {
        const VERSION: u32 = 8;
        type Previous = NamedOnce;

        fn migrate(previous: NamedOnce) -> Self {
            Named { names: vec![previous.name] }
        }
    }

    impl Downgrade for Named {
        type Older = NamedOnce;

        fn downgrade(&self) -> Result<NamedOnce, Unsupported> {
            match &self.names[..] {
                [name] => Ok(NamedOnce { name: name.clone() }),
                _ => Err(Unsupported("other than one name")),
            }
        }
    }

    fn named(names: &[&str]) -> Named {
        Named { names: names.iter().map(|&name| name.to_owned()).collect() }
    }

    const OLD: &str = r#"{"version":7,"body":{"name":"a"}}"#;
    const NEW: &str = r#"{"version":8,"body":{"names":["a"]}}"#;

    #[test]
    fn both_versions_round_trip() {
        for (max_version, text) in [(7, OLD), (8, NEW), (9, NEW)] {
            assert_eq!(String::from_utf8(write_at(&named(&["a"]), max_version).unwrap()).unwrap(), text);
            assert_eq!(read::<Named>(text.as_bytes()).unwrap(), named(&["a"]));
        }
    }

    #[test]
    fn downgrade_fails_for_unsupported_data() {
        let two = named(&["a", "b"]);
        let error = write_at(&two, 7).unwrap_err();
        assert_eq!(error, VersionTooOld { what: "other than one name", level: 7 });
        assert_eq!(read::<Named>(&write_at(&two, 8).unwrap()).unwrap(), two);
    }

    #[test]
    fn versions_outside_the_chain_are_rejected() {
        let decode_error = |text: &str| read::<Named>(text.as_bytes()).unwrap_err();
        // The error is `TooNew` even if the newer version has added fields to the envelope.
        let newer = decode_error(r#"{"version":9,"checksum":1,"body":{}}"#);
        assert!(matches!(newer, DecodeError::TooNew { found: 9, newest: 8 }), "{newer}");
        for version in [0, 1, 6] {
            let older = decode_error(&OLD.replace('7', &version.to_string()));
            assert!(matches!(older, DecodeError::NoSuchVersion(found) if found == version), "{older}");
        }
    }

    #[test]
    fn fields_of_another_version_are_rejected() {
        for text in [OLD.replace('7', "8"), NEW.replace('8', "7")] {
            let error = read::<Named>(text.as_bytes()).unwrap_err();
            assert!(matches!(error, DecodeError::Malformed { .. }), "{error}");
        }
    }
}
