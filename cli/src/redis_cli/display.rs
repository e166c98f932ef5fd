//! The two formats in which `redis-cli` prints a reply.

use predis_resp::{Reply, double_text};

/// Returns a reply for a script: each value on a line of its own, as it is.
pub(super) fn raw(reply: &Reply) -> Vec<u8> {
    let mut text = raw_value(reply);
    // INFO ends with its own line break.
    if !text.ends_with(b"\r\n") {
        text.push(b'\n');
    }
    text
}

fn raw_value(reply: &Reply) -> Vec<u8> {
    match reply {
        Reply::Simple(text) | Reply::BigNumber(text) => text.as_bytes().to_vec(),
        Reply::Error(text) => format!("{text}\n").into_bytes(),
        Reply::Integer(number) => number.to_string().into_bytes(),
        Reply::Double(number) => double_text(*number).as_bytes().to_vec(),
        Reply::Boolean(value) => format!("({value})").into_bytes(),
        Reply::Bulk(text) | Reply::Verbatim { text, .. } => text.to_vec(),
        Reply::Null | Reply::NullArray => Vec::new(),
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => {
            items.iter().map(raw_value).collect::<Vec<_>>().join(&b'\n')
        }
        Reply::Map(pairs) => {
            let lines: Vec<_> =
                pairs.iter().map(|(key, value)| [raw_value(key), raw_value(value)].join(&b' ')).collect();
            lines.join(&b'\n')
        }
    }
}

/// Returns a reply for a person: with types, quotes and numbered elements.
pub(super) fn annotated(reply: &Reply) -> Vec<u8> {
    (annotated_lines(reply).join("\n") + "\n").into_bytes()
}

fn annotated_lines(reply: &Reply) -> Vec<String> {
    let line = match reply {
        Reply::Simple(text) => text.to_string(),
        Reply::Error(text) => format!("(error) {text}"),
        Reply::Integer(number) => format!("(integer) {number}"),
        Reply::BigNumber(text) => format!("(big number) {text}"),
        Reply::Double(number) => format!("(double) {}", double_text(*number)),
        Reply::Boolean(value) => format!("({value})"),
        Reply::Bulk(text) => format!("\"{}\"", text.escape_ascii()).replace("\\'", "'"),
        Reply::Verbatim { text, .. } => String::from_utf8_lossy(text).into_owned(),
        Reply::Null | Reply::NullArray => "(nil)".to_owned(),
        Reply::Array(items) | Reply::Push(items) => {
            return numbered(items.iter().map(annotated_lines), ')', "array");
        }
        Reply::Set(items) => return numbered(items.iter().map(annotated_lines), '~', "set"),
        Reply::Map(pairs) => {
            let entry = |(key, value): &(Reply, Reply)| {
                indented(&format!("{} => ", annotated_lines(key).join(" ")), annotated_lines(value))
            };
            return numbered(pairs.iter().map(entry), '#', "hash");
        }
    };
    vec![line]
}

fn numbered(items: impl ExactSizeIterator<Item = Vec<String>>, mark: char, kind: &str) -> Vec<String> {
    if items.len() == 0 {
        return vec![format!("(empty {kind})")];
    }
    let width = items.len().to_string().len();
    items.zip(1..).flat_map(|(lines, number)| indented(&format!("{number:width$}{mark} "), lines)).collect()
}

/// Puts `label` before the first line, and aligns the others with it.
fn indented(label: &str, lines: Vec<String>) -> Vec<String> {
    let labels = std::iter::once(label).chain(std::iter::repeat(""));
    labels.zip(lines).map(|(own, line)| format!("{own:width$}{line}", width = label.len())).collect()
}
