//! Finds the servers' executables, and asks them for their versions.

use crate::servers::Kind;
use anyhow::{Context, ensure};
use std::{
    env,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// A server's executable.
pub(crate) struct Program {
    pub(crate) kind: Kind,
    pub(crate) path: PathBuf,
    /// The product's name and version, such as `Redis 8.8.0`.
    pub(crate) version: String,
}

impl Program {
    /// Finds the `wanted` servers. If none is named, finds Predis and whichever others are installed.
    pub(crate) fn find_all(wanted: &[Kind]) -> anyhow::Result<Vec<Program>> {
        let mut programs = Vec::new();
        for kind in Kind::ALL.into_iter().filter(|kind| wanted.is_empty() || wanted.contains(kind)) {
            let is_required =
                !wanted.is_empty() || kind == Kind::Predis || env::var_os(variable(kind)).is_some();
            match Program::find(kind) {
                Ok(program) => programs.push(program),
                Err(error) if is_required => return Err(error),
                Err(error) => eprintln!("measuring without {}: {error}", kind.name()),
            }
        }
        Ok(programs)
    }

    fn find(kind: Kind) -> anyhow::Result<Program> {
        let variable = variable(kind);
        if let Some(path) = named_by(variable)? {
            return Program::identify(kind, path).context(variable);
        }
        let name = match kind {
            Kind::Redis => "redis-server",
            Kind::Valkey => "valkey-server",
            Kind::Memcached => "memcached",
            Kind::Predis => return Program::identify(kind, newest_build()?),
        };
        // Valkey installs a link named `redis-server`, so the first match may be the wrong product.
        let found = on_path(name).into_iter().find_map(|path| Program::identify(kind, path).ok());
        found.with_context(|| format!("its {name} is neither on the PATH nor named by {variable}"))
    }

    /// Reads the program's version, and checks that it is the expected product.
    fn identify(kind: Kind, path: PathBuf) -> anyhow::Result<Program> {
        let output = Command::new(&path)
            .arg("--version")
            .stdin(Stdio::null())
            .output()
            .with_context(|| format!("cannot run {}", path.display()))?;
        let version = short_version(&String::from_utf8_lossy(&output.stdout));
        ensure!(
            version.to_ascii_lowercase().starts_with(kind.name()),
            "{} is not {}: its version is `{version}`",
            path.display(),
            kind.name()
        );
        Ok(Program { kind, path, version })
    }
}

/// Returns the environment variable that names a server's executable.
fn variable(kind: Kind) -> &'static str {
    match kind {
        Kind::Redis => "REDIS_SERVER",
        Kind::Valkey => "VALKEY_SERVER",
        Kind::Memcached => "MEMCACHED",
        Kind::Predis => "PREDIS",
    }
}

/// Returns the file that an environment variable names. The path is absolute, because servers run in their own folders.
pub(crate) fn named_by(variable: &str) -> anyhow::Result<Option<PathBuf>> {
    let Some(path) = env::var_os(variable).map(PathBuf::from) else { return Ok(None) };
    ensure!(path.is_file(), "{variable}: there is no file {}", path.display());
    Ok(Some(std::path::absolute(path)?))
}

/// Returns all files of this name in the folders of the PATH.
pub(crate) fn on_path(name: &str) -> Vec<PathBuf> {
    let folders = env::var_os("PATH").unwrap_or_default();
    let paths = env::split_paths(&folders).filter_map(|folder| std::path::absolute(folder.join(name)).ok());
    paths.filter(|path| path.is_file()).collect()
}

/// Returns the newer of the `dist` and `release` builds in the target folder that contains this program.
fn newest_build() -> anyhow::Result<PathBuf> {
    let program = env::current_exe()?;
    let target = program.parent().and_then(Path::parent);
    let builds =
        target.into_iter().flat_map(|target| ["release/predis", "dist/predis"].map(|to| target.join(to)));
    let dated = builds.filter_map(|path| Some((path.metadata().ok()?.modified().ok()?, path)));
    dated.max().map(|(_, path)| path).context(
        "there is no optimised build of predis; run `cargo build --release`, or name one with PREDIS",
    )
}

/// Reduces the output of `--version` to the product's name and its version number.
fn short_version(output: &str) -> String {
    let words: Vec<&str> = output.split_whitespace().collect();
    let number = words.iter().find_map(|word| word.strip_prefix("v=")).or(words.get(1).copied());
    // Valkey 7.2 calls itself `Server`.
    let product = words.first().map(|&word| if word == "Server" { "Valkey" } else { word });
    product.into_iter().chain(number).collect::<Vec<_>>().join(" ")
}
