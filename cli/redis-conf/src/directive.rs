//! One directive with the place where it was written, and the error that names that place.

use std::{fmt, path::PathBuf};

/// Where a directive was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A line of a file, counted from 1.
    File {
        /// The file, as it was named.
        path: PathBuf,
        /// The line number.
        line: usize,
    },
    /// A line of standard input, counted from 1.
    Stdin {
        /// The line number.
        line: usize,
    },
    /// A flag.
    CommandLine,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::File { path, line } => write!(f, "{}, line {line}", path.display()),
            Origin::Stdin { line } => write!(f, "standard input, line {line}"),
            Origin::CommandLine => f.write_str("command line"),
        }
    }
}

/// An invalid configuration. The message never contains a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{origin}: {message}")]
pub struct Error {
    /// Where the mistake is.
    pub origin: Origin,
    /// What is wrong.
    pub message: String,
}

/// A line of a file, or a flag with its values. It has no `Debug`, because an argument may be a password.
#[derive(Clone, PartialEq, Eq)]
pub struct Directive {
    /// The name in lower case.
    pub name: String,
    /// The arguments, with quotes and escapes resolved.
    pub args: Vec<Vec<u8>>,
    /// Where it was written.
    pub origin: Origin,
}

impl Directive {
    pub(crate) fn new(name: &[u8], args: Vec<Vec<u8>>, origin: Origin) -> Directive {
        Directive { name: String::from_utf8_lossy(name).to_ascii_lowercase(), args, origin }
    }

    /// Returns an error about this directive.
    pub fn error(&self, reason: impl fmt::Display) -> Error {
        let name: String = self.name.chars().take(60).flat_map(char::escape_default).collect();
        let dashes = if self.origin == Origin::CommandLine { "--" } else { "" };
        Error { origin: self.origin.clone(), message: format!("{dashes}{name}: {reason}") }
    }

    /// Returns the only argument.
    pub(crate) fn bytes(&self) -> Result<&[u8], Error> {
        match &self.args[..] {
            [value] => Ok(value),
            args => Err(self.error(format_args!("takes one argument, got {}{}", args.len(), self.hint()))),
        }
    }

    /// Returns the only argument as text.
    ///
    /// # Errors
    /// Fails unless there is exactly one argument and it is UTF-8.
    pub fn text(&self) -> Result<&str, Error> {
        std::str::from_utf8(self.bytes()?).map_err(|_| self.error("must be UTF-8"))
    }

    /// Returns the words of all arguments, so that `--save "60 1"` equals `--save 60 1`. An empty argument has none.
    ///
    /// # Errors
    /// Fails if there is no argument, or if one is not UTF-8 or begins a comment.
    pub fn words(&self) -> Result<Vec<&str>, Error> {
        if self.args.is_empty() {
            return Err(self.error("takes at least one argument"));
        }
        if self.args.iter().any(|arg| arg.starts_with(b"#") || arg == b"=") {
            return Err(self.error(format_args!("has an invalid argument{}", self.hint())));
        }
        let mut words = Vec::new();
        for arg in &self.args {
            let text = std::str::from_utf8(arg).map_err(|_| self.error("must be UTF-8"))?;
            words.extend(text.split_ascii_whitespace());
        }
        Ok(words)
    }

    /// Parses `yes` or `no`.
    pub(crate) fn switch(&self) -> Result<bool, Error> {
        self.choice(&[("yes", true), ("no", false)])
    }

    /// Parses one of several keywords, in any case.
    pub(crate) fn choice<T: Copy>(&self, choices: &[(&str, T)]) -> Result<T, Error> {
        let text = self.text()?;
        let found = choices.iter().find(|(keyword, _)| keyword.eq_ignore_ascii_case(text));
        found.map(|(_, value)| *value).ok_or_else(|| {
            let keywords: Vec<&str> = choices.iter().map(|(keyword, _)| *keyword).collect();
            self.error(format_args!("must be one of {}, got {text:?}", keywords.join(", ")))
        })
    }

    /// Parses a path. The empty string means that there is none.
    pub(crate) fn path(&self) -> Result<Option<PathBuf>, Error> {
        use std::os::unix::ffi::OsStrExt;
        let bytes = self.bytes()?;
        Ok((!bytes.is_empty()).then(|| std::ffi::OsStr::from_bytes(bytes).into()))
    }

    /// Explains the usual causes of surplus arguments.
    fn hint(&self) -> &'static str {
        match &self.args[..] {
            [] => "",
            [first, ..] if first == b"=" => "; write the value after the name, without =",
            args if args.iter().any(|arg| arg.starts_with(b"#")) => "; a comment needs a line of its own",
            _ => "; put a value with spaces in quotes",
        }
    }
}
