"""Cases of append_log.py about operating the log: CONFIG SET, WAITAOF, its size, and upgrades."""

import time

import lab
from append_log_lab import MIB, PARTITIONS, Fsync, LogCase, LogCluster, Skipped, compactions, log_bytes, persistence, segments
from loss_lab import TIMEOUT_S, Client, Dataset, holds_for, paused, restart
from upgrade_keys import Tenants

# The first metadata version that allows `appendonly yes`.
LOG_VERSION = 7

# The log's size as a multiple of the data's. A compaction starts at two, and writes one more before it deletes anything.
MAX_IDLE_RATIO = 2.3
MAX_PEAK_RATIO = 3.8


def expect_setting(case: LogCase, cluster: LogCluster, name: str, value: str) -> None:
    """Checks CONFIG GET on every node."""
    for node in cluster.nodes:
        reply = Client(node.proxy).call("CONFIG", "GET", name)
        case.expect(f"CONFIG GET on node {node.number}", reply, [name.encode(), value.encode()])


def check_on_and_off(case: LogCase, cluster: LogCluster) -> None:
    """The log starts with the existing keys, is deleted when it is turned off, and brings nothing stale back later."""
    client = cluster.client()
    for name in ("appendonly", "appendfsync", "auto-aof-rewrite-percentage", "auto-aof-rewrite-min-size"):
        case.expect_text(f"the reply to a bad {name}", client.call("CONFIG", "SET", name, "maybe"), "ERR CONFIG SET failed")
    expect_setting(case, cluster, "appendonly", "no")
    expect_setting(case, cluster, "appendfsync", "everysec")
    client.retry("SET", "stale", "value")
    datasets = [cluster.fill(Dataset(count=5000, prefix="before"))]
    case.expect("segments by default", segments(case.folder), [])

    cluster.configure("appendonly", "yes")
    cluster.await_log()
    expect_setting(case, cluster, "appendonly", "yes")
    cluster.crash()
    datasets[0].check(case.checks, client, "after turning the log on")

    cluster.configure("appendonly", "no")
    lab.until("the log is deleted", TIMEOUT_S, lambda: not segments(case.folder))
    case.expect("aof_enabled", {persistence(node)["aof_enabled"] for node in cluster.nodes}, {"0"})
    case.expect("DEL", client.call("DEL", "stale"), 1)
    datasets.append(cluster.fill(Dataset(count=5000, prefix="off")))

    cluster.configure("appendfsync", "always")
    cluster.configure("appendonly", "yes")
    cluster.await_log()
    datasets.append(cluster.fill(Dataset(count=5000, prefix="on")))
    cluster.crash()
    for dataset in datasets:
        dataset.check(case.checks, client, "after turning the log on again")
    case.expect("a key that was deleted while the log was off", client.call("GET", "stale"), None)


def on_and_off_standalone(case: LogCase) -> None:
    """CONFIG SET controls the log of a standalone server. A start without `appendonly` still loads it."""
    with case.standalone() as cluster:
        check_on_and_off(case, cluster)


def on_and_off_cluster(case: LogCase) -> None:
    """CONFIG SET on one node controls the logs of all."""
    with case.cluster(3) as cluster:
        check_on_and_off(case, cluster)


def waitaof(case: LogCase) -> None:
    """WAITAOF counts the primary and the replicas that have synced, on the cluster port and at the proxy."""
    with case.cluster(3, "--replication-factor", "3") as cluster:
        primary, other, replica = cluster.nodes
        case.expect_text("WAITAOF without a log", cluster.client().call("WAITAOF", 1, 0, 100), "appendonly is disabled")
        cluster.enable_log(Fsync.EVERYSEC)
        key = cluster.keys_on(primary)[0]

        def write_and_wait(port: int, replicas: int, timeout_ms: int) -> object:
            with Client(port).connect() as connection:
                return connection.pipeline([("INCR", key), ("WAITAOF", 1, replicas, timeout_ms)])[1]

        for route, port in (("cluster port", primary.resp), ("proxy", other.proxy)):
            case.expect(f"{route}: WAITAOF for all replicas", write_and_wait(port, 2, 0), [1, 2])
            case.expect(f"{route}: WAITAOF for too many", write_and_wait(port, 3, 2000), [1, 2])
        with paused(replica):
            case.expect("WAITAOF with a paused replica", write_and_wait(primary.resp, 2, 2000), [1, 1])


def waitaof_survives_power_cut(case: LogCase) -> None:
    """What WAITAOF has confirmed is on disk, even under `appendfsync no`."""
    cluster = case.cluster(3)
    disks = case.faulty_disks(cluster)
    keys = lab.partition_keys(PARTITIONS)
    with cluster:
        cluster.enable_log(Fsync.NO)
        with cluster.connect() as client:
            client.all_of(["SET", key, "kept"] for key in keys)
            case.expect("WAITAOF", client.call("WAITAOF", 1, 1, 10_000), [1, 1])
        cluster.kill_all()
        for disk in disks:
            disk.lose()
        cluster.start_all()
        case.expect("the keys", cluster.client().retry("MGET", *keys), [b"kept"] * len(keys))


def size_is_bounded(case: LogCase) -> None:
    """Overwriting the same keys does not grow the log without limit, unless automatic compaction is off."""
    dataset = Dataset(count=10_000, value_bytes=1000)
    data_bytes = dataset.count * dataset.value_bytes
    keys = dataset.keys()
    with case.logging_cluster(1, Fsync.EVERYSEC) as cluster, cluster.connect() as client:
        (node,) = cluster.nodes
        cluster.configure("auto-aof-rewrite-min-size", "1mb")
        peak_bytes = 0
        for _ in range(8):
            for first in range(0, len(keys), 100):
                client.all_of(["SET", key, dataset.value(key)] for key in keys[first : first + 100])
                peak_bytes = max(peak_bytes, log_bytes(node))
                # At full speed, so small a dataset would be overwritten several times during one compaction.
                time.sleep(0.01)
        print(f"{compactions(node)} compactions, peak {peak_bytes / data_bytes:.2f} times the data", flush=True)
        case.checks.that(data_bytes <= peak_bytes <= MAX_PEAK_RATIO * data_bytes, f"the log's peak is {peak_bytes} bytes")
        lab.until("the log is about twice the data or less", 20, lambda: log_bytes(node) <= MAX_IDLE_RATIO * data_bytes)

        cluster.configure("auto-aof-rewrite-percentage", "0")
        cluster.compact()
        compactions_before = compactions(node)
        for _ in range(2):
            dataset.write(cluster.client())
        case.checks.that(holds_for(1.5, lambda: compactions(node) == compactions_before), "a percentage of 0 still compacts")
        fields = persistence(node)
        case.checks.that(abs(int(fields["aof_current_size"]) - log_bytes(node)) < MIB, f"aof_current_size is wrong: {fields}")
        case.expect("aof_last_bgrewrite_status", fields["aof_last_bgrewrite_status"], "ok")

        client.must("FLUSHALL")
        cluster.compact()
        case.checks.that(log_bytes(node) < MIB, f"the compacted log of no keys has {log_bytes(node)} bytes")


def old_saved_keys_enter_log(case: LogCase) -> None:
    """Keys that the old release has saved are loaded, and then survive a crash together with later writes."""
    with case.old_cluster(3) as cluster:
        tenants = Tenants(cluster)
        cluster.stop_all(case.checks)
        for node in cluster.nodes:
            node.predis = case.predis
        cluster.start_all()
        tenants.check(case, cluster, "from the saved keys")
        cluster.enable_log(Fsync.ALWAYS)
        tenants.write(cluster, "new", 2000)
        cluster.kill_all()
        # The saved keys stay on disk, so reading the keys back would not show that the log has them.
        for node in cluster.nodes:
            has_old_keys = any(b"default:old:" in segment.read_bytes() for segment in segments(node.data))
            case.checks.that(has_old_keys, f"the log of node {node.number} lacks the saved keys")
        cluster.start_all()
        tenants.check(case, cluster, "from the log")


def old_member_blocks_log(case: LogCase) -> None:
    """`appendonly yes` is rejected until the last member that could not keep a log is upgraded."""
    with case.old_cluster(3) as cluster:
        if (version := cluster.status()["metadata_version"]) >= LOG_VERSION:
            raise Skipped(f"the old release already has metadata version {version}")
        dataset = cluster.fill(Dataset(count=5000))
        for node in cluster.nodes:
            node.predis = case.predis
            restart(case.checks, node)
            cluster.settle()
            if node is cluster.nodes[-1]:
                break
            case.expect_text("CONFIG SET", cluster.client().call("CONFIG", "SET", "appendonly", "yes"), "ERR")
            command = ["ctl", "--addr", f"127.0.0.1:{node.grpc}", "config", "set", "appendonly", "yes"]
            exit_status, output = lab.refused(case.predis, *command)
            case.checks.that(exit_status != 0, f"ctl turned the log on beside an old member: {output}")
            case.expect("segments beside an old member", segments(case.folder), [])
        cluster.enable_log(Fsync.ALWAYS)
        cluster.crash()
        dataset.check(case.checks, cluster.client(), "after the upgrade and a crash")


CASES = [
    on_and_off_standalone,
    on_and_off_cluster,
    waitaof,
    waitaof_survives_power_cut,
    size_is_bounded,
    old_saved_keys_enter_log,
    old_member_blocks_log,
]
