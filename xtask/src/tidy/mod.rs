//! `cargo xtask tidy`: the rules that the compiler cannot check.
//!
//! Owns which checks run and on what. Each rule lives in its own file and is a pure function from what was
//! read to what is wrong, tested with planted violations.

mod crates;
mod docs;
mod futures;
mod layers;
mod leftovers;
mod links;
mod purity;
mod surroundings;
mod whitespace;

use crate::metadata::{self, Package};
use crate::reference;
use crate::report::{self, Violation};
use crate::tree::{self, File};

/// Runs every check, and returns true if there are no findings.
pub(crate) fn run(flags: &[String]) -> anyhow::Result<bool> {
    let root = tree::root()?;
    let files = tree::read(&root)?;
    let packages = metadata::workspace(&root)?.packages;
    let violations = check(&files, &packages, &root.to_string_lossy());
    report::tell("tidy", violations, flags.iter().any(|flag| flag == "--json"))
}

/// Every rule at once.
fn check(files: &[File], packages: &[Package], root: &str) -> Vec<Violation> {
    let mut violations = crates::check(packages, files, root);
    violations.extend(layers::check(files));
    violations.extend(futures::check(files));
    violations.extend(purity::check(files));
    violations.extend(docs::check(files));
    violations.extend(leftovers::check(files));
    violations.extend(links::check(files));
    violations.extend(whitespace::check(files));
    violations.extend(surroundings::check(files));
    violations.extend(reference::check(files));
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A rule that is written and never asked cannot fail, so each is planted once through the front door.
    #[test]
    fn every_rule_is_asked() {
        let text = format!("use std::fs; \n// {}DO in {}ot/\n", "TO", "/ro");
        let proto = File::new("proto/proto/predis/admin/v1/admin.proto", "message A {}\n");
        let upward = File::new("node/engine/src/memory/a.rs", "//! A.\nuse crate::executor::Batch;\n");
        let lost = File::new("README.md", "[lost](lost.md)\n");
        let unboxed = File::new("raft/src/a.rs", "//! A.\npub async fn a() {}\n");
        let files = [File::new("router/src/a.rs", text), lost, proto, upward, unboxed];
        let stranger = Package { name: "predis-attic".into(), ..Package::default() };
        let violations = check(&files, &[stranger], "/root-of-it");
        let mut rules: Vec<&str> = violations.iter().map(|violation| violation.rule).collect();
        rules.sort_unstable();
        rules.dedup();
        let all = [
            "crates",
            "docs",
            "futures",
            "layers",
            "leftovers",
            "links",
            "purity",
            "reference",
            "surroundings",
            "whitespace",
        ];
        assert_eq!(rules, all);
    }
}
