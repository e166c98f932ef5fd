//! Checks that the custom encoder and decoder of changes agree with the generated protobuf code.

use bytes::Bytes;
use predis_changes::{ChangeEncoder, ChangeError, read};
use predis_proto::replica::{self as wire, effect::Kind};
use predis_shard::{DeleteReason, Effect, Value};
use predis_types::TenantId;
use prost::Message;

/// The protobuf field numbers of `Change.effects` and `Effect.flush`.
const EFFECTS: u8 = 3;
const FLUSH: u8 = 5;

/// Returns every kind of effect, paired with its generated protobuf form.
fn all_effects() -> Vec<(Effect<&'static [u8]>, Kind)> {
    let key = b"k\0y";
    let value = Bytes::from_static(b"v");
    let bytes = Bytes::from_static(b"x");
    let name = Bytes::from_static(key);
    let set = |value: &'static [u8], expire_at_ms| Effect::Set {
        key: &key[..],
        value: Value::String(value),
        expire_at_ms,
    };
    let delete = |reason| Effect::Delete { key: &key[..], reason };
    let deleted = |reason| Kind::Delete(wire::Delete { key: name.clone(), reason });
    let hash = predis_shard::Kind::numbered(1).expect("hashes");
    vec![
        (set(b"v", None), Kind::Set(wire::Set { key: name.clone(), value, expire_at_ms: None, kind: 0 })),
        (
            set(b"", Some(0)),
            Kind::Set(wire::Set { key: name.clone(), value: Bytes::new(), expire_at_ms: Some(0), kind: 0 }),
        ),
        (
            Effect::Write { key, offset: u64::MAX, bytes: b"x" },
            Kind::Write(wire::Write { key: name.clone(), offset: u64::MAX, bytes }),
        ),
        (Effect::Expire { key, at: None }, Kind::Expire(wire::Expire { key: name.clone(), at_ms: None })),
        (
            Effect::Expire { key, at: Some(1 << 40) },
            Kind::Expire(wire::Expire { key: name.clone(), at_ms: Some(1 << 40) }),
        ),
        (delete(DeleteReason::Deleted), deleted(0)),
        (delete(DeleteReason::Expired), deleted(1)),
        (delete(DeleteReason::Evicted), deleted(2)),
        (
            Effect::Set { key, value: Value::Collection(hash, b"f"), expire_at_ms: None },
            Kind::Set(wire::Set { key: name.clone(), value: "f".into(), expire_at_ms: None, kind: 1 }),
        ),
        (
            Effect::Edit { key, kind: hash, fields: b"f" },
            Kind::Edit(wire::Edit { key: name.clone(), kind: 1, fields: "f".into() }),
        ),
        (
            Effect::Rename { from: key, to: b"" },
            Kind::Rename(wire::Rename { from: name.clone(), to: Bytes::new() }),
        ),
        (Effect::Convert { key }, Kind::Convert(wire::Convert { key: name.clone() })),
        (
            Effect::Swap([15, 0].map(|number| predis_types::Database::new(number).unwrap())),
            Kind::Swap(wire::Swap { first: 15, second: 0 }),
        ),
        (Effect::Flush, Kind::Flush(wire::Flush {})),
    ]
}

#[test]
fn the_encoding_matches_the_generated_code() {
    let (effects, kinds): (Vec<_>, Vec<_>) = all_effects().into_iter().unzip();
    let mut encoder = ChangeEncoder::default();
    effects.iter().for_each(|effect| encoder.add(effect, None));
    let change = encoder.as_change(TenantId(3), 9);
    let mut bytes = Vec::new();
    change.put(&mut bytes);
    assert_eq!(bytes.len(), change.size_bytes());
    let effects_of = |kinds: Vec<Kind>| kinds.into_iter().map(|kind| wire::Effect { kind: Some(kind) });
    let generated =
        wire::Change { tenant: 3, at_ms: 9, effects: effects_of(kinds).collect(), ..Default::default() };
    assert_eq!(bytes, generated.encode_to_vec());
    let change = read(&bytes, 0).unwrap();
    assert_eq!((change.tenant, change.at_ms, &change.effects[..]), (TenantId(3), 9, &effects[..]));
    assert_eq!(read(&bytes[..bytes.len() - 1], 0), Err(ChangeError::Damaged));
}

#[test]
fn unknown_effects_are_rejected_and_unknown_fields_are_skipped() {
    let unknown = wire::Change {
        tenant: 1,
        at_ms: 1,
        effects: vec![wire::Effect { kind: None }],
        ..Default::default()
    };
    assert_eq!(read(&unknown.encode_to_vec(), 0), Err(ChangeError::Unknown));
    // No release defines fields 12 (here a varint) and 13 (here bytes).
    let bytes = [&[12 << 3, 7, 13 << 3 | 2, 14][..], b"of no interest"].concat();
    assert_eq!(read(&bytes, 0).unwrap().effects.len(), 0);
    // An effect with only unknown fields is an error, but they are skipped if it also has a known kind.
    let mut effect = bytes.clone();
    let with = |effect: &[u8]| [&bytes[..], &[EFFECTS << 3 | 2, effect.len() as u8], effect].concat();
    assert_eq!(read(&with(&effect), 0), Err(ChangeError::Unknown));
    effect.extend([FLUSH << 3 | 2, 0]);
    assert_eq!(read(&with(&effect), 0).unwrap().effects[..], [Effect::Flush]);
}
