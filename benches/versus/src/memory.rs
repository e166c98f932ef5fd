//! What servers keep beside the bytes that they were given, and what a connection without work takes.

use crate::{
    arguments::Arguments,
    load::Clients,
    report::{Cell, Table},
    requests::{KEY_BYTES, KEYS, Keys, Protocol, Requests},
    servers::{Server, Setup},
    stop,
};
use predis_types::{Rng, SplitMix64};
use rustix::process::{Resource, getrlimit};
use std::time::Duration;

const VALUES_BYTES: [usize; 3] = [8, 64, 512];

/// How often a key is written anew, in the mean.
const OVERWRITES: usize = 3;

/// How many requests are made and sent at a time.
const PART: usize = 100_000;
const DEPTH: usize = 8;

/// Few, so that their buffers do not count.
const WRITERS: usize = 8;

/// How long a server has after a lot of writes.
pub(crate) const REST: Duration = Duration::from_secs(1);

/// No key ends while it is measured.
const EXPIRY_S: u32 = 86_400;

/// How many connections do nothing.
const IDLE: usize = 2000;

/// How long it takes until servers give back the buffers of idle connections.
const SETTLE: Duration = Duration::from_secs(3);

/// A server and the sizes of its values, by key.
pub(crate) struct Filled {
    server: Server,
    clients: Clients,
    empty_bytes: usize,
    sizes: Vec<usize>,
}

impl Filled {
    pub(crate) fn new(server: Server, keys: usize) -> anyhow::Result<Filled> {
        let clients = Clients::connect(server.port, WRITERS)?;
        stop::pause(REST)?;
        let empty_bytes = server.resident_bytes()?;
        Ok(Filled { server, clients, empty_bytes, sizes: vec![0; keys] })
    }

    fn write(&mut self, writes: &[(usize, usize)], expiry_s: Option<u32>) -> anyhow::Result<()> {
        let pairs = writes.iter().map(|&(number, bytes)| (Keys::Spread.key(number), bytes));
        let mut requests = Requests::sets(Protocol::of(self.server.kind), pairs, expiry_s);
        self.clients.run(&mut requests, writes.len(), DEPTH)?;
        for &(number, bytes) in writes {
            self.sizes[number] = bytes;
        }
        Ok(())
    }

    /// Every key once.
    pub(crate) fn fill(&mut self, value_bytes: usize, expiry_s: Option<u32>) -> anyhow::Result<()> {
        for first in (0..self.sizes.len()).step_by(PART) {
            let last = self.sizes.len().min(first + PART);
            let writes: Vec<_> = (first..last).map(|number| (number, value_bytes)).collect();
            self.write(&writes, expiry_s)?;
        }
        Ok(())
    }

    /// Values of any size up to twice the one they had, so that the mean stays.
    fn overwrite(&mut self, value_bytes: usize) -> anyhow::Result<()> {
        let mut rng = SplitMix64::new(1);
        let mut draw = |below: usize| rng.below(below as u64) as usize;
        let keys = self.sizes.len();
        for first in (0..keys * OVERWRITES).step_by(PART) {
            let last = (keys * OVERWRITES).min(first + PART);
            let writes: Vec<_> = (first..last).map(|_| (draw(keys), 1 + draw(2 * value_bytes))).collect();
            self.write(&writes, None)?;
        }
        Ok(())
    }

    /// Bytes for each key beyond key and value.
    pub(crate) fn overhead_bytes(&self) -> anyhow::Result<f64> {
        stop::pause(REST)?;
        let grown = self.server.resident_bytes()? as f64 - self.empty_bytes as f64;
        let given: usize = self.sizes.iter().map(|value_bytes| KEY_BYTES + value_bytes).sum();
        Ok((grown - given as f64) / self.sizes.len() as f64)
    }
}

/// Bytes for each key, when they are new, when they were overwritten, and when they have an expiry.
pub(crate) fn per_key(setup: &Setup, arguments: &Arguments) -> anyhow::Result<Table> {
    let keys = KEYS / arguments.part;
    let mut rows = Vec::new();
    for value_bytes in VALUES_BYTES {
        for program in &setup.programs {
            eprintln!("  {}, values of {value_bytes} bytes", program.kind.name());
            let mut lasting = Filled::new(setup.start(program)?, keys)?;
            lasting.fill(value_bytes, None)?;
            let new = Cell::Number(lasting.overhead_bytes()?, 1);
            lasting.overwrite(value_bytes)?;
            let overwritten = Cell::Number(lasting.overhead_bytes()?, 1);
            drop(lasting);
            let mut ending = Filled::new(setup.start(program)?, keys)?;
            ending.fill(value_bytes, Some(EXPIRY_S))?;
            rows.push(vec![
                value_bytes.into(),
                program.kind.name().into(),
                new,
                overwritten,
                Cell::Number(ending.overhead_bytes()?, 1),
            ]);
        }
    }
    let about = format!(
        "Resident bytes for each key beyond its {KEY_BYTES} and its value's, {keys} keys, {REST:?} after a write: new ones; after \
         {OVERWRITES} times as many writes of random sizes with the same mean; new ones with an expiry."
    );
    Ok(Table { about, columns: vec!["value bytes", "server", "new", "overwritten", "with an expiry"], rows })
}

/// Bytes for each connection that has asked once and is silent since then.
pub(crate) fn per_connection(setup: &Setup, arguments: &Arguments) -> anyhow::Result<Table> {
    let count = within_file_limit(IDLE / arguments.part);
    let mut rows = Vec::new();
    for program in &setup.programs {
        eprintln!("  {}", program.kind.name());
        let server = setup.start(program)?;
        let protocol = Protocol::of(server.kind);
        Clients::connect(server.port, 1)?.run(&mut Requests::pings(protocol, 1), 1, 1)?;
        stop::pause(SETTLE)?;
        let before = server.resident_bytes()?;
        let mut clients = Clients::connect(server.port, count)?;
        clients.run(&mut Requests::pings(protocol, count), count, 1)?;
        stop::pause(SETTLE)?;
        let grown = server.resident_bytes()? as f64 - before as f64;
        rows.push(vec![program.kind.name().into(), Cell::Number(grown / count as f64, 0)]);
    }
    let about = format!(
        "Resident bytes for each of {count} connections that sent one PING each. What the kernel keeps is not in it."
    );
    Ok(Table { about, columns: vec!["server", "bytes"], rows })
}

/// Lowers a number of connections to what a process may open beside its other files.
pub(crate) fn within_file_limit(connections: usize) -> usize {
    let limit = getrlimit(Resource::Nofile).current.map_or(usize::MAX, |limit| limit as usize);
    connections.min(limit.saturating_sub(100)).max(1)
}
