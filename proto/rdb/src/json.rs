//! JSON documents, which are values of the module type `ReJSON-RL`.
//!
//! | version | contents | written by |
//! |---|---|---|
//! | 2 | JSON text, and then the names of indexes | previews of RedisJSON 2 |
//! | 3 | JSON text | RedisJSON 2, Redis 8.0, Valkey and Predis |
//! | 4 | CBOR | Redis 8.8 |

use crate::{
    error::{Error, ensure},
    foreign::{self, ModuleId},
    input::Input,
    object::Object,
    write::Encoder,
};
use predis_json::TYPE_NAME;
use std::io::Read;

/// The name `ReJSON-RL` with version 3, which every current server reads.
const WRITTEN_ID: ModuleId = ModuleId(0x45e2_5238_df91_2c03);

const CBOR_VERSION: u64 = 4;

/// Reads the value of a module. After [`Error::Foreign`], the input is positioned after it.
pub(crate) fn module_value<R: Read>(input: &mut Input<R>) -> Result<Object, Error> {
    let id = ModuleId(input.number()?);
    let name = id.name();
    if name != TYPE_NAME || !(2..=CBOR_VERSION).contains(&id.version()) {
        foreign::tagged(input)?;
        let name = if name == TYPE_NAME { format!("{name} in version {}", id.version()) } else { name };
        return Err(Error::Foreign { name });
    }
    let tag = input.number()?;
    ensure(tag == foreign::STRING_TAG, "tag in a JSON document", tag, "must be that of a string")?;
    let contents = input.string()?;
    foreign::tagged(input)?;
    let text = match id.version() {
        CBOR_VERSION => predis_json::from_cbor(&contents),
        _ => predis_json::parse(&contents).map(Vec::from),
    };
    text.map(Object::Json).map_err(|error| match error {
        predis_json::Error::TooDeep | predis_json::Error::TooLarge => {
            Error::Foreign { name: format!("{name} beyond its limits ({error})") }
        }
        error => Error::invalid("a JSON document", format_args!("({error})"), "must be valid"),
    })
}

impl Encoder {
    pub(crate) fn json_header(&mut self, size_bytes: usize) {
        self.number(WRITTEN_ID.0);
        self.number(foreign::STRING_TAG);
        self.string_length(size_bytes);
    }

    /// Appends a part of the text of a [`Shape::Json`](crate::Shape::Json).
    pub fn json_text(&mut self, text: &[u8]) {
        self.0.extend_from_slice(text);
    }

    /// Appends what follows that text.
    pub fn json_end(&mut self) {
        self.number(foreign::END_TAG);
    }
}
