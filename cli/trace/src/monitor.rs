//! Reads the output of Redis's MONITOR, as `redis-cli monitor` saves it or as it arrives on the connection.
//!
//! ```text
//! 1798800000.123456 [0 10.0.0.7:50312] "SET" "page:7" "\x80\x04..." "EX" "3600"
//! 1798800000.123470 [0 lua] "del" "lock:7"
//! ```
//! A line may be gigabytes long, so it is read as a stream, and only the beginning of each argument is kept.

use std::io::{self, ErrorKind, Read};
use std::ops::Range;

use bytes::Bytes;
use predis_policy::ClientId;

use super::commands::{Access, Action, Commands, Outcome};
use super::error::{BadLine, Fault};
use super::{BATCH, Request, key_hash, numbers};

/// The number of bytes that are read at a time.
const READ_BYTES: usize = 64 << 10;

/// The maximum length of what precedes a line's command.
const MAX_HEAD_BYTES: usize = 512;

/// The number of bytes that are kept of an argument. No usual key is longer.
const KEPT_BYTES: usize = 16 << 10;

/// The format is recognized by one of this many first lines, so that an error above them is reported as such.
const DETECTION_LINES: usize = 4;

/// A command may be this much older than an earlier one, because a server's clock can be corrected.
const MAX_STEP_BACK_US: u64 = 10_000_000;

/// The beginnings of the replies with which a server rejects MONITOR.
const REJECTIONS: [&[u8]; 3] = [b"NOAUTH ", b"NOPERM ", b"ERR unknown command"];

/// What ends the part of a line before its command.
const HEAD_END: &[u8] = b"] \"";

const HEAD_RULE: &str =
    "must look like MONITOR's output: 1798800000.123456 [0 127.0.0.1:50312] \"GET\" \"key\"";

/// What precedes a line's command.
struct Head<'a> {
    at_us: u64,
    database: &'a [u8],
    /// The client's address, or `lua`.
    client: &'a [u8],
}

impl Head<'_> {
    /// Parses the beginning of a line, up to and including [`HEAD_END`].
    fn parse(text: &[u8]) -> Option<Head<'_>> {
        let mut fields = without_marks(text.strip_suffix(HEAD_END)?).splitn(3, |byte| *byte == b' ');
        let at_us = numbers::decimal(fields.next()?, 6, false)?;
        let database = fields.next()?.strip_prefix(b"[")?;
        let is_number = !database.is_empty() && database.iter().all(u8::is_ascii_digit);
        is_number.then_some(Head { at_us, database, client: fields.next()? })
    }
}

/// Removes what may precede a line: the byte order mark of a file that was appended, and the type of a RESP reply.
fn without_marks(line: &[u8]) -> &[u8] {
    let line = line.strip_prefix(b"\xef\xbb\xbf").unwrap_or(line).trim_ascii_start();
    line.strip_prefix(b"+").unwrap_or(line)
}

/// Returns true for a blank line, and for the reply to MONITOR itself.
fn has_no_command(line: &[u8]) -> bool {
    matches!(without_marks(line).trim_ascii_end(), b"" | b"OK")
}

fn is_rejection(line: &[u8]) -> bool {
    REJECTIONS.iter().any(|rejection| line.starts_with(rejection))
}

/// Returns true if a text with this beginning is MONITOR's output.
pub(super) fn is_likely(beginning: &[u8]) -> bool {
    let lines = beginning.split(|byte| matches!(byte, b'\n' | b'\r')).filter(|line| !has_no_command(line));
    let is_typical = |line: &[u8]| {
        let end = memchr::memmem::find(line, HEAD_END);
        end.is_some_and(|end| Head::parse(&line[..end + HEAD_END.len()]).is_some()) || is_rejection(line)
    };
    let mut lines = lines.take(DETECTION_LINES).peekable();
    if lines.peek().is_none() { !beginning.trim_ascii().is_empty() } else { lines.any(is_typical) }
}

/// One argument of a command.
struct Argument {
    /// The position of its beginning in [`Monitor::kept`].
    kept: Range<usize>,
    size_bytes: u64,
}

/// A stream of MONITOR's lines.
pub(super) struct Monitor {
    reader: Box<dyn Read + Send>,
    buffer: Box<[u8]>,
    /// The part of the buffer that has not been parsed.
    unread: Range<usize>,
    /// The number of the line that is being read, from 1.
    line: u64,
    is_after_carriage_return: bool,
    head: Vec<u8>,
    kept: Vec<u8>,
    arguments: Vec<Argument>,
    /// The client of the last command that no script has called.
    client: Option<ClientId>,
    /// Whether any command has used a key.
    pub(super) has_accesses: bool,
}

impl Monitor {
    pub(super) fn new(reader: Box<dyn Read + Send>) -> Monitor {
        Monitor {
            reader,
            buffer: vec![0; READ_BYTES].into(),
            unread: 0..0,
            line: 0,
            is_after_carriage_return: false,
            head: Vec::new(),
            kept: Vec::new(),
            arguments: Vec::new(),
            client: None,
            has_accesses: false,
        }
    }

    /// Adds requests until the batch is full or the text has ended.
    pub(super) fn fill(&mut self, batch: &mut Vec<Request>, commands: &mut Commands) -> Result<(), Fault> {
        while batch.len() < BATCH {
            if let Some(request) = commands.take(false) {
                batch.push(request);
            } else if self.read_head()? && self.read_arguments()? {
                self.add_command(commands)?;
            } else {
                break;
            }
        }
        Ok(())
    }

    /// Returns the bytes that have not been parsed. They are empty only at the end of the text.
    fn peek(&mut self) -> io::Result<&[u8]> {
        while self.unread.is_empty() {
            match self.reader.read(&mut self.buffer) {
                Ok(0) => break,
                Ok(count) => self.unread = 0..count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // The compressor was interrupted with the recording.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => break,
                Err(error) => return Err(error),
            }
        }
        Ok(&self.buffer[self.unread.clone()])
    }

    /// Returns the next byte. Every kind of line ending is one line feed.
    #[inline]
    fn next(&mut self) -> io::Result<Option<u8>> {
        loop {
            let Some(&byte) = self.peek()?.first() else { return Ok(None) };
            self.unread.start += 1;
            match (std::mem::replace(&mut self.is_after_carriage_return, byte == b'\r'), byte) {
                (true, b'\n') => {}
                (_, b'\r') => return Ok(Some(b'\n')),
                _ => return Ok(Some(byte)),
            }
        }
    }

    /// Returns the error of the current line. It quotes nothing that the line's command holds.
    fn bad_line(&self, rule: &'static str) -> Fault {
        Fault::BadLine(self.line, BadLine::new("line", &self.head, rule))
    }

    /// Reads up to the next command's first quote. Returns false at the end of the text.
    fn read_head(&mut self) -> Result<bool, Fault> {
        self.head.clear();
        self.line += 1;
        while !self.head.ends_with(HEAD_END) {
            match self.next()? {
                // A recording that was interrupted ends in the middle of a line.
                None if without_marks(&self.head).first().is_some_and(u8::is_ascii_digit) => {
                    return Ok(false);
                }
                None if has_no_command(&self.head) => return Ok(false),
                Some(b'\n') if has_no_command(&self.head) => {
                    self.head.clear();
                    self.line += 1;
                }
                Some(byte) if byte != b'\n' && self.head.len() < MAX_HEAD_BYTES => self.head.push(byte),
                _ if is_rejection(&self.head) => {
                    return Err(self.bad_line("shows that the server has rejected MONITOR: record again"));
                }
                _ => return Err(self.bad_line(HEAD_RULE)),
            }
        }
        Ok(true)
    }

    /// Reads the rest of the line. Returns false if the text ends within an argument.
    fn read_arguments(&mut self) -> Result<bool, Fault> {
        self.kept.clear();
        self.arguments.clear();
        while self.read_argument()? {
            let mut after = self.next()?;
            let has_space = after == Some(b' ');
            while after == Some(b' ') {
                after = self.next()?;
            }
            match after {
                None | Some(b'\n') => return Ok(true),
                Some(b'"') if has_space => {}
                Some(_) => return Err(self.bad_line("must have only quoted arguments, separated by spaces")),
            }
        }
        Ok(false)
    }

    /// Reads an argument after its opening quote. Returns false if the text ends first.
    fn read_argument(&mut self) -> Result<bool, Fault> {
        let start = self.kept.len();
        let mut size_bytes = 0;
        loop {
            self.peek()?;
            let unread = &self.buffer[self.unread.clone()];
            let is_special = |byte: &u8| matches!(byte, b'"' | b'\\' | b'\n' | b'\r');
            let plain_bytes = unread.iter().position(is_special).unwrap_or(unread.len());
            let free_bytes = KEPT_BYTES - (self.kept.len() - start);
            self.kept.extend_from_slice(&unread[..plain_bytes.min(free_bytes)]);
            self.unread.start += plain_bytes;
            size_bytes += plain_bytes as u64;
            let byte = match self.next()? {
                Some(b'"') => break,
                Some(b'\n') => return Err(self.bad_line("ends within a quoted argument")),
                Some(b'\\') => self.read_escape()?,
                other => other,
            };
            let Some(byte) = byte else { return Ok(false) };
            self.kept.extend((self.kept.len() - start < KEPT_BYTES).then_some(byte));
            size_bytes += 1;
        }
        self.arguments.push(Argument { kept: start..self.kept.len(), size_bytes });
        Ok(true)
    }

    /// Reads an escape sequence after its backslash. Returns `None` if the text ends first.
    fn read_escape(&mut self) -> Result<Option<u8>, Fault> {
        let Some(letter) = self.next()? else { return Ok(None) };
        let byte = match letter {
            b'"' | b'\\' => Some(letter),
            b'n' => Some(b'\n'),
            b'r' => Some(b'\r'),
            b't' => Some(b'\t'),
            b'a' => Some(0x07),
            b'b' => Some(0x08),
            b'x' => {
                let (Some(high), Some(low)) = (self.next()?, self.next()?) else { return Ok(None) };
                let digit = |byte: u8| char::from(byte).to_digit(16);
                digit(high).zip(digit(low)).map(|(high, low)| (16 * high + low) as u8)
            }
            _ => None,
        };
        byte.map(Some).ok_or_else(|| self.bad_line("has an escape sequence that MONITOR does not write"))
    }

    /// Adds the accesses of the line that has been read.
    fn add_command(&mut self, commands: &mut Commands) -> Result<(), Fault> {
        let Head { at_us, database, client } =
            Head::parse(&self.head).ok_or_else(|| self.bad_line(HEAD_RULE))?;
        if at_us.saturating_add(MAX_STEP_BACK_US) < commands.now_us() {
            return Err(self.bad_line("goes back in time: give the recordings of one server, oldest first"));
        }
        // A script's commands follow the one that runs it.
        if client != b"lua" || self.client.is_none() {
            self.client = Some(ClientId::new(key_hash(client)));
        }
        let args: Vec<&[u8]> =
            self.arguments.iter().map(|argument| &self.kept[argument.kept.clone()]).collect();
        // The commands of a module are unknown. One with too few arguments was cut off by the end of the recording.
        let Some(spec) = predis_resp::lookup(&args).ok().filter(|spec| spec.check_arity(args.len()).is_ok())
        else {
            return Ok(());
        };
        let mut positions = spec.keys_of(&args).peekable();
        while let Some(position) = positions.next() {
            let next_key = positions.peek().copied();
            let sizes = self.arguments[position + 1..next_key.unwrap_or(args.len()).max(position + 1)].iter();
            let size_bytes = sizes.map(|argument| argument.size_bytes).sum();
            let key = Bytes::from([database, b":", args[position]].concat());
            for action in Action::of(spec, &args, position, Outcome::Unknown, size_bytes, at_us / 1_000) {
                let has_more = next_key.is_some();
                commands.add(Access { at_us, client: self.client, key: key.clone(), action, has_more });
                self.has_accesses = true;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
