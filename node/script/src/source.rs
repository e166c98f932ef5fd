//! Scripts and libraries as users load them, and what their first line says.

use bytes::Bytes;
use std::sync::Arc;

/// The name of a script, in lower-case hexadecimal digits.
pub fn sha1(text: &[u8]) -> String {
    data_encoding::HEXLOWER
        .encode(ring::digest::digest(&ring::digest::SHA1_FOR_LEGACY_USE_ONLY, text).as_ref())
}

/// What a script or a function says of itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags(u8);

impl Flags {
    const NAMES: [&str; 5] = ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];

    pub(crate) fn with(self, name: &str) -> Option<Flags> {
        Flags::NAMES
            .iter()
            .position(|known| known.eq_ignore_ascii_case(name))
            .map(|bit| Flags(self.0 | 1 << bit))
    }

    /// Their names.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        (0..).zip(Flags::NAMES).filter(move |(bit, _)| self.0 >> bit & 1 == 1).map(|(_, name)| name)
    }

    /// Whether it may write.
    pub fn writes(self) -> bool {
        self.0 & 1 == 0
    }

    /// Whether it may begin when there is no room.
    pub fn allows_oom(self) -> bool {
        self.0 & 2 != 0
    }
}

/// The text of a script or of a library.
#[derive(Debug)]
pub struct Script {
    /// By [`sha1`].
    pub sha: String,
    /// As it was given.
    pub text: Bytes,
    /// Those of a script that begins with `#!`.
    pub flags: Option<Flags>,
}

/// The first line behind `#!`, if there is one; the rest, whose lines keep their numbers.
pub(crate) fn shebang(text: &[u8]) -> (Option<String>, &[u8]) {
    let Some(line) = text.strip_prefix(b"#!") else { return (None, text) };
    let (line, rest) = line.split_at(memchr::memchr(b'\n', line).unwrap_or(line.len()));
    (Some(String::from_utf8_lossy(line).into_owned()), rest)
}

impl Script {
    /// A script for EVAL; whether it compiles shows when it is run.
    ///
    /// # Errors
    /// Redis's line, if its first line is wrong.
    pub fn new(text: &[u8]) -> Result<Script, String> {
        let flags = shebang(text).0.map(|line| {
            let mut words = line.split_whitespace();
            let engine = words.next().unwrap_or_default();
            if engine != "lua" {
                return Err(format!("ERR Unexpected engine in script shebang: #!{engine}"));
            }
            words.try_fold(Flags::default(), |flags, option| {
                let names = option
                    .strip_prefix("flags=")
                    .ok_or_else(|| format!("ERR Unknown lua shebang option: {option}"))?;
                names.split_terminator(',').try_fold(flags, |flags, name| {
                    flags.with(name).ok_or_else(|| format!("ERR Unexpected flag in script shebang: {name}"))
                })
            })
        });
        Ok(Script { flags: flags.transpose()?, ..Script::plain(text) })
    }

    pub(crate) fn plain(text: &[u8]) -> Script {
        Script { sha: sha1(text), text: Bytes::copy_from_slice(text), flags: None }
    }
}

/// A function as its library registered it.
#[derive(Clone, Debug, PartialEq)]
pub struct Function {
    /// What FCALL calls it, in whatever case.
    pub name: String,
    /// What it says that it does.
    pub description: Option<String>,
    /// What it says that it needs.
    pub flags: Flags,
}

/// Functions that are loaded together.
#[derive(Debug)]
pub struct Library {
    /// By its first line.
    pub name: String,
    /// Its text.
    pub script: Arc<Script>,
    /// One at least.
    pub functions: Vec<Function>,
}

/// The name that a library's first line gives it.
pub(crate) fn library_name(text: &[u8]) -> Result<String, String> {
    let line = shebang(text).0.ok_or("ERR Missing library metadata")?;
    let (engine, options) = line.split_once(char::is_whitespace).unwrap_or((&line, ""));
    let mut name = None;
    for option in options.split_whitespace() {
        let given = option.split_once('=').filter(|(key, _)| key.eq_ignore_ascii_case("name"));
        let (_, given) = given.ok_or_else(|| format!("ERR Invalid metadata value given: {option}"))?;
        if name.replace(given.trim_matches(['"', '\''])).is_some() {
            return Err("ERR Invalid metadata value, name argument was given multiple times".into());
        }
    }
    let name = name.ok_or("ERR Library name was not given")?;
    ensure_name(name).map_err(|rule| format!("ERR {rule}"))?;
    if engine.eq_ignore_ascii_case("lua") {
        Ok(name.to_owned())
    } else {
        Err(format!("ERR Engine '{engine}' not found"))
    }
}

pub(crate) fn ensure_name(name: &str) -> Result<(), &'static str> {
    let is_name = !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    is_name.then_some(()).ok_or("Library names can only contain letters, numbers, or underscores(_) and must be at least one character long")
}
