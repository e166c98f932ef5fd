//! Conversions of whole, torn and damaged append-only files.

use super::*;
use predis_rdb::{Object, Record};

pub(super) fn resp(lines: &[&str]) -> Vec<u8> {
    let bulk = |word: &str| format!("${}\r\n{word}\r\n", word.len());
    let command = |line: &&str| {
        format!("*{}\r\n{}", line.split(' ').count(), line.split(' ').map(bulk).collect::<String>())
    };
    lines.iter().map(command).collect::<String>().into_bytes()
}

/// Converts files with these contents. Returns the RDB file and the notes.
pub(super) fn convert(contents: &[&[u8]]) -> Result<(Vec<u8>, Vec<String>)> {
    let directory = tempfile::tempdir()?;
    let files: Vec<PathBuf> =
        (0..contents.len()).map(|index| directory.path().join(index.to_string())).collect();
    files.iter().zip(contents).try_for_each(|(path, content)| fs::write(path, content))?;
    let out = tempfile::NamedTempFile::new()?;
    let replayed = AppendOnlyFiles { manifest: None, files }.convert(1000, out.as_file(), &mut |_| Ok(()))?;
    Ok((fs::read(out.path())?, replayed.notes))
}

/// Returns the string keys of an RDB file as `database:key=value`, sorted.
fn strings(rdb: &[u8]) -> Vec<String> {
    let describe = |record| match record {
        Record::Entry(predis_rdb::Entry { database, key, object: Ok(Object::String(value)), .. }) => {
            Some(format!("{database}:{}={}", key.escape_ascii(), value.escape_ascii()))
        }
        _ => None,
    };
    let mut keys: Vec<String> = Reader::open(rdb).unwrap().map(Result::unwrap).filter_map(describe).collect();
    keys.sort();
    keys
}

#[test]
fn commands_apply_to_the_preamble_and_each_file_begins_in_database_0() {
    let (base, _) = convert(&[&resp(&["SET a 1", "SET late 1 PXAT 5"])]).unwrap();
    let first = [base, resp(&["INCR a", "INCR late", "PERSIST late", "SELECT 3", "SET b x"])].concat();
    let (rdb, notes) = convert(&[&first, &resp(&["INCR a"])]).unwrap();
    assert_eq!(strings(&rdb), ["0:a=3", "0:late=2", "3:b=x"]);
    assert_eq!(notes, [""; 0]);
}

#[test]
fn a_torn_end_loses_only_the_last_transaction() {
    let whole = resp(&["SET a 1"]);
    let file = [whole.clone(), resp(&["MULTI", "INCR a", "SET b 1", "EXEC"])].concat();
    for end in whole.len() + 1..file.len() {
        for zeros in [0, 100] {
            let (rdb, notes) = convert(&[&[&file[..end], &vec![0; zeros]].concat()]).unwrap();
            assert_eq!(strings(&rdb), ["0:a=1"], "{end}");
            assert!(notes[0].contains(&format!("last {} bytes", end + zeros - whole.len())), "{notes:?}");
        }
    }
}

#[test]
fn other_damage_is_an_error() {
    let good = resp(&["SET a 1"]);
    let error = |contents: &[&[u8]]| format!("{:#}", convert(contents).unwrap_err());
    assert!(error(&[&good[..20], &good]).contains("is not the last file"));
    assert!(error(&[&[&good[..], &[0; 9], &good].concat()]).contains("after byte 27"));
    assert!(error(&[&resp(&["JSON.GIBBERISH a"])]).contains("JSON.GIBBERISH fails in Predis"));
    assert!(error(&[b"REDIS0011\xfe"]).contains("at byte"));
}

#[test]
fn the_files_of_a_server_are_found_in_every_layout() {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("aofs");
    let find = || AppendOnlyFiles::of_server(root.path(), "aofs", "a.aof");
    fs::create_dir(&directory).unwrap();
    assert_eq!(find().unwrap(), None);
    fs::write(directory.join("a.aof.1.incr.aof"), "").unwrap();
    assert!(find().unwrap_err().to_string().contains("a.aof.manifest is missing"));
    fs::write(root.path().join("a.aof"), "").unwrap();
    assert_eq!(find().unwrap().unwrap().files, [root.path().join("a.aof")]);
    fs::write(directory.join("a.aof.manifest"), "file a.aof seq 1 type b\n").unwrap();
    assert_eq!(find().unwrap().unwrap().files, [root.path().join("a.aof")]);
    fs::write(directory.join("a.aof.manifest"), "file a.aof.1.incr.aof seq 1 type i\n").unwrap();
    assert_eq!(find().unwrap().unwrap().files, [directory.join("a.aof.1.incr.aof")]);
    assert_eq!(AppendOnlyFiles::at(&directory).unwrap(), find().unwrap());
}
