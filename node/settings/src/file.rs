//! The defaults of [`File`], and the values that are derived from several of its fields.

use crate::{FILE_FIELDS, File, Setting, Type};
use serde_json::Value;

/// A field of [`File`].
#[derive(Debug)]
pub struct FileField {
    /// The row that declares it.
    pub row: &'static Setting,
    /// Its name, from which the key, the flag and the variable are derived.
    pub name: &'static str,
    /// Its type, such as `u16`.
    pub rust_type: &'static str,
}

impl FileField {
    /// Returns the default, with the type that it has in a file.
    pub fn default_json(&self) -> Option<Value> {
        let text = self.row.default?;
        Some(match self.row.kind {
            Type::Switch => Value::from(self.row.default_number()? != 0),
            Type::Integer(..) | Type::Partitions => Value::from(text.parse::<u64>().ok()?),
            _ => Value::from(text),
        })
    }
}

impl Default for File {
    fn default() -> File {
        let defaults = FILE_FIELDS.iter().filter_map(|field| Some((field.name, field.default_json()?)));
        serde_json::from_value(defaults.collect()).expect("each default has the type of its field")
    }
}

impl File {
    /// Returns each listen address with the name of its setting.
    pub fn ports(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let proxy = self.proxy_listen.as_deref().map(|addr| ("proxy_listen", addr));
        let always = [("listen", &*self.listen), ("grpc", &*self.grpc), ("metrics", &*self.metrics)];
        always.into_iter().chain(proxy)
    }

    /// Returns true if all three TLS files are set.
    pub fn has_tls(&self) -> bool {
        self.tls_authority.is_some() && self.tls_certificate.is_some() && self.tls_key.is_some()
    }
}
