//! Clients as one thread on one core: cheap enough to keep a server busy. Every reply is compared.

use crate::{
    requests::{Keys, Protocol, Reply, Requests},
    stop,
};
use anyhow::{Context, bail, ensure};
use rustix::event::{
    Timespec,
    epoll::{self, CreateFlags, Event, EventData, EventFlags},
};
use std::{
    collections::VecDeque,
    io::{Read, Write},
    iter::repeat_n,
    net::TcpStream,
    os::fd::OwnedFd,
    time::{Duration, Instant},
};

/// How much of replies a connection has room for at least.
const BUFFER_BYTES: usize = 16 << 10;

/// How long nothing may come.
const SILENCE: Duration = Duration::from_secs(10);

/// How many keys are encoded at a time while a server is filled, and the pipeline depth of the writes.
const FILL_KEYS: usize = 100_000;
pub(crate) const FILL_DEPTH: usize = 64;

/// Writes each of the first `count` keys once.
pub(crate) fn fill(
    clients: &mut Clients,
    protocol: Protocol,
    keys: Keys,
    count: usize,
    value_bytes: usize,
) -> anyhow::Result<()> {
    // Large values are not pipelined, so that they leave no large input buffer in the server.
    let depth = if value_bytes < BUFFER_BYTES { FILL_DEPTH } else { 1 };
    for first in (0..count).step_by(FILL_KEYS) {
        let pairs = (first..count.min(first + FILL_KEYS)).map(|number| (keys.key(number), value_bytes));
        let mut requests = Requests::sets(protocol, pairs, None);
        let count = requests.len();
        clients.run(&mut requests, count, depth)?;
    }
    Ok(())
}

/// Requests of one kind to one server, and the times at which they are sent.
pub(crate) struct Flow<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) requests: &'a mut Requests,
    /// The number of requests that are sent together.
    pub(crate) depth: usize,
    /// The time of each write, in ascending order.
    pub(crate) due: Vec<Duration>,
}

/// Sends requests when they are due, without waiting for earlier replies. Returns their latencies in nanoseconds, which count from
/// the time at which each was due.
pub(crate) fn offer(mut flows: Vec<Flow<'_>>) -> anyhow::Result<Vec<u64>> {
    let total: usize = flows.iter().map(|flow| flow.due.len() * flow.depth).sum();
    let mut latencies_ns = Vec::with_capacity(total);
    let mut writes = vec![0; flows.len()];
    let mut progress_at = Duration::ZERO;
    let started = Instant::now();
    while latencies_ns.len() < total {
        stop::check()?;
        for (Flow { clients, requests, depth, due }, writes) in flows.iter_mut().zip(&mut writes) {
            while let Some(&due_at) = due.get(*writes).filter(|due_at| **due_at <= started.elapsed()) {
                let index = *writes % clients.connections.len();
                let connection = &mut clients.connections[index];
                connection.send(requests, *depth)?;
                connection.due.extend(repeat_n(due_at, *depth));
                *writes += 1;
            }
            // The thread spins, because waking it would take longer than a reply.
            for index in clients.ready(None)? {
                let connection = &mut clients.connections[index];
                let replies = connection.receive(&requests.reply)?;
                progress_at = started.elapsed();
                let latency_ns = |due_at: Duration| (progress_at - due_at).as_nanos() as u64;
                latencies_ns.extend(connection.due.drain(..replies).map(latency_ns));
            }
        }
        ensure!(started.elapsed() < progress_at + SILENCE, "no reply for {SILENCE:?}");
    }
    Ok(latencies_ns)
}

/// The connections of one server's clients.
pub(crate) struct Clients {
    epoll: OwnedFd,
    events: Vec<Event>,
    connections: Vec<Connection>,
}

impl Clients {
    pub(crate) fn connect(port: u16, count: usize) -> anyhow::Result<Clients> {
        let epoll = epoll::create(CreateFlags::CLOEXEC).context("cannot wait for sockets")?;
        let mut connections = Vec::with_capacity(count);
        for number in 0..count {
            let stream = TcpStream::connect(("127.0.0.1", port)).context("cannot connect")?;
            stream.set_nodelay(true)?;
            epoll::add(&epoll, &stream, EventData::new_u64(number as u64), EventFlags::IN)?;
            connections.push(Connection {
                stream,
                buffer: vec![0; BUFFER_BYTES],
                filled: 0,
                waiting: 0,
                due: VecDeque::new(),
            });
        }
        let events = vec![Event { flags: EventFlags::empty(), data: EventData::new_u64(0) }; count];
        Ok(Clients { epoll, events, connections })
    }

    /// Has so many requests answered, each connection sending `depth` at a time and waiting for their replies; how long
    /// that took.
    pub(crate) fn run(
        &mut self,
        requests: &mut Requests,
        count: usize,
        depth: usize,
    ) -> anyhow::Result<Duration> {
        let (begun, mut sent, mut answered) = (Instant::now(), 0, 0);
        for connection in &mut self.connections {
            sent += connection.send(requests, depth.min(count - sent))?;
        }
        while answered < count {
            stop::check()?;
            for at in self.ready(Some(SILENCE))? {
                let connection = &mut self.connections[at];
                answered += connection.receive(&requests.reply)?;
                if connection.waiting == 0 {
                    sent += connection.send(requests, depth.min(count - sent))?;
                }
            }
        }
        Ok(begun.elapsed())
    }

    /// [Offers](offer) `count` requests at even intervals, `rate` in each second.
    pub(crate) fn offer(
        &mut self,
        requests: &mut Requests,
        count: usize,
        rate: f64,
    ) -> anyhow::Result<Vec<u64>> {
        let due = (0..count).map(|number| Duration::from_secs_f64(number as f64 / rate)).collect();
        offer(vec![Flow { clients: self, requests, depth: 1, due }])
    }

    /// Which connections have something to read; without a limit, at once.
    fn ready(&mut self, limit: Option<Duration>) -> anyhow::Result<Vec<usize>> {
        let timeout = Timespec { tv_sec: limit.unwrap_or_default().as_secs() as i64, tv_nsec: 0 };
        let count = match epoll::wait(&self.epoll, &mut self.events[..], Some(&timeout)) {
            Err(rustix::io::Errno::INTR) => return Ok(Vec::new()),
            count => count.context("cannot wait for replies")?,
        };
        ensure!(count > 0 || limit.is_none(), "no reply for {SILENCE:?}");
        Ok(self.events[..count].iter().map(|event| event.data.u64() as usize).collect())
    }
}

/// One client's. It blocks: servers read whatever is written, and it is read when there is something.
struct Connection {
    stream: TcpStream,
    buffer: Vec<u8>,
    /// Bytes of a reply that is not complete.
    filled: usize,
    /// Requests without a reply.
    waiting: usize,
    /// When each of those was due, if they are [offered](offer).
    due: VecDeque<Duration>,
}

impl Connection {
    fn send(&mut self, requests: &mut Requests, count: usize) -> anyhow::Result<usize> {
        if count > 0 {
            self.stream.write_all(requests.take(count)).context("cannot send")?;
            self.waiting += count;
        }
        Ok(count)
    }

    /// Reads once; how many replies are complete by that.
    fn receive(&mut self, reply: &Reply) -> anyhow::Result<usize> {
        self.buffer.resize(self.buffer.len().max(reply.len()), 0);
        let got = self.stream.read(&mut self.buffer[self.filled..]).context("cannot receive")?;
        ensure!(got > 0, "the server has closed a connection");
        self.filled += got;
        let (mut replies, mut begin) = (0, 0);
        while begin < self.filled {
            let one = &self.buffer[begin..self.filled.min(begin + reply.len())];
            // A long reply is compared when it begins and when it is whole.
            let is_compared = one.len() <= got || one.len() == reply.len();
            if is_compared && !reply.matches(one) || replies == self.waiting {
                let rest = String::from_utf8_lossy(&self.buffer[begin..self.filled]);
                bail!("not the reply that was expected: {}", rest.lines().next().unwrap_or_default());
            }
            if one.len() < reply.len() {
                break;
            }
            begin += reply.len();
            replies += 1;
        }
        if begin > 0 {
            self.buffer.copy_within(begin..self.filled, 0);
        }
        self.filled -= begin;
        self.waiting -= replies;
        Ok(replies)
    }
}
