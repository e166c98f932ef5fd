//! The command table: the function that executes each command on the keys of one partition.
//!
//! A command's name, arity, flags and key positions are in `predis_resp`, which clients share. Commands on all keys, such as SCAN
//! and FLUSHALL, are methods of [`crate::Shard`] instead.

use predis_resp::CommandId;

use crate::commands::{
    bit_field, bits, counter, expire, generic, hyperloglog, lcs, object, range, rename, string_get,
    string_set,
};
use crate::error::CommandError;
use crate::request::Request;
use crate::responder::Responder;
use crate::store::Store;
use crate::types::{dump, field_expiry, geo, hash, list, set, sort, sorted_set, stream};

/// Executes a command whose arity has been checked. It either sends one reply or returns an error.
pub(crate) type CommandFn =
    fn(&mut Store<'_>, &Request<'_>, &mut Responder<'_, '_>) -> Result<(), CommandError>;

/// Returns the function of a command, or `None` if the command is not executed on one partition's keys.
#[inline]
pub(crate) fn lookup(id: CommandId) -> Option<CommandFn> {
    TABLE[id as usize]
}

static TABLE: [Option<CommandFn>; CommandId::ALL.len()] = {
    let mut table = [None; CommandId::ALL.len()];
    let mut index = 0;
    while index < table.len() {
        let id = CommandId::ALL[index];
        table[id as usize] = function(id);
        index += 1;
    }
    table
};

/// Makes a [`CommandFn`] of a function that returns its reply, as most do.
macro_rules! reply_with {
    ($function:path) => {
        |store, request, responder| $function(store, request).map(|reply| responder.send(request, reply))
    };
}

const fn function(id: CommandId) -> Option<CommandFn> {
    use CommandId::*;
    let function: CommandFn = match id {
        // Strings
        Get => string_get::get,
        Mget => string_get::mget,
        Getdel => reply_with!(string_get::getdel),
        Getex => reply_with!(string_get::getex),
        Strlen => reply_with!(string_get::strlen),
        Set => reply_with!(string_set::set),
        Setnx => reply_with!(string_set::setnx),
        Setex => reply_with!(string_set::setex),
        Psetex => reply_with!(string_set::psetex),
        Getset => reply_with!(string_set::getset),
        Mset => reply_with!(string_set::mset),
        Msetnx => reply_with!(string_set::msetnx),
        Incr => reply_with!(counter::incr),
        Decr => reply_with!(counter::decr),
        Incrby => reply_with!(counter::incrby),
        Decrby => reply_with!(counter::decrby),
        Incrbyfloat => reply_with!(counter::incrbyfloat),
        Append => reply_with!(range::append),
        Setrange => reply_with!(range::setrange),
        Getrange | Substr => reply_with!(range::getrange),
        Lcs => reply_with!(lcs::lcs),

        // Bitmaps and HyperLogLog
        Setbit => reply_with!(bits::setbit),
        Getbit => reply_with!(bits::getbit),
        Bitcount => reply_with!(bits::bitcount),
        Bitpos => reply_with!(bits::bitpos),
        Bitop => reply_with!(bits::bitop),
        Bitfield | BitfieldRo => reply_with!(bit_field::bitfield),
        Pfadd => reply_with!(hyperloglog::pfadd),
        Pfcount => reply_with!(hyperloglog::pfcount),
        Pfmerge => reply_with!(hyperloglog::pfmerge),
        Pfdebug => reply_with!(hyperloglog::pfdebug),
        Pfselftest => reply_with!(hyperloglog::pfselftest),

        // Keys of any type
        Del | Unlink => reply_with!(generic::del),
        Exists => reply_with!(generic::exists),
        Type => reply_with!(generic::type_name),
        Touch => reply_with!(generic::touch),
        Rename => reply_with!(rename::rename),
        Renamenx => reply_with!(rename::renamenx),
        Copy => reply_with!(rename::copy),
        Move => reply_with!(rename::move_key),
        Expire => reply_with!(expire::expire),
        Pexpire => reply_with!(expire::pexpire),
        Expireat => reply_with!(expire::expireat),
        Pexpireat => reply_with!(expire::pexpireat),
        Ttl => reply_with!(expire::ttl),
        Pttl => reply_with!(expire::pttl),
        Expiretime => reply_with!(expire::expiretime),
        Pexpiretime => reply_with!(expire::pexpiretime),
        Persist => reply_with!(expire::persist),
        Sort | SortRo => reply_with!(sort::sort),
        Dump => reply_with!(dump::dump),
        Restore => reply_with!(dump::restore),
        ObjectEncoding => reply_with!(object::encoding),
        ObjectRefcount => reply_with!(object::refcount),
        ObjectIdletime => reply_with!(object::idletime),
        ObjectFreq => reply_with!(object::freq),
        MemoryUsage => reply_with!(object::memory_usage),
        PredisHint => reply_with!(object::hint),

        // Hashes
        Hset => reply_with!(hash::hset),
        Hmset => reply_with!(hash::hmset),
        Hsetnx => reply_with!(hash::hsetnx),
        Hget => reply_with!(hash::hget),
        Hmget => reply_with!(hash::hmget),
        Hgetall | Hkeys | Hvals => reply_with!(hash::all),
        Hdel => reply_with!(hash::hdel),
        Hincrby => reply_with!(hash::hincrby),
        Hincrbyfloat => reply_with!(hash::hincrbyfloat),
        Hexists => reply_with!(hash::hexists),
        Hstrlen => reply_with!(hash::hstrlen),
        Hlen => reply_with!(hash::hlen),
        Hrandfield => reply_with!(hash::hrandfield),
        Hscan => reply_with!(hash::hscan),
        Hexpire | Hpexpire | Hexpireat | Hpexpireat => reply_with!(field_expiry::expire),
        Httl | Hpttl | Hexpiretime | Hpexpiretime => reply_with!(field_expiry::ttl),
        Hpersist => reply_with!(field_expiry::persist),

        // Lists
        Lpush | Rpush | Lpushx | Rpushx => reply_with!(list::lpush),
        Lpop | Rpop => reply_with!(list::lpop),
        Blpop | Brpop => reply_with!(list::blpop),
        Lmpop | Blmpop => reply_with!(list::lmpop),
        Lmove | Blmove | Rpoplpush | Brpoplpush => reply_with!(list::lmove),
        Llen => reply_with!(list::llen),
        Lrange => reply_with!(list::lrange),
        Lindex => reply_with!(list::lindex),
        Lset => reply_with!(list::lset),
        Ltrim => reply_with!(list::ltrim),
        Lrem => reply_with!(list::lrem),
        Linsert => reply_with!(list::linsert),
        Lpos => reply_with!(list::lpos),

        // Sets
        Sadd => reply_with!(set::sadd),
        Srem => reply_with!(set::srem),
        Spop => reply_with!(set::spop),
        Smove => reply_with!(set::smove),
        Scard => reply_with!(set::scard),
        Sismember => reply_with!(set::sismember),
        Smismember => reply_with!(set::smismember),
        Srandmember => reply_with!(set::srandmember),
        Sscan => reply_with!(set::sscan),
        Sintercard => reply_with!(set::sintercard),
        Smembers | Sinter | Sunion | Sdiff => reply_with!(set::combined),
        Sinterstore | Sunionstore | Sdiffstore => reply_with!(set::store_combined),

        // Sorted sets
        Zadd | Zincrby => reply_with!(sorted_set::zadd),
        Zrem => reply_with!(sorted_set::zrem),
        Zcard => reply_with!(sorted_set::zcard),
        Zscore => reply_with!(sorted_set::zscore),
        Zmscore => reply_with!(sorted_set::zmscore),
        Zrank | Zrevrank => reply_with!(sorted_set::zrank),
        Zpopmin | Zpopmax => reply_with!(sorted_set::zpop),
        Bzpopmin | Bzpopmax => reply_with!(sorted_set::bzpop),
        Zmpop | Bzmpop => reply_with!(sorted_set::zmpop),
        Zrandmember => reply_with!(sorted_set::zrandmember),
        Zscan => reply_with!(sorted_set::zscan),
        Zcount | Zlexcount => reply_with!(sorted_set::range::count),
        Zrange | Zrangestore | Zrevrange => reply_with!(sorted_set::range::zrange),
        Zrangebyscore | Zrevrangebyscore | Zrangebylex | Zrevrangebylex => {
            reply_with!(sorted_set::range::zrange)
        }
        Zremrangebyrank | Zremrangebyscore | Zremrangebylex => reply_with!(sorted_set::range::remove),
        Zunion | Zinter | Zdiff | Zintercard => reply_with!(sorted_set::combine::run),
        Zunionstore | Zinterstore | Zdiffstore => reply_with!(sorted_set::combine::run),

        // Geospatial indexes
        Geoadd => reply_with!(geo::add),
        Geodist => reply_with!(geo::distance),
        Geopos => reply_with!(geo::positions),
        Geohash => reply_with!(geo::hashes),
        Geosearch | Geosearchstore => reply_with!(geo::search::run),
        Georadius | GeoradiusRo | Georadiusbymember | GeoradiusbymemberRo => reply_with!(geo::search::run),

        // Streams
        Xlen => reply_with!(stream::xlen),
        Xadd => reply_with!(stream::entries::add),
        Xrange | Xrevrange => reply_with!(stream::entries::range),
        Xdel => reply_with!(stream::entries::delete),
        Xtrim => reply_with!(stream::entries::trim),
        Xsetid => reply_with!(stream::entries::set_id),
        Xread | Xreadgroup => reply_with!(stream::read::run),
        XgroupCreate | XgroupSetid => reply_with!(stream::groups::set),
        XgroupDestroy | XgroupDelconsumer => reply_with!(stream::groups::remove),
        XgroupCreateconsumer => reply_with!(stream::groups::create_consumer),
        Xack => reply_with!(stream::groups::acknowledge),
        Xclaim => reply_with!(stream::claim::claim),
        Xautoclaim => reply_with!(stream::claim::claim_idle),
        Xpending => reply_with!(stream::info::pending),
        XinfoStream => reply_with!(stream::info::stream),
        XinfoGroups => reply_with!(stream::info::groups),
        XinfoConsumers => reply_with!(stream::info::consumers),

        _ => return None,
    };
    Some(function)
}
