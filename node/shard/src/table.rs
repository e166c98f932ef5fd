//! The command table: the function that executes each command on the keys of one partition.
//!
//! A command's name, arity, flags and key positions are in `predis_resp`, which clients share. Commands on all keys, such as SCAN
//! and FLUSHALL, are methods of [`crate::Shard`] instead.

use predis_resp::CommandId;

use crate::commands::{
    bit_field, bits, bounded_counter, compare, counter, expire, generic, hyperloglog, lcs, object, range,
    rename, string_get, string_set,
};
use crate::error::CommandError;
use crate::request::Request;
use crate::responder::{ReplyRef, Responder};
use crate::store::Store;
use crate::types::{dump, field_expiry, geo, hash, hash_combined, json, list, set, sort, sorted_set, stream};

/// Defines [`contains`] and [`call`] from rows of the form `ids => function`. A function takes the store, the request and a
/// [`Responder`], and either sends one reply or returns an error.
///
/// The `hot` rows are tested before the jump table. The compiler takes each arm of a large `match` to be rare, and does not
/// inline into it, which costs GET and SET about 50 instructions each.
macro_rules! command_table {
    (hot { $($hot:ident => $hot_function:path,)* } $($($id:ident)|+ => $function:expr,)*) => {
        /// Returns true if the command is executed on the keys of one partition.
        #[inline]
        pub(crate) fn contains(id: CommandId) -> bool {
            $(id == CommandId::$hot ||)* matches!(id, $($(CommandId::$id)|+)|*)
        }

        /// Executes a command whose arity has been checked.
        #[inline(always)]
        pub(crate) fn call(
            store: &mut Store<'_>,
            request: &Request<'_>,
            responder: &mut impl Responder,
        ) -> Result<(), CommandError> {
            $(if request.command.id == CommandId::$hot {
                return $hot_function(store, request, responder);
            })*
            call_other(store, request, responder)
        }

        #[inline(never)]
        fn call_other(
            store: &mut Store<'_>,
            request: &Request<'_>,
            responder: &mut impl Responder,
        ) -> Result<(), CommandError> {
            match request.command.id {
                $($(CommandId::$id)|+ => $function(store, request, responder),)*
                other => Err(CommandError::NotOnKeys(other.name())),
            }
        }
    };
}

command_table! {
    hot {
        Get => string_get::get,
        Set => string_set::set,
    }

    // Strings
    Mget => string_get::mget,
    Getdel => returning(string_get::getdel),
    Getex => returning(string_get::getex),
    Strlen => returning(string_get::strlen),
    Setnx => returning(string_set::setnx),
    Setex => returning(string_set::setex),
    Psetex => returning(string_set::psetex),
    Getset => returning(string_set::getset),
    Mset => returning(string_set::mset),
    Msetnx => returning(string_set::msetnx),
    Msetex => returning(string_set::msetex),
    Incr => returning(counter::incr),
    Decr => returning(counter::decr),
    Incrby => returning(counter::incrby),
    Decrby => returning(counter::decrby),
    Incrbyfloat => returning(counter::incrbyfloat),
    Increx => returning(bounded_counter::increx),
    Digest => returning(compare::digest),
    Delex => returning(compare::delex),
    Delifeq => returning(compare::delifeq),
    Append => returning(range::append),
    Setrange => returning(range::setrange),
    Getrange | Substr => returning(range::getrange),
    Lcs => returning(lcs::lcs),

    // Bitmaps and HyperLogLog
    Setbit => returning(bits::setbit),
    Getbit => returning(bits::getbit),
    Bitcount => returning(bits::bitcount),
    Bitpos => returning(bits::bitpos),
    Bitop => returning(bits::bitop),
    Bitfield | BitfieldRo => returning(bit_field::bitfield),
    Pfadd => returning(hyperloglog::pfadd),
    Pfcount => returning(hyperloglog::pfcount),
    Pfmerge => returning(hyperloglog::pfmerge),
    Pfdebug => returning(hyperloglog::pfdebug),
    Pfselftest => returning(hyperloglog::pfselftest),

    // Keys of any type
    Del | Unlink => returning(generic::del),
    Exists => returning(generic::exists),
    Type => returning(generic::type_name),
    Touch => returning(generic::touch),
    Rename => returning(rename::rename),
    Renamenx => returning(rename::renamenx),
    Copy => returning(rename::copy),
    Move => returning(rename::move_key),
    Expire => returning(expire::expire),
    Pexpire => returning(expire::pexpire),
    Expireat => returning(expire::expireat),
    Pexpireat => returning(expire::pexpireat),
    Ttl => returning(expire::ttl),
    Pttl => returning(expire::pttl),
    Expiretime => returning(expire::expiretime),
    Pexpiretime => returning(expire::pexpiretime),
    Persist => returning(expire::persist),
    Sort | SortRo => returning(sort::sort),
    Dump => returning(dump::dump),
    Restore => returning(dump::restore),
    ObjectEncoding => returning(object::encoding),
    ObjectRefcount => returning(object::refcount),
    ObjectIdletime => returning(object::idletime),
    ObjectFreq => returning(object::freq),
    MemoryUsage => returning(object::memory_usage),
    PredisCost => returning(object::miss_cost),
    PredisHint => returning(object::hint),

    // Hashes
    Hset => returning(hash::hset),
    Hmset => returning(hash::hmset),
    Hsetnx => returning(hash::hsetnx),
    Hget => returning(hash::hget),
    Hmget => returning(hash::hmget),
    Hgetall | Hkeys | Hvals => returning(hash::all),
    Hdel => returning(hash::hdel),
    Hincrby => returning(hash::hincrby),
    Hincrbyfloat => returning(hash::hincrbyfloat),
    Hexists => returning(hash::hexists),
    Hstrlen => returning(hash::hstrlen),
    Hlen => returning(hash::hlen),
    Hrandfield => returning(hash::hrandfield),
    Hscan => returning(hash::hscan),
    Hexpire | Hpexpire | Hexpireat | Hpexpireat => returning(field_expiry::expire),
    Httl | Hpttl | Hexpiretime | Hpexpiretime => returning(field_expiry::ttl),
    Hpersist => returning(field_expiry::persist),
    Hgetdel => returning(hash_combined::hgetdel),
    Hgetex => returning(hash_combined::hgetex),
    Hsetex => returning(hash_combined::hsetex),

    // Lists
    Lpush | Rpush | Lpushx | Rpushx => returning(list::lpush),
    Lpop | Rpop => list::lpop,
    Blpop | Brpop => returning(list::blpop),
    Lmpop | Blmpop => returning(list::lmpop),
    Lmove | Blmove | Rpoplpush | Brpoplpush => returning(list::lmove),
    Llen => returning(list::llen),
    Lrange => returning(list::lrange),
    Lindex => returning(list::lindex),
    Lset => returning(list::lset),
    Ltrim => returning(list::ltrim),
    Lrem => returning(list::lrem),
    Linsert => returning(list::linsert),
    Lpos => returning(list::lpos),

    // Sets
    Sadd => returning(set::sadd),
    Srem => returning(set::srem),
    Spop => returning(set::spop),
    Smove => returning(set::smove),
    Scard => returning(set::scard),
    Sismember => returning(set::sismember),
    Smismember => returning(set::smismember),
    Srandmember => returning(set::srandmember),
    Sscan => returning(set::sscan),
    Sintercard => returning(set::sintercard),
    Smembers | Sinter | Sunion | Sdiff => returning(set::combined),
    Sinterstore | Sunionstore | Sdiffstore => returning(set::store_combined),

    // Sorted sets
    Zadd | Zincrby => returning(sorted_set::zadd),
    Zrem => returning(sorted_set::zrem),
    Zcard => returning(sorted_set::zcard),
    Zscore => returning(sorted_set::zscore),
    Zmscore => returning(sorted_set::zmscore),
    Zrank | Zrevrank => returning(sorted_set::zrank),
    Zpopmin | Zpopmax => returning(sorted_set::zpop),
    Bzpopmin | Bzpopmax => returning(sorted_set::bzpop),
    Zmpop | Bzmpop => returning(sorted_set::zmpop),
    Zrandmember => returning(sorted_set::zrandmember),
    Zscan => returning(sorted_set::zscan),
    Zcount | Zlexcount => returning(sorted_set::range::count),
    Zrange | Zrangestore | Zrevrange => returning(sorted_set::range::zrange),
    Zrangebyscore | Zrevrangebyscore | Zrangebylex | Zrevrangebylex => returning(sorted_set::range::zrange),
    Zremrangebyrank | Zremrangebyscore | Zremrangebylex => returning(sorted_set::range::remove),
    Zunion | Zinter | Zdiff | Zintercard => returning(sorted_set::combine::run),
    Zunionstore | Zinterstore | Zdiffstore => returning(sorted_set::combine::run),

    // Geospatial indexes
    Geoadd => returning(geo::add),
    Geodist => returning(geo::distance),
    Geopos => returning(geo::positions),
    Geohash => returning(geo::hashes),
    Geosearch | Geosearchstore => returning(geo::search::run),
    Georadius | GeoradiusRo | Georadiusbymember | GeoradiusbymemberRo => returning(geo::search::run),

    // Streams
    Xlen => returning(stream::xlen),
    Xadd => stream::entries::add,
    Xrange | Xrevrange => returning(stream::entries::range),
    Xdel => returning(stream::deletion::xdel),
    Xdelex => returning(stream::deletion::xdelex),
    Xackdel => returning(stream::deletion::xackdel),
    Xtrim => returning(stream::entries::trim),
    Xsetid => returning(stream::entries::set_id),
    Xread | Xreadgroup => returning(stream::read::run),
    XgroupCreate | XgroupSetid => returning(stream::groups::set),
    XgroupDestroy | XgroupDelconsumer => returning(stream::groups::remove),
    XgroupCreateconsumer => returning(stream::groups::create_consumer),
    Xack => returning(stream::groups::acknowledge),
    Xnack => returning(stream::release::xnack),
    Xclaim => returning(stream::claim::claim),
    Xautoclaim => returning(stream::claim::claim_idle),
    Xpending => returning(stream::info::pending),
    XinfoStream => returning(stream::info::stream),
    XinfoGroups => returning(stream::info::groups),
    XinfoConsumers => returning(stream::info::consumers),

    JsonGet | JsonResp | JsonType | JsonDebugMemory => returning(json::read),
    JsonArrindex | JsonArrlen | JsonObjkeys | JsonObjlen | JsonStrlen => returning(json::read),
    JsonSet | JsonMerge | JsonDel | JsonForget | JsonClear => returning(json::write),
    JsonNumincrby | JsonNummultby | JsonNumpowby | JsonToggle | JsonStrappend => returning(json::write),
    JsonArrappend | JsonArrinsert | JsonArrpop | JsonArrtrim => returning(json::write),
    JsonMget => returning(json::mget),
    JsonMset => returning(json::mset),
}

/// Adapts a function that returns its reply, as most do, to the table.
fn returning<'s, 'k: 's, R: Into<ReplyRef<'s>>, S: Responder>(
    function: fn(&'s mut Store<'k>, &Request<'_>) -> Result<R, CommandError>,
) -> impl FnOnce(&'s mut Store<'k>, &Request<'_>, &mut S) -> Result<(), CommandError> {
    #[inline(never)]
    move |store, request, responder| {
        function(store, request).map(|reply| responder.send(request, reply.into()))
    }
}
