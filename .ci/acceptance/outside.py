"""What ordinary clients, clocks and disks do to a node, and what it has to make of it.

usage: outside.py PREDIS [PART ...] [--base-port 25001]

Parts, all of them unless some are named:

  node       SCAN cursors, MULTI, CLIENT CACHING, TIME, `ctl` at the wrong port, a thousand connections at once
  files      configuration files as editors write them, `--bootstrap` on a directory in use, SIGHUP to `predis up`
  web        a web page that posts to the ports for Redis clients
  pipelines  clients that send all they have before they read
  clock      a wall clock that is an hour ahead for a moment (needs gcc and x86-64, else skipped)
  cluster    epochs, readiness, and a member that is up and may not serve
  memory     where eviction begins, against what CONFIG GET and INFO say
  tenants    what 200 tenants take of memory and, while nobody asks, of a processor
  joins      two nodes join a cluster of 16384 partitions and 20,000 keys
  disk       disks that fail, and that lose what was not synced (needs gcc, else skipped)

Run it with a Python that has redis-py, grpcio, grpcio-reflection and grpcio-health-checking.
"""

import contextlib
import subprocess

import lab
import outside_clock
import outside_cluster
import outside_disk
import outside_node
import outside_size


class Place:
    """Where one part works: its ports, its folder, and the nodes that it starts."""

    def __init__(self, predis, base, folder, checks):
        self.predis, self.base, self.folder, self.checks = predis, base, folder, checks

    def servers(self, name, count=1, more=(), founding=()):
        """The processes of a cluster, not started, in a folder of their own."""
        folder = self.folder / name
        folder.mkdir()
        return lab.servers(self.predis, self.base, folder, count, more, True, [str(word) for word in founding])

    @contextlib.contextmanager
    def node(self, name, more=(), founding=()):
        """A cluster of one node, that is ready."""
        (node,) = self.servers(name, 1, more, founding)
        with lab.running([node]):
            node.start()
            self.ready([node])
            yield node

    def ready(self, nodes, limit_s=30):
        """Waits until all of them say that they are."""
        for node in nodes:

            def look(node=node):
                if not node.alive():
                    raise lab.Ended(f"node {node.number} has ended: {node.tail(3)}")
                return node.ready()

            lab.until(f"node {node.number} is ready", limit_s, look)

    def attempt(self, check, *args):
        """One check: whatever goes wrong in it has failed, and the next one is tried."""
        try:
            check(self, *args)
        except (lab.Failed, lab.Ended, OSError, ValueError, KeyError, subprocess.TimeoutExpired) as error:
            self.checks.that(False, f"{check.__name__}: {error!r}"[:600])


PARTS = {
    "node": outside_node.node,
    "files": outside_node.files,
    "web": outside_node.web,
    "pipelines": outside_size.pipelines,
    "clock": outside_clock.clock,
    "cluster": outside_cluster.cluster,
    "memory": outside_size.memory,
    "tenants": outside_size.tenants,
    "joins": outside_cluster.joins,
    "disk": outside_disk.disk,
}


if __name__ == "__main__":
    lab.run_parts("outside", PARTS, 25001, lambda part, *where: Place(*where).attempt(part))
