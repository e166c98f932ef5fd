//! Encodes and decodes a change: the effects of one operation on one tenant's keys.
//!
//! The format is the protobuf message `Change` of `replica.proto`. A node of another release can therefore skip unknown fields,
//! and detect effects that it does not support.

use crate::fields::{Field, Input, Payload, message_len, put_header};
use bytes::Bytes;
use predis_shard::{
    AccessProfile, Context, DeleteReason, Effect, Effects, INLINE_BYTES, Kind, MissCost, Shard, Value,
};
use predis_types::{
    Database, TenantId,
    planted::{self, Bug},
};
use smallvec::SmallVec;

/// The field numbers of the `Change` message.
const TENANT: u8 = 1;
const AT_MS: u8 = 2;
const EFFECTS: u8 = 3;
const MISS_COSTS: u8 = 4;
const PROFILES: u8 = 5;

/// The field numbers of the `MissCost` message.
const COST_KEY: u8 = 1;
const COST_LEVEL: u8 = 2;
const COST_TRAITS: u8 = 3;

/// The field numbers of the `Effect` message, one for each kind of effect.
const SET: u8 = 1;
const WRITE: u8 = 2;
const EXPIRE: u8 = 3;
const DELETE: u8 = 4;
const FLUSH: u8 = 5;
const EDIT: u8 = 6;
const RENAME: u8 = 7;
const CONVERT: u8 = 8;
const SWAP: u8 = 9;

/// The field number of the key in every effect that has one.
const KEY: u8 = 1;

/// What an effect usually takes besides its long value, in bytes.
const HEAD_BYTES: usize = 96;

/// The decoded effects of one operation on one tenant's keys. Keys and values borrow from the encoded bytes.
#[derive(Debug, PartialEq)]
pub struct Change<'a> {
    /// The tenant that owns the keys.
    pub tenant: TenantId,
    /// The time of the change by the primary's clock for this partition, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The effects, in the order in which they must be applied.
    pub effects: SmallVec<Effect<&'a [u8]>, 1>,
    /// The keys that have a new miss cost once the effects have been applied.
    pub miss_costs: SmallVec<(&'a [u8], MissCost), 1>,
    /// In a page, the encoded access profiles of the effects' keys.
    pub profiles: &'a [u8],
}

impl<'a> Change<'a> {
    /// Returns true if one of the effects is not [absolute](Effect::is_absolute).
    pub fn has_relative_effects(&self) -> bool {
        !self.effects.iter().all(Effect::is_absolute)
    }

    /// Gives the keys their miss costs and access profiles. Call it after the effects have been applied.
    #[inline]
    pub fn apply_profiles(&self, shard: &mut Shard, cx: &Context<'_>) {
        self.miss_costs.iter().for_each(|(key, cost)| shard.set_miss_cost(cx, key, *cost));
        if !self.profiles.is_empty() {
            let keys = self.effects.iter().filter_map(|effect| effect.key().copied());
            shard.restore_profiles(cx, keys.zip(AccessProfile::decode_all(self.profiles)));
        }
    }
}

/// The reason why a change cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// The bytes are corrupt.
    #[error("cannot decode a replicated change: the data is corrupt")]
    Damaged,
    /// The change contains an effect from a newer release.
    #[error("a replicated change contains an effect that this release does not support")]
    Unknown,
}

/// Encodes the effects of one change as they are added.
#[derive(Default)]
pub struct ChangeEncoder {
    bytes: Vec<u8>,
    /// Long values, which are shared instead of copied, each with the offset in `bytes` at which it belongs.
    owned: Vec<(usize, Bytes)>,
    has_relative_effects: bool,
}

impl ChangeEncoder {
    /// Creates an empty encoder.
    pub const fn new() -> ChangeEncoder {
        ChangeEncoder { bytes: Vec::new(), owned: Vec::new(), has_relative_effects: false }
    }

    /// Appends an effect. A long value is kept in a buffer of its own, which the encoded change shares. If the value of a `Set`
    /// already has one, pass that as `owned` to avoid the copy.
    pub fn add(&mut self, effect: &Effect<&[u8]>, owned: Option<&Bytes>) {
        let (kind, fields) = fields_of(effect);
        self.has_relative_effects |= !effect.is_absolute();
        let len: usize = fields.iter().map(|field| field.len()).sum();
        // A lone command starts with an empty buffer, which would otherwise be reallocated for each field.
        self.bytes.reserve(if len > INLINE_BYTES { HEAD_BYTES } else { message_len(message_len(len)) });
        put_header(EFFECTS, message_len(len), &mut self.bytes);
        put_header(kind, len, &mut self.bytes);
        for (tag, field) in (1..).zip(fields) {
            match field {
                Field::Bytes(value) if tag != KEY && value.len() > INLINE_BYTES => {
                    self.add_long(tag, value, owned)
                }
                _ => field.put(tag, &mut self.bytes),
            }
        }
    }

    #[inline(never)]
    fn add_long(&mut self, tag: u8, value: &[u8], owned: Option<&Bytes>) {
        put_header(tag, value.len(), &mut self.bytes);
        self.owned
            .push((self.bytes.len(), owned.map_or_else(|| Bytes::copy_from_slice(value), Bytes::clone)));
    }

    /// Appends the effects and the profiles of a page. Its strings are not copied.
    pub(crate) fn add_page(&mut self, page: &Effects) {
        for effect in page.as_slice() {
            let owned = match effect {
                Effect::Set { value, .. } => Some(value.parts().1),
                _ => None,
            };
            self.add(&effect.borrowed(), owned);
        }
        let profiles: Vec<u8> = page.profiles().iter().flat_map(|profile| profile.to_bytes()).collect();
        Field::bytes(&profiles).put(PROFILES, &mut self.bytes);
    }

    /// Appends the known miss cost of a key. A release that does not know the field skips it.
    pub fn add_miss_cost(&mut self, key: &[u8], cost: MissCost) {
        let key = Field::bytes(key);
        let level = Field::number(cost.level().into());
        let traits = Field::number((cost.to_bytes()[1] ^ default_traits(cost.level())).into());
        put_header(MISS_COSTS, key.len() + level.len() + traits.len(), &mut self.bytes);
        key.put(COST_KEY, &mut self.bytes);
        level.put(COST_LEVEL, &mut self.bytes);
        traits.put(COST_TRAITS, &mut self.bytes);
    }

    /// Returns the encoded size of the effects added so far.
    pub fn size_bytes(&self) -> usize {
        self.bytes.len() + owned_bytes(&self.owned)
    }

    /// Returns true if one of the effects added so far is not [absolute](Effect::is_absolute).
    pub fn has_relative_effects(&self) -> bool {
        self.has_relative_effects
    }

    /// Removes all effects, and keeps the allocated capacity.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.has_relative_effects = false;
        if !self.owned.is_empty() {
            self.owned.clear();
        }
    }

    /// Returns the effects added so far as a change of `tenant` at time `at_ms`.
    pub fn as_change(&self, tenant: TenantId, at_ms: u64) -> EncodedChange<'_> {
        let tenant = Field::number(tenant.0.into());
        let at_ms = Field::number(at_ms);
        EncodedChange { tenant, at_ms, effects: &self.bytes, owned: &self.owned }
    }
}

fn owned_bytes(owned: &[(usize, Bytes)]) -> usize {
    owned.iter().map(|(_, value)| value.len()).sum()
}

/// A complete change that borrows its effects from a [`ChangeEncoder`], ready to be written to a buffer.
#[derive(Clone, Copy)]
pub struct EncodedChange<'a> {
    tenant: Field<'a>,
    at_ms: Field<'a>,
    effects: &'a [u8],
    owned: &'a [(usize, Bytes)],
}

impl EncodedChange<'_> {
    /// Returns the encoded size.
    pub fn size_bytes(&self) -> usize {
        self.tenant.len() + self.at_ms.len() + self.effects.len() + owned_bytes(self.owned)
    }

    /// Appends the encoded change to `out`.
    pub fn put(&self, out: &mut Vec<u8>) {
        self.put_with(out, |out, value| out.extend_from_slice(value));
    }

    /// Encodes the change as protobuf field `tag`, split over buffers so that long values are shared instead of copied.
    pub fn to_pieces(self, tag: u8) -> SmallVec<Bytes, 1> {
        let mut rest = Vec::with_capacity(message_len(self.size_bytes()) - owned_bytes(self.owned));
        let mut values: SmallVec<(usize, Bytes), 1> = SmallVec::new();
        put_header(tag, self.size_bytes(), &mut rest);
        self.put_with(&mut rest, |rest, value| values.push((rest.len(), value.clone())));
        interleave(rest.into(), values)
    }

    fn put_with(&self, out: &mut Vec<u8>, mut put_long: impl FnMut(&mut Vec<u8>, &Bytes)) {
        self.tenant.put(TENANT, out);
        self.at_ms.put(AT_MS, out);
        let mut start = 0;
        for (at, value) in self.owned {
            out.extend_from_slice(&self.effects[start..*at]);
            put_long(out, value);
            start = *at;
        }
        out.extend_from_slice(&self.effects[start..]);
    }
}

/// Returns the buffers of a change, given its long values and the `rest`. Each value has the offset in `rest` at which it belongs.
pub(crate) fn interleave(
    mut rest: Bytes,
    values: impl IntoIterator<Item = (usize, Bytes)>,
) -> SmallVec<Bytes, 1> {
    let mut pieces = SmallVec::new();
    let mut start = 0;
    for (at, value) in values {
        pieces.extend([rest.split_to(at - start), value]);
        start = at;
    }
    pieces.extend((!rest.is_empty()).then_some(rest));
    pieces
}

/// Encodes a batch of keys from a [`Pager`](crate::Pager) as one change. Returns no bytes if the batch is empty.
pub fn encode_page(tenant: TenantId, at_ms: u64, effects: &Effects) -> Bytes {
    if effects.is_empty() {
        return Bytes::new();
    }
    let mut encoder = ChangeEncoder::default();
    encoder.add_page(effects);
    to_bytes(&encoder.as_change(tenant, at_ms))
}

fn to_bytes(change: &EncodedChange<'_>) -> Bytes {
    let mut bytes = Vec::with_capacity(change.size_bytes());
    change.put(&mut bytes);
    bytes.into()
}

/// Adds `by_ms` to the expiry times of an encoded change. A change that cannot be decoded is returned as it is.
pub fn with_shifted_expiry(bytes: Bytes, by_ms: i64) -> Bytes {
    if by_ms == 0 {
        return bytes;
    }
    let Ok(mut change) = read(&bytes, 0) else { return bytes };
    to_bytes(&shift_expiry(&mut change, by_ms).as_change(change.tenant, change.at_ms))
}

/// Adds `by_ms` to the expiry times of a change, and encodes its effects.
pub(crate) fn shift_expiry(change: &mut Change<'_>, by_ms: i64) -> ChangeEncoder {
    let mut encoder = ChangeEncoder::default();
    for effect in &mut change.effects {
        if let Some(at) = expiry(effect) {
            *at = at.saturating_add_signed(by_ms);
        }
        encoder.add(effect, None);
    }
    change.miss_costs.iter().for_each(|(key, cost)| encoder.add_miss_cost(key, *cost));
    Field::bytes(change.profiles).put(PROFILES, &mut encoder.bytes);
    encoder
}

/// Decodes a change. `now_ms`, the time at which it is applied, is used only by a deliberate bug that tests can enable.
pub fn read(bytes: &[u8], now_ms: u64) -> Result<Change<'_>, ChangeError> {
    read_from(bytes, now_ms)
}

/// Like [`read`], for any input.
pub(crate) fn read_from<'a>(mut bytes: impl Input<'a>, now_ms: u64) -> Result<Change<'a>, ChangeError> {
    let mut change = Change {
        tenant: TenantId(0),
        at_ms: 0,
        effects: SmallVec::new(),
        miss_costs: SmallVec::new(),
        profiles: &[],
    };
    while !bytes.is_empty() {
        let (tag, payload) = Payload::read(&mut bytes).ok_or(ChangeError::Damaged)?;
        let number = || payload.into_field().and_then(Field::as_number).ok_or(ChangeError::Damaged);
        match u8::try_from(tag) {
            Ok(TENANT) => {
                change.tenant = TenantId(u32::try_from(number()?).map_err(|_| ChangeError::Damaged)?);
            }
            Ok(AT_MS) => change.at_ms = number()?,
            Ok(EFFECTS) => {
                change.effects.push(read_effect(payload.into_message().ok_or(ChangeError::Damaged)?)?);
            }
            Ok(MISS_COSTS) => {
                change
                    .miss_costs
                    .push(payload.into_message().and_then(read_miss_cost).ok_or(ChangeError::Damaged)?);
            }
            Ok(PROFILES) => {
                change.profiles =
                    payload.into_field().and_then(Field::as_bytes).ok_or(ChangeError::Damaged)?
            }
            _ => {}
        }
    }
    if planted::active(Bug::ExpiryRebased) {
        change.effects.iter_mut().for_each(|effect| rebase(effect, change.at_ms, now_ms));
    }
    Ok(change)
}

/// Returns the traits of a miss cost whose message has none, as those of release 0.2.1 do.
fn default_traits(level: u8) -> u8 {
    MissCost::from_level(level).to_bytes()[1]
}

fn read_miss_cost<'a>(mut bytes: impl Input<'a>) -> Option<(&'a [u8], MissCost)> {
    let mut key: &[u8] = &[];
    let mut level = 0;
    let mut traits: u8 = 0;
    while !bytes.is_empty() {
        let (tag, field) = Field::read(&mut bytes)?;
        match u8::try_from(tag) {
            Ok(COST_KEY) => key = field.as_bytes()?,
            Ok(COST_LEVEL) => level = field.as_number()?.try_into().ok()?,
            Ok(COST_TRAITS) => traits = field.as_number()? as u8,
            _ => {}
        }
    }
    (level > 0).then(|| (key, MissCost::from_bytes([level, traits ^ default_traits(level)])))
}

fn read_effect<'a>(mut bytes: impl Input<'a>) -> Result<Effect<&'a [u8]>, ChangeError> {
    let mut effect = None;
    while !bytes.is_empty() {
        let (kind, payload) = Payload::read(&mut bytes).ok_or(ChangeError::Damaged)?;
        let Ok(kind @ SET..=SWAP) = u8::try_from(kind) else { continue };
        let mut remaining = payload.into_message().ok_or(ChangeError::Damaged)?;
        let mut fields = [Field::Absent; 4];
        while !remaining.is_empty() {
            let (tag, field) = Field::read(&mut remaining).ok_or(ChangeError::Damaged)?;
            if let Some(known) = (tag as usize).checked_sub(1).and_then(|at| fields.get_mut(at)) {
                *known = field;
            }
        }
        effect = Some(effect_of(kind, fields).ok_or(ChangeError::Damaged)?);
    }
    effect.ok_or(ChangeError::Unknown)
}

/// Returns the field number of an effect's kind, and the fields of its message, starting with field 1.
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
        Effect::Rename { from, to } => (RENAME, [Field::bytes(from), Field::bytes(to), Absent, Absent]),
        Effect::Convert { key } => (CONVERT, [Field::bytes(key), Absent, Absent, Absent]),
        Effect::Swap(pair) => {
            let [first, second] = pair.map(|database| Field::number(database.number().into()));
            (SWAP, [first, second, Absent, Absent])
        }
        Effect::Flush => (FLUSH, [Absent; 4]),
    }
}

/// Reverses [`fields_of`]. Returns `None` if a field has the wrong type or an invalid value.
fn effect_of(kind: u8, [first, second, third, fourth]: [Field<'_>; 4]) -> Option<Effect<&[u8]>> {
    if kind == SWAP {
        let database = |field: Field<'_>| Database::new(field.as_number()?.try_into().ok()?);
        return Some(Effect::Swap([database(first)?, database(second)?]));
    }
    let key = first.as_bytes()?;
    // An absent expiry time means no expiry, rather than time 0.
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
        RENAME => Effect::Rename { from: key, to: second.as_bytes().filter(|to| *to != key)? },
        CONVERT => Effect::Convert { key },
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

/// Restarts a TTL when the change is applied. This is a deliberate bug, enabled only to prove that the tests detect it.
fn rebase(effect: &mut Effect<&[u8]>, at_ms: u64, now_ms: u64) {
    if let Some(at) = expiry(effect) {
        *at = now_ms.saturating_add(at.saturating_sub(at_ms));
    }
}

/// Returns the expiry time that an effect sets, if any.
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
        let mut copied = ChangeEncoder::default();
        let mut kept = ChangeEncoder::default();
        let values = [1, 2].map(|byte| Bytes::from(vec![byte; INLINE_BYTES + 1]));
        for (value, expire_at_ms) in values.iter().zip([Some(7), None]) {
            let effect = Effect::Set { key: &b"k"[..], value: Value::String(&value[..]), expire_at_ms };
            copied.add(&effect, None);
            kept.add(&effect, Some(value));
        }
        let copied = copied.as_change(TenantId(1), 2);
        let kept = kept.as_change(TenantId(1), 2);
        let pieces = kept.to_pieces(5);
        assert_eq!(pieces.len(), 4);
        assert_eq!(pieces, copied.to_pieces(5));
        assert_eq!([1, 3].map(|at| pieces[at].as_ptr()), values.each_ref().map(|value| value.as_ptr()));
        let mut whole = Vec::new();
        Field::Bytes(&to_bytes(&kept)).put(5, &mut whole);
        assert_eq!(pieces.concat(), whole);
    }

    #[test]
    fn a_field_with_the_wrong_wire_type_is_corrupt() {
        let effect = |kind, field: Field<'_>| {
            let mut effect = Vec::new();
            let mut bytes = Vec::new();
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
            // The key field of this `Delete` holds an integer instead of bytes.
            effect(DELETE, Field::Bytes(&[1 << 3, 5])),
        ] {
            assert_eq!(read(&bytes, 0), Err(ChangeError::Damaged));
        }
    }
}
