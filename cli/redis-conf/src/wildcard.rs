//! Expands the shell wildcards `*`, `?` and `[...]` in the path of an `include`.

use std::{
    io::{self, ErrorKind},
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

/// Returns the existing paths that match `pattern`, sorted. A pattern without wildcards is returned even if nothing exists
/// there, so that opening it fails. A relative pattern starts from `base`.
pub(crate) fn expand(base: &Path, pattern: &Path) -> io::Result<Vec<PathBuf>> {
    if !has_wildcard(pattern.as_os_str().as_bytes()) {
        return Ok(vec![base.join(pattern)]);
    }
    let mut paths = vec![base.to_owned()];
    for component in pattern {
        let mut deeper = Vec::new();
        for path in paths {
            if has_wildcard(component.as_bytes()) {
                deeper.extend(matching_entries(&path, component.as_bytes())?);
            } else {
                deeper.push(path.join(component));
            }
        }
        paths = deeper;
    }
    paths.retain(|path| path.symlink_metadata().is_ok() && !path.is_dir());
    paths.sort();
    Ok(paths)
}

fn has_wildcard(pattern: &[u8]) -> bool {
    pattern.iter().any(|byte| b"*?[".contains(byte))
}

/// Lists the matching entries of a directory. An unreadable directory is an error, because a file in it may set a password.
fn matching_entries(directory: &Path, pattern: &[u8]) -> io::Result<Vec<PathBuf>> {
    let entries = match Path::new(".").join(directory).read_dir() {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(Vec::new());
        }
        entries => entries?,
    };
    let mut paths = Vec::new();
    for entry in entries {
        let name = entry?.file_name();
        // As in a shell, a wildcard skips hidden files, such as an editor's swap files.
        let is_hidden = name.as_bytes().starts_with(b".") && !pattern.starts_with(b".");
        if !is_hidden && matches(pattern, name.as_bytes()) {
            paths.push(directory.join(name));
        }
    }
    Ok(paths)
}

/// Matches a file name. After a mismatch only the latest `*` takes another byte, so the time is at most quadratic.
fn matches(mut pattern: &[u8], mut name: &[u8]) -> bool {
    let mut retry: Option<(&[u8], &[u8])> = None;
    loop {
        if let [b'*', rest @ ..] = pattern {
            pattern = rest;
            retry = Some((pattern, name));
            continue;
        }
        let Some((byte, name_rest)) = name.split_first() else { return pattern.is_empty() };
        if let Some(pattern_rest) = match_byte(pattern, *byte) {
            (pattern, name) = (pattern_rest, name_rest);
        } else if let Some((after_star, [_, untried @ ..])) = retry {
            (pattern, name) = (after_star, untried);
            retry = Some((pattern, name));
        } else {
            return false;
        }
    }
}

/// Matches the pattern's first element against a byte. Returns the rest of the pattern if it matches.
fn match_byte(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    match pattern {
        [] => None,
        [b'?', rest @ ..] => Some(rest),
        [b'[', class @ ..] => match_class(class, byte),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => (*literal == byte).then_some(rest),
    }
}

/// Matches what follows a `[`. Without a closing bracket, the `[` is an ordinary character.
fn match_class(class: &[u8], byte: u8) -> Option<&[u8]> {
    let is_negated = matches!(class, [b'!' | b'^', ..]);
    let body = &class[usize::from(is_negated)..];
    // A `]` in the first position is a member.
    let Some(end) = body.iter().skip(1).position(|member| *member == b']') else {
        return (byte == b'[').then_some(class);
    };
    let mut members = &body[..=end];
    let mut is_member = false;
    loop {
        members = match members {
            [low, b'-', high, rest @ ..] => {
                is_member |= (*low..=*high).contains(&byte);
                rest
            }
            [member, rest @ ..] => {
                is_member |= *member == byte;
                rest
            }
            [] => return (is_member != is_negated).then_some(&body[end + 2..]),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn names_match_as_in_a_shell() {
        for (pattern, name, expected) in [
            ("*.conf", "a.conf", true),
            ("*.conf", "a.conf.bak", false),
            ("*.conf", "a.conf.conf", true),
            ("a*b*c", "abbxbc", true),
            ("*", "", true),
            ("?", "", false),
            ("[0-9][0-9]-*", "10-memory", true),
            ("[!0-9]*", "10-memory", false),
            ("[^0-9]*", "memory", true),
            ("[]a]", "]", true),
            ("[a-]", "-", true),
            ("[a", "[a", true),
            ("\\*", "*", true),
            ("\\*", "a", false),
            ("*a*a*a*a*a*a*a*a*a*a*b", &"a".repeat(200), false),
        ] {
            assert_eq!(matches(pattern.as_bytes(), name.as_bytes()), expected, "{pattern} {name}");
        }
    }
}
