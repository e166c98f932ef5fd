//! Reads the directives of files, standard input and flags into one list, and follows `include`.

use crate::arguments::Arguments;
use crate::directive::{Directive, Error, Origin};
use crate::wildcard;
use bytes::Bytes;
use std::{
    borrow::Cow,
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

/// The largest configuration that is read. Redis's own file with all its comments has about 110 KiB.
const MAX_FILE_BYTES: u64 = 16 << 20;

/// The maximum depth of nested includes.
const MAX_DEPTH: usize = 32;

/// Reads all of a configuration, such as standard input.
///
/// # Errors
/// Fails if the source cannot be read or is too large to be a configuration.
pub fn read_text(source: impl Read) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    source.take(MAX_FILE_BYTES + 1).read_to_end(&mut text)?;
    if text.len() as u64 > MAX_FILE_BYTES {
        return Err(io::Error::other(format!("it is larger than {} MiB", MAX_FILE_BYTES >> 20)));
    }
    Ok(text)
}

/// Returns the directives of the file, of `stdin` and of the flags, with those of included files in place of `include`.
pub(crate) fn read(arguments: &Arguments, stdin: &[u8]) -> Result<Vec<Directive>, Error> {
    let mut reader = Reader::default();
    if let Some(path) = &arguments.file {
        reader.file(path, &Origin::CommandLine)?;
    }
    reader.text(stdin, |line| Origin::Stdin { line })?;
    for flag in &arguments.flags {
        reader.directive(flag.clone())?;
    }
    Ok(reader.directives)
}

/// Splits a line into words by Redis's quoting rules.
pub(crate) fn split_line(line: &[u8], origin: &Origin) -> Result<Vec<Vec<u8>>, Error> {
    let words = predis_resp::split_inline(&Bytes::copy_from_slice(line)).map_err(|_| Error {
        origin: origin.clone(),
        message: "unbalanced quotes: a quote must be closed, and a space must follow the closing quote"
            .to_owned(),
    })?;
    Ok(words.into_iter().map(Vec::from).collect())
}

#[derive(Default)]
struct Reader {
    directives: Vec<Directive>,
    /// The files that are being read, outermost first, with symbolic links resolved.
    open: Vec<PathBuf>,
    /// The directory that relative includes start from. Redis changes its working directory as soon as it reads `dir`.
    dir: PathBuf,
}

impl Reader {
    /// Reads the file that was named at `named_at`.
    fn file(&mut self, path: &Path, named_at: &Origin) -> Result<(), Error> {
        let error = |reason: &dyn std::fmt::Display| Error {
            origin: named_at.clone(),
            message: format!("cannot read {}: {reason}", path.display()),
        };
        // A pipe, as in `redis-server <(...)`, has no canonical path.
        let identity = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        if self.open.contains(&identity) {
            return Err(error(&"it includes itself"));
        }
        if self.open.len() == MAX_DEPTH {
            return Err(error(&format_args!("includes are nested more than {MAX_DEPTH} deep")));
        }
        let text = File::open(path).and_then(read_text).map_err(|reason| error(&reason))?;
        self.open.push(identity);
        self.text(&text, |line| Origin::File { path: path.to_owned(), line })?;
        self.open.pop();
        Ok(())
    }

    fn text(&mut self, text: &[u8], origin: impl Fn(usize) -> Origin) -> Result<(), Error> {
        let text = decode(text);
        // A file without any line feed may still end its lines with carriage returns.
        let line_end = if text.contains(&b'\n') { b'\n' } else { b'\r' };
        for (index, line) in text.split(|byte| *byte == line_end).enumerate() {
            // Concatenated files have a byte order mark in the middle.
            let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line).trim_ascii();
            if line.starts_with(b"#") {
                continue;
            }
            let origin = origin(index + 1);
            if line.contains(&0) {
                return Err(Error {
                    origin,
                    message: "contains a NUL byte, so this is not a text file".to_owned(),
                });
            }
            let mut words = split_line(line, &origin)?;
            if !words.is_empty() {
                let name = words.remove(0);
                self.directive(Directive::new(&name, words, origin))?;
            }
        }
        Ok(())
    }

    fn directive(&mut self, directive: Directive) -> Result<(), Error> {
        match directive.name.as_str() {
            "include" => return self.include(&directive),
            "dir" => self.dir.extend(directive.path()?),
            _ => {}
        }
        self.directives.push(directive);
        Ok(())
    }

    /// Reads one file, or every file that a pattern matches in alphabetical order. A pattern may match nothing.
    fn include(&mut self, directive: &Directive) -> Result<(), Error> {
        let pattern = directive.path()?.ok_or_else(|| directive.error("must name a file"))?;
        let paths = wildcard::expand(&self.dir, &pattern)
            .map_err(|error| directive.error(format_args!("cannot list {}: {error}", pattern.display())))?;
        paths.iter().try_for_each(|path| self.file(path, &directive.origin))
    }
}

/// Converts UTF-16 with a byte order mark, which Windows PowerShell writes, to UTF-8. Other text is left as it is.
fn decode(text: &[u8]) -> Cow<'_, [u8]> {
    let unit = match text {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return Cow::Borrowed(text),
    };
    let units: Vec<u16> = text.as_chunks::<2>().0.iter().map(|pair| unit(*pair)).collect();
    Cow::Owned(String::from_utf16_lossy(&units).into_bytes())
}
