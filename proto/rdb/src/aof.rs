//! Reads Redis's append-only files: the manifest of a directory, and the commands in a file.
//!
//! A file is optional RDB data followed by commands in RESP. Lines that begin with `#` are annotations.

use crate::{
    error::{Error, ensure, shown},
    format::Dialect,
    input::Input,
};
use bytes::Bytes;
use predis_resp::{parse_integer, split_inline};
use std::io::{BufRead, Read};

/// The suffix of a manifest's file name.
pub const MANIFEST_SUFFIX: &str = ".manifest";

/// The longest line that is accepted before an argument, or as an annotation.
const MAX_LINE_BYTES: u64 = 1024;

/// The largest argument. The payload of RESTORE may be longer than any string.
const MAX_ARGUMENT_BYTES: i64 = 16 << 30;

/// Returns the names of the files that a manifest lists, in the order in which they are loaded.
///
/// # Errors
/// Fails if the manifest is malformed, lists no file, or names one outside its directory.
pub fn parse_manifest(text: &[u8]) -> Result<Vec<String>, Error> {
    let mut base = None;
    let mut increments = Vec::new();
    let mut last_sequence = 0;
    let lines = text.split(|byte| matches!(byte, b'\n' | b'\r')).map(<[u8]>::trim_ascii);
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with(b"#")) {
        let invalid = |rule| Error::invalid("the manifest's line", shown(line), rule);
        let words =
            split_inline(&Bytes::copy_from_slice(line)).map_err(|_| invalid("must have balanced quotes"))?;
        let value_of = |name: &str| {
            let pair =
                words.as_chunks::<2>().0.iter().find(|pair| pair[0].eq_ignore_ascii_case(name.as_bytes()));
            pair.map(|pair| &pair[1][..]).ok_or_else(|| invalid("must have a file, a seq and a type"))
        };
        let name = str::from_utf8(value_of("file")?)
            .ok()
            .filter(|name| !matches!(*name, "" | "." | "..") && !name.contains(['/', '\\', '\0']))
            .ok_or_else(|| invalid("must name a file in the same directory"))?;
        let sequence =
            parse_integer(value_of("seq")?).ok_or_else(|| invalid("must have a number as its seq"))?;
        match value_of("type")? {
            b"b" if base.is_some() => return Err(invalid("must not name a second base file")),
            b"b" => base = Some(name.to_owned()),
            b"i" if sequence <= last_sequence => {
                return Err(invalid("must have a higher seq than the previous file"));
            }
            b"i" => {
                last_sequence = sequence;
                increments.push(name.to_owned());
            }
            // A rewrite has replaced this file.
            b"h" => {}
            _ => return Err(invalid("must have the type b, i or h")),
        }
    }
    let files: Vec<String> = base.into_iter().chain(increments).collect();
    ensure(!files.is_empty(), "the manifest's number of files", 0, "must be at least 1")?;
    Ok(files)
}

/// Returns true if a file that begins with these bytes has RDB data.
pub fn has_rdb_signature(start: &[u8]) -> bool {
    start.starts_with(b"REDIS") || start.starts_with(b"VALKEY")
}

/// Returns true if these bytes begin with a command or with an annotation.
pub fn has_commands(start: &[u8]) -> bool {
    matches!(start, [b'*', b'1'..=b'9', ..]) || start.starts_with(b"#TS:")
}

/// The commands in a file. None follows an error. A command that the end of the file cuts off is [`Error::Truncated`].
pub struct Commands<R> {
    input: Input<R>,
    position: u64,
    has_ended: bool,
}

impl<R: BufRead> Commands<R> {
    /// Reads commands from `source`, which stands at the byte `position` of its file.
    pub fn new(source: R, position: u64) -> Commands<R> {
        Commands { input: Input::new(source, Dialect::Redis), position, has_ended: false }
    }

    /// Returns the offset in the file at which the last complete command ends.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Reads a line, including its end.
    fn line(&mut self) -> Result<Vec<u8>, Error> {
        let mut line = Vec::new();
        let size_bytes = (&mut self.input.source).take(MAX_LINE_BYTES).read_until(b'\n', &mut line)?;
        match line.last() {
            Some(b'\n') => Ok(line),
            _ if (size_bytes as u64) < MAX_LINE_BYTES => Err(Error::Truncated),
            _ => Err(Error::invalid("the line", shown(&line), "must be part of a command")),
        }
    }

    /// Reads a line such as `*3` or `$5`. Returns its number and its size in bytes.
    fn length(&mut self, prefix: u8, min: i64, max: i64) -> Result<(usize, usize), Error> {
        let line = self.line()?;
        let number = line.strip_prefix(&[prefix]).and_then(|rest| parse_integer(rest.strip_suffix(b"\r\n")?));
        let number =
            number.filter(|number| (min..=max).contains(number)).and_then(|number| number.try_into().ok());
        let number =
            number.ok_or_else(|| Error::invalid("the line", shown(&line), "must be part of a command"))?;
        Ok((number, line.len()))
    }

    fn command(&mut self) -> Result<Option<Vec<Bytes>>, Error> {
        loop {
            match self.input.source.fill_buf()?.first() {
                None => return Ok(None),
                Some(b'#') => self.position += self.line()?.len() as u64,
                Some(b'*') => break,
                Some(other) => return Err(Error::invalid("byte", *other, "must be the start of a command")),
            }
        }
        let (count, mut size_bytes) = self.length(b'*', 1, i32::MAX.into())?;
        let mut args = Vec::new();
        for _ in 0..count {
            let (length, line_bytes) = self.length(b'$', 0, MAX_ARGUMENT_BYTES)?;
            args.push(self.input.bytes(length)?.into());
            let end: [u8; 2] = self.input.array()?;
            if end != *b"\r\n" {
                return Err(Error::invalid("the end of an argument", shown(&end), "must be a line break"));
            }
            size_bytes += line_bytes + length + end.len();
        }
        self.position += size_bytes as u64;
        Ok(Some(args))
    }
}

impl<R: BufRead> Iterator for Commands<R> {
    type Item = Result<Vec<Bytes>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_ended {
            return None;
        }
        let command = self.command().transpose();
        self.has_ended = !matches!(command, Some(Ok(_)));
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &[u8] =
        b"#TS:1700000000\r\n*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2\r\n\r\n\r\n";

    #[test]
    fn a_manifest_lists_the_base_first_and_no_history() {
        let text = "# a comment\r\nfile a.2.incr.aof seq 2 type i startoffset 0 endoffset 9\r\n\
                    file old.rdb seq 1 type h\rfile \"a b.2.base.rdb\" seq 2 type b\n\nfile a.3.incr.aof seq 3 type i";
        assert_eq!(
            parse_manifest(text.as_bytes()).unwrap(),
            ["a b.2.base.rdb", "a.2.incr.aof", "a.3.incr.aof"]
        );
    }

    #[test]
    fn a_malformed_manifest_is_rejected_with_its_cause() {
        for (text, cause) in [
            ("", "at least 1"),
            ("file ../etc/passwd seq 1 type b", "same directory"),
            ("file .. seq 1 type b", "same directory"),
            ("file a seq 1", "a seq and a type"),
            ("file \"a seq 1 type b", "quotes"),
            ("file a seq 1 type x", "b, i or h"),
            ("file a seq 1 type b\nfile b seq 2 type b", "second base"),
            ("file a seq 2 type i\nfile b seq 2 type i", "higher seq"),
        ] {
            let error = parse_manifest(text.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }

    #[test]
    fn a_file_that_is_cut_anywhere_gives_its_complete_commands() {
        let ends = [0, 16, 39, FILE.len()];
        for length in 0..=FILE.len() {
            let mut commands = Commands::new(&FILE[..length], 0);
            let (read, errors): (Vec<_>, Vec<_>) = commands.by_ref().partition(Result::is_ok);
            let complete = ends.iter().rposition(|end| *end <= length).unwrap();
            assert_eq!(
                (read.len(), commands.position()),
                (complete.saturating_sub(1), ends[complete] as u64)
            );
            assert_eq!(errors, Vec::from_iter((!ends.contains(&length)).then_some(Err(Error::Truncated))));
        }
        assert_eq!(Commands::new(FILE, 0).last().unwrap().unwrap(), ["SET", "k", "\r\n"]);
    }

    #[test]
    fn damage_is_not_mistaken_for_a_torn_end() {
        for file in ["PING\r\n", "*0\r\n", "*1\r\n$-1\r\n", "*1\r\n:1\r\n", "*1\r\n$1\r\nab\r\n", "\0\0\0\0"]
        {
            let error = Commands::new(file.as_bytes(), 0).next().unwrap().unwrap_err();
            assert!(matches!(error, Error::Invalid { .. }), "{file:?}: {error}");
        }
    }
}
