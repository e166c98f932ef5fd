"""Random commands for differential.py, from patterns.

In a pattern `[a b]` may be left out, `(a|b c)` is one of two, `<a b>` comes a few times or, now and then, very often, and
`#<a>` has that number in front. Words in lower case are filled in.
"""

import random
import re
from typing import Any

from types_lab import FAR, Words

KINDS = ("text", "hash", "list", "set", "zset", "stream", "bits", "hll", "geo")
KEYS = {kind: [f"{{t}}{kind}{number}" for number in (1, 2, 3)] for kind in KINDS}
STRING = "{t}string"
WHEN = "[(NX|XX|GT|LT)] FIELDS #<name>"
# Times to live either delete at once or outlast the run.
FIELD_EXPIRY = "(EX|PX) (0|90000000)|EXAT second|PXAT millisecond"
KEY_EXPIRY = "(EXAT second|PXAT millisecond|KEEPTTL|EX 0)"
END = "(LEFT|RIGHT)"
MERGE = "(#<(zset|zset|set)>|2 zset zset WEIGHTS weight weight) [AGGREGATE (SUM|MIN|MAX)]"
RANGE = "(index index|bound bound BYSCORE [LIMIT index count]) [REV]"
# Trimming with ~ depends on how entries are packed, unless it has nothing to take.
TRIM = "(MAXLEN [=] length|MINID [=] id|MAXLEN ~ 100000 [LIMIT count])"
AREA = "(FROMMEMBER name|FROMLONLAT longitude latitude) (BYRADIUS radius|BYBOX radius radius) unit"
NEAREST = "(ASC|DESC) [COUNT count]"
WITH = "[WITHCOORD] [WITHDIST] [WITHHASH]"
SORTING = "[LIMIT index count] [GET (itself|{t}w*|{t}h*->f)] [(ASC|DESC)]"
# The first of each family makes keys, and is taken more often.
PATTERNS = {
    "hash": f"""HSET hash <name value>; HMSET hash <name value>; HSETNX hash name value; HDEL hash <name>; HMGET hash <name>;
        (HGET|HEXISTS|HSTRLEN) hash name; (HLEN|HGETALL|HKEYS|HVALS) hash; HINCRBY hash name integer;
        HINCRBYFLOAT hash FLOAT weight; HRANDFIELD hash [count [WITHVALUES]]; HSCAN hash 0 [MATCH glob] [COUNT count] [NOVALUES];
        HEXPIREAT hash second {WHEN}; HPEXPIREAT hash millisecond {WHEN}; (HEXPIRE|HPEXPIRE) hash (0|-1) {WHEN};
        (HEXPIRE|HPEXPIRE) hash 90000000 [(NX|XX)] FIELDS #<name>;
        (HTTL|HPTTL|HEXPIRETIME|HPEXPIRETIME|HPERSIST) hash FIELDS #<name>""",
    "hash8": f"""HSETEX hash [(FNX|FXX)] [({FIELD_EXPIRY}|KEEPTTL)] FIELDS #<name value>; HSET hash <name value>;
        HSETEX hash FIELDS #<name value> [({FIELD_EXPIRY}|KEEPTTL|PERSIST)] [(FNX|FXX)] [(FNX|KEEPTTL)];
        HGETEX hash [({FIELD_EXPIRY}|PERSIST)] FIELDS #<name>; HGETEX hash [PERSIST] FIELDS #<name> ({FIELD_EXPIRY}|KEEPTTL);
        HGETDEL hash FIELDS #<name>; HPEXPIRETIME hash FIELDS #<name>; HINCRBY hash name integer""",
    "string8": f"""MSETEX #<text short> [(NX|XX)] [{KEY_EXPIRY}]; MSETEX #<(text|hash) value> [{KEY_EXPIRY}] [(NX|XX|GET)];
        SET (text|hash) short IFEQ short [GET] [{KEY_EXPIRY}]; SET text short [{KEY_EXPIRY}] [(NX|XX|GET)] IFEQ (short|value);
        HSET hash name value; MGET <text>""",
    "list": f"""(LPUSH|RPUSH) list <value>; (LPUSHX|RPUSHX) list <value>; (LPOP|RPOP) list [count]; LLEN list; LINDEX list index;
        LRANGE list index index; LSET list index value; LINSERT list (BEFORE|AFTER) value value; LREM list count value;
        LTRIM list index index; LPOS list value [RANK index] [COUNT count] [MAXLEN count]; RPOPLPUSH list list;
        LMOVE list list {END} {END}; LMPOP #<list> {END} [COUNT count];
        ((BLPOP|BRPOP) <list> wait|BRPOPLPUSH list list wait|BLMOVE list list {END} {END} wait|BLMPOP wait #<list> {END})""",
    "set": """SADD set <name>; SADD set <integer>; SREM set <name>; (SCARD|SMEMBERS) set; SISMEMBER set name; SMISMEMBER set <name>;
        SMOVE set set name; (SINTER|SUNION|SDIFF) <set>; (SINTERSTORE|SUNIONSTORE|SDIFFSTORE) set <set>;
        SINTERCARD #<set> [LIMIT count]; (SPOP|SRANDMEMBER) set [count]; SSCAN set 0 [MATCH glob] [COUNT count]""",
    "zset": f"""ZADD zset <score name>; ZADD zset [(NX|XX)] [(GT|LT)] [CH] [INCR] <score name>; ZINCRBY zset score name;
        ZREM zset <name>; ZCARD zset; ZSCORE zset name; ZMSCORE zset <name>; (ZRANK|ZREVRANK) zset name [WITHSCORE];
        ZCOUNT zset bound bound; ZRANGE zset {RANGE} [WITHSCORES]; ZRANGESTORE zset zset {RANGE}; SADD set <name>;
        ZREVRANGE zset index index [WITHSCORES]; (ZRANGEBYSCORE|ZREVRANGEBYSCORE) zset bound bound [WITHSCORES] [LIMIT index count];
        ZREMRANGEBYRANK zset index index; ZREMRANGEBYSCORE zset bound bound; (ZPOPMIN|ZPOPMAX) zset [count];
        ZMPOP #<zset> (MIN|MAX) [COUNT count]; ((BZPOPMIN|BZPOPMAX) <zset> wait|BZMPOP wait #<zset> (MIN|MAX) [COUNT count]);
        (ZUNION|ZINTER) {MERGE} [WITHSCORES]; (ZUNIONSTORE|ZINTERSTORE) zset {MERGE}; ZDIFF #<(zset|set)> [WITHSCORES];
        ZDIFFSTORE zset #<zset>; ZINTERCARD #<zset> [LIMIT count]; ZRANDMEMBER zset [count [WITHSCORES]];
        ZSCAN zset 0 [MATCH glob] [COUNT count]""",
    "lex": """ZADD zset <0 name>; (ZRANGEBYLEX|ZREVRANGEBYLEX) zset lex lex [LIMIT index count]; ZLEXCOUNT zset lex lex;
        (ZRANGE|ZRANGESTORE zset) zset lex lex BYLEX [REV] [LIMIT index count]; ZREMRANGEBYLEX zset lex lex""",
    "stream": f"""XADD stream next (F value|<name value>); XADD stream [NOMKSTREAM] [{TRIM}] (next|id) name value; XLEN stream;
        (XRANGE stream (-|edge) (+|edge)|XREVRANGE stream (+|edge) (-|edge)) [COUNT count];
        XDEL stream <id>; XTRIM stream {TRIM};
        XREAD [COUNT count] [BLOCK 1] STREAMS (stream (id|0|$|+)|stream stream id id);
        XSETID stream id [ENTRIESADDED length] [MAXDELETEDID id]; XGROUP CREATE stream group 0;
        XGROUP CREATE stream group (id|$) [MKSTREAM] [ENTRIESREAD count]; XGROUP SETID stream group (id|0|$) [ENTRIESREAD count];
        XGROUP (DESTROY stream group|CREATECONSUMER stream group consumer|DELCONSUMER stream group consumer);
        XREADGROUP GROUP group consumer [COUNT count] STREAMS stream new; XACK stream group <id>;
        XREADGROUP GROUP group consumer [COUNT count] [BLOCK 1] [NOACK] STREAMS stream (new|id|0);
        XPENDING stream group [[IDLE idle] (-|edge) (+|edge) count [consumer]];
        XCLAIM stream group consumer idle <id> [IDLE 5] [RETRYCOUNT length] [FORCE] [JUSTID] [LASTID id];
        XAUTOCLAIM stream group consumer idle edge [COUNT count] [JUSTID];
        XINFO STREAM stream [FULL [COUNT count]]; XINFO GROUPS stream; XINFO CONSUMERS stream group""",
    "bitmap": """SETBIT bits offset (0|1); SET bits value; GETBIT bits offset; BITCOUNT bits [index index [(BYTE|BIT)]];
        BITPOS bits (0|1) [index [index [(BYTE|BIT)]]]; BITOP (AND|OR|XOR|NOT) bits <bits>; (GET|STRLEN) bits""",
    "bitfield": """BITFIELD bits <[OVERFLOW (WRAP|SAT|FAIL)] (GET width place|(SET|INCRBY) width place integer)>;
        BITFIELD_RO bits <GET width place>; BITFIELD_RO bits SET width place 1; SET bits value""",
    "hll": "PFADD hll <unique>; PFADD hll [<name>]; PFCOUNT <hll>; PFMERGE hll [<hll>]",
    "geo": f"""GEOADD geo <longitude latitude name>; GEOADD geo [NX] [XX] [CH] (longitude|181) (latitude|86) name;
        (GEOPOS|GEOHASH) geo <name>; GEODIST geo name name [unit]; GEOSEARCH geo {AREA} {NEAREST} {WITH};
        GEOSEARCHSTORE (geo geo {AREA}|zset geo {AREA} STOREDIST) [{NEAREST}];
        (GEORADIUS|GEORADIUS_RO) geo longitude latitude radius unit {NEAREST} ({WITH}|STORE geo);
        (GEORADIUSBYMEMBER|GEORADIUSBYMEMBER_RO) geo name radius unit {NEAREST} ({WITH}|STOREDIST zset)""",
    "sort": f"""(RPUSH list <digit>|SADD set <digit>|ZADD zset <score digit>); SET ({{t}}w1|{{t}}w2|{{t}}w3) score;
        HSET ({{t}}h1|{{t}}h2) field score; (SORT|SORT_RO) (list|set|zset) {SORTING} [ALPHA];
        SORT (list|set|zset) [BY ({{t}}w*|{{t}}h*->f)] {SORTING} [STORE list]; SORT (list|zset) BY NOSORT {SORTING}""",
    "eval": "EVAL script 3 hash list zset value integer; EVAL_RO script 3 hash list zset value integer",
}
ON_KEYS = """(DEL|UNLINK|TYPE|EXISTS|PERSIST|PEXPIRETIME) own; (RENAME|RENAMENX) own own; COPY own own [REPLACE];
    EXPIREAT own second"""
EXPRESSIONS = r"""1; -3.99; 'a'; true; false; nil; {1, {2, 'x'}, nil, 4}; {ok = 'fine'}; {err = 'MY error'}; {double = 1.5};
    {map = {a = 1}}; {set = {a = true}}; {big_number = '123'}; {verbatim_string = {format = 'txt', string = 'a'}}; KEYS; ARGV;
    tostring(tonumber(ARGV[2])); tostring(1 / 3); redis.sha1hex(ARGV[1]); redis.status_reply('A'); redis.error_reply('B c');
    redis.call('HSET', KEYS[1], 'f', ARGV[1]); redis.call('HGETALL', KEYS[1]); redis.call('HGET', KEYS[1], 'none');
    redis.pcall('HINCRBY', KEYS[1], 'f', ARGV[2]); redis.call('RPUSH', KEYS[2], ARGV[1], 1.5, 3); redis.call('LPOP', KEYS[2], 2);
    redis.call('BLPOP', KEYS[2], 0); redis.call('ZINCRBY', KEYS[3], 0.5, ARGV[1]); redis.call('ZRANGE', KEYS[3], 0, 3, 'WITHSCORES');
    redis.call('TYPE', KEYS[3]); redis.call('GET', KEYS[2]); redis.pcall('NOSUCH'); redis.call('GET'); redis.call();
    redis.call('GET', {}); redis.pcall('MULTI'); error('mine'); error({err = 'X y'}); nosuch; 1 + {}; {pcall(error, 'x')};
    cjson.encode(ARGV); cjson.encode({a = {1.5, cjson.null, '/'}}); cjson.encode({}); cjson.decode('[1, "\\u00e9", [true]]');
    cjson.decode(ARGV[1]); cmsgpack.pack(ARGV, 1.5, -200, {a = 2^33}); {cmsgpack.unpack(cmsgpack.pack(ARGV, 7))};
    struct.pack('>hI3d', -2, 70000, 0.5); {struct.unpack('<Hb', ARGV[1])}; struct.size('!4bi'); bit.tohex(bit.rol(0x1234, 20));
    bit.bxor(-1, 2^31); string.format('%5.2f %q', 1 / 3, ARGV[1]); {string.find(ARGV[1], '(%a+)')}; table.concat(ARGV, ',')"""
SCRIPTS = [f"{first}return {last.strip()}" for last in EXPRESSIONS.split(";") for first in ("", "redis.setresp(3) ")]
CHOICES: dict[str, Words] = {
    "name": [*range(4), *"abcd", *range(4), *"abcd", "m7", "m130", "", b"\0\xff", "n" * 70, "N" * 5000],
    "value": [*"aabbc", "", 0, 7, -3, "07", 2**63 - 1, b"\0\r\n\xff", b"\xff\xff", "v" * 130, "w" * 9000],
    # Few enough that IFEQ often matches.
    "short": ["a", "a", "", 7, "07"],
    "integer": [0, 1, -5, 127, 200, -129, 2**31, 2**63 - 1, -(2**63)],
    "index": [0, 0, 0, 1, 2, 5, 127, 300, -1, -1, -1, -2, -7, -300, 2**40],
    "count": [0, 1, 1, 2, 3, 5, 40, 1000, -1, -3],
    "length": [0, 1, 5, 50, 200, 1000],
    # Exact in binary, so that sums do not depend on their order.
    "score": [0, 1, 1, 2, -3, "0.5", "-2.25", "1e3", "inf", "-inf"],
    "weight": [0, 1, 2, -1, "0.5", "1e2"],
    "bound": ["-inf", "-inf", "+inf", "+inf", 0, 1, "(1", "(0.5", 2, -3, "(inf", 1000],
    "lex": ["-", "-", "+", "+", "[a", "(a", "[c", "(m2", "[m50", "[", "(1"],
    "second": [1, FAR, FAR + 10, FAR + 20],
    "millisecond": [1, FAR * 1000, FAR * 1000 + 1, FAR * 1000 + 1500, 2**48],
    "glob": ["*", "m1*", "?", "[a-c]"],
    "wait": ["0.002"],
    "idle": [0, 0, 0, 10**9],
    "group": ["g1", "g1", "g1", "g2"],
    "consumer": ["c1", "c2"],
    "offset": [0, 1, 7, 8, 63, 64, 100, 1000, 40_000, 2**32],
    "place": [0, 1, 7, 13, 64, "#0", "#3", 30_000],
    "width": ["i1", "u1", "i5", "u8", "i8", "u16", "i32", "u63", "i64"],
    "radius": [0, 1, 50, 300, 3000, 100_000],
    "unit": ["m", "km", "KM", "mi", "ft"],
    "digit": [*range(6), -2, "1.5", 10],
    "new": [">"],
    "itself": ["#"],
    "field": ["f"],
    "script": SCRIPTS,
}
# None is a number that would make a command wait, or reply without end.
WRONG = ["x", "-1", "nan", " 1", "1x", "(", "-9223372036854775809", "NX"]


def parse(tokens: list[str]) -> list[Words]:
    """Takes tokens up to a closing bracket: alternatives, each a list of words and of (bracket, alternatives)."""
    alternatives: list[Words] = [[]]
    while tokens and (token := tokens.pop(0)) not in ("]", ")", ">"):
        if token == "|":
            alternatives.append([])
        else:
            alternatives[-1].append((token, parse(tokens)) if token in ("[", "(", "<", "#<") else token)
    return alternatives


def patterns(text: str) -> list[Words]:
    """Those between semicolons."""
    return [parse(re.findall(r"#<|[][()<>|]|(?:->|[^][()<>|\s])+", pattern))[0] for pattern in text.split(";")]


class Dice:
    """Makes the commands of one family."""

    def __init__(self, family: str, seed: str) -> None:
        self.random, self.family = random.Random(seed), family
        self.patterns, self.on_keys = patterns(PATTERNS[family]), patterns(ON_KEYS)
        self.own = next(word for word in re.findall(r"\w+", PATTERNS[family]) if word in KEYS)
        # The time of the latest stream entry.
        self.clock = 0
        # Entries that are pending in a group.
        self.delivered: list[str] = []

    def fill(self, word: str, is_many: bool) -> Any:
        """What a word stands for."""
        chance = self.random
        word = self.own if word == "own" else word
        if word in KEYS:
            return chance.choices([*KEYS[word], STRING], [20, 10, 3, 1])[0]
        if word == "unique" or (is_many and word in ("name", "value")):
            return f"m{chance.randrange(10**9 if word == 'unique' else 900)}"
        if word == "next":
            self.clock += chance.randrange(2)
            return f"{self.clock}-*"
        if word == "id" and self.delivered and chance.random() < 0.6:
            return chance.choice(self.delivered)
        if word in ("id", "edge"):
            time = max(0, self.clock + 1 - int(chance.expovariate(0.1)))
            ids = [time, f"{time}-0", f"{time}-1"]
            return chance.choice(ids if word == "id" else [*ids, f"({time}-0", "-", "-", "+", "+"])
        if word in ("longitude", "latitude"):
            most = chance.choice([2, 2, 180 if word == "longitude" else 85])
            return f"{chance.uniform(-most, most):.6f}"
        return chance.choice(CHOICES.get(word, [word]))

    def expand(self, pattern: Words, is_many: bool = False) -> Words:
        """The arguments of a pattern."""
        words, chance = [], self.random
        for item in pattern:
            if isinstance(item, str):
                words.append(self.fill(item, is_many))
                continue
            bracket, alternatives = item
            times = {"(": 1, "[": chance.randrange(2)}.get(bracket, chance.randint(1, 3))
            if "<" in bracket and alternatives[0][-1] in ("name", "value", "unique") and chance.random() < 0.1:
                times = chance.choice([60, 140, 700])
            words += [times] if bracket == "#<" else []
            for _ in range(times):
                words += self.expand(chance.choice(alternatives), is_many or times > 3)
        return words

    def making(self) -> Words:
        """A command that makes or grows a key."""
        return self.expand(self.patterns[0])

    def command(self) -> Words:
        """Any command; one in ten has an argument too few, too many or wrong."""
        chance = self.random
        words = self.expand(chance.choice(chance.choices([self.patterns, self.patterns[:1], self.on_keys], [25, 5, 1])[0]))
        # Ranges by name are defined only among equal scores.
        if chance.random() < 0.9 or (self.family == "lex" and words[0] == "ZADD"):
            return words
        at = chance.randrange(1, len(words))
        if not str(words[at]).startswith("{t}") and words[at - 1] not in ("BY", "GET", "~") and chance.random() < 0.6:
            return [*words[:at], chance.choice(WRONG), *words[at + 1 :]]
        return chance.choice([words[:-1], [*words, STRING]]) if words[-1] not in ("ASC", "DESC") else words
