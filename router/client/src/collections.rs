//! The common commands on other types than strings, on channels and on scripts, as methods. Each fails as [`Client::call`] does.

use crate::commands::{count, integer, number, value};
use crate::{CallError, Client, Command};
use bytes::Bytes;
use predis_resp::Reply;
use std::time::Duration;

impl Client {
    /// Sets a field; whether it is new.
    pub async fn hset(
        &self,
        key: impl AsRef<[u8]>,
        field: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<bool, CallError> {
        is_one("hset", self.run(&[b"HSET", key.as_ref(), field.as_ref(), value.as_ref()]).await?)
    }

    /// The value of a field.
    pub async fn hget(
        &self,
        key: impl AsRef<[u8]>,
        field: impl AsRef<[u8]>,
    ) -> Result<Option<Bytes>, CallError> {
        value("hget", self.run(&[b"HGET", key.as_ref(), field.as_ref()]).await?)
    }

    /// Removes a field; whether it was there.
    pub async fn hdel(&self, key: impl AsRef<[u8]>, field: impl AsRef<[u8]>) -> Result<bool, CallError> {
        is_one("hdel", self.run(&[b"HDEL", key.as_ref(), field.as_ref()]).await?)
    }

    /// Adds a member; whether it is new.
    pub async fn sadd(&self, key: impl AsRef<[u8]>, member: impl AsRef<[u8]>) -> Result<bool, CallError> {
        is_one("sadd", self.run(&[b"SADD", key.as_ref(), member.as_ref()]).await?)
    }

    /// Removes a member; whether it was there.
    pub async fn srem(&self, key: impl AsRef<[u8]>, member: impl AsRef<[u8]>) -> Result<bool, CallError> {
        is_one("srem", self.run(&[b"SREM", key.as_ref(), member.as_ref()]).await?)
    }

    /// Whether a set has a member.
    pub async fn sismember(
        &self,
        key: impl AsRef<[u8]>,
        member: impl AsRef<[u8]>,
    ) -> Result<bool, CallError> {
        is_one("sismember", self.run(&[b"SISMEMBER", key.as_ref(), member.as_ref()]).await?)
    }

    /// All members.
    pub async fn smembers(&self, key: impl AsRef<[u8]>) -> Result<Vec<Bytes>, CallError> {
        strings("smembers", self.run(&[b"SMEMBERS", key.as_ref()]).await?)
    }

    /// Adds an element at the head; how many there are then.
    pub async fn lpush(&self, key: impl AsRef<[u8]>, element: impl AsRef<[u8]>) -> Result<u64, CallError> {
        count("lpush", self.run(&[b"LPUSH", key.as_ref(), element.as_ref()]).await?)
    }

    /// Adds an element at the tail; how many there are then.
    pub async fn rpush(&self, key: impl AsRef<[u8]>, element: impl AsRef<[u8]>) -> Result<u64, CallError> {
        count("rpush", self.run(&[b"RPUSH", key.as_ref(), element.as_ref()]).await?)
    }

    /// Takes the head.
    pub async fn lpop(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, CallError> {
        value("lpop", self.run(&[b"LPOP", key.as_ref()]).await?)
    }

    /// Takes the tail.
    pub async fn rpop(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, CallError> {
        value("rpop", self.run(&[b"RPOP", key.as_ref()]).await?)
    }

    /// Removes a member of a sorted set; whether it was there.
    pub async fn zrem(&self, key: impl AsRef<[u8]>, member: impl AsRef<[u8]>) -> Result<bool, CallError> {
        is_one("zrem", self.run(&[b"ZREM", key.as_ref(), member.as_ref()]).await?)
    }

    /// Publishes a message, and returns the number of subscribers in the whole cluster.
    pub async fn publish(
        &self,
        channel: impl AsRef<[u8]>,
        message: impl AsRef<[u8]>,
    ) -> Result<u64, CallError> {
        count("publish", self.run(&[b"PUBLISH", channel.as_ref(), message.as_ref()]).await?)
    }

    /// The elements from one index to another, both included; -1 is the last.
    pub async fn lrange(
        &self,
        key: impl AsRef<[u8]>,
        start: i64,
        stop: i64,
    ) -> Result<Vec<Bytes>, CallError> {
        strings(
            "lrange",
            self.run(&[b"LRANGE", key.as_ref(), number(start).as_bytes(), number(stop).as_bytes()]).await?,
        )
    }

    /// The members, by score, from one index to another, both included; -1 is the last.
    pub async fn zrange(
        &self,
        key: impl AsRef<[u8]>,
        start: i64,
        stop: i64,
    ) -> Result<Vec<Bytes>, CallError> {
        strings(
            "zrange",
            self.run(&[b"ZRANGE", key.as_ref(), number(start).as_bytes(), number(stop).as_bytes()]).await?,
        )
    }

    /// All fields with their values.
    pub async fn hgetall(&self, key: impl AsRef<[u8]>) -> Result<Vec<(Bytes, Bytes)>, CallError> {
        let all = strings("hgetall", self.run(&[b"HGETALL", key.as_ref()]).await?)?;
        Ok(all.as_chunks().0.iter().cloned().map(<(Bytes, Bytes)>::from).collect())
    }

    /// Takes the head once there is one, or nothing after a timeout; zero is none.
    pub async fn blpop(&self, key: impl AsRef<[u8]>, timeout: Duration) -> Result<Option<Bytes>, CallError> {
        Ok(strings(
            "blpop",
            self.run(&[b"BLPOP", key.as_ref(), timeout.as_secs_f64().to_string().as_bytes()]).await?,
        )?
        .pop())
    }

    /// Gives a member a score; whether it is new.
    pub async fn zadd(
        &self,
        key: impl AsRef<[u8]>,
        score: f64,
        member: impl AsRef<[u8]>,
    ) -> Result<bool, CallError> {
        is_one(
            "zadd",
            self.run(&[b"ZADD", key.as_ref(), score.to_string().as_bytes(), member.as_ref()]).await?,
        )
    }

    /// Adds an entry to a stream; its id.
    pub async fn xadd<T: AsRef<[u8]>>(
        &self,
        key: impl AsRef<[u8]>,
        fields: &[(T, T)],
    ) -> Result<Bytes, CallError> {
        let command = Command::new("XADD")
            .arg(key)
            .arg("*")
            .arguments(fields.iter().flat_map(|(name, value)| [name, value]));
        value("xadd", self.call(&command).await?)?.ok_or(CallError::Unexpected("xadd"))
    }

    /// Runs a Lua script where its keys are.
    pub async fn eval<T: AsRef<[u8]>>(
        &self,
        script: &str,
        keys: &[T],
        args: &[T],
    ) -> Result<Reply, CallError> {
        self.call(&Command::new("EVAL").arg(script).number(keys.len() as i64).arguments(keys).arguments(args))
            .await
    }
}

fn is_one(name: &'static str, reply: Reply) -> Result<bool, CallError> {
    integer(name, reply).map(|number| number == 1)
}

fn strings(name: &'static str, reply: Reply) -> Result<Vec<Bytes>, CallError> {
    let items = match reply {
        Reply::Array(items) | Reply::Set(items) => items,
        Reply::Map(pairs) => pairs.into_iter().flat_map(<[Reply; 2]>::from).collect(),
        Reply::Null => Vec::new(),
        _ => return Err(CallError::Unexpected(name)),
    };
    items.into_iter().map(|item| value(name, item)?.ok_or(CallError::Unexpected(name))).collect()
}
