//! Three servers under load from clients that follow redirections, each of which is stopped and started again, the
//! leader too: nobody gets an error, and nothing that was acknowledged is lost, though nobody waits for replicas.

use crate::process::{LIMIT, Server, predis};
use predis_resp::{BlockingClient, ClientError, Reply};
use std::{
    collections::BTreeMap,
    net::TcpStream,
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

const WRITERS: usize = 16;

/// What the writers share.
#[derive(Default)]
struct Shared {
    /// Where nodes are that somebody could begin with.
    addrs: Mutex<Vec<String>>,
    stop: AtomicBool,
    written: AtomicU64,
    longest_us: AtomicU64,
}

/// A client of one key, as a library for clusters is one: it goes where it is sent.
struct Writer {
    shared: Arc<Shared>,
    key: String,
    addr: String,
    open: BTreeMap<String, BlockingClient<TcpStream>>,
}

impl Writer {
    /// Counts. Every answer tells whether all that was acknowledged before is there, and nothing was done twice.
    fn run(mut self) -> u64 {
        let mut last: u64 = 0;
        while !self.shared.stop.load(Relaxed) {
            let began = Instant::now();
            last += 1;
            assert_eq!(self.ask(&format!("INCR {}", self.key)), Reply::Integer(last as i64));
            self.shared.longest_us.fetch_max(began.elapsed().as_micros() as u64, Relaxed);
            self.shared.written.fetch_add(1, Relaxed);
            // The machine is for the servers.
            thread::sleep(Duration::from_millis(1));
        }
        last
    }

    /// What the node says that has the key.
    fn ask(&mut self, line: &str) -> Reply {
        let until = Instant::now() + LIMIT;
        loop {
            assert!(Instant::now() < until, "{line}: nobody answers");
            match self.say(line) {
                Ok(Reply::Error(error)) if error.starts_with("MOVED ") => {
                    self.addr = error.split(' ').next_back().unwrap().to_owned();
                }
                // It is changing hands: clients try again by themselves.
                Ok(Reply::Error(error)) if error.starts_with("TRYAGAIN") => {}
                Ok(reply) => return reply,
                Err(ClientError::Protocol(error)) => panic!("{line}: {error}"),
                Err(_) => {
                    // The node has gone, and what it did it answered: another one knows where the key is.
                    self.open.remove(&self.addr);
                    let addrs = self.shared.addrs.lock().unwrap();
                    self.addr = addrs.iter().find(|addr| **addr != self.addr).unwrap().clone();
                }
            }
        }
    }

    fn say(&mut self, line: &str) -> Result<Reply, ClientError> {
        if !self.open.contains_key(&self.addr) {
            let stream = TcpStream::connect(&self.addr)?;
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(LIMIT))?;
            self.open.insert(self.addr.clone(), BlockingClient::new(stream));
        }
        let client = self.open.get_mut(&self.addr).unwrap();
        client.send(format!("{line}\r\n").as_bytes())?;
        client.reply()
    }
}

/// The cluster, as its members have agreed on it.
fn status(server: &Server) -> serde_json::Value {
    let out = predis(&["ctl", "--addr", &server.grpc, "--json", "cluster", "status"]).output().unwrap();
    serde_json::from_slice(&out.stdout).unwrap_or_default()
}

/// Waits until every partition has two copies in sync and all nodes have their share of them.
fn settled(servers: &[Server]) -> serde_json::Value {
    let until = Instant::now() + LIMIT;
    loop {
        let state = status(&servers[0]);
        let partitions = state["partitions"].as_array().cloned().unwrap_or_default();
        let whole =
            partitions.iter().all(|partition| partition["in_sync"].as_array().map(Vec::len) == Some(2));
        let nodes = state["nodes"].as_array().cloned().unwrap_or_default();
        let shared = nodes.iter().all(|node| node["primaries"].as_u64() >= Some(partitions.len() as u64 / 4));
        if nodes.len() == servers.len() && shared && whole {
            return state;
        }
        assert!(Instant::now() < until, "{state}");
        thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn a_server_that_stops_is_not_missed() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("predis.toml");
    std::fs::write(&file, "listen = \"127.0.0.1:0\"\n").unwrap();
    let start = |number: usize, more: &[&str]| {
        let name = format!("n{number}");
        let directory = root.path().join(&name);
        Server::start(&file, Path::new(&directory), &[&["--name", &name], more].concat())
    };
    // On a busy machine, a debug build cannot renew a lease of one second while it hands over its partitions.
    // `tests/durability/test_restarts.py` tests the default timeouts on a release build.
    let mut servers = vec![start(0, &["--bootstrap", "--round-trip-ms", "300"])];
    let first = servers[0].grpc.clone();
    servers.extend((1..3).map(|number| start(number, &["--join", &first])));
    settled(&servers);

    let shared = Arc::new(Shared::default());
    *shared.addrs.lock().unwrap() = servers.iter().map(|server| server.addr.clone()).collect();
    let writer = |number: usize| {
        let addr = servers[number % 3].addr.clone();
        let key = format!("key-{number}");
        let writer = Writer { shared: shared.clone(), key, addr, open: BTreeMap::new() };
        thread::spawn(move || writer.run())
    };
    let writers: Vec<_> = (0..WRITERS).map(writer).collect();
    let go_on = |more: u64| {
        let (from, until) = (shared.written.load(Relaxed), Instant::now() + LIMIT);
        while shared.written.load(Relaxed) < from + more && !writers.iter().any(|writer| writer.is_finished())
        {
            assert!(Instant::now() < until, "writes stopped");
            thread::sleep(Duration::from_millis(5));
        }
    };
    go_on(2000);
    // Everybody in turn, so whoever leads too.
    for number in 0..3 {
        let leader = status(&servers[(number + 1) % 3])["leader"].as_u64();
        let leads = leader == Some(number as u64 + 1);
        shared.longest_us.store(0, Relaxed);
        let mut stopped = servers.remove(number);
        shared.addrs.lock().unwrap().retain(|addr| *addr != stopped.addr);
        let began = Instant::now();
        assert_eq!(stopped.stop(), 0, "{:#?}", stopped.log);
        let took = began.elapsed();
        go_on(2000);
        let longest = Duration::from_micros(shared.longest_us.load(Relaxed));
        println!("n{number} (leads: {leads}) stopped within {took:?}; the longest write took {longest:?}");
        servers.insert(number, start(number, &["--grpc", &stopped.grpc]));
        shared.addrs.lock().unwrap().push(servers[number].addr.clone());
        settled(&servers);
    }
    go_on(2000);
    shared.stop.store(true, Relaxed);
    for writer in writers {
        assert!(writer.join().unwrap() > 0);
    }
    let state = settled(&servers);
    assert!(
        state["partitions"].as_array().unwrap().iter().all(|partition| partition["lost"] == 0),
        "{state}"
    );
}
