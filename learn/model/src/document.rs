//! The signed JSON document in which a model is stored and sent.
//!
//! ```text
//!   {"format":"predis model", version, source, made_at_ms, intervals, parent, table, [settings,] id, signer, signature}
//!                     id = SHA-256 of the fields before it; the signature (Ed25519) is of the id
//! ```
//! Version 1 has no `settings`, version 2 has them, and version 3 adds the cost exponent. A model is written in the oldest
//! version that can hold it. The caller decides which signers it trusts.

use std::io::Read;
use std::sync::Arc;

use base64::{Engine, engine::general_purpose::STANDARD};
use data_encoding::HEXLOWER;
use flate2::{Compression, read::ZlibDecoder, write::ZlibEncoder};
use predis_policy::{Model, Settings};
use ring::{
    digest,
    signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey},
};
use serde::{Deserialize, Serialize};

/// The value of the first field.
const FORMAT: &str = "predis model";

/// The newest format version.
const VERSION: u32 = 3;

/// The maximum length of a document.
pub const MAX_BYTES: usize = 64 * 1024;

/// The maximum length of [`Draft::source`]. A longer text is truncated.
const MAX_SOURCE_BYTES: usize = 200;

/// The number of digits of an id that are displayed.
const SHORT_ID_DIGITS: usize = 12;

/// Why a model cannot be read or signed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    /// The document ends too early.
    #[error("the model file is truncated")]
    CutOff,
    /// The text is not a model document.
    #[error("not a Predis model: {0}")]
    Foreign(String),
    /// Another release wrote the document.
    #[error("the model has format version {0}, but this release supports only versions 1 to {VERSION}")]
    OtherVersion(u64),
    /// The document has been modified, or contains an invalid value.
    #[error("the model is corrupt: {0}")]
    Damaged(&'static str),
    /// The document has no signature.
    #[error("the model is not signed")]
    Unsigned,
    /// The signature was not made by the signer that the document names.
    #[error("the model's signature is not valid for its signer {0}")]
    Forged(String),
    /// The key cannot sign.
    #[error("the signing key is not a valid Ed25519 key")]
    BadKey,
}

/// The facts about a model's origin that are signed with it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Draft {
    /// What the model was trained on, as free text.
    pub source: String,
    /// When it was made, in milliseconds since the Unix epoch, or 0 if it has no date.
    pub made_at_ms: u64,
    /// The number of reuse intervals that it was trained on.
    pub intervals: u64,
    /// The id of the model that it was made to replace.
    pub parent: Option<String>,
}

/// A model whose id and signature have been verified.
#[derive(Clone, Debug)]
pub struct Document {
    /// The model's origin.
    pub draft: Draft,
    /// The table and its settings.
    pub model: Arc<Model>,
    /// The digest of the content, as 64 hexadecimal digits.
    pub id: String,
    /// The signer's public key, as 64 hexadecimal digits.
    pub signer: String,
}

/// [`Settings`] as they are stored. They contain no floating-point number, which might not survive parsing and change the id.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredSettings {
    weight: u32,
    fade_percent: u8,
    is_frozen: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    cost_exponent_percent: Option<u8>,
}

impl StoredSettings {
    /// Returns `None` for the default settings, which are not stored.
    fn of(settings: Settings) -> Option<StoredSettings> {
        let Settings { weight, fade_percent, is_frozen, cost_exponent_percent } = settings;
        let cost_exponent_percent = (cost_exponent_percent > 0).then_some(cost_exponent_percent);
        (settings != Settings::DEFAULT).then_some(StoredSettings {
            weight,
            fade_percent,
            is_frozen,
            cost_exponent_percent,
        })
    }
}

/// Returns the format version in which a model with these settings is written.
pub fn version_of(settings: Settings) -> u32 {
    match settings {
        Settings::DEFAULT => 1,
        Settings { cost_exponent_percent: 0, .. } => 2,
        _ => VERSION,
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Body {
    format: String,
    version: u32,
    source: String,
    made_at_ms: u64,
    intervals: u64,
    parent: Option<String>,
    table: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    settings: Option<StoredSettings>,
}

impl Body {
    fn settings(&self) -> Result<Settings, Unusable> {
        let settings = self.settings.map_or(Settings::DEFAULT, |stored| Settings {
            weight: stored.weight,
            fade_percent: stored.fade_percent,
            is_frozen: stored.is_frozen,
            cost_exponent_percent: stored.cost_exponent_percent.unwrap_or(0),
        });
        if !settings.is_valid() {
            return Err(Unusable::Damaged("its settings are out of range"));
        }
        // Otherwise a node could not tell from the settings whether an older release can read the document.
        if self.version != version_of(settings) || self.settings != StoredSettings::of(settings) {
            return Err(Unusable::Damaged("its settings do not match its format version"));
        }
        Ok(settings)
    }
}

#[derive(Serialize, Deserialize)]
struct Signed {
    #[serde(flatten)]
    body: Body,
    id: String,
    signer: Option<String>,
    signature: Option<String>,
}

/// The fields that every version has. They are read first, because the others depend on the version.
#[derive(Deserialize)]
struct Label {
    format: String,
    version: u64,
}

/// Returns the first digits of an id, which are enough to tell models apart.
pub fn short(id: &str) -> &str {
    id.get(..SHORT_ID_DIGITS).unwrap_or(id)
}

fn id_of(body: &Body) -> String {
    let text = serde_json::to_vec(body).unwrap_or_default();
    HEXLOWER.encode(digest::digest(&digest::SHA256, &text).as_ref())
}

fn pack(model: &Model) -> String {
    let mut packed = ZlibEncoder::new(Vec::new(), Compression::best());
    // Writing to a vector cannot fail.
    let _ = std::io::Write::write_all(&mut packed, &model.to_bytes());
    STANDARD.encode(packed.finish().unwrap_or_default())
}

fn unpack(table: &str) -> Option<Model> {
    let packed = STANDARD.decode(table).ok()?;
    let mut bytes = Vec::new();
    // Reading one extra byte detects an oversized table without decompressing all of it.
    ZlibDecoder::new(packed.as_slice()).take(Model::BYTES as u64 + 1).read_to_end(&mut bytes).ok()?;
    Model::from_bytes(&bytes)
}

/// Derives a PKCS#8 private key from a number. Anybody can do the same, so it is only for demos and tests.
pub fn key_of_seed(seed: u64) -> Vec<u8> {
    let head = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
    [&head[..], &seed.to_le_bytes().repeat(4)].concat()
}

/// Returns the public key of a PKCS#8 private key, as [`Document::signer`] has it.
///
/// # Errors
/// [`Unusable::BadKey`].
pub fn signer_of(key: &[u8]) -> Result<String, Unusable> {
    let key = Ed25519KeyPair::from_pkcs8_maybe_unchecked(key).map_err(|_| Unusable::BadKey)?;
    Ok(HEXLOWER.encode(key.public_key().as_ref()))
}

/// Serializes a model and signs it with a PKCS#8 private key.
///
/// # Errors
/// [`Unusable::BadKey`].
pub fn sign(draft: &Draft, model: &Model, key: &[u8]) -> Result<String, Unusable> {
    let key = Ed25519KeyPair::from_pkcs8_maybe_unchecked(key).map_err(|_| Unusable::BadKey)?;
    let Draft { source, made_at_ms, intervals, parent } = draft.clone();
    let end = (0..=MAX_SOURCE_BYTES.min(source.len())).rev().find(|end| source.is_char_boundary(*end));
    let source = source[..end.unwrap_or_default()].to_owned();
    let body = Body {
        format: FORMAT.to_owned(),
        version: version_of(model.settings()),
        source,
        made_at_ms,
        intervals,
        parent,
        table: pack(model),
        settings: StoredSettings::of(model.settings()),
    };
    let id = id_of(&body);
    let signature = HEXLOWER.encode(key.sign(id.as_bytes()).as_ref());
    let signer = HEXLOWER.encode(key.public_key().as_ref());
    let signed = Signed { body, id, signer: Some(signer), signature: Some(signature) };
    serde_json::to_string(&signed).map_err(|_| Unusable::Damaged("it cannot be serialized"))
}

impl Document {
    /// Parses a document, and verifies its id and its signature.
    ///
    /// # Errors
    /// See [`Unusable`].
    pub fn read(text: &str) -> Result<Document, Unusable> {
        let text = text.trim_start_matches('\u{feff}').trim();
        if text.len() > MAX_BYTES {
            return Err(Unusable::Foreign(format!(
                "its size is {} bytes, but the maximum is {MAX_BYTES}",
                text.len()
            )));
        }
        let Label { version, .. } = match serde_json::from_str::<Label>(text) {
            Ok(label) if label.format == FORMAT => label,
            Ok(label) => return Err(Unusable::Foreign(format!("its format is {:?}", label.format))),
            Err(error) if error.is_eof() && text.starts_with('{') => return Err(Unusable::CutOff),
            Err(error) => return Err(Unusable::Foreign(error.to_string())),
        };
        if !(1..=u64::from(VERSION)).contains(&version) {
            return Err(Unusable::OtherVersion(version));
        }
        let Signed { body, id, signer, signature } =
            serde_json::from_str(text).map_err(|error| Unusable::Foreign(error.to_string()))?;
        if id_of(&body) != id {
            return Err(Unusable::Damaged("its id does not match its contents"));
        }
        let (Some(signer), Some(signature)) = (signer, signature) else { return Err(Unusable::Unsigned) };
        let from_hex = |text: &str| HEXLOWER.decode(text.as_bytes()).ok();
        let is_signed = from_hex(&signer).zip(from_hex(&signature)).is_some_and(|(signer, signature)| {
            UnparsedPublicKey::new(&ED25519, signer).verify(id.as_bytes(), &signature).is_ok()
        });
        if !is_signed {
            return Err(Unusable::Forged(signer));
        }
        let model = unpack(&body.table).ok_or(Unusable::Damaged("its table cannot be decoded"))?;
        let model = model.with_settings(body.settings()?);
        let Body { source, made_at_ms, intervals, parent, .. } = body;
        let draft = Draft { source, made_at_ms, intervals, parent };
        Ok(Document { draft, model: Arc::new(model), id, signer })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draft() -> Draft {
        Draft { source: "a test".to_owned(), made_at_ms: 7, intervals: 9, parent: None }
    }

    fn written() -> String {
        sign(&draft(), &Model::start(), &key_of_seed(1)).unwrap()
    }

    #[test]
    fn a_model_is_read_as_it_was_written_and_the_same_again() {
        let text = written();
        assert_eq!(text, written(), "the same model gives the same bytes");
        assert!(text.len() < 12_000, "{}", text.len());
        for text in [text.clone(), format!("\u{feff}{text}\r\n")] {
            let read = Document::read(&text).unwrap();
            assert_eq!((read.draft, read.model.to_bytes()), (draft(), Model::start().to_bytes()));
        }
        let long =
            sign(&Draft { source: "ä".repeat(500), ..draft() }, &Model::start(), &key_of_seed(1)).unwrap();
        assert_eq!(Document::read(&long).unwrap().draft.source, "ä".repeat(100));
    }

    #[test]
    fn the_default_settings_are_written_as_the_first_version_wrote_them() {
        let text = written();
        let head = r#"{"format":"predis model","version":1,"source":"a test","made_at_ms":7,"intervals":9,"parent":null"#;
        let body = format!(r#"{head},"table":"{}""#, pack(&Model::start()));
        let id = HEXLOWER.encode(digest::digest(&digest::SHA256, format!("{body}}}").as_bytes()).as_ref());
        assert!(text.starts_with(&format!(r#"{body},"id":"{id}","signer":""#)), "{text}");
    }

    #[test]
    fn other_settings_are_signed_in_the_second_version() {
        let signed =
            |settings| sign(&draft(), &Model::start().with_settings(settings), &key_of_seed(1)).unwrap();
        let settings =
            Settings { weight: 50_000, fade_percent: 30, is_frozen: true, cost_exponent_percent: 0 };
        let text = signed(settings);
        assert!(text.contains(r#""version":2"#));
        assert_eq!(Document::read(&text).unwrap().model.settings(), settings);

        let is_damaged = |text: &str| matches!(Document::read(text), Err(Unusable::Damaged(_)));
        assert!(is_damaged(&text.replace(r#""is_frozen":true"#, r#""is_frozen":false"#)));
        assert!(is_damaged(&signed(Settings { weight: 0, ..settings })));
        assert!(is_damaged(&signed(Settings { fade_percent: 100, ..settings })));
        assert!(text.contains(r#""settings":{"weight":50000,"fade_percent":30,"is_frozen":true}"#));
    }

    #[test]
    fn a_cost_exponent_needs_the_third_version() {
        let signed = |cost_exponent_percent| {
            let settings = Settings { cost_exponent_percent, ..Settings::DEFAULT };
            sign(&draft(), &Model::start().with_settings(settings), &key_of_seed(1)).unwrap()
        };
        assert!(signed(75).contains(r#""version":3"#));
        assert_eq!(Document::read(&signed(75)).unwrap().model.settings().cost_exponent_percent, 75);
        assert!(matches!(Document::read(&signed(201)), Err(Unusable::Damaged(_))));
    }

    #[test]
    fn the_error_names_the_defect() {
        let text = written();
        let refused = |text: &str| Document::read(text).map(|read| read.id).unwrap_err();
        assert_eq!(refused(&text[..text.len() / 2]), Unusable::CutOff);
        assert_eq!(refused(&text.replace("\"version\":1", "\"version\":4")), Unusable::OtherVersion(4));
        assert!(matches!(refused("GIF89a"), Unusable::Foreign(_)));
        assert!(matches!(refused(""), Unusable::Foreign(_)));
        assert!(matches!(refused("{\"format\":\"x\",\"version\":1}"), Unusable::Foreign(_)));
        assert!(matches!(refused(&text.replace("a test", "a tent")), Unusable::Damaged(_)));
        let unsigned = text.split(",\"signer\"").next().unwrap().to_owned() + "}";
        assert_eq!(refused(&unsigned), Unusable::Unsigned);
        let other = sign(&draft(), &Model::start(), &key_of_seed(2)).unwrap();
        let signer = |text: &str| text.split("\"signer\":\"").nth(1).unwrap()[..64].to_owned();
        let forged = text.replace(&signer(&text), &signer(&other));
        assert_eq!(refused(&forged), Unusable::Forged(signer(&other)));
        assert_eq!(sign(&draft(), &Model::start(), b"no key"), Err(Unusable::BadKey));
    }
}
