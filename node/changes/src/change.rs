//! Changes as bytes: what one step did to a tenant's keys, as it lies in a log and travels to replicas.
//!
//! Protocol buffers, so that a member of another version reads what it knows and notices what it does not; written and
//! read by hand, as a `Change` of `replica.proto` has them. Knows no partition and no sequence.

use crate::fields::{Field, begin, message_len};
use bytes::Bytes;
use predis_shard::{DeleteReason, Effect, Effects, Kind, Value};
use predis_types::{
    TenantId,
    planted::{self, Bug},
};
use smallvec::SmallVec;
use std::mem;

/// The tags of a change.
const TENANT: u8 = 1;
const AT_MS: u8 = 2;
const EFFECTS: u8 = 3;

/// The tags of an effect, by its kind.
const SET: u8 = 1;
const WRITE: u8 = 2;
const EXPIRE: u8 = 3;
const DELETE: u8 = 4;
const FLUSH: u8 = 5;
const EDIT: u8 = 6;

/// The tag of the value in a set.
const SET_VALUE: u8 = 2;

/// A change, read.
#[derive(Debug, PartialEq)]
pub struct Change<'a> {
    /// Whose keys.
    pub tenant: TenantId,
    /// The partition's time at the primary, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// What was done to them, in order.
    pub effects: SmallVec<[Effect<&'a [u8]>; 1]>,
}

/// Why bytes are no change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// They are damaged.
    #[error("cannot decode a replicated change: the data is corrupt")]
    Damaged,
    /// They are of a version that knows more than this one.
    #[error("a replicated change contains an effect that this release does not support")]
    Unknown,
}

/// The effects of a change as they are added, written.
#[derive(Default)]
pub struct Draft {
    bytes: Vec<u8>,
    /// Long values, which are not copied, and before which of the bytes each belongs.
    owned: Vec<(usize, Bytes)>,
}

impl Draft {
    /// Of none.
    pub const fn new() -> Draft {
        Draft { bytes: Vec::new(), owned: Vec::new() }
    }

    /// Adds one; `owned` is the value of a set, if that is long and has memory of its own.
    pub fn add(&mut self, effect: &Effect<&[u8]>, owned: Option<&Bytes>) {
        let (kind, fields) = fields_of(effect);
        let len = fields.iter().map(|field| field.len()).sum();
        begin(EFFECTS, message_len(len), &mut self.bytes);
        begin(kind, len, &mut self.bytes);
        for (tag, field) in (1..).zip(fields) {
            match owned {
                Some(value) if (kind, tag) == (SET, SET_VALUE) => {
                    begin(tag, value.len(), &mut self.bytes);
                    self.owned.push((self.bytes.len(), value.clone()));
                }
                _ => field.put(tag, &mut self.bytes),
            }
        }
    }

    /// How long what was added is, written.
    pub fn size_bytes(&self) -> usize {
        self.bytes.len() + owned_bytes(&self.owned)
    }

    /// Forgets all, and keeps the room.
    pub fn clear(&mut self) {
        self.bytes.clear();
        if !self.owned.is_empty() {
            self.owned.clear();
        }
    }

    /// The change that they are, of this tenant at this time.
    pub fn of(&self, tenant: TenantId, at_ms: u64) -> Written<'_> {
        let (tenant, at_ms) = (Field::number(tenant.0.into()), Field::number(at_ms));
        Written { tenant, at_ms, effects: &self.bytes, owned: &self.owned }
    }
}

fn owned_bytes(owned: &[(usize, Bytes)]) -> usize {
    owned.iter().map(|(_, value)| value.len()).sum()
}

/// A change, ready to be written down.
#[derive(Clone, Copy)]
pub struct Written<'a> {
    tenant: Field<'a>,
    at_ms: Field<'a>,
    effects: &'a [u8],
    owned: &'a [(usize, Bytes)],
}

impl Written<'_> {
    /// How long it is.
    pub fn size_bytes(&self) -> usize {
        self.tenant.len() + self.at_ms.len() + self.effects.len() + owned_bytes(self.owned)
    }

    /// Writes it down.
    pub fn put(&self, out: &mut Vec<u8>) {
        self.put_with(out, |out, value| out.extend_from_slice(value));
    }

    /// Writes it down as the field of this tag, in pieces: long values are not copied.
    pub fn to_pieces(self, tag: u8) -> SmallVec<[Bytes; 1]> {
        // Beside long values there is little.
        let size_bytes = if self.owned.is_empty() { message_len(self.size_bytes()) } else { 0 };
        let (mut out, mut pieces) = (Vec::with_capacity(size_bytes), SmallVec::new());
        begin(tag, self.size_bytes(), &mut out);
        self.put_with(&mut out, |out, value| pieces.extend([mem::take(out).into(), value.clone()]));
        if !out.is_empty() {
            pieces.push(out.into());
        }
        pieces
    }

    fn put_with(&self, out: &mut Vec<u8>, mut put_long: impl FnMut(&mut Vec<u8>, &Bytes)) {
        self.tenant.put(TENANT, out);
        self.at_ms.put(AT_MS, out);
        let mut begun = 0;
        for (at, value) in self.owned {
            out.extend_from_slice(&self.effects[begun..*at]);
            put_long(out, value);
            begun = *at;
        }
        out.extend_from_slice(&self.effects[begun..]);
    }
}

/// The keys of a page, as the change that sets them; empty when there are none.
pub fn of_page(tenant: TenantId, at_ms: u64, effects: &Effects) -> Bytes {
    if effects.is_empty() {
        return Bytes::new();
    }
    let mut draft = Draft::default();
    effects.as_slice().iter().for_each(|effect| draft.add(&effect.borrowed(), None));
    written(&draft.of(tenant, at_ms))
}

fn written(change: &Written<'_>) -> Bytes {
    let mut bytes = Vec::with_capacity(change.size_bytes());
    change.put(&mut bytes);
    bytes.into()
}

/// A change whose keys expire by so much later, in milliseconds.
pub fn later(bytes: Bytes, by_ms: i64) -> Bytes {
    if by_ms == 0 {
        return bytes;
    }
    let Ok(mut change) = read(&bytes, 0) else { return bytes };
    written(&shift_expiry(&mut change, by_ms).of(change.tenant, change.at_ms))
}

/// Adds `by_ms` to the expiry times of a change, and encodes its effects.
pub(crate) fn shift_expiry(change: &mut Change<'_>, by_ms: i64) -> Draft {
    let mut draft = Draft::default();
    for effect in &mut change.effects {
        if let Some(at) = expiry(effect) {
            *at = at.saturating_add_signed(by_ms);
        }
        draft.add(effect, None);
    }
    draft
}

/// The change in `bytes`, to be carried out at `now_ms`.
pub fn read(mut bytes: &[u8], now_ms: u64) -> Result<Change<'_>, ChangeError> {
    let mut change = Change { tenant: TenantId(0), at_ms: 0, effects: SmallVec::new() };
    while !bytes.is_empty() {
        let (tag, field) = Field::read(&mut bytes).ok_or(ChangeError::Damaged)?;
        let number = || field.as_number().ok_or(ChangeError::Damaged);
        match u8::try_from(tag) {
            Ok(TENANT) => {
                change.tenant = TenantId(u32::try_from(number()?).map_err(|_| ChangeError::Damaged)?);
            }
            Ok(AT_MS) => change.at_ms = number()?,
            Ok(EFFECTS) => {
                change.effects.push(read_effect(field.as_bytes().ok_or(ChangeError::Damaged)?)?);
            }
            _ => {}
        }
    }
    if planted::active(Bug::ExpiryRebased) {
        change.effects.iter_mut().for_each(|effect| rebase(effect, change.at_ms, now_ms));
    }
    Ok(change)
}

fn read_effect(mut bytes: &[u8]) -> Result<Effect<&[u8]>, ChangeError> {
    let mut effect = None;
    while !bytes.is_empty() {
        let (kind, field) = Field::read(&mut bytes).ok_or(ChangeError::Damaged)?;
        let Ok(kind @ SET..=EDIT) = u8::try_from(kind) else { continue };
        let mut left = field.as_bytes().ok_or(ChangeError::Damaged)?;
        let mut fields = [Field::Absent; 4];
        while !left.is_empty() {
            let (tag, field) = Field::read(&mut left).ok_or(ChangeError::Damaged)?;
            if let Some(known) = (tag as usize).checked_sub(1).and_then(|at| fields.get_mut(at)) {
                *known = field;
            }
        }
        effect = Some(effect_of(kind, fields).ok_or(ChangeError::Damaged)?);
    }
    effect.ok_or(ChangeError::Unknown)
}

/// The fields of an effect's message, from tag 1 on, and the tag of its kind.
fn fields_of<'a>(effect: &Effect<&'a [u8]>) -> (u8, [Field<'a>; 4]) {
    use Field::Absent;
    let at = |at_ms: Option<u64>| at_ms.map_or(Absent, Field::Number);
    match *effect {
        Effect::Set { key, value, expire_at_ms } => {
            let (kind, value) = value.parts();
            (SET, [Field::bytes(key), Field::bytes(value), at(expire_at_ms), Field::number(kind)])
        }
        Effect::Write { key, offset, bytes } => {
            (WRITE, [Field::bytes(key), Field::number(offset), Field::bytes(bytes), Absent])
        }
        Effect::Edit { key, kind, fields } => {
            (EDIT, [Field::bytes(key), Field::number(kind.number()), Field::bytes(fields), Absent])
        }
        Effect::Expire { key, at: at_ms } => (EXPIRE, [Field::bytes(key), at(at_ms), Absent, Absent]),
        Effect::Delete { key, reason } => {
            (DELETE, [Field::bytes(key), Field::number(number_of(reason)), Absent, Absent])
        }
        Effect::Flush => (FLUSH, [Absent; 4]),
    }
}

/// The other way; `None`: one of the fields cannot be that.
fn effect_of(kind: u8, [first, second, third, fourth]: [Field<'_>; 4]) -> Option<Effect<&[u8]>> {
    let key = first.as_bytes()?;
    // A time that is not there is none, not 0.
    let at = |field: Field<'_>| field.as_number().map(|at| (field != Field::Absent).then_some(at));
    Some(match kind {
        SET => Effect::Set {
            key,
            value: Value::new(fourth.as_number()?, second.as_bytes()?)?,
            expire_at_ms: at(third)?,
        },
        WRITE => Effect::Write { key, offset: second.as_number()?, bytes: third.as_bytes()? },
        EDIT => Effect::Edit { key, kind: Kind::numbered(second.as_number()?)?, fields: third.as_bytes()? },
        EXPIRE => Effect::Expire { key, at: at(second)? },
        DELETE => Effect::Delete { key, reason: reason_of(second.as_number()?) },
        _ => Effect::Flush,
    })
}

fn number_of(reason: DeleteReason) -> u64 {
    match reason {
        DeleteReason::Deleted => 0,
        DeleteReason::Expired => 1,
        DeleteReason::Evicted => 2,
    }
}

fn reason_of(number: u64) -> DeleteReason {
    match number {
        1 => DeleteReason::Expired,
        2 => DeleteReason::Evicted,
        _ => DeleteReason::Deleted,
    }
}

/// The planted bug: a time to live begins anew.
fn rebase(effect: &mut Effect<&[u8]>, at_ms: u64, now_ms: u64) {
    if let Some(at) = expiry(effect) {
        *at = now_ms.saturating_add(at.saturating_sub(at_ms));
    }
}

/// When an effect has its key expire, if it does.
fn expiry<'e>(effect: &'e mut Effect<&[u8]>) -> Option<&'e mut u64> {
    match effect {
        Effect::Set { expire_at_ms: at, .. } | Effect::Expire { at, .. } => at.as_mut(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_values_are_pieces_of_their_own() {
        let (mut copied, mut kept) = (Draft::default(), Draft::default());
        let values = [&b"one"[..], b"two"].map(Bytes::copy_from_slice);
        for (value, expire_at_ms) in values.iter().zip([Some(7), None]) {
            let effect = Effect::Set { key: &b"k"[..], value: Value::String(&value[..]), expire_at_ms };
            copied.add(&effect, None);
            kept.add(&effect, Some(value));
        }
        let (copied, kept) = (copied.of(TenantId(1), 2), kept.of(TenantId(1), 2));
        let (pieces, whole) = (kept.to_pieces(5), copied.to_pieces(5));
        assert_eq!((pieces.len(), whole.len()), (4, 1));
        assert_eq!(pieces.concat(), whole[0]);
        assert_eq!([1, 3].map(|at| pieces[at].as_ptr()), values.each_ref().map(|value| value.as_ptr()));
        let mut written = [Vec::new(), Vec::new()];
        copied.put(&mut written[0]);
        kept.put(&mut written[1]);
        assert_eq!(written[0], written[1]);
    }

    #[test]
    fn what_is_of_another_type_is_damaged() {
        let effect = |kind, field: Field<'_>| {
            let (mut effect, mut bytes) = (Vec::new(), Vec::new());
            field.put(kind, &mut effect);
            Field::Bytes(&effect).put(EFFECTS, &mut bytes);
            bytes
        };
        let whole = |tag, field: Field<'_>| {
            let mut bytes = Vec::new();
            field.put(tag, &mut bytes);
            bytes
        };
        for bytes in [
            whole(TENANT, Field::Bytes(b"x")),
            whole(EFFECTS, Field::Number(1)),
            effect(FLUSH, Field::Number(0)),
            // A key that is a number.
            effect(DELETE, Field::Bytes(&[1 << 3, 5])),
        ] {
            assert_eq!(read(&bytes, 0), Err(ChangeError::Damaged));
        }
    }
}
