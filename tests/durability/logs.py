"""Controls the append-only log of a cluster, and finds its files."""

from harness import Cluster, wait_until

from .datasets import retry

PARTITIONS = 16
MIB = 1 << 20


def unstarted_cluster(lab, *flags, size=3):
    first = lab.node("server", "--partitions", PARTITIONS, *flags)
    return Cluster([first, *(lab.node("server", *flags, join=first) for _ in range(size - 1))])


def logging_cluster(lab, appendfsync, *flags, size=3):
    return enable_log(lab.cluster("--partitions", PARTITIONS, *flags, size=size), appendfsync)


def logging_standalone(lab, *flags):
    node = lab.standalone("--appendonly", "yes", "--save", "", *flags)
    wait_for_log([node])
    return node


def enable_log(cluster, appendfsync):
    cluster[0].ctl("config", "set", "appendfsync", appendfsync)
    cluster[0].ctl("config", "set", "appendonly", "yes")
    wait_for_log(cluster)
    return cluster


def wait_for_log(nodes):
    def is_complete(node):
        info = node.client.info("persistence")
        return info["aof_enabled"] and not info["aof_rewrite_in_progress"] and not info["aof_rewrite_scheduled"]

    wait_until(lambda: all(map(is_complete, nodes)), "the log is on and not being compacted")


def sync_log(standalone):
    """A standalone server has one partition, so the sync of its last write covers all earlier ones."""
    pipeline = standalone.client.pipeline(transaction=False)
    assert pipeline.set("sync", 1).delete("sync").waitaof(1, 0, 0).execute()[-1] == [1, 0]


def segments(directory):
    """Returns the segments anywhere below a directory, the oldest first."""
    return sorted(directory.rglob("[0-9]" * 8 + ".log"))


def compact(cluster):
    wait_for_log(cluster)
    earlier = [segment for node in cluster for segment in segments(node.data_dir)]
    retry(cluster[0].client.bgrewriteaof)
    wait_until(lambda: not any(segment.exists() for segment in earlier), "the earlier segments are deleted")
    wait_for_log(cluster)


def recover(cluster):
    """Starts the nodes that are down, and waits until each has its share of the partitions."""
    Cluster(node for node in cluster if not node.is_running()).start()
    cluster.activate().settle()
    retry(cluster[0].client.dbsize)
    return cluster


def crash_and_recover(cluster):
    assert all(node.is_running() for node in cluster)
    cluster.crash()
    recover(cluster)
