//! Migration from the sled database of the previous release, which is read once and then removed.

use predis_io::{
    directory::if_found,
    disk::{Pair, Space},
};
use std::{fs, io, path::Path};

/// The name of the sled tree for each key space.
const TREES: [(Space, &str); 2] = [(Space::Log, "log"), (Space::Vote, "vote")];

fn open(folder: &Path) -> io::Result<::sled::Db> {
    Ok(::sled::Config::new().path(folder).flush_every_ms(None).open()?)
}

/// Returns all pairs of each key space, or nothing if `folder` has no sled database.
pub(super) fn read(folder: &Path) -> io::Result<Vec<(Space, Vec<Pair>)>> {
    if !folder.join("db").exists() {
        return Ok(Vec::new());
    }
    let db = open(folder)?;
    let read = |(space, name): (Space, &str)| {
        let pairs = db.open_tree(name)?.iter().map(|pair| {
            let (key, value) = pair?;
            Ok((key.to_vec(), value.to_vec()))
        });
        Ok((space, pairs.collect::<io::Result<Vec<Pair>>>()?))
    };
    TREES.into_iter().map(read).collect()
}

/// Removes sled's files.
pub(super) fn remove(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let removed = match entry.file_name().to_string_lossy().as_ref() {
            "db" | "conf" => fs::remove_file(entry.path()),
            "blobs" => fs::remove_dir_all(entry.path()),
            name if name.starts_with("snap.") => fs::remove_file(entry.path()),
            _ => continue,
        };
        if_found(removed)?;
    }
    Ok(())
}

/// Stores pairs as the previous release did.
#[cfg(test)]
pub(super) fn write(folder: &Path, space: Space, pairs: &[Pair]) {
    let db = open(folder).unwrap();
    let (_, name) = TREES.into_iter().find(|(known, _)| *known == space).unwrap();
    let tree = db.open_tree(name).unwrap();
    pairs.iter().for_each(|(key, value)| drop(tree.insert(key, value.as_slice()).unwrap()));
    db.flush().unwrap();
    drop((tree, db));
    // Sled's own threads may keep its file locked a little longer.
    fs::File::open(folder.join("db")).unwrap().lock().unwrap();
}
