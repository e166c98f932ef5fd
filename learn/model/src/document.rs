//! A model as it is kept in files and in the agreed state, and as it is sent: one JSON object, signed.
//!
//! ```text
//!   {"format":"predis model","version":1, source, made_at_ms, intervals, parent, table, id, signer, signature}
//!                     id = SHA-256 of all that comes before it; the signature (Ed25519) is of the id
//! ```
//! Does not know whose signature counts.

use std::io::Read;
use std::sync::Arc;

use base64::{Engine, engine::general_purpose::STANDARD};
use data_encoding::HEXLOWER;
use flate2::{Compression, read::ZlibDecoder, write::ZlibEncoder};
use predis_policy::Model;
use ring::{
    digest,
    signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey},
};
use serde::{Deserialize, Serialize};

/// What the first field says.
const FORMAT: &str = "predis model";

/// The version that is written, and the only one that is read.
const VERSION: u32 = 1;

/// No document is longer.
pub const MAX_BYTES: usize = 64 * 1024;

/// The longest text that says what taught a model.
const MAX_SOURCE_BYTES: usize = 200;

/// How many digits of an id are shown to people.
const SHORT: usize = 12;

/// Why a document is no model that can be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unusable {
    /// It ends too early.
    #[error("the model file is truncated")]
    CutOff,
    /// It is something else.
    #[error("not a Predis model: {0}")]
    Foreign(String),
    /// Another program wrote it.
    #[error("the model has format version {0}, but this release supports only version {VERSION}")]
    OtherVersion(u64),
    /// Something in it was changed.
    #[error("the model is corrupt: {0}")]
    Damaged(&'static str),
    /// Nobody answers for it.
    #[error("the model is not signed")]
    Unsigned,
    /// Somebody else's name is on it.
    #[error("the model's signature is not valid for its signer {0}")]
    Forged(String),
    /// The key cannot sign.
    #[error("the signing key is not a valid Ed25519 key")]
    BadKey,
}

/// What is said of a model when it is made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Draft {
    /// What taught it.
    pub source: String,
    /// When, in milliseconds since the Unix epoch; 0: it has no date.
    pub made_at_ms: u64,
    /// In how many intervals between two uses of a key.
    pub intervals: u64,
    /// The model that it was made to replace.
    pub parent: Option<String>,
}

/// A model that was looked through: whole, unchanged and signed.
#[derive(Clone, Debug)]
pub struct Document {
    /// What is said of it.
    pub draft: Draft,
    /// What it says.
    pub model: Arc<Model>,
    /// By this it is known.
    pub id: String,
    /// The public key of who answers for it, 64 hexadecimal digits.
    pub signer: String,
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
}

#[derive(Serialize, Deserialize)]
struct Signed {
    #[serde(flatten)]
    body: Body,
    id: String,
    signer: Option<String>,
    signature: Option<String>,
}

/// The version alone; what else there is depends on it.
#[derive(Deserialize)]
struct Label {
    format: String,
    version: u64,
}

/// The first digits of an id, enough to tell models apart.
pub fn short(id: &str) -> &str {
    id.get(..SHORT).unwrap_or(id)
}

fn id_of(body: &Body) -> String {
    let text = serde_json::to_vec(body).unwrap_or_default();
    HEXLOWER.encode(digest::digest(&digest::SHA256, &text).as_ref())
}

fn pack(model: &Model) -> String {
    let mut packed = ZlibEncoder::new(Vec::new(), Compression::best());
    // A vector takes everything.
    let _ = std::io::Write::write_all(&mut packed, &model.to_bytes());
    STANDARD.encode(packed.finish().unwrap_or_default())
}

fn unpack(table: &str) -> Option<Model> {
    let packed = STANDARD.decode(table).ok()?;
    let mut bytes = Vec::new();
    // One byte more shows that there is more.
    ZlibDecoder::new(packed.as_slice()).take(Model::BYTES as u64 + 1).read_to_end(&mut bytes).ok()?;
    Model::from_bytes(&bytes)
}

/// A private key as PKCS#8 that follows from a number. Anybody can make it: for demos and tests.
pub fn key_of_seed(seed: u64) -> Vec<u8> {
    let head = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
    [&head[..], &seed.to_le_bytes().repeat(4)].concat()
}

/// Writes a model down and signs it with a private key, as PKCS#8.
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
        version: VERSION,
        source,
        made_at_ms,
        intervals,
        parent,
        table: pack(model),
    };
    let id = id_of(&body);
    let signature = HEXLOWER.encode(key.sign(id.as_bytes()).as_ref());
    let signer = HEXLOWER.encode(key.public_key().as_ref());
    let signed = Signed { body, id, signer: Some(signer), signature: Some(signature) };
    serde_json::to_string(&signed).map_err(|_| Unusable::Damaged("it cannot be serialized"))
}

impl Document {
    /// Looks a document through.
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
        if version != u64::from(VERSION) {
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
    fn what_is_wrong_is_named() {
        let text = written();
        let refused = |text: &str| Document::read(text).map(|read| read.id).unwrap_err();
        assert_eq!(refused(&text[..text.len() / 2]), Unusable::CutOff);
        assert_eq!(refused(&text.replace("\"version\":1", "\"version\":2")), Unusable::OtherVersion(2));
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
