"""The deployments that the applications use. All offer the same methods, so that each event is written once."""

import shutil

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from harness import Cluster, wait_until
from harness.keys import partition_of
from harness.nodes import Process, address
from harness.tools import require_program

from .workloads import QUEUE_KEY

MASTER_NAME = "mymaster"


class Predis:
    """`nodes` lists the nodes that belong to the deployment. An event removes those that are gone for good."""

    def __init__(self, lab, event, launcher):
        self.nodes = Cluster()
        for _ in range(event.size):
            node = lab.node(self.mode, *self.flags(event), join=self.nodes[0] if self.nodes else None)
            node.launcher = launcher
            self.nodes.append(node.start())
        self.nodes.wait_for_voters().settle()

    def flags(self, event):
        return ["--advertise", "localhost"] if event.uses_names else []

    def processes(self, nodes):
        return list(nodes)

    def primary(self):
        return self.nodes.primary_of(QUEUE_KEY)

    def leader(self):
        return next(node for node in self.nodes if self.nodes.member(node)["role"] == "leader")

    def voters(self):
        return [node for node in self.nodes if self.nodes.member(node)["role"] in ("leader", "voter")]

    def client(self):
        return self.nodes[0].client

    def epochs(self):
        """Returns a value that changes whenever a primary does."""
        return [partition["epoch"] for partition in self.nodes.status()["partitions"]]

    def keys_only_on(self, nodes, keys):
        """Returns the keys that have no replica on any other node."""
        ids = {self.nodes.member(node)["id"] for node in nodes}
        partitions = self.nodes.status()["partitions"]
        return {key for key in keys if ids.issuperset(partitions[partition_of(key, len(partitions))]["replicas"])}

    def wait_replicated(self):
        self.nodes.wait_replicated()

    def restart(self, node):
        node.stop()
        node.start()
        self.nodes.settle()

    def replace_disk(self, node):
        """Leaves a stopped node with nothing but the addresses of its peers."""
        shutil.rmtree(node.directory)
        node.flags = [flag for flag in node.flags if flag != "--bootstrap"] + self.peer_flags(node)


class Standalone(Predis):
    """Standalone mode with replicas. Clients find the primary as docs/guides/sentinel.md describes, just as on Valkey."""

    mode = "standalone"

    def sentinel_ports(self, nodes):
        return [node.port for node in nodes]

    def peer_flags(self, node):
        return ["--join", *(address(peer.port) for peer in self.nodes if peer is not node)]

    def benchmark_flags(self):
        return ["-p", self.primary().port, "-r", 16384]


class Proxy(Predis):
    """A sharded cluster. Clients use the proxy endpoint of one node."""

    mode = "server"

    def flags(self, event):
        # As in the Helm chart, nodes that are scaled away wait until the others have their keys.
        return super().flags(event) + (["--drain-timeout", 60] if event.drains else [])

    def sentinel_ports(self, _nodes):
        return []

    def peer_flags(self, node):
        return ["--bootstrap-node", node.name, "--join", ",".join(address(peer.grpc_port) for peer in self.nodes)]

    def benchmark_flags(self):
        # The benchmark varies the hash tag, so it writes one key in each slot.
        return ["-p", self.nodes[0].cluster_port, "--cluster"]


class ValkeyProcess(Process):
    """A server or a Sentinel. Unlike a Peer, it has a configuration file, in which it keeps its role across restarts."""

    def __init__(self, lab, name, directives, launcher, flags=()):
        self.directory = lab.directory / name
        self.config = self.directory / "valkey.conf"
        super().__init__(lab, name, [self.config, *flags], require_program("valkey-server"))
        self.launcher = launcher
        self.port = lab.port()
        self.directives = ["bind 127.0.0.1", f"port {self.port}", f'dir "{self.directory}"', *directives]
        self.client = redis.Redis("127.0.0.1", self.port, decode_responses=True, retry=Retry(NoBackoff(), 0))
        self.install()

    def install(self):
        self.directory.mkdir()
        self.config.write_text("".join(f"{directive}\n" for directive in self.directives))

    def is_ready(self):
        return self.client.ping()


class Valkey:
    """A primary and its replicas. Each machine also runs a Sentinel, which an event hits together with the server."""

    def __init__(self, lab, event, launcher):
        host = "localhost" if event.uses_names else "127.0.0.1"
        self.nodes = []
        for number in range(1, event.size + 1):
            # By default, each full sync would add 5 s to the test.
            directives = ["repl-diskless-sync-delay 0", f"replica-announce-ip {host}"]
            if self.nodes:
                directives.append(f"replicaof {host} {self.nodes[0].port}")
            self.nodes.append(ValkeyProcess(lab, f"valkey{number}", directives, launcher).start())
        # A Sentinel looks for new replicas only every 10 s.
        wait_until(lambda: self.nodes[0].client.info()["connected_slaves"] == event.size - 1, "the replicas are connected")
        directives = [
            f"sentinel resolve-hostnames {'yes' if event.uses_names else 'no'}",
            f"sentinel monitor {MASTER_NAME} {host} {self.nodes[0].port} {event.size // 2 + 1}",
            f"sentinel down-after-milliseconds {MASTER_NAME} 5000",
            # By default, a split vote is repeated only after six minutes.
            f"sentinel failover-timeout {MASTER_NAME} 10000",
        ]
        self.sentinels = {
            node: ValkeyProcess(lab, f"{node.name}-sentinel", directives, launcher, ["--sentinel"]).start() for node in self.nodes
        }

    def processes(self, nodes):
        return [process for node in nodes for process in (node, self.sentinels[node])]

    def sentinel_ports(self, nodes):
        return [self.sentinels[node].port for node in nodes]

    def views(self):
        return [self.sentinels[node].client.sentinel_master(MASTER_NAME) for node in self.nodes]

    def primary(self):
        def agreed_primary():
            ports = {view["port"] for view in self.views()}
            return next((node for node in self.nodes if ports == {node.port}), None)

        return wait_until(agreed_primary, "the Sentinels agree on a live primary")

    def leader(self):
        """Sentinel has no lasting leader, so the events hit the primary instead."""
        return self.primary()

    def voters(self):
        return list(self.nodes)

    def client(self):
        return self.primary().client

    def epochs(self):
        return max(view["config-epoch"] for view in self.views())

    def keys_only_on(self, _nodes, _keys):
        return set()

    def wait_replicated(self):
        others = len(self.nodes) - 1

        def is_replicated():
            _, replicas = self.client().pipeline(transaction=False).set("probe", 1).wait(others, 1000).execute()
            return replicas == others and all(view["num-other-sentinels"] == others for view in self.views())

        wait_until(is_replicated, "the replicas have every write, and the Sentinels know each other")

    def move_primary_from(self, node):
        # Since Valkey 9, Sentinel can do this without losing writes.
        options = ["COORDINATED"] if int(node.client.info()["valkey_version"].split(".")[0]) >= 9 else []

        def has_moved():
            if self.primary() is not node:
                return True
            # The request is repeated, because its election fails if other Sentinels have just restarted.
            self.sentinels[node].client.execute_command("SENTINEL", "FAILOVER", MASTER_NAME, *options)
            return False

        wait_until(has_moved, "the primary has moved", interval=0.5)

    def restart(self, node):
        self.move_primary_from(node)
        for process in self.processes([node]):
            process.stop()
            process.start()
        self.wait_replicated()

    def replace_disk(self, node):
        for process in self.processes([node]):
            shutil.rmtree(process.directory)
            process.install()

    def benchmark_flags(self):
        return ["-p", self.primary().port, "-r", 16384]


DEPLOYMENTS = {"standalone": Standalone, "proxy": Proxy, "valkey": Valkey}
