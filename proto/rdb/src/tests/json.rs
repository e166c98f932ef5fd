//! JSON documents in payloads.

use crate::{Error, Object, dump, payload::seal, undump};

/// A payload of Redis 8.8 with each kind of CBOR item and of typed array, and what its JSON.GET returns.
const CBOR_PAYLOAD: &str = "\
    078145e25238df912c040540a3ab617363c3a90a656d6978656488f6f5f4f93e00fb3fb999999999999afa47c3504039012ba0626938d84842ff0263\
    693136d84d42d4fe63693332d84e4490eefeff63693634d84f48000efad5feffffff63753634d84748ffffffffffffffff6446503136d85444e72f00\
    c06442463136da0001000044fd3d00c06446503332d85548ead6fc3d000000c06446503634d856505f633937dd9abf3f00000000000000c0000e0040\
    1c7fc898b69d4f";
const TEXT: &str = concat!(
    r#"{"s":"é\n","mixed":[null,true,false,1.5,0.1,100000.5,-300,{}],"i8":[-1,2],"i16":[-300],"i32":[-"#,
    r#"70000],"i64":[-5000000000],"u64":[18446744073709551615],"FP16":[0.1235,-2.0],"BF16":[0.1235,-"#,
    r#"2.0],"FP32":[0.12345679,-2.0],"FP64":[0.123456789,-2.0]}"#,
);

fn cbor_payload() -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&CBOR_PAYLOAD[at..at + 2], 16).unwrap();
    (0..CBOR_PAYLOAD.len()).step_by(2).map(byte).collect()
}

#[test]
fn a_document_of_redis_reads_as_redis_returns_it() {
    assert_eq!(undump(&cbor_payload()), Ok(Object::Json(TEXT.into())));
}

#[test]
fn a_damaged_document_is_rejected_or_valid() {
    let payload = cbor_payload();
    let body = &payload[..payload.len() - 10];
    for (at, bit) in (0..body.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
        let mut damaged = body.to_vec();
        damaged[at] ^= 1 << bit;
        if let Ok(Object::Json(text)) = undump(&seal(damaged, 12)) {
            assert_eq!(predis_json::parse(&text).unwrap(), &text[..]);
        }
    }
}

#[test]
fn text_is_validated_and_made_canonical() {
    let read = |text: &str| undump(&dump(&Object::Json(text.into())));
    assert_eq!(read("7"), Ok(Object::Json("7".into())));
    assert_eq!(read("[ 1e0 ]"), Ok(Object::Json("[1.0]".into())));
    assert!(matches!(read("[1"), Err(Error::Invalid { .. })));
    assert!(matches!(read(&"[".repeat(200)), Err(Error::Foreign { .. })));
}
