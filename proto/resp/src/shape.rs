//! Replies that RESP2 arranges otherwise than RESP3. Commands answer as RESP3 has it, and so does every node that a proxy asks.

use crate::{CommandId, CommandSpec, Protocol, Reply};

impl CommandSpec {
    /// The reply to a request of so many arguments, in the shape that a protocol has for it.
    pub fn shape(&self, arg_count: usize, reply: Reply, protocol: Protocol) -> Reply {
        use CommandId::*;
        if protocol == Protocol::Resp3 {
            return reply;
        }
        match (self.id, reply) {
            (
                Hrandfield | Zrandmember | Zrange | Zrevrange | Zrangebyscore | Zrevrangebyscore | Zunion
                | Zinter | Zdiff | Zpopmin | Zpopmax,
                Reply::Array(pairs),
            ) if matches!(pairs.first(), Some(Reply::Array(_))) => {
                let flat = |item| if let Reply::Array(pair) = item { pair } else { vec![item] };
                Reply::Array(pairs.into_iter().flat_map(flat).collect())
            }
            (Xread | Xreadgroup, Reply::Map(streams)) => {
                let pair = |(key, entries)| Reply::Array(vec![key, with_null_arrays(entries)]);
                Reply::Array(streams.into_iter().map(pair).collect())
            }
            (Geopos, reply) => with_null_arrays(reply),
            (Xpending, Reply::Array(mut summary)) => {
                if let Some(consumers @ Reply::Null) = summary.last_mut() {
                    *consumers = Reply::NullArray;
                }
                Reply::Array(summary)
            }
            (Lpop | Rpop, Reply::Null) if arg_count > 2 => Reply::NullArray,
            (Zrank | Zrevrank, Reply::Null) if arg_count > 3 => Reply::NullArray,
            (
                Blpop | Brpop | Lmpop | Blmpop | Zmpop | Bzmpop | Bzpopmin | Bzpopmax | Xread | Xreadgroup
                | Xrange | Xrevrange,
                Reply::Null,
            ) => Reply::NullArray,
            (_, reply) => reply,
        }
    }
}

fn with_null_arrays(reply: Reply) -> Reply {
    match reply {
        Reply::Null => Reply::NullArray,
        Reply::Array(items) => Reply::Array(items.into_iter().map(with_null_arrays).collect()),
        reply => reply,
    }
}
