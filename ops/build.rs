//! Lists the files of `web/`, so that the console can embed all of them, and derives a version from their contents.

use std::{
    env, fs,
    hash::{DefaultHasher, Hash, Hasher},
    io,
    path::Path,
};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=web");
    let mut paths = Vec::new();
    list(Path::new("web"), &mut paths)?;
    paths.sort();
    let mut hasher = DefaultHasher::new();
    for path in &paths {
        (path, fs::read(path)?).hash(&mut hasher);
    }
    println!("cargo::rustc-env=ASSETS_VERSION={:016x}", hasher.finish());

    let entry = |path: &String| {
        let name = path.trim_start_matches("web/");
        format!("({name:?}, include_bytes!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/\", {path:?}))),\n")
    };
    let out_dir = env::var_os("OUT_DIR").ok_or_else(|| io::Error::other("OUT_DIR is not set"))?;
    fs::write(
        Path::new(&out_dir).join("assets.rs"),
        format!("&[\n{}]", paths.iter().map(entry).collect::<String>()),
    )
}

fn list(folder: &Path, paths: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            list(&path, paths)?;
        } else if path
            .extension()
            .is_some_and(|extension| ["html", "css", "js", "svg"].iter().any(|known| extension == *known))
        {
            paths.push(path.to_string_lossy().into_owned());
        }
    }
    Ok(())
}
