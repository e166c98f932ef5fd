//! Copies single keys from a source with DUMP.

use crate::{
    Key, now_ms,
    report::named,
    sink::{PIECE_SIZE, Sink, Value},
};
use anyhow::{Result, bail};
use bytes::{Bytes, BytesMut};
use predis_psync::{Link, printable};
use predis_resp::{Reply, encode_command};

/// A key as the source has serialized it.
#[derive(Hash)]
pub(crate) struct Dump {
    pub(crate) payload: Bytes,
    expire_at_ms: Option<u64>,
}

/// The replies that a source still has to send for a pipeline of DUMP commands. It buffers them until they are read.
pub(crate) struct Dumps<'a> {
    link: &'a mut Link,
    asked_ms: u64,
}

impl<'a> Dumps<'a> {
    /// Asks for keys of one database. There must be at least one.
    pub(crate) async fn request(link: &'a mut Link, keys: &[Key]) -> Result<Dumps<'a>> {
        let mut commands = BytesMut::new();
        encode_command(&["SELECT", keys[0].0.number().to_string().as_str()], &mut commands);
        for (_, key) in keys {
            for name in ["DUMP", "PEXPIRETIME", "PTTL"] {
                encode_command(&[name.as_bytes(), key.as_slice()], &mut commands);
            }
        }
        link.send(&commands).await?;
        if let Reply::Error(line) = link.reply().await? {
            bail!("the source rejected SELECT: {}", printable(line.as_bytes()));
        }
        Ok(Dumps { link, asked_ms: now_ms() })
    }

    /// Reads the three replies for the next key. Returns `None` if the key is gone.
    pub(crate) async fn next(&mut self, key: &Key) -> Result<Option<Dump>> {
        let name = || named(key.0.number(), &key.1);
        let replies = (self.link.reply().await?, self.link.reply().await?, self.link.reply().await?);
        let (payload, expire_at_ms) = match replies {
            (Reply::Error(line), _, _) => {
                bail!("the source rejected DUMP of {}: {}", name(), printable(line.as_bytes()))
            }
            (Reply::Null, _, _) | (_, _, Reply::Integer(-2)) => return Ok(None),
            (Reply::Bulk(payload), Reply::Integer(at), _) => (payload, u64::try_from(at).ok()),
            // PEXPIRETIME came with Redis 7.
            (Reply::Bulk(payload), _, Reply::Integer(left)) => {
                (payload, u64::try_from(left).ok().map(|left| self.asked_ms + left))
            }
            _ => bail!("the source did not return the value and expiry of {}", name()),
        };
        Ok(Some(Dump { payload, expire_at_ms }))
    }
}

impl Dump {
    /// Returns the pieces in which the value is written, or none if Predis cannot store it.
    pub(crate) async fn pieces(&self, key: &Key, sink: &Sink) -> Result<Vec<Value>> {
        let name = || named(key.0.number(), &key.1);
        let mut pieces = Vec::new();
        let mut read = predis_rdb::undump_pieces(&self.payload, PIECE_SIZE, |object, piece| {
            pieces.push(Value::new(&key.1, &object, self.expire_at_ms, piece))
        });
        if pieces.iter().any(Value::is_piece) && sink.piece_size().await?.is_none() {
            read = predis_rdb::undump_noting(&self.payload).map(|(object, left_out)| {
                pieces = vec![Value::new(&key.1, &object, self.expire_at_ms, None)];
                left_out
            });
        }
        match read {
            Ok(left_out) => {
                if let Some(what) = left_out {
                    sink.note(format!("{} was imported without {what}", name()));
                }
                Ok(pieces)
            }
            Err(why) => {
                sink.skip(format!("{}: {why}", name()));
                Ok(Vec::new())
            }
        }
    }
}
