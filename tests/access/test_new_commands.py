"""The commands and options that Redis 8 and Valkey 9 have added reply as they do there."""

import os
import random
import time

from harness import wait_until
from harness.peers import Peer

from .raw import Connection, Error, pairs
from .test_differential import documented_commands

SEEDS = int(os.environ.get("COMMAND_SEEDS", "40"))
DIGEST_OF_HELLO = "9555e8555c62dcfd"


def string_command(rng):
    def one(*choices):
        return rng.choice(choices)

    key = one("{t}a", "{t}a", "{t}b", "{t}list")
    value = one("hello", "5", "2.5", "-3", "9223372036854775807")
    condition = one(f"IFEQ {value}", f"IFNE {value}", f"IFDEQ {DIGEST_OF_HELLO}", f"IFDNE {DIGEST_OF_HELLO.upper()}")
    expiry = one("", "", "PERSIST", "EXAT 4000000000", "PXAT 4100000000000 ENX", "PXAT 1", "EX 0", "ENX")
    bounds = f"{one('', 'LBOUND -4', 'LBOUND 7')} {one('', 'UBOUND 6', 'UBOUND x')} {one('', 'SATURATE')}"
    sources = " ".join(rng.choices(["{t}a", "{t}b", "{t}c", "{t}none"], k=rng.randint(1, 3)))
    return one(
        f"SET {key} {value}",
        f"SET {key} {one('hello', '1')} {condition} {one('', 'GET', 'KEEPTTL', 'EXAT 4000000000')}",
        f"DELEX {key} {one('', condition, condition, 'IFDEQ abc', 'IF x', 'IFEQ')}",
        f"DIGEST {key}",
        f"INCREX {key} {one('', 'BYINT 3', 'BYINT -9', 'BYINT x')} {bounds} {expiry}",
        f"INCREX {{t}}float BYFLOAT {one('0.25', '-1.5', '4', 'inf')} {bounds} {expiry}",
        f"BITOP {one('DIFF', 'DIFF1', 'ANDOR', 'ONE', 'AND', 'XOR', 'NOT')} {{t}}c {sources}",
        f"ZADD {one('{t}y', '{t}z')} {rng.randint(-3, 3)} {one('m', 'n', 'o')}",
        f"{one('ZUNION', 'ZINTER')} 2 {{t}}y {{t}}z {one('', 'WEIGHTS 2 -3')} AGGREGATE COUNT WITHSCORES",
        "RPUSH {t}list x",
    )


def stream_command(rng, next_id):
    def one(*choices):
        return rng.choice(choices)

    group = one("g", "g", "h", "none")
    ids = [str(max(1, next_id - rng.randint(-1, 12))) for _ in range(rng.randint(1, 3))]
    counted = f"IDS {len(ids)} {' '.join(ids)}"
    references = one("", "KEEPREF", "DELREF", "ACKED", "ACKED")
    trim = one(f"MAXLEN {rng.randint(2, 9)}", f"MINID {ids[0]}")
    return one(
        *[f"XADD s {next_id} field value"] * 4,
        f"XADD s {references} {trim} {next_id} field value",
        *[f"XREADGROUP GROUP {group} {one('c', 'd')} COUNT {rng.randint(1, 4)} STREAMS s >"] * 3,
        f"XREADGROUP GROUP {group} {one('c', 'd')} CLAIM {one(0, 10**9)} {one('', 'NOACK')} STREAMS s >",
        f"XACK s {group} {ids[0]}",
        f"XDELEX s {references} {counted}",
        f"XACKDEL s {group} {references} {counted}",
        f"XNACK s {group} {one('SILENT', 'FAIL', 'FATAL')} {counted} {one('', '', 'RETRYCOUNT 4')}",
        f"XTRIM s {trim} {references}",
        f"XAUTOCLAIM s {group} c {10**9} 0 {one('', 'JUSTID')}",
    )


def without_times(command, reply):
    """Removes idle times, and the order of the entries that were delivered within one millisecond."""
    if " CLAIM " in command and isinstance(reply, list):
        return sorted((entry_id, fields, deliveries) for entry_id, fields, _, deliveries in reply[0][1])
    if command.endswith("- + 1000"):
        return [(entry_id, consumer, idle == -1, deliveries) for entry_id, consumer, idle, deliveries in reply]
    return reply


def assert_same(servers, commands, context):
    for command in commands:
        ours, theirs = (without_times(command, server(command)) for server in servers)
        assert ours == theirs, (context, command)


def test_random_commands_on_strings_and_sorted_sets(nodes, redis_8):
    state = [f"{query} {{t}}{name}" for query in ("GET", "PEXPIRETIME") for name in ("a", "b", "c", "float")]
    with Connection(nodes[1].port) as ours, Connection(redis_8.port) as theirs:
        for seed in range(SEEDS):
            rng = random.Random(seed)
            assert_same([ours, theirs], ["FLUSHALL"], seed)
            for _ in range(40):
                command = string_command(rng)
                assert_same([ours, theirs], [command, *state], (seed, command))


def test_random_commands_on_streams_also_reach_a_redis_replica(lab, standalone, redis_8):
    replica = Peer(lab, "--replicaof", "127.0.0.1", standalone.port, programs=("redis-server",))
    wait_until(lambda: replica.client.info()["master_link_status"] == "up", "the replica has synced")
    state = ["XRANGE s - +", "XPENDING s g", "XPENDING s g - + 1000", "XPENDING s h - + 1000"]
    with Connection(standalone.port) as ours, Connection(redis_8.port) as theirs, Connection(replica.port) as follower:
        for seed in range(SEEDS):
            rng = random.Random(seed)
            assert_same([ours, theirs], ["FLUSHALL", "XGROUP CREATE s g 0 MKSTREAM", "XGROUP CREATE s h 0"], seed)
            for step in range(1, 120):
                command = stream_command(rng, step // 3 + 1)
                assert_same([ours, theirs], [command, *state], (seed, command))
            # The replica shows the owner of released entries as a consumer, so the owners are not compared.
            wait_until(
                lambda: (
                    all(follower(query)[:3] == ours(query)[:3] for query in ("XPENDING s g", "XPENDING s h"))
                    and follower("XRANGE s - +") == ours("XRANGE s - +")
                ),
                f"the replica has the stream of seed {seed}",
                timeout=20,
            )


def test_delifeq(standalone):
    with Connection(standalone.port) as call:
        assert [call("SET lock mine"), call("DELIFEQ lock other"), call("DELIFEQ lock mine"), call("DELIFEQ lock mine")] == [
            "OK",
            0,
            1,
            0,
        ]
        call("RPUSH list a")
        assert call("DELIFEQ list a").startswith("WRONGTYPE")


def test_a_blocked_reader_claims_an_entry_when_it_has_become_idle_or_is_released(nodes):
    with Connection(nodes[0].port) as first, Connection(nodes[1].port) as second:
        first("XGROUP CREATE jobs g 0 MKSTREAM")
        first("XADD jobs 1 job a")
        started = time.monotonic()
        first("XREADGROUP GROUP g first STREAMS jobs >")
        [[_, [[entry_id, _, idle_ms, deliveries]]]] = second("XREADGROUP GROUP g second BLOCK 0 CLAIM 400 STREAMS jobs >")
        assert (entry_id, deliveries) == ("1-0", 1)
        assert idle_ms >= 400
        assert time.monotonic() - started >= 0.39

        first.send("XREADGROUP GROUP g first BLOCK 0 CLAIM 3600000 STREAMS jobs >")
        wait_until(lambda: nodes[0].client.info("clients")["blocked_clients"], "the reader blocks")
        assert second("XNACK jobs g FAIL IDS 1 1") == 1
        assert first.read()[0][1][0][0] == "1-0"


def test_a_released_entry_survives_a_restart(standalone):
    with Connection(standalone.port) as call:
        call("XGROUP CREATE jobs g 0 MKSTREAM")
        call("XADD jobs 1 job a")
        assert call("XNACK jobs g FAIL IDS 1 1 FORCE RETRYCOUNT 3") == 1
    standalone.stop()
    with Connection(standalone.start().port) as call:
        assert call("XPENDING jobs g - + 10") == [["1-0", "", -1, 3]]
        assert call("XINFO CONSUMERS jobs g") == []
        assert pairs(pairs(call("XINFO STREAM jobs FULL"))["groups"][0])["nacked-count"] == 1


def test_keyspace_events(standalone, redis_8):
    commands = [
        "INCREX n",
        "INCREX n BYFLOAT 1 EX 100",
        "INCREX n PERSIST",
        "INCREX n UBOUND 1",
        "DELEX n IFNE x",
        "XADD s 1 a b",
    ]
    commands += [
        "XADD s 2 a b",
        "XGROUP CREATE s g 0",
        "XNACK s g FAIL IDS 2 1 2 FORCE",
        "XDELEX s IDS 1 1",
        "XDELEX s DELREF IDS 1 1",
    ]
    commands += ["XACKDEL s g IDS 1 2", "SET end 1"]

    def events(port):
        with Connection(port) as call, Connection(port) as subscriber:
            call("CONFIG SET notify-keyspace-events EA")
            subscriber("PSUBSCRIBE *")
            assert not any(isinstance(call(command), Error) for command in commands)
            return list(iter(lambda: subscriber.read()[2:], ["__keyevent@0__:set", "end"]))

    assert events(standalone.port) == events(redis_8.port)


def tokens(arguments):
    """Returns the tokens among the arguments of COMMAND DOCS."""
    nested = [tokens(argument.get("arguments", [])) | {argument.get("token")} for argument in map(pairs, arguments)]
    return set().union(*nested) - {None}


def test_command_docs_has_the_options_of_redis(standalone, redis_8):
    with Connection(standalone.port) as ours, Connection(redis_8.port) as theirs:
        own, expected = documented_commands(ours), documented_commands(theirs)
    differences = {
        name: tokens(own[name].get("arguments", [])) ^ tokens(expected[name].get("arguments", []))
        for name in own.keys() & expected
    }
    assert {name: different for name, different in differences.items() if different} == {"xadd": {"IDMP", "IDMPAUTO"}}
