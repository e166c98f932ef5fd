//! The table `shapes`: the memory of each type of collection, from one element to 100,000.

use super::{
    Row,
    data::{Content, Shape},
    rank, start,
};
use crate::{
    arguments::Arguments, client::Client, deployments::Layout, memory::REST, report::Table, servers::Setup,
    stop,
};

const LENGTHS: [usize; 7] = [1, 10, 100, 400, 1_000, 10_000, 100_000];

/// The most elements and keys that one half of a measurement writes.
const ELEMENTS: usize = 1_000_000;
const KEYS: usize = 100_000;

fn all() -> impl Iterator<Item = (Shape, Content, usize)> {
    let kinds = Shape::ALL.into_iter().flat_map(|shape| Content::ALL.map(|content| (shape, content)));
    kinds.flat_map(|(shape, content)| LENGTHS.map(|len| (shape, content, len)))
}

fn row_name((shape, content, len): (Shape, Content, usize)) -> String {
    format!("{}-{}-{len}", shape.name(), content.name())
}

/// Returns the names that `--rows` takes.
pub(crate) fn row_names() -> Vec<String> {
    all().map(row_name).collect()
}

/// Measures the selected shapes.
pub(crate) fn measure(setup: &Setup, arguments: &Arguments) -> anyhow::Result<Table> {
    let mut rows = Vec::new();
    for row @ (shape, content, len) in all().filter(|row| arguments.selects(&row_name(*row))) {
        eprintln!("  {}", row_name(row));
        let keys = (KEYS.min(ELEMENTS / len) / arguments.part).max(1);
        rows.push(compare(setup, shape, content, len, keys)?);
    }
    let (summary, rows) = rank(rows, [1.2, 2.0]);
    let about = format!(
        "Resident bytes for each element, with its share of its key, in a new standalone server. The ratio is Predis's figure \
         divided by the smaller peer's. {summary}"
    );
    Ok(Table {
        about,
        columns: vec!["type", "content", "elements", "redis", "valkey", "predis", "ratio"],
        rows,
    })
}

/// Writes `keys` collections twice. Only the second half counts, so that buffers and newly loaded code do not.
fn compare(setup: &Setup, shape: Shape, content: Content, len: usize, keys: usize) -> anyhow::Result<Row> {
    let mut servers = Vec::new();
    for program in setup.resp_programs() {
        let deployment = start(setup, program, Layout::Standalone)?;
        let mut client = Client::connect(deployment.port)?;
        if client.has_command(shape.commands()[0])? {
            servers.push((deployment, client));
        }
    }
    let mut write_half = |half: usize| {
        for (_, client) in &mut servers {
            for number in half * keys..(half + 1) * keys {
                shape.write(client, &format!("key:{number}"), content, len)?;
            }
            client.flush()?;
        }
        stop::pause(REST)?;
        servers.iter().map(|(deployment, _)| deployment.resident_bytes()).collect::<anyhow::Result<Vec<_>>>()
    };
    let before = write_half(0)?;
    let after = write_half(1)?;
    let figure =
        |at: usize| (servers[at].0.kind(), (after[at] as f64 - before[at] as f64) / (keys * len) as f64);
    Ok(Row {
        labels: vec![shape.name().into(), content.name().into(), len.into()],
        figures: (0..servers.len()).map(figure).collect(),
    })
}
