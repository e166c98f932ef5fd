//! The commands that write or remove values of any type: JSON.SET, JSON.MERGE, JSON.DEL and JSON.CLEAR.

use super::{Change, Matches, Outcome, Target, count, is_keyword};
use crate::number::Precision;
use crate::path::{Path, Selector, Step};
use crate::splice::{Editor, check_depth, outermost};
use crate::value::{Type, Value, array_of, object_of};
use crate::{Error, apply, parse};
use predis_resp::Reply;
use std::borrow::Cow;
use std::collections::BTreeMap;

const SYNTAX: Error = Error::Other("syntax error");

const PRECISIONS: [(&str, Precision); 4] = [
    ("BF16", Precision::Bfloat16),
    ("FP16", Precision::Half),
    ("FP32", Precision::Single),
    ("FP64", Precision::Double),
];

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Condition {
    #[default]
    Always,
    IfAbsent,
    IfPresent,
}

#[derive(Default, PartialEq, Eq)]
struct Options {
    condition: Condition,
    /// The format to which arrays of numbers are rounded.
    precision: Option<Precision>,
}

impl Options {
    fn parse(args: &[&[u8]]) -> Result<Options, Error> {
        let mut options = Options::default();
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            match (&arg.to_ascii_uppercase()[..], options.condition) {
                (b"NX", Condition::Always) => options.condition = Condition::IfAbsent,
                (b"XX", Condition::Always) => options.condition = Condition::IfPresent,
                (b"FPHA", _) => {
                    let name = args.next().ok_or(Error::Arity)?;
                    let known = PRECISIONS.iter().find(|(known, _)| is_keyword(name, known));
                    options.precision = Some(known.ok_or(Error::Other("invalid FPHA type"))?.1);
                }
                (b"FORMAT", _) => match &args.next().ok_or(Error::Arity)?.to_ascii_uppercase()[..] {
                    b"JSON" | b"STRING" => {}
                    b"BSON" => return Err(Error::Other("FORMAT BSON is not supported")),
                    _ => return Err(Error::Other("wrong format")),
                },
                _ => return Err(SYNTAX),
            }
        }
        Ok(options)
    }
}

/// `JSON.SET key path value [NX | XX] [FPHA format]`
pub(super) fn set<'a>(
    document: Target<'_>,
    path: &Path,
    value: &'a [u8],
    options: &[&[u8]],
) -> Result<Outcome<'a>, Error> {
    let Options { condition, precision } = Options::parse(options)?;
    let mut value = parse(value)?;
    if let Some(precision) = precision {
        let mut editor = Editor::new(&value);
        round_arrays(Value::root(&value), precision, &mut editor)?;
        value = apply(&value, 0..value.len(), &editor.finish()?).into();
    }
    if document.is_none() || path.steps.is_empty() {
        let unmet = if document.is_some() { Condition::IfAbsent } else { Condition::IfPresent };
        return if condition == unmet {
            Ok(Outcome::unchanged(Reply::Null))
        } else {
            replace_root(path, value)
        };
    }
    let Matches { document, values, .. } = Matches::find(document, path)?;
    match (condition, values.is_empty()) {
        (Condition::IfPresent, true) => Ok(Outcome::unchanged(Reply::Null)),
        (Condition::IfAbsent, false) => ensure_singular(path).map(|()| Outcome::unchanged(Reply::Null)),
        (_, true) => add_member(document, path, &value),
        (_, false) => {
            let height = Value::root(&value).height();
            let mut editor = Editor::new(document);
            for old in outermost(values) {
                check_depth(old.depth, height)?;
                editor.replace(old.range(), &*value)?;
            }
            Outcome::edited(Reply::ok(), editor)
        }
    }
}

fn round_arrays(value: Value<'_>, precision: Precision, editor: &mut Editor<'_>) -> Result<(), Error> {
    if value.kind() != Type::Array || value.children().any(|element| element.kind() != Type::Number) {
        return value.children().try_for_each(|child| round_arrays(child, precision, editor));
    }
    let mut is_in_range = true;
    let rounded = array_of(value.children().map_while(|element| {
        let number = precision.shorten(element.number()?.to_float());
        is_in_range = number.is_some();
        Some(number?.to_text())
    }));
    if is_in_range {
        editor.replace(value.range(), rounded)
    } else {
        Err(Error::Other("value out of range for the FPHA type"))
    }
}

fn replace_root<'a>(path: &Path, value: Cow<'a, [u8]>) -> Result<Outcome<'a>, Error> {
    if !path.steps.is_empty() {
        return Err(Error::Other("new objects must be created at the root"));
    }
    Ok(Outcome { reply: Reply::ok(), change: Change::Replace(value) })
}

/// Rejects a path that does not name exactly one place for a new value.
fn ensure_singular(path: &Path) -> Result<(), Error> {
    if path.steps.iter().all(Step::is_singular) { Ok(()) } else { Err(Error::Other("wrong static path")) }
}

/// Creates the member that a path names. The reply is nil if its parent is missing, or is not an object.
fn add_member<'a>(document: &[u8], path: &Path, value: &[u8]) -> Result<Outcome<'a>, Error> {
    ensure_singular(path)?;
    let [parent_steps @ .., Step::Names(names)] = &path.steps[..] else {
        return Err(Error::Other("array index out of range"));
    };
    let parent = Selector::new(document).select(parent_steps)?.pop();
    let Some(parent) = parent.filter(|parent| parent.kind() == Type::Object) else {
        return Ok(Outcome::unchanged(Reply::Null));
    };
    check_depth(parent.depth + 1, Value::root(value).height())?;
    let mut editor = Editor::new(document);
    editor.append(parent, &[&names[0][..], b":", value].concat())?;
    Outcome::edited(Reply::ok(), editor)
}

/// `JSON.MERGE key path patch`
pub(super) fn merge<'a>(
    document: Target<'_>,
    path: &Path,
    patch: &'a [u8],
    options: &[&[u8]],
) -> Result<Outcome<'a>, Error> {
    if Options::parse(options)? != Options::default() {
        return Err(SYNTAX);
    }
    let patch = parse(patch)?;
    let Some(document) = document else { return replace_root(path, patch) };
    let document = document.text()?;
    let mut selector = Selector::new(document);
    let targets = outermost(selector.select(&path.steps)?);
    if targets.is_empty() {
        return add_member(document, path, &patch);
    }
    selector.charge((targets.len() - 1) * patch.len())?;
    let patch = Value::root(&patch);
    let height = patch.height();
    let mut editor = Editor::new(document);
    for target in targets {
        check_depth(target.depth, height)?;
        merge_into(target, patch, &mut editor)?;
    }
    Outcome::edited(Reply::ok(), editor)
}

/// Applies a merge patch (RFC 7396). Only the members that it names are spliced, so a small patch is a small change.
fn merge_into(target: Value<'_>, patch: Value<'_>, editor: &mut Editor<'_>) -> Result<(), Error> {
    if target.kind() != Type::Object || patch.kind() != Type::Object {
        return editor.replace(target.range(), without_nulls(patch));
    }
    let mut unmatched: BTreeMap<&[u8], Value<'_>> =
        patch.children().map(|member| (member.name, member)).collect();
    let mut removed = Vec::new();
    let mut keeps_members = false;
    for member in target.children() {
        match unmatched.remove(member.name) {
            Some(update) if update.kind() == Type::Null => {
                removed.push(member);
                continue;
            }
            Some(update) => merge_into(member, update, editor)?,
            None => {}
        }
        keeps_members = true;
    }
    let added = new_members(patch.children().filter(|member| unmatched.contains_key(member.name)));
    if !keeps_members {
        return editor.replace(target.range(), added);
    }
    editor.remove(&removed);
    match &added[1..added.len() - 1] {
        [] => Ok(()),
        members => editor.append(target, members),
    }
}

/// Returns what a patch makes of a value that is missing or is not an object.
fn without_nulls(patch: Value<'_>) -> Cow<'_, [u8]> {
    if patch.kind() == Type::Object { new_members(patch.children()).into() } else { patch.text.into() }
}

/// Returns the object of the members that a patch creates.
fn new_members<'a>(members: impl Iterator<Item = Value<'a>>) -> Vec<u8> {
    let kept = members.filter(|member| member.kind() != Type::Null);
    object_of(kept.map(|member| (member.name, without_nulls(member))))
}

/// `JSON.DEL key [path]`. As in Redis, removing the last child of the root deletes the key.
pub(super) fn delete<'a>(document: Target<'_>, path: &Path) -> Result<Outcome<'a>, Error> {
    if document.is_none() {
        return Ok(Outcome::unchanged(count(0)));
    }
    if path.steps.is_empty() {
        return Ok(Outcome { reply: count(1), change: Change::Delete });
    }
    let Matches { document, values, .. } = Matches::find(document, path)?;
    let values = outermost(values);
    let mut editor = Editor::new(document);
    editor.remove(&values);
    let mut outcome = Outcome::edited(count(values.len()), editor)?;
    if matches!(&outcome.change, Change::Edit(splices) if splices[0].range == Value::root(document).inner_range())
    {
        outcome.change = Change::Delete;
    }
    Ok(outcome)
}

/// `JSON.CLEAR key [path]`, which empties containers and sets numbers to 0.
pub(super) fn clear<'a>(document: Target<'_>, path: &Path) -> Result<Outcome<'a>, Error> {
    let Matches { document, values, .. } = Matches::find(document, path)?;
    let mut editor = Editor::new(document);
    let mut cleared = 0;
    for value in outermost(values) {
        if value.is_container() && !value.inner_range().is_empty() {
            editor.replace(value.inner_range(), "")?;
            cleared += 1;
        } else if value.number().is_some_and(|number| number.to_float() != 0.0) {
            editor.replace(value.range(), "0")?;
            cleared += 1;
        }
    }
    Outcome::edited(count(cleared), editor)
}
