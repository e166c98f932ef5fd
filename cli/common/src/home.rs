//! Locates the user's configuration directory: `$XDG_CONFIG_HOME/predis`, or `~/.config/predis`.

use crate::failure::Failure;
use anyhow::anyhow;
use std::{ffi::OsString, path::PathBuf};

/// Returns the path of the file `name` in the user's configuration directory.
pub fn file(name: &str) -> Result<PathBuf, Failure> {
    let found = under(std::env::var_os("XDG_CONFIG_HOME"), std::env::var_os("HOME"));
    let found = found.map(|directory| directory.join(name));
    found.ok_or_else(|| {
        Failure::usage(anyhow!("cannot locate {name}: set HOME or XDG_CONFIG_HOME to an absolute path"))
    })
}

fn under(xdg: Option<OsString>, home: Option<OsString>) -> Option<PathBuf> {
    // The XDG base directory specification: a path that is not absolute is to be ignored.
    let absolute = |path: Option<OsString>| path.map(PathBuf::from).filter(|path| path.is_absolute());
    let config = absolute(xdg).or_else(|| Some(absolute(home)?.join(".config")))?;
    Some(config.join("predis"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_where_the_desktop_specification_says() {
        let path = |xdg: Option<&str>, home: Option<&str>| under(xdg.map(Into::into), home.map(Into::into));
        assert_eq!(path(Some("/x"), Some("/h")), Some("/x/predis".into()));
        assert_eq!(path(None, Some("/h")), Some("/h/.config/predis".into()));
        assert_eq!(path(Some("x"), Some("/h")), Some("/h/.config/predis".into()));
        assert_eq!(path(Some(""), None), None);
    }
}
