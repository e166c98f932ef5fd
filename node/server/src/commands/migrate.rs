//! `MIGRATE host port key|"" db timeout [COPY] [REPLACE] [AUTH password | AUTH2 user password] [KEYS key ...]`
//!
//! Redis blocks all clients during the transfer. Here the keys are watched instead: they are deleted only if they have not
//! changed, and otherwise sent again, so no write is lost.

use super::Request;
use crate::{ListenerKind, error::Error, scripts::host::ClientHost};
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use predis_engine::{OwnedCommand, Rejection, Transaction, TransactionCommand, WatchVersion};
use predis_psync::{Link, printable};
use predis_rdb::Dialect;
use predis_resp::{Reply, encode_command, parse_integer};
use predis_settings::RedisPrimary;
use predis_types::{PartitionId, Slot, key_slot};
use std::{collections::BTreeMap, time::Duration};

/// How many times keys are sent if clients keep changing them.
const MAX_ATTEMPTS: usize = 5;

/// The timeout that Redis uses if none is given.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(1);

struct Arguments<'a> {
    /// `None` if the host and the port are not an address.
    addr: Option<String>,
    database: i64,
    timeout: Duration,
    is_copy: bool,
    replaces: bool,
    /// The arguments of AUTH.
    credentials: &'a [Bytes],
    keys: &'a [Bytes],
}

impl<'a> Arguments<'a> {
    fn parse(args: &'a [Bytes]) -> Result<Arguments<'a>, Error> {
        let integer =
            |arg: &Bytes| parse_integer(arg).ok_or(Error::Message("value is not an integer or out of range"));
        let [host, port] = [1, 2].map(|index| String::from_utf8_lossy(&args[index]));
        let timeout_ms = u64::try_from(integer(&args[5])?).ok().filter(|ms| *ms > 0);
        let mut parsed = Arguments {
            addr: RedisPrimary::parse(&host, &port).ok().flatten().map(|target| target.addr()),
            database: integer(&args[4])?,
            timeout: timeout_ms.map_or(DEFAULT_TIMEOUT, Duration::from_millis),
            is_copy: false,
            replaces: false,
            credentials: &[],
            keys: &args[3..4],
        };
        let mut options = &args[6..];
        while let Some(option) = options.split_off_first() {
            match &option.to_ascii_uppercase()[..] {
                b"COPY" => parsed.is_copy = true,
                b"REPLACE" => parsed.replaces = true,
                b"AUTH" => parsed.credentials = options.split_off(..1).ok_or(Error::Syntax)?,
                b"AUTH2" => parsed.credentials = options.split_off(..2).ok_or(Error::Syntax)?,
                b"KEYS" if args[3].is_empty() => parsed.keys = std::mem::take(&mut options),
                b"KEYS" => {
                    return Err(Error::Message(
                        "When using MIGRATE KEYS option, the key argument must be set to the empty string",
                    ));
                }
                _ => return Err(Error::Syntax),
            }
        }
        Ok(parsed)
    }
}

/// A key as it was read.
struct Dumped {
    key: Bytes,
    version: WatchVersion,
    /// The DUMP payload and the remaining time to live in milliseconds, or `None` if the key does not exist.
    value: Option<(Bytes, i64)>,
}

fn io_error(action: &str) -> Error {
    Error::Raw(format!("IOERR error or timeout {action} to target instance"))
}

fn target_error(reply: &str) -> Error {
    Error::Raw(format!("ERR Target instance replied with error: {}", printable(reply.as_bytes())))
}

/// Executes MIGRATE, for the keys of one slot after another. As in Redis, the first error is the reply, and the other keys move.
pub(super) async fn run(request: &Request<'_>) -> Result<Reply, Error> {
    let keys = Arguments::parse(request.args)?.keys;
    let mut by_slot: BTreeMap<Slot, Vec<Bytes>> = BTreeMap::new();
    keys.iter().for_each(|key| by_slot.entry(key_slot(key)).or_default().push(key.clone()));
    if by_slot.len() < 2 || request.session.colocated_partition().is_some() {
        return run_in_partition(request).boxed().await;
    }
    let options = &request.args[..request.args.len() - keys.len()];
    let mut reply = Reply::simple("NOKEY");
    for keys in by_slot.into_values() {
        let args = [options, &keys].concat();
        let result =
            run_in_partition(&Request { args: &args, ..*request }).boxed().await.unwrap_or_else(Reply::from);
        if !reply.is_error() && result != Reply::simple("NOKEY") {
            reply = result;
        }
    }
    Ok(reply)
}

/// Executes MIGRATE on the primary of its keys.
async fn run_in_partition(request: &Request<'_>) -> Result<Reply, Error> {
    let context = &request.server.context;
    let arguments = Arguments::parse(request.args)?;
    let Some(first_key) = arguments.keys.first() else { return Ok(Reply::simple("NOKEY")) };
    let topology = context.topology.load_full();
    let slot = key_slot(first_key);
    let partition =
        request.session.colocated_partition().unwrap_or_else(|| topology.partitions.partition_of(slot));
    if request.session.listener == ListenerKind::Proxy && topology.primary(partition) != Some(context.node())
    {
        return Ok(request.server.proxy.upstream(request.session)?.call_script(request.args).await);
    }
    let rejected = |rejection| Error::from_rejection(rejection, slot, partition, &context.topology.load());
    if let Some(reason) = context.engine.partitions.read_only_reason(&request.session.caller()) {
        return Err(Error::WritesDisabled(reason));
    }

    let mut dumped = read(request, partition, arguments.keys).await.map_err(rejected)??;
    dumped.retain(|key| key.value.is_some());
    if dumped.is_empty() {
        return Ok(Reply::simple("NOKEY"));
    }
    let mut link = connect(request, &arguments).await?;
    let mut first_error = None;
    for attempt in 0..MAX_ATTEMPTS {
        let mut sent = Vec::new();
        for key in dumped {
            // The target's key is this command's own once it has been sent.
            match send(&mut link, &key, arguments.replaces || attempt > 0).await? {
                Reply::Error(error) => _ = first_error.get_or_insert_with(|| target_error(&error)),
                _ => sent.push(key),
            }
        }
        let mut changed = Vec::new();
        for key in sent.iter().filter(|key| !arguments.is_copy && key.value.is_some()) {
            if !delete_if_unchanged(request, partition, key).await.map_err(rejected)? {
                changed.push(key.key.clone());
            }
        }
        if changed.is_empty() {
            return first_error.map_or(Ok(Reply::ok()), Err);
        }
        dumped = read(request, partition, &changed).await.map_err(rejected)??;
    }
    Err(Error::Raw(
        "TRYAGAIN a key kept changing during MIGRATE, so it stays here and the target has an older copy"
            .to_owned(),
    ))
}

/// Watches keys and then reads them. The inner error is the reply of a DUMP that has failed.
async fn read(
    request: &Request<'_>,
    partition: PartitionId,
    keys: &[Bytes],
) -> Result<Result<Vec<Dumped>, Error>, Rejection> {
    let executor = &request.server.context.engine.executor;
    let caller = request.session.caller();
    let mut dumped = Vec::new();
    for key in keys {
        let version = executor.watch(caller, partition, &[&caller.database.stored(key)]).await?;
        let mut replies = Vec::new();
        for name in ["DUMP", "PTTL"] {
            let buffer = executor.execute(caller, partition, &OwnedCommand::new(name, [key.clone()])).await?;
            replies.extend(buffer.into_replies().unwrap_or_default());
        }
        let value = match &replies[..] {
            [Reply::Error(error), ..] => return Ok(Err(Error::Raw(error.to_string()))),
            [Reply::Bulk(payload), Reply::Integer(-1)] => Some((payload.clone(), 0)),
            // RESTORE takes 0 for no expiry, so a key in its last millisecond gets one more.
            [Reply::Bulk(payload), Reply::Integer(ttl_ms @ 0..)] => Some((payload.clone(), (*ttl_ms).max(1))),
            _ => None,
        };
        dumped.push(Dumped { key: key.clone(), version, value });
    }
    Ok(Ok(dumped))
}

async fn connect(request: &Request<'_>, arguments: &Arguments<'_>) -> Result<Link, Error> {
    let failed = || Error::Raw("IOERR error or timeout connecting to the client".to_owned());
    let connecting =
        request.server.context.external_connector.connect(arguments.addr.as_ref().ok_or_else(failed)?);
    let stream = tokio::time::timeout(arguments.timeout, connecting).await.ok().and_then(Result::ok);
    let mut link = Link::new(stream.ok_or_else(failed)?, arguments.timeout);
    let auth = [&["AUTH".into()], arguments.credentials].concat();
    let select = vec!["SELECT".into(), arguments.database.to_string().into()];
    for args in [auth, select].into_iter().filter(|args| args.len() > 1) {
        if let Reply::Error(error) = link.ask(&args).await.map_err(|_| io_error("reading"))? {
            return Err(target_error(&error));
        }
    }
    Ok(link)
}

/// Makes the target's key equal to the one that was read, and returns the target's reply.
async fn send(link: &mut Link, dumped: &Dumped, replaces: bool) -> Result<Reply, Error> {
    let mut call = async |args: &[&[u8]]| {
        let mut bytes = BytesMut::new();
        encode_command(args, &mut bytes);
        link.send(&bytes).await.map_err(|_| io_error("writing"))?;
        link.reply().await.map_err(|_| io_error("reading"))
    };
    let Some((payload, ttl_ms)) = &dumped.value else { return call(&[b"DEL", &dumped.key]).await };
    let ttl_ms = ttl_ms.to_string();
    let mut args = vec![&b"RESTORE"[..], &dumped.key, ttl_ms.as_bytes(), payload];
    args.extend(replaces.then_some(&b"REPLACE"[..]));
    let reply = call(&args).await?;
    // Valkey rejects Redis's encoding of a hash with expiring fields.
    if matches!(&reply, Reply::Error(error) if error.starts_with("ERR DUMP payload version"))
        && let Ok(object) = predis_rdb::undump(payload)
    {
        let payload = predis_rdb::dump_for(Dialect::Valkey, &object);
        return call(&[&args[..3], &[&payload], &args[4..]].concat()).await;
    }
    Ok(reply)
}

/// Returns false, and deletes nothing, if the key has changed since it was watched.
async fn delete_if_unchanged(
    request: &Request<'_>,
    partition: PartitionId,
    dumped: &Dumped,
) -> Result<bool, Rejection> {
    let caller = request.session.caller();
    let delete = OwnedCommand::new("DEL", [dumped.key.clone()]);
    let transaction = Transaction {
        partition,
        watched: &[(caller.database.stored(&dumped.key).into_owned().into(), dumped.version)],
        commands: &[TransactionCommand { call: &delete, program: None }],
        host: &ClientHost::new(request.server, request.session),
    };
    Ok(request.server.context.engine.executor.execute_transaction(caller, &transaction).await?.is_some())
}
