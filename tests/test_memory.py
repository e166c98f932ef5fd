"""A node stays within its memory: close to its budget, and below the limit of its container."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness import Cluster, fill, missing_keys, wait_until
from harness.cgroups import MemoryGroup
from harness.nodes import address

pytestmark = pytest.mark.slow


def status_mib(node, field):
    lines = Path(f"/proc/{node.process.pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(field)) / 1024


def peak_mib(node):
    """Returns the most anonymous memory that the process has had, assuming that none of its executable was paged out."""
    return status_mib(node, "VmHWM") - status_mib(node, "RssFile")


def write(node, mib, seed=1):
    """Writes values of 1,000 bytes as fast as the cluster takes them, and reads as often."""
    target = [address(node.cluster_port), "--cluster"] if node.mode == "server" else [address(node.port)]
    keys = ["--keys", 5_000_000, "--distribution", "uniform", "--seed", seed, "--value-size", 1000]
    load = ["--requests", mib * 2000, "--ratio", "1:1", "--pipeline", 16, "--connections", 8]
    return node.run("bench", "--addr", *target, *keys, *load)


@contextmanager
def writing(node):
    """Writes through the node's plain endpoint, which keeps accepting commands while other nodes fail."""
    done = threading.Event()

    def run():
        seed = 1
        while not done.wait(0.05):
            seed += 1
            keys = ["--keys", 5_000_000, "--distribution", "uniform", "--seed", seed, "--value-size", 1000]
            node.run("bench", "--addr", address(node.port), *keys, "--seconds", 2, "--ratio", "1:1", "--pipeline", 16)

    with ThreadPoolExecutor() as pool:
        writer = pool.submit(run)
        try:
            yield
        finally:
            done.set()
            writer.result()


def metric(node, name):
    return sum(node.samples(name))


def compact(node):
    def persistence():
        return node.client.info("persistence")

    before = persistence()["aof_rewrites"]
    wait_until(lambda: persistence()["aof_rewrites"] > before or node.client.bgrewriteaof(), "a compaction starts")
    wait_until(lambda: persistence()["aof_rewrites"] > before, "the log is compacted")


@pytest.mark.parametrize("budget_mib", [16, 64, 256])
def test_a_replicated_node_stays_close_to_its_budget(lab, budget_mib):
    cluster = lab.cluster("--memory", f"{budget_mib}mb")
    write(cluster[0], 200 + 4 * budget_mib).check_returncode()
    assert all(metric(node, "predis_evicted_keys_total") for node in cluster)
    peak = max(map(peak_mib, cluster))
    print(f"budget {budget_mib} MiB: peak {peak:.0f} MiB")
    assert peak < 1.05 * budget_mib + 40


def test_a_full_cache_evicts_nothing_right_after_a_flush(lab):
    cluster = lab.cluster(bootstrap_flags=["--partitions", 16])
    node = cluster[0]
    # With a budget this small, each batch of writes makes the replicas report that they are too full.
    node.ctl("tenants", "update", "default", "--memory", "512kb")
    cluster.settle()
    for _ in range(100):
        fill(node.client, 4000, "flood", 200)
        node.client.flushall()
        fill(node.client, 200, "fresh", 200)
        assert not missing_keys(node.client, 200, "fresh", 200)


@pytest.mark.parametrize("source", ["log", "saved keys", "full sync"])
def test_loading_keys_takes_no_more_memory_than_writing_them(lab, source):
    count = 500_000
    flags = ["--maxmemory", "600mb", *(["--appendonly", "yes", "--save", ""] if source == "log" else [])]
    node = lab.standalone(*flags)
    fill(node.client, count, size=1000)
    written_mib = status_mib(node, "RssAnon")
    if source == "full sync":
        nodes = Cluster([node, lab.standalone(*flags, join=node)])
        wait_until(lambda: metric(nodes[1], "predis_replica_memory_used_bytes") > count * 1000, "the replica has the keys")
        nodes.settle()
    else:
        node.stop()
        nodes = [node.start()]
    assert missing_keys(node.client, count, size=1000) == 0
    peak = max(map(peak_mib, nodes))
    print(f"{source}: {written_mib:.0f} MiB before, peak {peak:.0f} MiB")
    assert peak < 1.05 * written_mib


@pytest.mark.root
@pytest.mark.parametrize("mode", ["server", "standalone"])
@pytest.mark.parametrize("limit_mib", [128, 256])
def test_nodes_without_a_budget_survive_in_a_small_container(lab, mode, limit_mib):
    groups = [MemoryGroup(lab.cleanup, limit_mib) for _ in range(3)]
    flags = ["--maxmemory-policy", "allkeys-lru", "--appendonly", "yes"] if mode == "standalone" else []
    cluster = Cluster()
    for group in groups:
        node = lab.node(mode, *flags, join=cluster[0] if cluster else None)
        node.launcher = group.launcher
        cluster.append(node.start())
    first, second, _ = cluster
    wait_until(lambda: first.ctl("cluster", "status").count(" voter ") >= 2, "three nodes vote")
    first.ctl("config", "set", "appendonly", "yes")
    cluster.settle()

    def check(step):
        assert [group.oom_kills() for group in groups] == [0, 0, 0], step
        print(step, [round(peak_mib(node)) for node in cluster if node.is_running()])

    def total(name):
        return sum(metric(node, name) for node in cluster if node.is_running())

    write(first, 2 * limit_mib).check_returncode()
    assert total("predis_evicted_keys_total") > 0
    check("filling")

    with writing(second):
        first.kill()
        # The survivors turn over more than their whole memory, so no backlog can spare the dead node a full sync.
        evicted = total("predis_evicted_keys_total")
        wait_until(lambda: total("predis_evicted_keys_total") > evicted + 1500 * limit_mib, "writes continue", 300)
        check("a failover")

        pages = total("predis_replication_pages_total")
        first.start()
        cluster.settle()
        assert total("predis_replication_pages_total") > pages
        check("a full sync")

        for node in cluster:
            compact(node)
            wait_until(node.client.save, "a snapshot is written")
        check("a compaction and a snapshot")

    cluster.settle()
    keys = total("predis_keys")
    cluster.crash()
    cluster.start().settle()
    assert total("predis_keys") > 0.8 * keys
    write(first, limit_mib).check_returncode()
    check("a restart")
    assert all(node.is_running() for node in cluster)
