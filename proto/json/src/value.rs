//! Reads the values of canonical text in place.

use crate::number::Number;
use crate::{MAX_DEPTH, string};
use std::borrow::Cow;
use std::ops::Range;

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names are those of JSON")]
pub enum Type {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

/// A value, and its position in its document.
#[derive(Clone, Copy, Debug)]
pub struct Value<'a> {
    /// Its canonical text.
    pub text: &'a [u8],
    /// The canonical text of its name if it is a member of an object, and otherwise empty.
    pub(crate) name: &'a [u8],
    /// The offset of `text` in the document.
    pub(crate) start: usize,
    /// The number of containers around it.
    pub(crate) depth: usize,
}

/// Whether `1` equals `1.0`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Equality {
    Numeric,
    SameType,
}

impl<'a> Value<'a> {
    pub(crate) fn root(text: &'a [u8]) -> Value<'a> {
        Value { text, name: &[], start: 0, depth: 0 }
    }

    /// Returns its type.
    pub fn kind(self) -> Type {
        match self.text {
            [b'{', .., _] => Type::Object,
            [b'[', .., _] => Type::Array,
            [b'"', .., _] => Type::String,
            [b't' | b'f', ..] => Type::Boolean,
            [b'-' | b'0'..=b'9', ..] => Type::Number,
            _ => Type::Null,
        }
    }

    /// Returns the name that JSON.TYPE reports.
    pub(crate) fn type_name(self) -> &'static str {
        match self.kind() {
            Type::Null => "null",
            Type::Boolean => "boolean",
            Type::Number if self.text.iter().any(|byte| matches!(byte, b'.' | b'e')) => "number",
            Type::Number => "integer",
            Type::String => "string",
            Type::Array => "array",
            Type::Object => "object",
        }
    }

    pub(crate) fn is_container(self) -> bool {
        matches!(self.kind(), Type::Array | Type::Object)
    }

    pub(crate) fn is_true(self) -> bool {
        self.text == b"true"
    }

    pub(crate) fn number(self) -> Option<Number> {
        if self.kind() == Type::Number { Number::parse(self.text) } else { None }
    }

    /// Returns the contents of a string.
    pub fn string(self) -> Option<Cow<'a, [u8]>> {
        (self.kind() == Type::String).then(|| string::unquote(self.text))
    }

    pub(crate) fn range(self) -> Range<usize> {
        self.start..self.start + self.text.len()
    }

    /// Returns the range between the brackets of a container, or between the quotes of a string.
    pub(crate) fn inner_range(self) -> Range<usize> {
        self.start + 1..self.range().end - 1
    }

    /// Returns the range that includes a member's name.
    pub(crate) fn range_with_name(self) -> Range<usize> {
        let prefix_len = if self.name.is_empty() { 0 } else { self.name.len() + 1 };
        self.start - prefix_len..self.range().end
    }

    /// Iterates over the elements of an array or the members of an object. Any other value has none.
    pub fn children(self) -> impl Iterator<Item = Value<'a>> {
        // The check of the depth bounds all recursion, even on damaged text.
        let has_children = self.is_container() && self.depth < MAX_DEPTH;
        let text = if has_children { &self.text[..self.text.len() - 1] } else { &[] };
        let has_names = self.kind() == Type::Object;
        let mut at = 1;
        std::iter::from_fn(move || {
            text.get(at)?;
            let name = if has_names { &text[at..string::end(text, at)] } else { &[] };
            let start = at + name.len() + usize::from(has_names);
            let end = value_end(text, start)?;
            at = end + 1;
            Some(Value { text: &text[start..end], name, start: self.start + start, depth: self.depth + 1 })
        })
    }

    /// Returns the member with a name, which is given as canonical text.
    pub(crate) fn member(self, name: &[u8]) -> Option<Value<'a>> {
        if self.kind() == Type::Object { self.children().find(|member| member.name == name) } else { None }
    }

    /// Returns the number of levels of containers in it, including itself.
    pub(crate) fn height(self) -> usize {
        let mut depth = 0_usize;
        let depths = brackets(self.text, 0).map(|(_, opens)| {
            depth = if opens { depth + 1 } else { depth.saturating_sub(1) };
            depth
        });
        depths.max().unwrap_or(0)
    }

    /// Compares two values. The order of an object's members does not matter.
    pub(crate) fn equals(self, other: Value<'_>, equality: Equality) -> bool {
        match self.kind() {
            _ if self.text == other.text => true,
            kind if kind != other.kind() => false,
            Type::Number => {
                let order = self.number().zip(other.number()).and_then(|(left, right)| left.compare(right));
                order.is_some_and(|order| order.is_eq())
                    && (equality == Equality::Numeric || self.type_name() == other.type_name())
            }
            // Only the sign of a zero can make equal values of the same types differ in length.
            _ if equality == Equality::SameType && other.text.len() > 2 * self.text.len() => false,
            Type::Array => all_equal(self.children(), other.children(), equality),
            Type::Object => all_equal(self.sorted_members(), other.sorted_members(), equality),
            _ => false,
        }
    }

    fn sorted_members(self) -> impl Iterator<Item = Value<'a>> {
        let mut members: Vec<Value<'a>> = self.children().collect();
        members.sort_unstable_by_key(|member| member.name);
        members.into_iter()
    }
}

fn all_equal<'l, 'r>(
    mut lefts: impl Iterator<Item = Value<'l>>,
    mut rights: impl Iterator<Item = Value<'r>>,
    equality: Equality,
) -> bool {
    lefts.all(|left| {
        rights.next().is_some_and(|right| left.name == right.name && left.equals(right, equality))
    }) && rights.next().is_none()
}

/// Iterates over the brackets and braces outside strings. An item is the position after one, and whether it opens a container.
#[inline]
fn brackets(text: &[u8], mut at: usize) -> impl Iterator<Item = (usize, bool)> {
    std::iter::from_fn(move || {
        loop {
            match *text.get(at)? {
                b'"' => at = string::end(text, at),
                bracket @ (b'[' | b'{' | b']' | b'}') => {
                    at += 1;
                    return Some((at, matches!(bracket, b'[' | b'{')));
                }
                _ => at += 1,
            }
        }
    })
}

/// Returns the position after the value at `start`. `text` is its container without the closing bracket.
#[inline]
fn value_end(text: &[u8], start: usize) -> Option<usize> {
    match text.get(start)? {
        b'"' => Some(string::end(text, start)),
        b'[' | b'{' => {
            let mut depth = 0;
            brackets(text, start).find_map(|(end, opens)| {
                depth += if opens { 1 } else { -1 };
                (depth == 0).then_some(end)
            })
        }
        _ => Some(start + text[start..].iter().take_while(|byte| **byte != b',').count()),
    }
}

/// Returns the text of an array, given the texts of its elements.
pub fn array_of(elements: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<u8> {
    container_of(*b"[]", elements.into_iter().map(|element| (&[][..], element)))
}

/// Returns the text of an object, given the texts of its names and values.
pub(crate) fn object_of(members: impl IntoIterator<Item = (impl AsRef<[u8]>, impl AsRef<[u8]>)>) -> Vec<u8> {
    container_of(*b"{}", members)
}

fn container_of(
    [opener, closer]: [u8; 2],
    children: impl IntoIterator<Item = (impl AsRef<[u8]>, impl AsRef<[u8]>)>,
) -> Vec<u8> {
    let mut text = Vec::new();
    for (name, value) in children {
        text.reserve(name.as_ref().len() + value.as_ref().len() + 3);
        text.push(if text.is_empty() { opener } else { b',' });
        if opener == b'{' {
            text.extend_from_slice(name.as_ref());
            text.push(b':');
        }
        text.extend_from_slice(value.as_ref());
    }
    if text.is_empty() {
        text.push(opener);
    }
    text.push(closer);
    text
}
