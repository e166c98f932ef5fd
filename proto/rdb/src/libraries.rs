//! The function libraries of a Redis, as its FUNCTION commands leave them. No code is compiled here.

use bytes::Bytes;
use std::collections::BTreeMap;

/// The source code of each library, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Libraries(BTreeMap<Vec<u8>, Vec<u8>>);

impl Libraries {
    /// Adds a library, or replaces the one of the same name.
    ///
    /// # Errors
    /// Fails if the first line of the code gives no name.
    pub fn add(&mut self, code: Vec<u8>) -> Result<(), String> {
        let first_line = code.split(|byte| *byte == b'\n').next().unwrap_or_default();
        let words =
            predis_resp::split_inline(&Bytes::copy_from_slice(first_line.trim_ascii())).unwrap_or_default();
        let name = words.iter().find_map(|word| {
            word.split_at_checked("name=".len()).filter(|(key, _)| key.eq_ignore_ascii_case(b"name="))
        });
        self.0.insert(name.ok_or("a function library has no name")?.1.to_vec(), code);
        Ok(())
    }

    /// Applies a FUNCTION command that has succeeded on the source.
    ///
    /// # Errors
    /// Fails if the command is malformed.
    pub fn apply(&mut self, args: &[Bytes]) -> Result<(), String> {
        let verb = args.get(1).map(|verb| verb.to_ascii_uppercase()).unwrap_or_default();
        match (&verb[..], args.get(2..).unwrap_or_default()) {
            (b"LOAD", [.., code]) => self.add(code.to_vec())?,
            (b"DELETE", [name]) => drop(self.0.remove(&name[..])),
            (b"FLUSH", _) => self.0.clear(),
            (b"RESTORE", [payload, policy @ ..]) => {
                let restored = crate::undump_functions(payload).map_err(|error| error.to_string())?;
                if policy.iter().any(|policy| policy.eq_ignore_ascii_case(b"FLUSH")) {
                    self.0.clear();
                }
                restored.into_iter().try_for_each(|code| self.add(code))?;
            }
            _ => return Err("a FUNCTION command is malformed".to_owned()),
        }
        Ok(())
    }

    /// Returns the names of all libraries.
    pub fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.0.keys().map(Vec::as_slice)
    }

    /// Returns the source code of all libraries.
    pub fn sources(&self) -> Vec<&[u8]> {
        self.0.values().map(Vec::as_slice).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_replace_and_remove_libraries_by_name() {
        let mut libraries = Libraries::default();
        let mut apply = |args: &[&[u8]]| {
            libraries.apply(&args.iter().map(|arg| Bytes::copy_from_slice(arg)).collect::<Vec<_>>())?;
            Ok::<_, String>(libraries.sources().join(&b'|').escape_ascii().to_string())
        };
        apply(&[b"FUNCTION", b"LOAD", b"#!lua name=a\n1"]).unwrap();
        assert_eq!(
            apply(&[b"function", b"load", b"REPLACE", b"#!lua name=a\r\n2"]).unwrap(),
            r"#!lua name=a\r\n2"
        );
        let payload = crate::dump_functions(&[b"#!lua name=b"]);
        assert_eq!(apply(&[b"FUNCTION", b"RESTORE", &payload, b"FLUSH"]).unwrap(), "#!lua name=b");
        assert_eq!(apply(&[b"FUNCTION", b"DELETE", b"b"]).unwrap(), "");
        assert!(apply(&[b"FUNCTION", b"LOAD", b"return 1"]).is_err() && apply(&[b"FUNCTION"]).is_err());
    }
}
