//! Replies that RESP2 arranges otherwise than RESP3. Commands answer as RESP3 has it, and so does every node that a proxy asks.

use crate::{CommandId, CommandSpec, Group, Protocol, Reply};

impl CommandSpec {
    /// Converts the RESP3 reply to a call with these arguments into the shape that it has in `protocol`.
    #[inline]
    pub fn shape_for<A: AsRef<[u8]>>(&self, args: &[A], reply: Reply, protocol: Protocol) -> Reply {
        if self.group == Group::Json && protocol == Protocol::Resp2 {
            return json_in_resp2(self.id, args.get(2).map_or(b".", AsRef::as_ref), reply);
        }
        self.shape(args.len(), reply, protocol)
    }

    /// Returns true if [`CommandSpec::shape_for`] may change a string, an integer or an array of those.
    pub fn reshapes_plain_replies(&self) -> bool {
        self.group == Group::Json
    }

    /// Like [`CommandSpec::shape_for`], for any command but those on JSON, whose shapes depend on their paths.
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

/// Returns true if a path of a JSON command has the legacy syntax, and is not a JSONPath.
pub fn is_legacy_json_path(path: &[u8]) -> bool {
    !matches!(path, b"$" | [b'$', b'.' | b'[', ..])
}

/// Returns true if a path of a JSON command means the whole document.
pub fn is_root_json_path(path: &[u8]) -> bool {
    matches!(path, b"$" | b".")
}

fn json_in_resp2(id: CommandId, path: &[u8], reply: Reply) -> Reply {
    use CommandId::*;
    let number_text = |result: &Reply| match result {
        Reply::Integer(integer) => Some(integer.to_string()),
        Reply::Double(float) => Some(ryu::Buffer::new().format(*float).to_owned()),
        _ => None,
    };
    match (id, reply) {
        (JsonType, Reply::Array(mut wrapper)) => wrapper.pop().unwrap_or(Reply::Null),
        (JsonNumincrby | JsonNummultby | JsonNumpowby, Reply::Array(results)) => {
            if is_legacy_json_path(path) {
                let no_number = Reply::error("ERR Path does not exist or does not contains a number");
                return results.iter().rev().find_map(number_text).map_or(no_number, Reply::bulk);
            }
            let texts: Vec<String> = results
                .iter()
                .map(|result| number_text(result).unwrap_or_else(|| "null".to_owned()))
                .collect();
            Reply::bulk(format!("[{}]", texts.join(",")))
        }
        (_, reply) => reply,
    }
}
