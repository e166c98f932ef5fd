//! Collections in pieces: their stored form, and the changes that were made while the pieces were read.

use super::{
    change,
    directory::{check, tenant},
    set,
};
use crate::{Create, FORMAT, Index, Key, file_name};
use bytes::Bytes;
use predis_proto::replica::{Delete, Edit, Expire, Set, effect::Kind};
use predis_types::{
    ClusterId, PartitionCount, hex,
    packed::{Unpack, pack},
};
use std::{collections::BTreeMap, path::Path};

/// Packs fields written as `name=value`, or as `name` for a removal.
fn fields(text: &str) -> Bytes {
    let field = |word| match str::split_once(word, '=') {
        Some((name, value)) => (name.as_bytes(), Some(value.as_bytes())),
        None => (word.as_bytes(), None),
    };
    pack(text.split(' ').map(field)).into()
}

fn first(key: &'static str, text: &str) -> Kind {
    Kind::Set(Set { key: key.into(), kind: 1, value: fields(text), expire_at_ms: None })
}

fn edit(key: &'static str, text: &str) -> Kind {
    Kind::Edit(Edit { key: key.into(), kind: 1, fields: fields(text) })
}

fn make(directory: &Path, changes: Vec<Kind>) -> Index {
    let create = Create::begin(directory, ClusterId(1), PartitionCount::new(1).unwrap(), 10).unwrap();
    let mut file = create.partition(0).unwrap();
    for page in
        [vec![first("h", "a=1 b=2"), set("s", "v", None)], vec![edit("h", "c=3 d=4")], vec![edit("h", "e=5")]]
    {
        file.page(&change(0, page)).unwrap();
    }
    changes.into_iter().for_each(|effect| file.change(&change(0, vec![effect])).unwrap());
    let files = vec![file.finish(1, 7).unwrap()];
    create.finish(files, vec![tenant(0, "default", "spread")], BTreeMap::new(), Vec::new(), 20).unwrap()
}

/// The pieces of the hash as a restore gets them: the number of earlier fields, the fields, and the expiry time.
fn restored(changes: Vec<Kind>) -> Vec<(u64, Bytes, Option<u64>)> {
    let root = tempfile::tempdir().unwrap();
    make(&root.path().join("backup"), changes);
    let keys = check(&root.path().join("backup")).unwrap().into_iter().filter(|key| key.key == "h");
    keys.map(|key| (key.fields_before, key.value, key.expire_at_ms)).collect()
}

#[test]
fn a_backup_with_pieces_has_its_own_format_and_these_bytes() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("backup");
    let index = make(&path, Vec::new());
    assert_eq!((index.format, FORMAT), (4, 5));
    assert_eq!((index.files[0].paged_keys, index.files[0].pieces), (2, 2));
    assert_eq!(
        hex(&std::fs::read(path.join(file_name(0))).unwrap()),
        include_str!("pieces.hex").replace('\n', "")
    );
}

#[test]
fn every_field_is_restored_once_as_it_was_at_the_cut() {
    let piece = |fields_before, text, expire_at_ms| (fields_before, fields(text), expire_at_ms);
    assert_eq!(
        restored(Vec::new()),
        [piece(0, "a=1 b=2", None), piece(2, "c=3 d=4", None), piece(4, "e=5", None)]
    );

    let expire = Kind::Expire(Expire { key: "h".into(), at_ms: Some(9) });
    let edited = restored(vec![edit("h", "c=new e"), expire, edit("h", "f=6")]);
    assert_eq!(edited, [piece(0, "a=1 b=2 c=new f=6", Some(9)), piece(4, "d=4", Some(9))]);

    let without_first = restored(vec![edit("h", "a b")]);
    assert_eq!(without_first, [piece(0, "c=3 d=4", None), piece(2, "e=5", None)]);

    let delete = || Kind::Delete(Delete { key: "h".into(), reason: 0 });
    assert_eq!(restored(vec![delete()]), []);
    assert_eq!(restored(vec![delete(), edit("h", "z=1")]), [piece(0, "z=1", None)]);
    assert_eq!(restored(vec![first("h", "y=1")]), [piece(0, "y=1", None)]);
}

#[test]
fn a_collection_is_split_between_fields_and_a_string_is_not() {
    let value = fields("a=1 b=2 long=0123456789 c=3 d=4 e=5");
    let key = Key {
        tenant: 0,
        key: "h".into(),
        kind: 1,
        value: value.clone(),
        expire_at_ms: None,
        fields_before: 10,
    };
    let pieces = key.clone().split(8);
    let counts: Vec<_> =
        pieces.iter().map(|piece| (piece.fields_before, Unpack(&piece.value).count())).collect();
    assert_eq!(counts, [(10, 2), (12, 1), (13, 2), (15, 1)]);
    assert_eq!(pieces.iter().flat_map(|piece| piece.value.to_vec()).collect::<Vec<u8>>(), value);
    assert_eq!(Key { kind: 0, ..key }.split(8).len(), 1);
}
