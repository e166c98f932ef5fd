//! The table `overhead`: the resident memory that a server uses beyond the data that it was given.

use crate::{
    arguments::Arguments,
    client::Client,
    memory::{self, Filled},
    programs::Program,
    report::{Cell, MIB, Table},
    requests::{KEY_BYTES, KEYS, Keys},
    servers::{Budget, Kind, Settings, Setup},
    stop,
};
use anyhow::{Context, ensure};
use predis_types::{Rng, SplitMix64};
use std::{io::Write, net::TcpStream, time::Duration};

const BLOCKED_CLIENTS: usize = 900;

/// How long servers take to release the buffers of idle clients, and memory that they have freed.
const SETTLE: Duration = Duration::from_secs(3);

/// The values that fill a budget have random sizes up to this, so that no server is favoured by its size classes.
const MAX_VALUE_BYTES: usize = 2048;

/// How many times the size of a budget is written to it.
const TURNOVER: usize = 4;
const FILL_DEPTH: usize = 16;

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Row {
    Key { value_bytes: usize },
    BlockedClient,
    FullBudget { size_mib: usize },
}

pub(crate) const ROWS: [Row; 6] = [
    Row::Key { value_bytes: 8 },
    Row::Key { value_bytes: 64 },
    Row::Key { value_bytes: 512 },
    Row::BlockedClient,
    Row::FullBudget { size_mib: 16 },
    Row::FullBudget { size_mib: 48 },
];

/// A figure of one server. A row that fills a budget yields two.
struct Figure {
    label: String,
    value: f64,
    /// False if the peers' figures are about zero, so that a ratio would mean nothing.
    has_ratio: bool,
}

impl Row {
    /// Returns the name that `--rows` takes.
    pub(crate) fn name(self) -> String {
        match self {
            Row::Key { value_bytes } => format!("key-{value_bytes}"),
            Row::BlockedClient => "blocked".to_owned(),
            Row::FullBudget { size_mib } => format!("full-{size_mib}"),
        }
    }

    fn measure(self, setup: &Setup, program: &Program, part: usize) -> anyhow::Result<Vec<Figure>> {
        match self {
            Row::Key { value_bytes } => {
                let mut filled = Filled::new(setup.start(program)?, KEYS / part)?;
                filled.fill(value_bytes, None)?;
                let label = format!("Bytes per key beyond key and value, {value_bytes} B values");
                Ok(vec![Figure { label, value: filled.overhead_bytes()?, has_ratio: true }])
            }
            Row::BlockedClient => {
                let label = "A client blocked in BLPOP, kB".to_owned();
                Ok(vec![Figure {
                    label,
                    value: blocked_client_bytes(setup, program, part)? / 1e3,
                    has_ratio: true,
                }])
            }
            Row::FullBudget { size_mib } => full_budget(setup, program, size_mib),
        }
    }
}

/// Measures the selected rows, each in new servers. Resident memory hardly varies, so there is one round.
pub(crate) fn measure(setup: &Setup, arguments: &Arguments) -> anyhow::Result<Table> {
    let mut rows = Vec::new();
    for row in ROWS.into_iter().filter(|row| arguments.selects(&row.name())) {
        eprintln!("  {}", row.name());
        let mut by_server = Vec::new();
        for program in setup.resp_programs() {
            let figures = row.measure(setup, program, arguments.part);
            let figures = figures.with_context(|| format!("{} on {}", row.name(), program.kind.name()))?;
            by_server.push((program.kind, figures));
        }
        let Some((_, first)) = by_server.first() else { continue };
        for (index, figure) in first.iter().enumerate() {
            let values: Vec<(Kind, f64)> =
                by_server.iter().map(|(kind, figures)| (*kind, figures[index].value)).collect();
            let mut cells = vec![Cell::Text(figure.label.clone())];
            cells.extend(values.iter().map(|(_, value)| Cell::Number(*value, 1)));
            let ratio = ratio_to_smaller_peer(&values).filter(|_| figure.has_ratio);
            cells.push(ratio.map_or(Cell::Nothing, |ratio| Cell::Number(ratio, 2)));
            rows.push(cells);
        }
    }
    let about = format!(
        "Resident memory. Bytes per key are measured with {} keys of {KEY_BYTES} bytes. A budget is filled {TURNOVER} times \
         over with values of up to {MAX_VALUE_BYTES} B; growth leaves out what the empty server had, such as its executable. \
         The ratio is Predis's figure divided by that of the smaller peer.",
        KEYS / arguments.part,
    );
    let mut columns = vec!["measurement"];
    columns.extend(setup.resp_programs().map(|program| program.kind.name()));
    columns.push("ratio");
    Ok(Table { about, columns, rows })
}

/// Returns `None` if a server is missing, or if a figure is not positive, as when a server stays below its budget.
fn ratio_to_smaller_peer(values: &[(Kind, f64)]) -> Option<f64> {
    let (_, own) = values.iter().find(|(kind, _)| *kind == Kind::Predis)?;
    let peer = values.iter().filter(|(kind, _)| kind.is_peer()).map(|(_, value)| *value).reduce(f64::min)?;
    (*own > 0.0 && peer > 0.0).then(|| own / peer)
}

fn blocked_client_bytes(setup: &Setup, program: &Program, part: usize) -> anyhow::Result<f64> {
    let count = memory::within_file_limit(BLOCKED_CLIENTS / part);
    let server = setup.start(program)?;
    let mut observer = Client::connect(server.port)?;
    // The first blocked client pages in code, which is not a cost of each client.
    observer.call(&["BLPOP", "queue", "0.01"])?;
    observer.info("clients", "blocked_clients")?;
    stop::pause(SETTLE)?;
    let before_bytes = server.resident_bytes()?;
    let mut clients = Vec::new();
    for number in 0..count {
        let mut client = TcpStream::connect(("127.0.0.1", server.port)).context("cannot connect")?;
        client.write_all(format!("BLPOP queue:{number} 0\r\n").as_bytes())?;
        clients.push(client);
    }
    stop::pause(2 * SETTLE)?;
    let grown_bytes = server.resident_bytes()? as f64 - before_bytes as f64;
    let blocked = observer.info("clients", "blocked_clients")?;
    ensure!(blocked == count as u64, "{blocked} of {count} clients are blocked");
    Ok(grown_bytes / count as f64)
}

fn full_budget(setup: &Setup, program: &Program, size_mib: usize) -> anyhow::Result<Vec<Figure>> {
    let budget = Budget { size_bytes: size_mib << 20, peer_policy: "allkeys-lfu" };
    let server = setup.start_with(program, Settings { budget: Some(budget), ..Settings::default() })?;
    let mut client = Client::connect(server.port)?;
    stop::pause(memory::REST)?;
    let empty_bytes = server.resident_bytes()?;
    let mut rng = SplitMix64::new(1);
    let value = [b'v'; MAX_VALUE_BYTES];
    let writes = TURNOVER * budget.size_bytes / (MAX_VALUE_BYTES / 2);
    for first in (0..writes).step_by(FILL_DEPTH) {
        for number in first..first + FILL_DEPTH {
            let size_bytes = 1 + rng.below(MAX_VALUE_BYTES as u64) as usize;
            client.queue(&[b"SET", Keys::Spread.key(number).as_bytes(), &value[..size_bytes]]);
        }
        client.flush()?;
    }
    stop::pause(SETTLE)?;
    let beyond_bytes = server.resident_bytes()? as f64 - budget.size_bytes as f64;
    ensure!(client.info("stats", "evicted_keys")? > 0, "the budget is not full");
    Ok(vec![
        Figure {
            label: format!("Growth beyond a full budget of {size_mib} MiB, MiB"),
            value: (beyond_bytes - empty_bytes as f64) / MIB,
            has_ratio: false,
        },
        Figure {
            label: format!("Whole process beyond a full budget of {size_mib} MiB, MiB"),
            value: beyond_bytes / MIB,
            has_ratio: true,
        },
    ])
}
