//! The client of the headless demo: it reads a key on the node that serves its slot, and sets the key after a miss.
//!
//! It sends one request at a time and retries while the slot is unavailable.

use crate::cluster::Observer;
use bytes::{Bytes, BytesMut};
use predis_load::wire::{SlotMap, WireError, Wires, is_passing};
use predis_resp::{Reply, encode_command};
use predis_trace::Request;
use predis_types::{Slot, key_slot};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// Reads a key, and sets it if it is missing. With two commands, `learned` would take the time between them for the key's miss
/// cost, and a run would depend on how the machine schedules it.
const READ_THROUGH: &str =
    "if redis.call('GET', KEYS[1]) then return 1 end return redis.pcall('SET', KEYS[1], ARGV[1])";

/// How long to wait before a request is sent again. Over a socket nothing tells that it will be served now.
const RETRY: Duration = Duration::from_millis(5);

/// How long one request may take.
const LIMIT: Duration = Duration::from_secs(60);

/// A request that could not be served.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClientError {
    /// It took too long.
    #[error("slot {slot} was unavailable for {} s; last error: {last}", LIMIT.as_secs())]
    Unserved {
        /// Its slot.
        slot: Slot,
        /// What was answered last.
        last: String,
    },
    /// The server refused what must be right.
    #[error("unexpected reply to {command} from {addr}: {message}")]
    Refused {
        /// Who.
        addr: String,
        /// What was asked.
        command: &'static str,
        /// The answer.
        message: String,
    },
}

/// What came of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Served {
    /// Whether the object was there.
    pub(crate) hit: bool,
    /// How long the GET took.
    pub(crate) latency: Duration,
    /// How often something was sent in vain.
    pub(crate) retries: u64,
}

/// The client.
pub(crate) struct Client {
    observer: Arc<dyn Observer>,
    seeds: Vec<String>,
    wires: Wires,
    map: SlotMap,
    value: Bytes,
    out: BytesMut,
}

impl Client {
    /// Returns a client of the observed cluster, which stores values of up to `value_bytes`.
    pub(crate) async fn new(observer: Arc<dyn Observer>, value_bytes: usize) -> Client {
        let seeds = observer.addrs();
        let map = SlotMap::single(seeds.first().map_or("", String::as_str));
        let value = Bytes::from(vec![b'.'; value_bytes]);
        let mut client =
            Client { observer, seeds, wires: Wires::default(), map, value, out: BytesMut::new() };
        client.learn().await;
        client
    }

    /// Serves one request.
    pub(crate) async fn request(&mut self, request: &Request) -> Result<Served, ClientError> {
        let slot = key_slot(&request.key);
        let mut retries = 0;
        let value = self.value.slice(..(request.size_bytes as usize).min(self.value.len()));
        let command = ["EVAL".into(), READ_THROUGH.into(), "1".into(), request.key.clone(), value];
        let began = Instant::now();
        let reply = self.call(slot, &command, &mut retries).await?;
        let latency = began.elapsed();
        let hit = match reply {
            Reply::Integer(_) => true,
            Reply::Simple(_) => false,
            // The object is larger than the whole cache: it stays uncached.
            Reply::Error(message) if message.starts_with("OOM ") => false,
            other => return Err(self.refused(slot, "EVAL", &other)),
        };
        Ok(Served { hit, latency, retries })
    }

    fn refused(&self, slot: Slot, command: &'static str, reply: &Reply) -> ClientError {
        let addr = self.map.node_of(slot).and_then(|node| self.map.nodes().get(node));
        let message = match reply {
            Reply::Error(message) => message.clone().into_owned(),
            other => format!("{other:?}"),
        };
        ClientError::Refused { addr: addr.cloned().unwrap_or_default(), command, message }
    }

    /// The reply of whoever serves the slot, as soon as somebody does.
    async fn call(&mut self, slot: Slot, args: &[Bytes], retries: &mut u64) -> Result<Reply, ClientError> {
        let began = Instant::now();
        loop {
            let last = match self.attempt(slot, args).await {
                Ok(Reply::Error(message)) if is_passing(&message) => message.into_owned(),
                Ok(reply) => return Ok(reply),
                Err(error) => error.to_string(),
            };
            if began.elapsed() > LIMIT {
                return Err(ClientError::Unserved { slot, last });
            }
            *retries += 1;
            if !last.starts_with("MOVED ") {
                tokio::time::sleep(RETRY).await;
                // Partitions return in several steps, and each changes what the nodes sample and evict. Requests between those
                // steps would make the result depend on timing.
                while !self.observer.snapshot().all_slots_served() && began.elapsed() < LIMIT {
                    tokio::time::sleep(RETRY).await;
                }
            }
            self.learn().await;
        }
    }

    async fn attempt(&mut self, slot: Slot, args: &[Bytes]) -> Result<Reply, WireError> {
        let Some(addr) = self.map.node_of(slot).map(|node| self.map.nodes()[node].clone()) else {
            return Ok(Reply::error("CLUSTERDOWN no node serves the slot"));
        };
        self.out.clear();
        encode_command(args, &mut self.out);
        let mut answer = Reply::Null;
        let wire = self.wires.to(&addr).await?;
        let exchanged = wire.exchange(&self.out, 1, |reply, _| answer = reply).await;
        if exchanged.is_err() {
            self.wires.close(&addr);
        }
        exchanged.map(|()| answer)
    }

    /// Asks whoever answers who serves what.
    async fn learn(&mut self) {
        for addr in &self.seeds {
            let Ok(wire) = self.wires.to(addr).await else { continue };
            match SlotMap::ask(wire).await {
                Ok(map) => {
                    self.map = map;
                    return;
                }
                Err(_) => self.wires.close(addr),
            }
        }
    }
}
