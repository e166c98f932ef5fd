//! The command line.

use crate::{
    deployments::Layout, everyday, hits, overhead, servers::Kind, sweep, trace::ValueSizes, workloads,
};
use std::path::PathBuf;

/// Returns the text of `--help`.
pub(crate) fn help() -> String {
    let rows = |table: Table| {
        let lines: Vec<String> = table.rows().chunks(10).map(|names| names.join(", ")).collect();
        lines.join(&format!(",\n{:15}", ""))
    };
    format!(
        "\
Compares Predis with Redis, Valkey and memcached. Prints tables in Markdown, and progress on standard error.

Usage: cargo run --release -p predis-versus [-- OPTION...]

Options:
  --only TABLE,...      The tables to measure, or `all` [default: cpu,overhead,hits]
  --rows ROW,...        The rows of the tables that name theirs below. `get` selects every row that begins with `get-`
  --servers NAME,...    Any of predis, redis, valkey and memcached [default: all that are found]
  --trace FILE          A trace for the table `hits`, in a format that `predis replay` reads. May be repeated
  --value-size MIN-MAX  The range of value sizes in bytes, or one size, for traces without sizes [default: 4096-12288]
  --rounds N            How often each time is measured; the servers take turns [default: 5]
  --minutes N           How long the table `budget` writes to each server [default: 1]
  --quick               Uses a tenth of the keys, commands and connections
  --predis-args WORDS   More arguments for `predis server`, such as \"--policy s3fifo\"
  --json FILE           Also writes the tables as JSON

Tables:
  cpu          CPU time per command under redis-benchmark. Rows:
               {}
  setups       CPU time, throughput and p99 with persistence, replicas, shards and a proxy. Rows:
               {}
  everyday     CPU time and p99 of unpinned replicas and shards at fixed rates. Rows:
               {}
  overhead     Memory per key, per blocked client and beyond a full budget. Rows:
               {}
  hits         Hit ratio at equal resident memory. Rows: {}
  commands     CPU time of every command on keys, the worst first. Rows: COMMAND-small, COMMAND-medium, COMMAND-large
  replicated   The same for writes, with two replicas. Rows: COMMAND-SIZE-replicated
  shapes       Memory of every type, the worst first. Rows: TYPE-numbers-LENGTH, TYPE-text-LENGTH, where TYPE is hash, expiring,
               list, set, zset, stream or json
  latency      Latency at a fixed rate
  memory       Memory per key after overwrites, and with a TTL
  connections  Memory per idle connection
  threads      CPU time with two threads
  crowd        Latency while clients beyond the connection limit connect
  budget       Resident memory and latency under writes of all sizes
  pauses       The longest single operations in a shard of Predis
  rebalance    Latency while a fourth node joins a Predis cluster
  placement    How evenly Predis places partitions, and how many a join or a leave moves

Programs are found on the PATH, or named by REDIS_SERVER, VALKEY_SERVER, MEMCACHED, NUTCRACKER and REDIS_BENCHMARK.
The tables commands, replicated and shapes give Redis the JSON module that REDIS_JSON_MODULE names.
Predis is the newer of target/dist/predis and target/release/predis, or named by PREDIS.",
        rows(Table::Cpu),
        rows(Table::Setups),
        rows(Table::Everyday),
        rows(Table::Overhead),
        rows(Table::Hits),
    )
}

/// The tables, in the order in which they are measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Table {
    Cpu,
    Setups,
    Everyday,
    Overhead,
    Hits,
    Commands,
    Replicated,
    Shapes,
    Latency,
    Memory,
    Connections,
    Threads,
    Crowd,
    Budget,
    Pauses,
    Rebalance,
    Placement,
}

impl Table {
    const DEFAULT: [Table; 3] = [Table::Cpu, Table::Overhead, Table::Hits];
    const ALL: [Table; 17] = [
        Table::Cpu,
        Table::Setups,
        Table::Everyday,
        Table::Overhead,
        Table::Hits,
        Table::Commands,
        Table::Replicated,
        Table::Shapes,
        Table::Latency,
        Table::Memory,
        Table::Connections,
        Table::Threads,
        Table::Crowd,
        Table::Budget,
        Table::Pauses,
        Table::Rebalance,
        Table::Placement,
    ];

    /// Returns the name that `--only` takes.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Table::Cpu => "cpu",
            Table::Setups => "setups",
            Table::Everyday => "everyday",
            Table::Overhead => "overhead",
            Table::Hits => "hits",
            Table::Commands => "commands",
            Table::Replicated => "replicated",
            Table::Shapes => "shapes",
            Table::Latency => "latency",
            Table::Memory => "memory",
            Table::Connections => "connections",
            Table::Threads => "threads",
            Table::Crowd => "crowd",
            Table::Budget => "budget",
            Table::Pauses => "pauses",
            Table::Rebalance => "rebalance",
            Table::Placement => "placement",
        }
    }

    /// Returns the names that `--rows` takes. A table without any is always measured as a whole.
    fn rows(self) -> Vec<String> {
        match self {
            Table::Cpu => workloads::all().iter().map(|workload| workload.name()).collect(),
            Table::Setups => Layout::ALL.map(|layout| layout.name().to_owned()).to_vec(),
            Table::Everyday => everyday::LOADS.iter().map(|load| load.name.to_owned()).collect(),
            Table::Overhead => overhead::ROWS.map(overhead::Row::name).to_vec(),
            Table::Hits => hits::BUDGETS_MIB.map(hits::row_name).to_vec(),
            Table::Commands => sweep::commands::row_names(Layout::Standalone),
            Table::Replicated => sweep::commands::row_names(Layout::Replicas),
            Table::Shapes => sweep::shapes::row_names(),
            _ => Vec::new(),
        }
    }
}

/// The parsed command line.
#[derive(Debug)]
pub(crate) struct Arguments {
    pub(crate) tables: Vec<Table>,
    /// True if the user chose the tables or rows. One that cannot be measured is then an error, and not skipped.
    pub(crate) is_explicit: bool,
    /// The names after `--rows`. If there are none, every row is measured.
    rows: Vec<String>,
    /// The servers that must be present. If there are none, all that are found are measured.
    pub(crate) servers: Vec<Kind>,
    pub(crate) traces: Vec<PathBuf>,
    pub(crate) value_sizes: ValueSizes,
    pub(crate) rounds: usize,
    pub(crate) minutes: usize,
    /// The divisor for all numbers of keys, commands and connections.
    pub(crate) part: usize,
    pub(crate) predis_args: Vec<String>,
    pub(crate) json: Option<PathBuf>,
}

impl Arguments {
    pub(crate) fn parse(mut words: impl Iterator<Item = String>) -> Result<Arguments, String> {
        let mut arguments = Arguments {
            tables: Table::DEFAULT.to_vec(),
            is_explicit: false,
            rows: Vec::new(),
            servers: Vec::new(),
            traces: Vec::new(),
            value_sizes: ValueSizes { min_bytes: 4 << 10, max_bytes: 12 << 10 },
            rounds: 5,
            minutes: 1,
            part: 1,
            predis_args: Vec::new(),
            json: None,
        };
        while let Some(name) = words.next() {
            let mut value = || words.next().ok_or_else(|| format!("{name} needs a value"));
            match name.as_str() {
                "--quick" => arguments.part = 10,
                "--only" => {
                    arguments.is_explicit = true;
                    arguments.tables = match value()?.as_str() {
                        "all" => Table::ALL.to_vec(),
                        list => chosen(list, &Table::ALL, Table::name)?,
                    };
                }
                "--rows" => {
                    arguments.is_explicit = true;
                    arguments.rows.extend(value()?.split(',').map(str::to_ascii_lowercase));
                }
                "--servers" => arguments.servers = chosen(&value()?, &Kind::ALL, Kind::name)?,
                "--trace" => arguments.traces.push(value()?.into()),
                "--value-size" => arguments.value_sizes = value()?.parse()?,
                "--predis-args" => {
                    arguments.predis_args.extend(value()?.split_whitespace().map(str::to_owned));
                }
                "--json" => arguments.json = Some(value()?.into()),
                "--rounds" => arguments.rounds = number(&name, &value()?)?,
                "--minutes" => arguments.minutes = number(&name, &value()?)?,
                _ => return Err(format!("unknown option {name}")),
            }
        }
        arguments.keep_tables_with_rows()?;
        Ok(arguments)
    }

    /// Returns true if the row with this name is to be measured.
    pub(crate) fn selects(&self, row: &str) -> bool {
        self.rows.is_empty() || self.rows.iter().any(|pattern| names_row(pattern, row))
    }

    /// Drops the tables of which `--rows` selects nothing. Fails if one of its names matches no row.
    fn keep_tables_with_rows(&mut self) -> Result<(), String> {
        let known: Vec<String> = self.tables.iter().flat_map(|table| table.rows()).collect();
        for pattern in &self.rows {
            if known.is_empty() {
                return Err("--rows applies only to the tables whose rows --help names".to_owned());
            }
            if !known.iter().any(|row| names_row(pattern, row)) {
                return Err(format!("--rows {pattern}: must be one of {}", known.join(", ")));
            }
        }
        let has_rows = |table: &Table| {
            let rows = table.rows();
            rows.is_empty() || rows.iter().any(|row| self.selects(row))
        };
        self.tables = self.tables.iter().copied().filter(has_rows).collect();
        Ok(())
    }
}

/// Returns true if `pattern` is the row's name, or the part of it before the hyphen.
fn names_row(pattern: &str, row: &str) -> bool {
    row == pattern || row.split('-').next() == Some(pattern)
}

fn number(name: &str, value: &str) -> Result<usize, String> {
    let number = value.parse().ok().filter(|number| *number > 0);
    number.ok_or_else(|| format!("{name} {value}: must be a number above 0"))
}

/// Returns the items that the comma-separated list names, in the order of `all`.
fn chosen<T: Copy + PartialEq>(list: &str, all: &[T], name: fn(T) -> &'static str) -> Result<Vec<T>, String> {
    for word in list.split(',') {
        if !all.iter().any(|&one| name(one) == word) {
            let names: Vec<&str> = all.iter().map(|&one| name(one)).collect();
            return Err(format!("{word}: must be one of {}", names.join(", ")));
        }
    }
    Ok(all.iter().copied().filter(|&one| list.split(',').any(|word| word == name(one))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Arguments, String> {
        Arguments::parse(line.split_whitespace().map(str::to_owned))
    }

    #[test]
    fn rows_select_their_tables() {
        let arguments = parse("--rows get,key-8").unwrap();
        assert_eq!(arguments.tables, [Table::Cpu, Table::Overhead]);
        assert!(["get-1", "get-16", "get-8mib", "key-8"].iter().all(|row| arguments.selects(row)));
        assert!(!["hget-16", "mget-1", "key-64"].iter().any(|row| arguments.selects(row)));
        assert!(!parse("--rows get-1").unwrap().selects("get-16"));
    }

    #[test]
    fn a_row_must_be_in_a_selected_table() {
        assert!(parse("--only overhead --rows get").unwrap_err().contains("must be one of key-8"));
        assert!(parse("--only latency --rows get").unwrap_err().contains("applies only to"));
    }

    #[test]
    fn row_names_are_unique() {
        let rows: Vec<String> = Table::ALL.iter().flat_map(|table| table.rows()).collect();
        assert_eq!(rows.iter().collect::<std::collections::BTreeSet<_>>().len(), rows.len());
    }
}
