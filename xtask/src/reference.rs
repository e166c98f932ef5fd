//! `cargo xtask docs`: the table of the admin API's methods, from the comments of its .proto file.
//!
//! Owns the lines between two marks on one page; a table that no longer says what the file says is a finding of `tidy`.
//! Knows nothing of messages: the .proto file is their reference.

use crate::report::Violation;
use crate::tree::{self, File};
use anyhow::Context;

/// The file that is read, and the page that has the table, relative to the root.
const PROTO: &str = "proto/proto/predis/admin/v1/admin.proto";
const PAGE: &str = "docs/reference/ctl.md";

/// The lines around the table.
const BEGIN: &str = "<!-- methods -->\n";
const END: &str = "<!-- /methods -->\n";

/// Writes the table; all is well when that worked.
pub(crate) fn run(_flags: &[String]) -> anyhow::Result<bool> {
    let root = tree::root()?;
    let proto = std::fs::read_to_string(root.join(PROTO)).context(PROTO)?;
    let page = std::fs::read_to_string(root.join(PAGE)).context(PAGE)?;
    std::fs::write(root.join(PAGE), renewed(&page, &proto)?).context(PAGE)?;
    println!("docs: wrote the methods in {PAGE}");
    Ok(true)
}

/// Rule `reference`: the table says what the file says. Silent where there is no such file.
pub(crate) fn check(files: &[File]) -> Vec<Violation> {
    let text = |path: &str| files.iter().find(|file| file.path == path).map(|file| file.text.as_str());
    let Some(proto) = text(PROTO) else { return Vec::new() };
    let page = text(PAGE).unwrap_or_default();
    match renewed(page, proto) {
        Err(error) => vec![Violation::new(PROTO, 0, "reference", format!("{error:#}"))],
        Ok(renewed) if renewed == page => Vec::new(),
        Ok(_) => vec![Violation::new(PAGE, 0, "reference", "is not what the .proto says: cargo xtask docs")],
    }
}

/// The page, with the table that the .proto file makes.
fn renewed(page: &str, proto: &str) -> anyhow::Result<String> {
    let parts = page.split_once(BEGIN).and_then(|(before, rest)| Some((before, rest.split_once(END)?.1)));
    let (before, after) = parts.with_context(|| format!("{PAGE} lacks the marks of the table"))?;
    Ok(format!("{before}{BEGIN}\n{}\n{END}{after}", table(proto)?))
}

/// A row for each method. The comment above it begins with what it does and ends with its role.
fn table(proto: &str) -> anyhow::Result<String> {
    let mut table = "| method | does | role |\n|---|---|---|\n".to_owned();
    let (mut service, mut comment) = ("", String::new());
    for (number, line) in (1..).zip(proto.lines().map(str::trim)) {
        if let Some(more) = line.strip_prefix("//") {
            comment += more;
            continue;
        }
        let about = std::mem::take(&mut comment);
        if let Some(name) = line.strip_prefix("service ") {
            service = name.trim_end_matches(" {");
        } else if let Some(call) = line.strip_prefix("rpc ") {
            table += &row(service, call, &about).with_context(|| format!("{PROTO}, line {number}"))?;
        }
    }
    Ok(table)
}

fn row(service: &str, call: &str, about: &str) -> anyhow::Result<String> {
    let (method, _) = call.split_once('(').context("no method")?;
    let (does, role) = about.trim().rsplit_once("Role: ").context("the comment names no role")?;
    let (does, _) = does.split_once(". ").context("the comment does not say what it does")?;
    Ok(format!("| `{service}.{method}` | {does} | {} |\n", role.trim_end_matches('.')))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: &str =
        "service S {\n  // Does one thing. And\n  // more. Role:\n  // admin.\n  rpc One(Ask);\n}\n";
    const PAGE_OF_OLD: &str = "before\n<!-- methods -->\nold\n<!-- /methods -->\nafter\n";

    #[test]
    fn each_method_is_a_row() {
        let rows = "| method | does | role |\n|---|---|---|\n| `S.One` | Does one thing | admin |\n";
        let wanted = format!("before\n{BEGIN}\n{rows}\n{END}after\n");
        assert_eq!(renewed(PAGE_OF_OLD, SMALL).unwrap(), wanted);
        assert_eq!(renewed(&wanted, SMALL).unwrap(), wanted);
    }

    #[test]
    fn a_comment_that_says_too_little_is_an_error_with_its_line() {
        for comment in ["", "Does one thing.", "Role: admin."] {
            let error = table(&format!("service S {{\n  // {comment}\n  rpc One(Ask);\n}}\n")).unwrap_err();
            assert!(format!("{error:#}").contains("line 3: the comment "), "{error:#}");
        }
    }

    #[test]
    fn a_page_that_lags_behind_is_found() {
        let files = |page: &str| [File::new(PROTO, SMALL), File::new(PAGE, page)];
        assert_eq!(check(&files(&renewed(PAGE_OF_OLD, SMALL).unwrap())), []);
        assert_eq!(check(&files(PAGE_OF_OLD)).len(), 1);
        assert_eq!(check(&[File::new(PROTO, SMALL)]).len(), 1);
        assert_eq!(check(&[]), []);
    }
}
