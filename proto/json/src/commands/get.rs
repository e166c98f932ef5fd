//! JSON.GET, and the part of JSON.MGET for one key.

use super::{Document, Target, is_keyword};
use crate::path::{Path, Selector};
use crate::render::{Format, Renderer};
use crate::value::{array_of, object_of};
use crate::{Error, string};
use predis_resp::{Reply, is_legacy_json_path};
use std::collections::BTreeSet;

/// Parses the value of the option FORMAT. `text_name` is the command's name for JSON text.
pub(super) fn parse_format(name: &[u8], text_name: &str) -> Result<Format, Error> {
    let formats = [(text_name, Format::Text), ("EXPAND1", Format::Scalars), ("EXPAND", Format::Nested)];
    let known = formats.into_iter().find(|(known, _)| is_keyword(name, known));
    known.map(|(_, format)| format).ok_or(Error::Other("wrong reply format"))
}

/// `JSON.GET key [INDENT indent] [NEWLINE newline] [SPACE space] [FORMAT format] [path ...]`
pub(super) fn get(document: Target<'_>, args: &[&[u8]]) -> Result<Reply, Error> {
    let mut renderer = Renderer::default();
    let mut paths = Vec::new();
    let mut args = args.iter().copied();
    while let Some(arg) = args.next() {
        let mut value = || args.next().ok_or(Error::Arity);
        match arg {
            _ if is_keyword(arg, "INDENT") => renderer.layout.indent = value()?,
            _ if is_keyword(arg, "NEWLINE") => renderer.layout.newline = value()?,
            _ if is_keyword(arg, "SPACE") => renderer.layout.space = value()?,
            _ if is_keyword(arg, "FORMAT") => renderer.format = parse_format(value()?, "STRING")?,
            _ if is_keyword(arg, "NOESCAPE") => {}
            path => paths.push(path),
        }
    }
    let Some(document) = document else { return Ok(Reply::Null) };
    let paths: &[&[u8]] = if paths.is_empty() { &[b"."] } else { &paths };
    let mut getter = Getter { selector: Selector::new(document.text()?), renderer };
    if getter.renderer.format != Format::Text {
        return paths.iter().map(|path| getter.expanded(path)).collect::<Result<_, _>>().map(Reply::Array);
    }
    let is_legacy = paths.iter().all(|path| is_legacy_json_path(path));
    let text = if let [path] = paths {
        getter.text(path, is_legacy)?
    } else {
        let mut seen = BTreeSet::new();
        let distinct = paths.iter().filter(|path| seen.insert(**path));
        let members = distinct.map(|path| Ok((string::quote(path), getter.text(path, is_legacy)?)));
        object_of(members.collect::<Result<Vec<_>, Error>>()?)
    };
    getter.renderer.text(text)
}

/// Returns the JSON text for one path, as JSON.MGET does for each of its keys, or `None` if a legacy path matches nothing.
///
/// # Errors
/// The path is invalid, or exceeds a limit.
pub fn get_path(document: &dyn Document, path: &[u8]) -> Result<Option<Vec<u8>>, Error> {
    let mut getter = Getter { selector: Selector::new(document.text()?), renderer: Renderer::default() };
    match getter.text(path, is_legacy_json_path(path)) {
        Err(Error::NoPath) => Ok(None),
        result => result.map(Some),
    }
}

struct Getter<'a> {
    selector: Selector<'a>,
    renderer: Renderer<'a>,
}

impl Getter<'_> {
    /// Returns the text of an array of all matches or, if `is_legacy`, that of the first one.
    fn text(&mut self, path: &[u8], is_legacy: bool) -> Result<Vec<u8>, Error> {
        let matches = self.selector.select(&Path::parse(path)?.steps)?;
        if is_legacy {
            let first = matches.first().ok_or(Error::NoPath)?;
            return self.renderer.reserve(first.text.len()).map(|()| first.text.to_vec());
        }
        self.renderer.reserve(matches.iter().map(|value| value.text.len() + 1).sum())?;
        Ok(array_of(matches.iter().map(|value| value.text)))
    }

    fn expanded(&mut self, path: &[u8]) -> Result<Reply, Error> {
        let matches = self.selector.select(&Path::parse(path)?.steps)?;
        matches
            .into_iter()
            .map(|value| self.renderer.value(value))
            .collect::<Result<_, _>>()
            .map(Reply::Array)
    }
}
