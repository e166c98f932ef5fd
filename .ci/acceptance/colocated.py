"""A colocated tenant has all its keys in one partition, and is limited only by its node. Each case starts its own nodes.

usage: colocated.py PREDIS [CASE ...] [--base-port 14501]

The cases cover the memory budget, backups, snapshots and full syncs under heavy writes, the replication backlog, and the
speed of expiry. `--help` lists them; without a name, all of them run.

Use a release build. Needs only the standard library, and about 2 GB of memory and of disk.
"""

import contextlib
import dataclasses
import json
import subprocess
import threading
import time
from collections.abc import Callable, Iterator

import lab
from loss_lab import TIMEOUT_S, Case, Client, Cluster, await_ready, holds_for, name_of, paused, run_cases

MIB = 1 << 20
TENANT = "jobs"

# A reader buffers at most 128 MiB of changes. The rest is for connections, file buffers and the allocator.
MAX_GROWTH_BYTES = 300 * MIB

# Redis removes about this many expired keys a second with its default settings.
REDIS_EXPIRY_RATE = 27_000


def create_tenant(cluster: Cluster, *flags: str) -> tuple[str, str]:
    """Creates a colocated tenant with one user, and returns the user's credentials once they are accepted."""
    cluster.ctl("tenants", "create", TENANT, "--placement", "colocated", *flags)
    token = cluster.folder / "worker.token"
    cluster.ctl("users", "create", "worker", "--tenant", TENANT, "--role", "read_write", "--token-out", str(token))
    credentials = ("worker", token.read_text(encoding="ascii").strip())
    lab.until("the user can log in", TIMEOUT_S, lambda: cluster.client(credentials).call("PING"), 0.1)
    return credentials


def primary_of(cluster: Cluster, credentials: tuple[str, str]) -> lab.Server:
    """The node that serves the tenant's partition."""
    port = Client(cluster.first_running().resp, credentials).retry("CLUSTER", "SLOTS")[0][2][1]
    return next(node for node in cluster.nodes if node.resp == port)


def info(client: Client, field: str) -> int:
    """A numeric field of INFO."""
    lines = client.retry("INFO", "all").decode().splitlines()
    return int(next(line for line in lines if line.startswith(f"{field}:")).partition(":")[2])


def metric(node: lab.Server, name: str) -> float:
    """The sum of a metric's samples."""
    samples = [line.rsplit(maxsplit=1) for line in lab.http(node.metrics, "/metrics")[1].splitlines() if line.startswith(name)]
    return sum(float(value) for sample, value in samples if sample.partition("{")[0] == name)


def add_node(cluster: Cluster, stack: contextlib.ExitStack) -> lab.Server:
    """Starts another node, which joins the cluster and is killed when `stack` ends."""
    join = ["--join", f"127.0.0.1:{cluster.nodes[0].grpc}"]
    node = lab.Server(cluster.predis, len(cluster.nodes) + 1, cluster.base_port, cluster.folder, join, cluster.flags, proxy=True)
    stack.enter_context(lab.running([node]))
    node.start()
    cluster.nodes.append(node)
    return node


def fill_until_full(client: Client, total_bytes: int) -> int:
    """Writes values of 1000 bytes until one is rejected or `total_bytes` are written. Returns the number accepted."""
    accepted = 0
    with client.connect() as connection:
        while accepted * 1000 < total_bytes:
            replies = connection.pipeline([("SET", f"fill:{accepted + offset}", b"." * 1000) for offset in range(200)])
            accepted += replies.count("OK")
            if errors := [reply for reply in replies if reply != "OK"]:
                if not errors[0].startswith("OOM"):
                    raise lab.Failed(f"SET: {errors[0]}")
                break
    return accepted


def check_whole_budget(case: Case, node_count: int, policy: str) -> None:
    """The tenant fills the budget of a node, and keeps its keys when a node joins and when its primary dies."""
    budget = 64 * MIB
    with case.cluster(node_count, "--memory", "64mb") as cluster, contextlib.ExitStack() as stack:
        credentials = create_tenant(cluster, "--memory", "64mb", "--policy", policy)
        client = Client(primary_of(cluster, credentials).resp, credentials)
        accepted = fill_until_full(client, 2 * budget)
        case.expect("whether writes were rejected", accepted * 1000 < 2 * budget, policy == "noeviction")
        case.expect("INFO maxmemory", info(client, "maxmemory"), budget)
        is_full = holds_for(3, lambda: 0.99 * budget <= info(client, "used_memory") <= 1.01 * budget)
        case.checks.that(is_full, f"used_memory is {info(client, 'used_memory')} of {budget}")
        keys = client.retry("DBSIZE")
        case.checks.that(keys * 1000 >= 0.85 * budget, f"only {keys} values of 1000 bytes are stored")

        add_node(cluster, stack)
        cluster.await_replication()
        if node_count > 1:
            # Of only two nodes, neither could take over without the other.
            primary_of(cluster, credentials).kill()
        survivor = cluster.client(credentials)
        # A full cache may evict the key by which its last write exceeded the budget.
        is_kept = holds_for(3, lambda: keys - survivor.retry("DBSIZE") <= (0 if policy == "noeviction" else 1))
        case.checks.that(is_kept, f"{survivor.retry('DBSIZE')} of {keys} keys are left")


def noeviction_fills_one_node(case: Case) -> None:
    """One node, whose writes are rejected when it is full."""
    check_whole_budget(case, 1, "noeviction")


def noeviction_fills_three_nodes(case: Case) -> None:
    """Three nodes, whose writes are rejected when they are full."""
    check_whole_budget(case, 3, "noeviction")


def cache_fills_one_node(case: Case) -> None:
    """One node that evicts."""
    check_whole_budget(case, 1, "lru")


def cache_fills_three_nodes(case: Case) -> None:
    """Three nodes that evict."""
    check_whole_budget(case, 3, "lru")


@dataclasses.dataclass(frozen=True)
class Workload:
    """Writers that overwrite their own keys in rounds, so that any point in time can be recognized.

    In round R, a writer sets all keys of its block R % blocks, and its key `round`, to R with a single MSET.
    """

    writers: int = 16
    blocks: int = 250
    keys_per_block: int = 64
    value_bytes: int = 1000

    def size_bytes(self) -> int:
        """The size of all values."""
        return self.writers * self.blocks * self.keys_per_block * self.value_bytes

    def keys(self, writer: int, block: int) -> list[bytes]:
        """The keys of one block."""
        return [b"%d:%d:%d" % (writer, block, index) for index in range(self.keys_per_block)]

    def value(self, round_number: int) -> bytes:
        """The value that a round writes."""
        return (b"%d" % round_number).ljust(self.value_bytes)

    def check(self, case: Case, client: Client, what: str) -> list[int]:
        """Checks that the keys show one point in time. Returns each writer's round at that time."""
        rounds = [int(client.retry("GET", f"{writer}:round") or -1) for writer in range(self.writers)]
        wrong = 0
        with client.connect() as connection:
            for writer, last in enumerate(rounds):
                for block in range(self.blocks):
                    expected = [self.value(last - (last - block) % self.blocks)] * self.keys_per_block
                    wrong += connection.call("MGET", *self.keys(writer, block)) != expected
        case.checks.that(wrong == 0, f"{what}: {wrong} blocks of keys do not match the rounds {rounds}")
        return rounds


class Writers:
    """Runs a workload as fast as the node accepts it."""

    PIPELINE_DEPTH = 4

    def __init__(self, workload: Workload, client: Client) -> None:
        self.workload = workload
        self.client = client
        # The number of acknowledged rounds of each writer.
        self.rounds = [0] * workload.writers
        self.longest_wait_s = 0.0
        self.errors: list[str] = []
        self.stop = threading.Event()

    def written_bytes(self) -> int:
        """The size of all values that were acknowledged."""
        return sum(self.rounds) * self.workload.keys_per_block * self.workload.value_bytes

    def write(self, writer: int) -> None:
        """One writer's loop."""
        workload = self.workload
        # Joining these with a value gives a whole MSET, which is fast enough to saturate a node.
        templates = []
        for block in range(workload.blocks):
            keys = [*workload.keys(writer, block), b"%d:round" % writer]
            parts = [b"\r\n$%d\r\n%b\r\n$%d\r\n" % (len(key), key, workload.value_bytes) for key in keys]
            templates.append([b"*%d\r\n$4\r\nMSET%b" % (1 + 2 * len(keys), parts[0]), *parts[1:], b"\r\n"])
        try:
            with self.client.connect() as connection:
                while not self.stop.is_set():
                    rounds = range(self.rounds[writer], self.rounds[writer] + self.PIPELINE_DEPTH)
                    began = time.monotonic()
                    connection.send(b"".join(workload.value(r).join(templates[r % workload.blocks]) for r in rounds))
                    if errors := [reply for reply in (connection.reply() for _ in rounds) if reply != "OK"]:
                        raise lab.Failed(errors[0])
                    self.longest_wait_s = max(self.longest_wait_s, time.monotonic() - began)
                    self.rounds[writer] = rounds.stop
        except (lab.Failed, OSError) as error:
            self.errors.append(f"writer {writer}: {error}")


@contextlib.contextmanager
def heavy_writes(case: Case, workload: Workload, client: Client, what: str) -> Iterator[Writers]:
    """Writes every key once, and then keeps writing for the duration of the block."""
    writers = Writers(workload, client)
    threads = [threading.Thread(target=writers.write, args=(writer,)) for writer in range(workload.writers)]
    for thread in threads:
        thread.start()
    try:
        lab.until("every key is written", TIMEOUT_S, lambda: writers.errors or min(writers.rounds) >= workload.blocks)
        began, bytes_before, writers.longest_wait_s = time.monotonic(), writers.written_bytes(), 0.0
        yield writers
        elapsed_s, written_mib = time.monotonic() - began, (writers.written_bytes() - bytes_before) / MIB
        print(f"    {what}: {elapsed_s:.1f} s, {written_mib:.0f} MiB written, longest wait {writers.longest_wait_s:.2f} s")
    finally:
        writers.stop.set()
        for thread in threads:
            thread.join()
    case.expect("errors of the writers", writers.errors, [])


@contextlib.contextmanager
def bounded_memory(case: Case, node: lab.Server) -> Iterator[None]:
    """Checks that the node's resident memory grows by at most MAX_GROWTH_BYTES during the block."""
    samples = [node.rss_bytes()]
    done = threading.Event()

    def sample() -> None:
        while not done.wait(0.02):
            samples.append(node.rss_bytes())

    thread = threading.Thread(target=sample)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
    growth = max(samples) - samples[0]
    print(f"    resident memory grew by {growth / MIB:.0f} MiB")
    case.checks.that(growth <= MAX_GROWTH_BYTES, f"the resident memory of {name_of(node)} grew by {growth / MIB:.0f} MiB")


def backup_under_writes(case: Case) -> None:
    """A backup of 256 MB succeeds, and restores one point in time."""
    workload, directory = Workload(), case.folder / "backup"
    with case.cluster(1) as cluster:
        client = Client(cluster.nodes[0].resp, create_tenant(cluster))
        with heavy_writes(case, workload, client, "backup") as writers, bounded_memory(case, cluster.nodes[0]):
            rounds_before = list(writers.rounds)
            summary = json.loads(cluster.ctl("--json", "backup", "create", "--to", str(directory)))
        case.checks.that(summary["changes"] > 0, "the backup met no concurrent change")
        limit = 3.2 * workload.size_bytes() + 128 * MIB
        case.checks.that(summary["size_bytes"] <= limit, f"the backup takes {summary['size_bytes']} bytes")

        case.expect("FLUSHALL", client.call("FLUSHALL"), "OK")
        cluster.ctl("backup", "restore", "--from", str(directory))
        rounds = workload.check(case, client, "the restored backup")
        is_recent = all(last + 1 >= before for last, before in zip(rounds, rounds_before, strict=True))
        case.checks.that(is_recent, f"the backup has the rounds {rounds}, but began after {rounds_before}")


def snapshot_under_writes(case: Case) -> None:
    """SAVE succeeds, BGSAVE does so during a backup, and the node restarts from one point in time after a crash."""
    workload = Workload()
    with case.cluster(1) as cluster:
        node = cluster.nodes[0]
        admin = Client(node.resp)
        client = Client(node.resp, create_tenant(cluster))
        with heavy_writes(case, workload, client, "SAVE, and BGSAVE with a backup") as writers:
            with bounded_memory(case, node):
                case.expect("SAVE", admin.call("SAVE"), "OK")
            rounds_before = list(writers.rounds)
            ctl = [case.predis, "ctl", "--addr", f"127.0.0.1:{node.grpc}"]
            command = [*ctl, "backup", "create", "--to", str(case.folder / "backup")]
            with subprocess.Popen(command, stdout=subprocess.DEVNULL) as backup:
                time.sleep(0.5)
                case.expect("BGSAVE", admin.call("BGSAVE"), "Background saving started")
                lab.until("BGSAVE ends", TIMEOUT_S, lambda: info(admin, "rdb_bgsave_in_progress") == 0, 0.1)
            case.expect("exit status of the backup", backup.returncode, 0)
            case.checks.that(b"rdb_last_bgsave_status:ok" in admin.call("INFO", "persistence"), "BGSAVE failed")
        node.kill()
        node.start()
        await_ready(node)
        rounds = workload.check(case, client, "the loaded snapshot")
        is_recent = all(last + 1 >= before for last, before in zip(rounds, rounds_before, strict=True))
        case.checks.that(is_recent, f"the snapshot has the rounds {rounds}, but began after {rounds_before}")


def full_sync_under_writes(case: Case) -> None:
    """Two new replicas get in sync and stay there while the writes continue, and one of them takes over with every write."""
    workload = Workload()
    with case.cluster(1, "--partitions", "1", "--copies", "3") as cluster, contextlib.ExitStack() as stack:
        primary = cluster.nodes[0]
        credentials = create_tenant(cluster)

        def is_in_sync() -> bool:
            return len(cluster.status()["partitions"][0]["in_sync"]) == 3

        with heavy_writes(case, workload, Client(primary.resp, credentials), "two full syncs") as writers:
            with bounded_memory(case, primary):
                add_node(cluster, stack)
                add_node(cluster, stack)
                lab.until("the new replicas are in sync", TIMEOUT_S, is_in_sync, 0.2)
            pages = metric(primary, "predis_replication_pages_total")
            time.sleep(5)
            case.expect("pages sent after the full syncs", metric(primary, "predis_replication_pages_total") - pages, 0)
        cluster.await_replication()
        primary.kill()
        rounds = workload.check(case, cluster.client(credentials), "the promoted replica")
        case.expect("rounds on the promoted replica", [last + 1 for last in rounds], writers.rounds)


def replica_catches_up(case: Case) -> None:
    """A replica that is paused while 150 MB are written needs no full sync, and has every key afterwards."""
    with case.cluster(3, "--partitions", "1", "--copies", "3", "--memory", "4gb") as cluster:
        credentials = create_tenant(cluster)
        primary = primary_of(cluster, credentials)
        replica = next(node for node in reversed(cluster.nodes) if node is not primary)
        client = Client(primary.resp, credentials)
        client.retry("SET", "first", "1")
        cluster.await_replication()
        pages = metric(primary, "predis_replication_pages_total")
        for pause_s in (0.5, 6):
            with paused(replica):
                began = time.monotonic()
                for number in range(150):
                    client.retry("SET", f"{pause_s}:{number}", b"." * 1_000_000)
                time.sleep(max(0, began + pause_s - time.monotonic()))
            cluster.await_replication()
            sent = metric(primary, "predis_replication_pages_total") - pages
            case.expect(f"pages of a full sync after a pause of {pause_s} s", sent, 0)
            copied, stored = info(Client(replica.resp, credentials), "used_memory_copies"), info(client, "used_memory")
            case.checks.that(abs(copied - stored) < 500_000, f"the replica stores {copied} of {stored} bytes")


def check_expiry_rate(case: Case, what: str, script: str, remaining: Callable[[Client], int]) -> None:
    """Runs `script` to create 600,000 items that expire together, and measures how fast they go while GETs are served."""
    count, per_call = 600_000, 10_000
    with case.cluster(1) as cluster:
        client = Client(cluster.nodes[0].resp, create_tenant(cluster))
        due_s = time.time() + 20
        for call in range(count // per_call):
            client.retry("EVAL", script, 0, call, per_call, int(due_s * 1000))
        case.checks.that(time.time() < due_s and remaining(client) > 0, "the items expired before all were written")
        time.sleep(max(0, due_s - time.time()))
        waits_s = []
        with client.connect() as connection:
            while remaining(client) > 0 and time.time() < due_s + 2 * count / REDIS_EXPIRY_RATE:
                for _ in range(20):
                    began = time.monotonic()
                    connection.call("GET", "absent")
                    waits_s.append(time.monotonic() - began)
                    time.sleep(0.001)
        rate = count / (time.time() - due_s)
        p99_ms = sorted(waits_s or [0])[len(waits_s) * 99 // 100] * 1000
        print(f"    {what}: {rate:.0f} a second, GET p99 {p99_ms:.1f} ms")
        case.expect("keys left", remaining(client), 0)
        case.checks.that(rate >= REDIS_EXPIRY_RATE, f"{what} expire at {rate:.0f} a second")
        case.checks.that(p99_ms < 50, f"GET takes {p99_ms:.1f} ms at the 99th percentile while {what} expire")


def keys_expire_quickly(case: Case) -> None:
    """Keys that expire together are removed faster than Redis removes them."""
    script = "for i = 1, ARGV[2] do redis.call('set', ARGV[1] .. ':' .. i, 1, 'pxat', ARGV[3]) end"
    check_expiry_rate(case, "keys", script, lambda client: int(client.retry("DBSIZE")))


def hash_fields_expire_quickly(case: Case) -> None:
    """So are the fields of hashes. DBSIZE does not touch the hashes, and each is deleted with its last field."""
    script = """for i = 1, ARGV[2] do
        local key = ARGV[1] .. ':' .. i % 100
        redis.call('hset', key, i, 1)
        redis.call('hpexpireat', key, ARGV[3], 'fields', 1, i)
    end"""
    check_expiry_rate(case, "hash fields", script, lambda client: int(client.retry("DBSIZE")))


CASES = [
    noeviction_fills_one_node,
    noeviction_fills_three_nodes,
    cache_fills_one_node,
    cache_fills_three_nodes,
    backup_under_writes,
    snapshot_under_writes,
    full_sync_under_writes,
    replica_catches_up,
    keys_expire_quickly,
    hash_fields_expire_quickly,
]


if __name__ == "__main__":
    run_cases("colocated", CASES, 14501)
