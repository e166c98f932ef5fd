//! The sweep looks for traps: it measures every command on keys, and every shape of data, and prints the worst rows first.

mod cases;
pub(crate) mod commands;
mod data;
pub(crate) mod shapes;

use crate::{
    cores::Affinity,
    deployments::{Deployment, Launcher, Layout},
    programs::{self, Program},
    report::{Cell, median},
    servers::{Kind, Setup},
};

/// The servers that have a column each. A row has no figure for one that lacks its commands.
const KINDS: [Kind; 3] = [Kind::Redis, Kind::Valkey, Kind::Predis];

/// Starts a deployment with default settings. Redis gets the JSON module that `REDIS_JSON_MODULE` names.
fn start(setup: &Setup, program: &Program, layout: Layout) -> anyhow::Result<Deployment> {
    let module = programs::named_by("REDIS_JSON_MODULE")?.filter(|_| program.kind == Kind::Redis);
    let flags = module.map(|path| format!("--loadmodule {}", path.display())).unwrap_or_default();
    Launcher { setup, program, affinity: Affinity::default(), flags: &flags }.start(layout)
}

/// One row: what it measures, and the figure of each server, of which less is better.
struct Row {
    labels: Vec<Cell>,
    figures: Vec<(Kind, f64)>,
}

impl Row {
    fn figure(&self, kind: Kind) -> Option<f64> {
        self.figures.iter().find(|(measured, _)| *measured == kind).map(|(_, figure)| *figure)
    }

    /// Returns Predis's figure divided by the better peer's.
    fn ratio(&self) -> Option<f64> {
        let peers = self.figures.iter().filter(|(kind, _)| kind.is_peer());
        Some(self.figure(Kind::Predis)? / peers.map(|(_, figure)| *figure).reduce(f64::min)?)
    }
}

/// Returns a sentence about the ratios, and the cells of the rows from the worst to the best.
fn rank(mut rows: Vec<Row>, bounds: [f64; 2]) -> (String, Vec<Vec<Cell>>) {
    rows.sort_by(|left, right| right.ratio().unwrap_or(0.0).total_cmp(&left.ratio().unwrap_or(0.0)));
    let ratios: Vec<f64> = rows.iter().filter_map(Row::ratio).collect();
    let summary = if ratios.is_empty() {
        "No row has a ratio.".to_owned()
    } else {
        let [low, high] = bounds
            .map(|bound| format!("{} above {bound}", ratios.iter().filter(|ratio| **ratio > bound).count()));
        format!(
            "The median of {} ratios is {:.2}, with {low} and {high}.",
            ratios.len(),
            median(ratios.iter().copied())
        )
    };
    let cells = |row: Row| {
        let numbers = KINDS.map(|kind| row.figure(kind)).into_iter().chain([row.ratio()]);
        row.labels
            .into_iter()
            .chain(numbers.map(|number| number.map_or(Cell::Nothing, |number| Cell::Number(number, 2))))
            .collect()
    };
    (summary, rows.into_iter().map(cells).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_row_beside_the_better_peer_comes_first() {
        let row = |name: &str, figures: &[(Kind, f64)]| Row {
            labels: vec![name.into()],
            figures: figures.to_vec(),
        };
        let rows = vec![
            row("alone", &[(Kind::Predis, 9.0)]),
            row("good", &[(Kind::Valkey, 4.0), (Kind::Predis, 2.0)]),
            row("bad", &[(Kind::Redis, 1.0), (Kind::Valkey, 4.0), (Kind::Predis, 2.0)]),
        ];
        let (summary, cells) = rank(rows, [1.5, 5.0]);
        assert_eq!(summary, "The median of 2 ratios is 1.25, with 1 above 1.5 and 0 above 5.");
        let lines: Vec<String> =
            cells.iter().map(|row| row.iter().map(Cell::to_string).collect::<Vec<_>>().join("|")).collect();
        assert_eq!(lines, ["bad|1.00|4.00|2.00|2.00", "good||4.00|2.00|0.50", "alone|||9.00|"]);
    }
}
