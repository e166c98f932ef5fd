"""Cases of loss.py at a limit: a memory budget, or the number of elements in a collection."""

import lab
from loss_lab import Case, Client, check_list, holds_for, name_of

# The limit on a collection while the cluster has a member below metadata version 7.
MAX_ELEMENTS = 1 << 21


def jobs(count: int) -> list[bytes]:
    """Distinct list elements of 1000 bytes each."""
    return [(b"job-%d" % number).ljust(1000, b".") for number in range(count)]


def is_out_of_memory(reply: object) -> bool:
    """Whether a reply rejects a command for lack of memory."""
    return isinstance(reply, lab.RespError) and reply.startswith("OOM")


def drain_keeps_large_list(case: Case) -> None:
    """A list of 20 MB survives the drain of its primary, in three nodes of 64 MB."""
    with case.cluster(3, "--memory", "64mb") as cluster:
        client, drained = cluster.client(), cluster.nodes[2]
        # The last partition moves last, when the node holds little else.
        key = cluster.keys_on(drained)[-1]
        elements = jobs(20_000)
        client.push_all(key, elements, batch=100)
        is_kept = holds_for(3, lambda: client.retry("LLEN", key) == len(elements))
        case.checks.that(is_kept, "the list was evicted before the drain")

        cluster.ctl("cluster", "drain", name_of(drained), "--timeout", "50s")
        case.expect("replicas left on the drained node", cluster.member(drained)["seats"], 0)
        is_kept = holds_for(2, lambda: client.retry("LLEN", key) == len(elements))
        case.checks.that(is_kept, "the drain evicted the list")
        check_list(case.checks, client, key, elements)


def skewed_replicas_are_not_evicted(case: Case) -> None:
    """Two lists of 17 MB have different primaries, and their replicas on the same node of 64 MB."""
    with case.cluster(3, "--memory", "64mb") as cluster:
        client = cluster.client()
        keys = [cluster.keys_on(primary, replica=cluster.nodes[2])[0] for primary in cluster.nodes[:2]]
        elements = jobs(17_000)
        for key in keys:
            client.push_all(key, elements, batch=100)

        are_kept = holds_for(6, lambda: all(client.retry("LLEN", key) == len(elements) for key in keys))
        case.checks.that(are_kept, "a list was evicted although every node is within its budget")
        for key in keys:
            check_list(case.checks, client, key, elements)


def script_over_budget_is_atomic(case: Case) -> None:
    """Over budget, a script or transaction that moves a job runs completely or not at all, as in Redis."""
    waiting, active = "{queue}waiting", "{queue}active"
    with case.cluster(1, "--memory", "64mb", "--policy", "noeviction") as cluster:
        client = cluster.client()
        elements = jobs(10_000)
        client.push_all(waiting, elements, batch=100)
        case.expect("CONFIG SET", client.call("CONFIG", "SET", "maxmemory", "5mb"), "OK")
        lab.until("writes are rejected", 10, lambda: is_out_of_memory(client.call("SET", "{queue}probe", "x")))

        # The first write frees memory, so the script is admitted, and its second write must succeed too.
        move = "return redis.call('RPUSH', KEYS[2], redis.call('LPOP', KEYS[1]))"
        case.expect("a script that pops, then pushes", client.call("EVAL", move, 2, waiting, active), 1)

        push_first = "redis.call('RPUSH', KEYS[2], 'job') return redis.call('LPOP', KEYS[1])"
        reply = client.call("EVAL", push_first, 2, waiting, active)
        case.checks.that(is_out_of_memory(reply), f"a script that pushes first: {reply!r:.100}, expected OOM")

        with client.connect() as connection:
            replies = connection.pipeline([("MULTI",), ("LPOP", waiting), ("RPUSH", active, "job"), ("EXEC",)])
        case.checks.that(isinstance(replies[-1], lab.RespError), f"EXEC: {replies[-1]!r:.100}, expected an error")

        case.expect("RPOP, which frees memory", client.call("RPOP", waiting), elements[-1])
        check_list(case.checks, client, active, elements[:1])
        check_list(case.checks, client, waiting, elements[1:-1])


def full_stream_can_be_consumed(case: Case) -> None:
    """A stream beyond the old element limit can be read by its group, acknowledged and trimmed."""
    with case.cluster(1, "--policy", "noeviction") as cluster:
        client = cluster.client()
        case.expect("the last XADD", fill_stream(case, client, "queue"), 1)
        check_stream_can_be_consumed(case, client, "queue")


def fill_stream(case: Case, client: Client, key: str) -> object:
    """Creates a stream with a group, and adds more than MAX_ELEMENTS entries. Returns the first error, or 1."""
    fill = """
        for id = ARGV[1] + 1, ARGV[1] + 100000 do
            local reply = redis.pcall('XADD', KEYS[1], id .. '-0', 'field', id)
            if type(reply) == 'table' then return reply end
        end
        return 1
    """
    case.expect("XGROUP CREATE", client.call("XGROUP", "CREATE", key, "workers", 0, "MKSTREAM"), "OK")
    for added in range(0, MAX_ELEMENTS + 100_000, 100_000):
        if (reply := client.call("EVAL", fill, 1, key, added)) != 1:
            return reply
    return 1


def check_stream_can_be_consumed(case: Case, client: Client, key: str) -> None:
    """Reads, acknowledges and trims a stream that `fill_stream` has filled."""
    entries = [[b"%d-0" % number, [b"field", b"%d" % number]] for number in range(1, 11)]
    read = client.call("XREADGROUP", "GROUP", "workers", "first", "COUNT", 10, "STREAMS", key, ">")
    case.expect("XREADGROUP", read, [[key.encode(), entries]])
    case.expect("XACK", client.call("XACK", key, "workers", *(entry[0] for entry in entries)), 10)
    case.expect("XADD MAXLEN", client.call("XADD", key, "MAXLEN", 1_000_000, "9000000-0", "field", 1), b"9000000-0")
    case.expect("XLEN", client.call("XLEN", key), 1_000_000)
    case.expect("XTRIM", client.call("XTRIM", key, "MAXLEN", 900_000), 100_000)


def oversized_writes_evict_nothing(case: Case) -> None:
    """A COPY, script or transaction that can never fit is rejected, and one that rewrites a large key is not."""
    with case.cluster(1, "--memory", "32mb") as cluster:
        client, chunk = cluster.client(), b"x" * (8 << 20)
        case.expect("SETRANGE", client.call("SETRANGE", "large", 20 << 20, "x"), (20 << 20) + 1)
        case.checks.that(is_out_of_memory(client.call("COPY", "large", "{large}copy")), "a copy that cannot fit was made")
        grow = "#!lua\nreturn redis.call('SETRANGE', KEYS[1], 40 * 2 ^ 20, 'x')"
        case.checks.that(is_out_of_memory(client.call("EVAL", grow, 1, "large")), "a script that can never fit was admitted")
        with client.connect() as connection:
            appends = connection.pipeline([("MULTI",), ("APPEND", "large", chunk), ("APPEND", "large", chunk), ("EXEC",)])
            bits = connection.pipeline([("MULTI",), *(("SETBIT", "large", 2**27 + bit, 1) for bit in range(10)), ("EXEC",)])
        case.checks.that(isinstance(appends[-1], lab.RespError), f"EXEC of two APPENDs: {appends[-1]!r}, expected an error")
        case.expect("EXEC of ten SETBITs", bits[-1], [0] * 10)
        case.expect("STRLEN", client.call("STRLEN", "large"), (20 << 20) + 1)


CASES = [
    drain_keeps_large_list,
    skewed_replicas_are_not_evicted,
    script_over_budget_is_atomic,
    oversized_writes_evict_nothing,
    full_stream_can_be_consumed,
]
