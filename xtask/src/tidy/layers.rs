//! Rule `layers`: within the engine, a module may import only the modules below it, as crates do. Only `use` declarations are read.

use crate::report::Violation;
use crate::tree::File;

/// The source folder of the layered crate.
const FOLDER: &str = "node/engine/src/";

/// Its modules, lowest first.
const LAYERS: [&str; 7] =
    ["append_log", "partitions", "replication", "memory", "replicas", "executor", "backup"];

/// Finds imports from a higher layer.
pub(crate) fn check(files: &[File]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for file in files.iter().filter(|file| file.is_rust()) {
        let module = file.path.strip_prefix(FOLDER).and_then(|path| path.split(['/', '.']).next());
        let Some(at) = LAYERS.iter().position(|layer| Some(*layer) == module) else { continue };
        for (line, import) in imports(&file.text) {
            let Some((_, path)) = import.split_once("crate::") else { continue };
            if let Some(above) = LAYERS[at + 1..].iter().find(|layer| names(path, layer)) {
                let message = format!("{} may not import {above}, which is above it", LAYERS[at]);
                violations.push(Violation::new(&file.path, line, "layers", message));
            }
        }
    }
    violations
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

/// Whether a path, or one of a group of them, begins with a folder.
fn names(path: &str, folder: &str) -> bool {
    let begins = |(at, _): (usize, &str)| at == 0 || path[..at].trim_end().ends_with(['{', ',']);
    path.match_indices(&format!("{folder}::")).any(begins)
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
}
