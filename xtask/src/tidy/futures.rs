//! Rule `futures`: the large asynchronous crates export boxed futures, so that each of their functions is compiled once.
//!
//! The body of an `async fn`, and all that it awaits or spawns, is compiled again in every crate that polls it. A generic function
//! is exempt, because boxing does not change where it is compiled.

use crate::report::Violation;
use crate::rust_source::{line_at, production_code_of};
use crate::tree::File;

/// The folders of those crates. The engine and the client are not among them, because a request must not pay for an allocation.
const FOLDERS: [&str; 13] = [
    "cli/runtime",
    "deploy",
    "learn",
    "node",
    "node/access",
    "node/cluster",
    "node/grpc",
    "node/persistence",
    "node/server",
    "node/status",
    "node/transport",
    "ops",
    "raft",
];

const ADVICE: &str = "every crate that awaits this function compiles it again: return a boxed future from a plain \
                      function, or make it pub(crate)";

/// Finds the public `async fn`s that are not generic.
pub(crate) fn check(files: &[File]) -> Vec<Violation> {
    let is_covered = |file: &&File| {
        file.is_rust() && file.path.split_once("/src/").is_some_and(|(folder, _)| FOLDERS.contains(&folder))
    };
    let mut violations = Vec::new();
    for file in files.iter().filter(is_covered) {
        let code = production_code_of(&file.text);
        for (at, _) in code.match_indices("pub async fn ") {
            if !is_generic(&code[at..]) {
                violations.push(Violation::new(&file.path, line_at(&code, at), "futures", ADVICE));
            }
        }
    }
    violations
}

/// Returns true if the function at the start of `code` has a type parameter.
fn is_generic(code: &str) -> bool {
    let signature = code.split('{').next().unwrap_or(code);
    let (name, parameters) = signature.split_once('(').unwrap_or_default();
    // Names and lifetimes are in lower case.
    name.contains(char::is_uppercase) || parameters.contains("impl ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exported_functions_without_type_parameters_are_found() {
        let text = "\
pub async fn serve(port: Port) {}
pub async fn read<'a>(key: &'a Key) {}
pub(crate) async fn private() {}
pub async fn call<T>(request: T) {}
pub async fn until(stop: impl Future) {}
// pub async fn comment() {}
";
        let found = |path| Vec::from_iter(check(&[File::new(path, text)]).iter().map(|found| found.line));
        assert_eq!(found("node/server/src/a.rs"), [1, 2]);
        assert!(found("node/engine/src/a.rs").is_empty());
    }
}
