//! A server that is written to at full speed, for as long as one likes, with values of all sizes and less memory than they
//! take.
//!
//! ```text
//!   writers:  SET of 1 B to 10 MB, each at once after the last one's reply      main thread: resident memory, once a second
//!   probe:    PING, every few milliseconds -> how long others wait meanwhile
//! ```
//! What the probe or the server waited for a processor is not the server's doing, and taken off.

use crate::{
    arguments::Arguments,
    report::{Cell, Table},
    servers::{Budget, Server, Settings, Setup},
    stop,
};
use anyhow::{Context, ensure};
use predis_resp::{BlockingClient, Reply};
use predis_types::{Rng, SplitMix64};
use std::{
    fs,
    net::TcpStream,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

const BUDGET_BYTES: usize = 1 << 30;
const LONGEST_BYTES: usize = 10_000_000;
const WRITERS: u64 = 4;
const KEYS: u64 = 1_000_000;

const PROBE_EVERY: Duration = Duration::from_millis(5);
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// A probe that took longer is counted.
const SPIKE_US: f64 = 10_000.0;

/// What writers did together.
#[derive(Default)]
struct Written {
    keys: AtomicU64,
    bytes: AtomicU64,
}

/// How long a probe took, in microseconds.
struct Probe {
    took_us: f64,
    /// Without what was waited for a processor.
    own_us: f64,
}

/// Every server that can be told a budget, one after the other.
pub(crate) fn written_full(setup: &Setup, arguments: &Arguments) -> anyhow::Result<Table> {
    let time = Duration::from_secs(60 * arguments.minutes as u64) / arguments.part as u32;
    let budget = Budget { size_bytes: BUDGET_BYTES, peer_policy: "allkeys-lru" };
    let mut rows = Vec::new();
    for program in setup.resp_programs() {
        eprintln!("  {}", program.kind.name());
        let server = setup.start_with(program, Settings { budget: Some(budget), ..Settings::default() })?;
        rows.push(measure(&server, time)?);
    }
    let about = format!(
        "{WRITERS} connections write values of 1 B to {LONGEST_BYTES} B, the longer the rarer, at full speed for {} s against a \
         budget of {} MiB; another one sends a PING each {PROBE_EVERY:?}. Resident memory as a share of the budget: mean \
         of the second tenth of the time and of the last, and the most. Latencies without what the kernel says was waited \
         for a processor.",
        time.as_secs(),
        BUDGET_BYTES >> 20,
    );
    let columns = vec![
        "server",
        "SET/s",
        "MB/s",
        "early",
        "late",
        "most",
        "p99 us",
        "p99.9 us",
        "max ms",
        "above 10 ms",
        "with waits",
    ];
    Ok(Table { about, columns, rows })
}

fn measure(server: &Server, time: Duration) -> anyhow::Result<Vec<Cell>> {
    let (is_over, written) = (AtomicBool::new(false), Written::default());
    let (resident, probes) = std::thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITERS)
            .map(|seed| {
                scope.spawn({
                    let (is_over, written) = (&is_over, &written);
                    move || write(server.port, seed, is_over, written)
                })
            })
            .collect();
        let probe = scope.spawn(|| probe(server, &is_over));
        let resident = watch(server, time);
        is_over.store(true, Relaxed);
        for writer in writers {
            writer.join().expect("a writer panicked")?;
        }
        anyhow::Ok((resident?, probe.join().expect("the probe panicked")?))
    })?;
    let share = |bytes: &[usize]| {
        let mean = bytes.iter().sum::<usize>() as f64 / bytes.len().max(1) as f64;
        Cell::Number(mean / BUDGET_BYTES as f64, 3)
    };
    let (tenth, most) = (resident.len() / 10, resident.iter().max().copied().unwrap_or_default());
    let mut own: Vec<f64> = probes.iter().map(|probe| probe.own_us).collect();
    own.sort_by(f64::total_cmp);
    let at = |share: f64| own.get((own.len() as f64 * share) as usize).copied().unwrap_or_default();
    let spikes = |of: fn(&Probe) -> f64| probes.iter().filter(|probe| of(probe) > SPIKE_US).count().into();
    let per_second = |sum: &AtomicU64| sum.load(Relaxed) as f64 / time.as_secs_f64();
    Ok(vec![
        server.kind.name().into(),
        Cell::Number(per_second(&written.keys), 0),
        Cell::Number(per_second(&written.bytes) / 1e6, 0),
        share(&resident[tenth..2 * tenth]),
        share(&resident[resident.len() - tenth..]),
        share(&[most]),
        Cell::Number(at(0.99), 0),
        Cell::Number(at(0.999), 0),
        Cell::Number(own.last().copied().unwrap_or_default() / 1e3, 1),
        spikes(|probe| probe.own_us),
        spikes(|probe| probe.took_us),
    ])
}

/// What is resident, once a second.
fn watch(server: &Server, time: Duration) -> anyhow::Result<Vec<usize>> {
    let (begun, mut resident) = (Instant::now(), Vec::new());
    while begun.elapsed() < time {
        stop::pause(LOOK_EVERY)?;
        resident.push(server.resident_bytes()?);
    }
    ensure!(resident.len() >= 10, "10 s are the least that says anything");
    Ok(resident)
}

/// A client that waits for each reply. Unlike [`crate::client::Client`], it does not copy long values, which would slow the load.
struct Client(BlockingClient<TcpStream>);

impl Client {
    fn connect(port: u16) -> anyhow::Result<Client> {
        let stream = TcpStream::connect(("127.0.0.1", port)).context("cannot connect")?;
        stream.set_nodelay(true)?;
        Ok(Client(BlockingClient::new(stream)))
    }

    fn set(&mut self, key: u64, value: &[u8]) -> anyhow::Result<()> {
        let head = format!("*3\r\n$3\r\nSET\r\n$16\r\nkey:{key:012}\r\n${}\r\n", value.len());
        // Short ones go out at once; of others, the end does.
        let (long, short) = value.split_at(value.len().saturating_sub(1 << 12));
        if long.is_empty() {
            self.0.send(&[head.as_bytes(), short, b"\r\n"].concat())?;
        } else {
            self.0.send(head.as_bytes())?;
            self.0.send(long)?;
            self.0.send(&[short, b"\r\n"].concat())?;
        }
        self.expect(Reply::ok())
    }

    fn expect(&mut self, expected: Reply) -> anyhow::Result<()> {
        let reply = self.0.reply().context("no reply")?;
        ensure!(reply == expected, "unexpected reply: {reply:?}");
        Ok(())
    }
}

/// Writes until it is over. A value is longer than so many bytes as often as the root of that number says.
fn write(port: u16, seed: u64, is_over: &AtomicBool, written: &Written) -> anyhow::Result<()> {
    let (mut client, mut rng) = (Client::connect(port)?, SplitMix64::new(seed));
    let value = vec![b'v'; LONGEST_BYTES];
    while !is_over.load(Relaxed) {
        let drawn = (rng.below(1 << 32) + 1) as f64 / (1u64 << 32) as f64;
        let size = ((1.0 / (drawn * drawn)) as usize).clamp(1, LONGEST_BYTES);
        client.set(rng.below(KEYS), &value[..size])?;
        written.keys.fetch_add(1, Relaxed);
        written.bytes.fetch_add(size as u64, Relaxed);
    }
    Ok(())
}

/// Asks for the least there is until it is over, and says what is known of each spike.
fn probe(server: &Server, is_over: &AtomicBool) -> anyhow::Result<Vec<Probe>> {
    let (mut client, mut probes, since) = (Client::connect(server.port)?, Vec::new(), Instant::now());
    let scheduled = || anyhow::Ok([own_waits_us()? + server.waited_us()?, server.cpu_us()?, stolen_us()?]);
    while !is_over.load(Relaxed) {
        std::thread::sleep(PROBE_EVERY);
        let (before, begun) = (scheduled()?, Instant::now());
        client.0.send(b"*1\r\n$4\r\nPING\r\n")?;
        client.expect(Reply::simple("PONG"))?;
        let took_us = begun.elapsed().as_secs_f64() * 1e6;
        let after = scheduled()?;
        let [waited_us, worked_us, stolen_us] = std::array::from_fn(|at| after[at] - before[at]);
        if took_us > SPIKE_US {
            eprintln!(
                "  after {:.1} s a PING took {:.1} ms: {:.1} waited for a processor, {:.1} worked by the server, {:.0} had by \
                 other machines",
                since.elapsed().as_secs_f64(),
                took_us / 1e3,
                waited_us / 1e3,
                worked_us / 1e3,
                stolen_us / 1e3,
            );
        }
        probes.push(Probe { took_us, own_us: (took_us - waited_us).max(0.0) });
    }
    Ok(probes)
}

/// How long this thread has waited for a processor, in microseconds.
fn own_waits_us() -> anyhow::Result<f64> {
    let text = fs::read_to_string("/proc/thread-self/schedstat")?;
    let waited_ns = text.split(' ').nth(1).and_then(|word| word.parse::<f64>().ok());
    waited_ns
        .map(|waited_ns| waited_ns / 1e3)
        .context("this kernel does not say how long threads wait (schedstat)")
}

/// How long others than this machine had its processors, if it is a virtual one: in microseconds, to a hundredth of a second.
fn stolen_us() -> anyhow::Result<f64> {
    let text = fs::read_to_string("/proc/stat")?;
    let ticks = text.split_ascii_whitespace().nth(8).and_then(|word| word.parse::<f64>().ok());
    ticks
        .map(|ticks| ticks * 1e4)
        .context("this kernel does not say how long others had its processors (/proc/stat)")
}
