//! Rule `layers`: within the engine and the simulator, a module may import only the modules below it, as crates do.
//! Only `use` declarations are read.

use crate::report::Violation;
use crate::tree::File;

/// The source folder of each layered crate, and its modules, lowest first.
const LAYERS: [(&str, &[&str]); 2] = [
    (
        "node/engine/src/",
        &["append_log", "partitions", "replication", "memory", "replicas", "executor", "backup"],
    ),
    (
        "chaos/src/",
        &[
            "address",
            "layout",
            "checker",
            "oracle",
            "workload",
            "world",
            "fault",
            "invariant",
            "scenario",
            "run",
            "planted",
            "jobs",
            "planted_runs",
            "report",
        ],
    ),
];

/// Finds imports from a higher layer.
pub(crate) fn check(files: &[File]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in files.iter().filter(|file| file.is_rust()) {
        let Some((module, higher)) = layer_of(&file.path) else { continue };
        for (line, import) in imports(&file.text) {
            let Some((_, path)) = import.split_once("crate::") else { continue };
            if let Some(above) = higher.iter().find(|layer| names(path, layer)) {
                let message = format!("{module} may not import {above}, which is above it");
                violations.push(Violation::new(&file.path, line, "layers", message));
            }
        }
    }
    violations
}

/// Returns the layer of a file, and the layers above it.
fn layer_of(path: &str) -> Option<(&str, &'static [&'static str])> {
    LAYERS.into_iter().find_map(|(folder, layers)| {
        let module = path.strip_prefix(folder)?.split(['/', '.']).next()?;
        let at = layers.iter().position(|layer| *layer == module)?;
        Some((module, &layers[at + 1..]))
    })
}

/// The `use` declarations of a text, each with its line.
fn imports(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let starts =
        text.match_indices("use ").filter(|(at, _)| text[..*at].ends_with(['\n', ' ', ')']) || *at == 0);
    starts.filter_map(|(at, _)| {
        let import = &text[at..at + text[at..].find(';')?];
        Some((text[..at].matches('\n').count() + 1, import))
    })
}

/// Whether a path, or one of a group of them, begins with a module.
fn names(path: &str, module: &str) -> bool {
    let mut depth = 0;
    let mut paths = path.trim_start_matches('{').split(|character: char| {
        depth += i32::from(character == '{') - i32::from(character == '}');
        character == ',' && depth == 0
    });
    paths.any(|path| path.trim().split([':', ' ', '}']).next() == Some(module))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(path: &str, text: &str) -> Vec<usize> {
        check(&[File::new(path, text)]).into_iter().map(|violation| violation.line).collect()
    }

    #[test]
    fn an_import_from_above_is_found_however_it_is_written() {
        let path = "node/engine/src/memory/evict.rs";
        assert!(found(path, "use crate::replication::ChangeOrigin;\n").is_empty());
        assert_eq!(found(path, "\nuse crate::executor::Batch;\n"), [2]);
        let grouped = "use crate::{\n    partitions::Partition,\n    replicas::Replicas,\n};\n";
        assert_eq!(found(path, grouped), [1]);
        assert!(found("node/engine/src/backup.rs", grouped).is_empty(), "it is the highest");
        assert!(found("node/server/src/pipeline/mod.rs", grouped).is_empty(), "it is in another crate");
    }

    #[test]
    fn a_whole_module_counts_but_an_item_with_its_name_does_not() {
        let path = "chaos/src/world/host.rs";
        assert_eq!(found(path, "use crate::fault;\n"), [1]);
        assert_eq!(found(path, "use crate::{oracle::{Entry, Oracle}, scenario};\n"), [1]);
        assert!(found(path, "use crate::{layout, workload::{client, run}};\n").is_empty());
    }
}
