//! One shard by itself, with a budget if one likes: nobody hears of what happens there.

use bytes::BytesMut;
use predis_policy::{PolicyKind, Pool};
use predis_resp::{CommandSpec, Protocol, find};
use predis_shard::{Context, Cost, HashPosition, KeyHasher, NoJournal, ReplyWriter, Request, Shard};
use predis_types::{PartitionId, TenantId};

/// The rate at which [`Store::execute`] advances the clock.
const COMMANDS_PER_MS: u64 = 512;

/// The wall-clock time at which a store starts. Stream ids have as many digits as on a real node.
const START_UNIX_MS: i64 = 1_800_000_000_000;

/// A partition's keys, of which each costs one.
pub struct Store {
    hasher: KeyHasher,
    shard: Shard,
    pool: Pool,
    commands: [&'static CommandSpec; 3],
    /// The last reply.
    pub answer: BytesMut,
    tick: u64,
    now_ms: u64,
}

impl Store {
    /// An empty one with room for so many keys; `u64::MAX` is no bound.
    pub fn new(kind: PolicyKind, room: u64) -> Store {
        let hasher = KeyHasher::new([7, 11]);
        Store {
            hasher,
            shard: Shard::new(PartitionId(0), hasher).with_cost(Cost::Object),
            pool: Pool::new(kind, 1, room),
            commands: [&b"get"[..], b"set", b"del"].map(|name| find(name).expect("a command")),
            answer: BytesMut::new(),
            tick: 0,
            now_ms: 0,
        }
    }

    /// Whether there is such a key.
    pub fn get(&mut self, key: &[u8]) -> bool {
        self.run(self.commands[0], &[b"GET", key]);
        self.answer.first() == Some(&b'$') && self.answer[1] != b'-'
    }

    /// Stores a value.
    pub fn set(&mut self, key: &[u8], value: &[u8]) {
        self.run(self.commands[1], &[b"SET", key, value]);
    }

    /// Deletes a key; whether there was one.
    pub fn delete(&mut self, key: &[u8]) -> bool {
        self.run(self.commands[2], &[b"DEL", key]);
        self.answer == ":1\r\n"
    }

    /// Executes a command whose first argument is its key. The clock advances with the commands, as stream ids require.
    pub fn execute(&mut self, command: &'static CommandSpec, args: &[&[u8]]) {
        self.now_ms = self.tick / COMMANDS_PER_MS;
        self.run(command, args);
    }

    /// What a cache does: reads, and on a miss makes room and stores.
    pub fn ask(&mut self, key: &[u8]) {
        if self.get(key) {
            return;
        }
        while self.evict() {}
        self.set(key, b"v");
    }

    /// Looks at one candidate for eviction, if there is no room for another key.
    pub fn evict(&mut self) -> bool {
        let victim = self.pool.over_with(1).then(|| self.pool.victim()).flatten();
        let Some((_, class)) = victim else { return false };
        let cx = context(self.tick, self.now_ms, &self.pool);
        self.shard.evict(&cx, class, &mut NoJournal);
        true
    }

    /// Reads the keys page by page, as a full sync does. Each item is the number of keys on one page.
    pub fn pages(&self, page_keys: usize) -> impl Iterator<Item = usize> {
        let mut from = Some(HashPosition::START);
        std::iter::from_fn(move || {
            let page = self.shard.iterate(TenantId(0), from?, page_keys, u64::MAX).ok()?;
            from = page.next;
            Some(page.entries.len())
        })
    }

    fn run(&mut self, command: &'static CommandSpec, args: &[&[u8]]) {
        self.tick += 1;
        let cx = context(self.tick, self.now_ms, &self.pool);
        self.answer.clear();
        let request = Request { command, args, hash: self.hasher.hash(args[1]), owned: &[] };
        let out = &mut ReplyWriter {
            protocol: Protocol::Resp2,
            bytes: &mut self.answer,
            long: &mut Vec::new(),
            gaps: &mut Vec::new(),
        };
        self.shard.execute_into(&cx, &request, &mut NoJournal, out);
    }
}

fn context(tick: u64, now_ms: u64, pool: &Pool) -> Context<'_> {
    Context {
        tenant: TenantId(0),
        now_ms,
        wall_ahead_ms: START_UNIX_MS,
        tick,
        rng: 0,
        pool,
        source: predis_shard::Source::ANONYMOUS,
    }
}
