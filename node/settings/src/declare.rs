//! The macro that expands the table of `registry.rs` into constants, and into the structs that store their values.

/// Declares rows of the form `CONSTANT[, File.key: Type][, Settings.field: Type] = definition;`.
macro_rules! settings {
    ($(
        $(#[doc = $doc:literal])*
        $row:ident $(, File.$key:ident: $key_type:ty)? $(, Settings.$field:ident: $field_type:ty)? = $definition:expr;
    )*) => {
        $(
            $(#[doc = $doc])*
            #[allow(missing_docs, reason = "an ignored parameter has nothing to describe")]
            pub const $row: &Setting = &Setting { id: Id::$row, summary: concat!($($doc),*).trim_ascii(), ..$definition };
        )*

        /// All rows, in the order of their declaration.
        pub const ALL: &[&Setting] = &[$($row),*];

        /// A row's position in [`ALL`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[allow(missing_docs, non_camel_case_types, clippy::upper_case_acronyms, reason = "variants are named after rows")]
        pub enum Id {
            $($row),*
        }

        /// The values of a node's flags, environment variables and configuration file.
        #[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        pub struct File {
            $($(
                #[doc = concat!("See [`", stringify!($row), "`].")]
                pub $key: $key_type,
            )?)*
        }

        /// The fields of [`File`], in the order of their declaration.
        pub const FILE_FIELDS: &[FileField] =
            &[$($(FileField { row: $row, name: stringify!($key), rust_type: stringify!($key_type) },)?)*];

        /// The values that exist only in standalone mode. Each node has its own.
        #[derive(Clone, Debug)]
        pub struct Settings {
            $($(
                #[doc = concat!("See [`", stringify!($row), "`].")]
                pub $field: $field_type,
            )?)*
        }

        impl Default for Settings {
            fn default() -> Settings {
                Settings {
                    $($($field: Value::from_text($row.kind, $row.default_in_standalone().as_bytes())
                        .expect("the default is valid"),)?)*
                }
            }
        }

        impl Settings {
            /// Returns a value as CONFIG GET shows it, or `None` if the row has no field here.
            pub fn get(&self, setting: &Setting) -> Option<Bytes> {
                match setting.id {
                    $($(Id::$row => Some(self.$field.to_text(setting.kind)),)?)*
                    _ => None,
                }
            }

            /// Parses and stores a value.
            ///
            /// # Errors
            /// What a valid value looks like, in Redis's words.
            pub fn set(&mut self, setting: &Setting, text: &[u8]) -> Result<(), String> {
                match setting.id {
                    $($(Id::$row => self.$field = Value::from_text(setting.kind, text)?,)?)*
                    _ => return Err("unknown parameter".to_owned()),
                }
                Ok(())
            }
        }
    };
}

pub(crate) use settings;
