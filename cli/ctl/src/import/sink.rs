//! The cluster as an import writes to it: a client for each database in use. Does not know where keys come from.

use super::{
    Key,
    deadlines::{Deadline, Deadlines, NEVER},
    report::{Count, Report, named},
};
use crate::target::Target;
use crate::time::now_ms;
use anyhow::{Context, Result, bail};
use bytes::Bytes;
use predis_client::{CallError, Client, Config, Credentials, Reply};
use predis_rdb::Object;
use predis_types::Database;
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    time::Duration,
};
use tokio::{
    sync::OnceCell,
    time::{Instant, sleep},
};

/// How many calls are under way at most, and about how many bytes of values.
pub(super) const FLIGHT_CALLS: usize = 512;
pub(super) const FLIGHT_BYTES: usize = 8 << 20;

/// How long a call may take, and how long one that fails is repeated.
const CALL_LIMIT: Duration = Duration::from_secs(30);
const REPEAT_AFTER: Duration = Duration::from_millis(200);

/// A value that is ready to be written.
pub(super) struct Value {
    pub(super) payload: Bytes,
    pub(super) deadline: Deadline,
}

impl Value {
    pub(super) fn new(object: &Object, expire_at_ms: Option<u64>) -> Value {
        let field_ms = match object {
            Object::Hash(fields) => fields.iter().filter_map(|field| field.expire_at_ms).min(),
            _ => None,
        };
        let deadline =
            Deadline { key_ms: expire_at_ms.unwrap_or(NEVER), field_ms: field_ms.unwrap_or(NEVER) };
        Value { payload: predis_rdb::dump(object).into(), deadline }
    }
}

/// A database in use.
struct Opened {
    client: Client,
    /// How many keys it had that are not the import's.
    before: Cell<u64>,
}

/// The tenant that is imported into.
pub(super) struct Sink {
    config: Config,
    databases: [OnceCell<Opened>; Database::COUNT],
    written: Cell<bool>,
    pub(super) deadlines: RefCell<Deadlines>,
    pub(super) report: RefCell<Report>,
}

impl Sink {
    /// Opens nothing yet.
    pub(super) fn new(target: &Target) -> Sink {
        let mut config = Config::new([target.addr.as_str()]);
        config.tls = target.tls.clone();
        if let Some(token) = &target.token {
            config.credentials = Credentials::Token { user: None, token: token.clone() };
        }
        // A large value keeps a node at work for seconds.
        config.settings.silence_limit = CALL_LIMIT / 2;
        Sink {
            config,
            databases: Default::default(),
            written: Cell::new(false),
            deadlines: RefCell::default(),
            report: RefCell::default(),
        }
    }

    /// Whether a write was sent.
    pub(super) fn has_written(&self) -> bool {
        self.written.get()
    }

    fn cell(&self, database: Database) -> &OnceCell<Opened> {
        &self.databases[usize::from(database.number())]
    }

    async fn open(&self, database: Database) -> Result<&Opened> {
        self.cell(database).get_or_try_init(|| Box::pin(self.connect(database))).await
    }

    async fn connect(&self, database: Database) -> Result<Opened> {
        let client = Client::connect(self.config.clone())
            .await
            .context("cannot connect to the cluster")?
            .select(database);
        let before = Cell::new(size(&client).await?);
        Ok(Opened { client, before })
    }

    /// Fails unless the cluster takes the token.
    pub(super) async fn reach(&self) -> Result<()> {
        self.open(Database::FIRST).await.map(|_| ())
    }

    async fn writer(&self, database: Database) -> Result<&Client> {
        let opened = self.open(database).await?;
        self.written.set(true);
        Ok(&opened.client)
    }

    /// Sends a write once; `None` if its outcome is not known.
    pub(super) async fn once(&self, database: Database, args: &[Bytes]) -> Result<Option<Reply>> {
        match self.writer(database).await?.call_raw(args, CALL_LIMIT).await {
            Ok(reply) => Ok(Some(reply)),
            Err(error @ (CallError::Auth(_) | CallError::Deadline { .. })) => {
                Err(error).context("the cluster takes no writes")
            }
            Err(_) => Ok(None),
        }
    }

    /// Carries out a write that may be repeated; whether it was taken. If not, `what` is said to be skipped.
    pub(super) async fn write(
        &self,
        database: Database,
        args: &[Bytes],
        what: impl Fn() -> String,
    ) -> Result<bool> {
        let reply = insist(self.writer(database).await?, args).await;
        let reply = reply.with_context(|| format!("the cluster does not take {}", what()))?;
        if let Reply::Error(line) = &reply {
            self.report.borrow_mut().skip(format!("{}: {line}", what()));
        }
        Ok(!reply.is_error())
    }

    /// Gives a key a value, or none; whether that was taken.
    pub(super) async fn put(&self, (database, key): Key, value: Option<Value>) -> Result<bool> {
        let key = Bytes::from(key);
        let deadline = value.as_ref().map_or(Deadline::NONE, |value| value.deadline);
        self.deadlines.borrow_mut().set(database, &key, deadline);
        let at = if deadline.key_ms == NEVER { 0 } else { deadline.key_ms.max(1) };
        let args: Vec<Bytes> = match value {
            Some(Value { payload, .. }) => vec![
                "RESTORE".into(),
                key.clone(),
                at.to_string().into(),
                payload,
                "REPLACE".into(),
                "ABSTTL".into(),
            ],
            None => vec!["DEL".into(), key.clone()],
        };
        self.write(database, &args, || named(database.number(), &key)).await
    }

    /// Loads a library of functions.
    pub(super) async fn load(&self, code: Bytes) -> Result<()> {
        let head: Vec<u8> = code.iter().copied().take_while(|byte| *byte != b'\n').take(100).collect();
        let args: [Bytes; 4] = ["FUNCTION".into(), "LOAD".into(), "REPLACE".into(), code];
        let taken =
            self.write(Database::FIRST, &args, || format!("library \"{}\"", head.escape_ascii())).await?;
        self.report.borrow_mut().libraries += u64::from(taken);
        Ok(())
    }

    /// Empties one database, or all.
    pub(super) async fn flush(&self, only: Option<Database>) -> Result<()> {
        let name = if only.is_some() { "FLUSHDB" } else { "FLUSHALL" };
        self.write(only.unwrap_or(Database::FIRST), &[Bytes::from(name)], || name.to_owned()).await?;
        for database in databases().filter(|database| only.is_none_or(|only| only == *database)) {
            self.deadlines.borrow_mut().clear(database);
            if let Some(opened) = self.cell(database).get() {
                opened.before.set(0);
            }
        }
        Ok(())
    }

    /// Counts the databases in which the source has keys or had some.
    pub(super) async fn count(&self, source: &BTreeMap<Database, u64>) -> Result<Vec<Count>> {
        let mut counts = Vec::new();
        for database in databases().filter(|one| source.contains_key(one) || self.cell(*one).initialized()) {
            let opened = self.open(database).await?;
            let cluster = size(&opened.client).await?;
            counts.push(Count {
                database: database.number(),
                source: source.get(&database).copied().unwrap_or(0),
                cluster,
                expiring: self.deadlines.borrow().due(database, now_ms()),
                before: opened.before.get(),
            });
        }
        Ok(counts)
    }
}

fn databases() -> impl Iterator<Item = Database> {
    (0..).map_while(Database::new)
}

async fn size(client: &Client) -> Result<u64> {
    match insist(client, &[Bytes::from("DBSIZE")]).await.context("cannot count the cluster's keys")? {
        Reply::Integer(count) => Ok(count.unsigned_abs()),
        other => bail!("the cluster answers DBSIZE with {other:?}"),
    }
}

/// Repeats a call while that may help. `ERR` is about this call alone, and so a reply; other refusals would meet the next too.
async fn insist(client: &Client, args: &[Bytes]) -> Result<Reply, CallError> {
    let began = Instant::now();
    loop {
        let error = match client.call_raw(args, CALL_LIMIT).await {
            Ok(Reply::Error(line)) if !line.starts_with("ERR ") => CallError::Server(line.into_owned()),
            Ok(reply) => return Ok(reply),
            Err(error) => error,
        };
        let passing = error.may_repeat() || matches!(error, CallError::Ambiguous { .. });
        if !passing || began.elapsed() >= CALL_LIMIT {
            return Err(error);
        }
        sleep(REPEAT_AFTER).await;
    }
}
