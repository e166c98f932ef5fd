"""Runs a cluster in several regions. Its home is `eu`, and a node is named after its region: `eu-1`, `eu-2`, `us-1`."""

from collections import Counter
from collections.abc import Mapping, Sequence
from http.client import HTTPConnection, HTTPSConnection
from itertools import permutations
from pathlib import Path
from typing import Any, Self

import redis

from secured import Authority, Paper

from .keys import partition_keys, value_of
from .network import Network
from .nodes import Cluster, Lab, Node, address
from .waiting import wait_until

PARTITIONS = 16

# A layout gives the number of nodes in each region. The node in the region `witness` is drained.
PAIR = {"eu": 1, "us": 1}
WITH_WITNESS = {"eu": 2, "us": 1, "witness": 1}


def tls_flags(files: Paper | None) -> list[Any]:
    return ["--tls-ca", files.authority, "--tls-certificate", files.certificate, "--tls-key", files.key] if files else []


class RegionNode(Node):
    """A node that other nodes reach through the network's relays. The test's own clients connect directly."""

    def __init__(self, lab: Lab, network: Network, name: str, ca: Authority | None, binary: Path | None) -> None:
        self.region = name.rpartition("-")[0]
        self.network = network
        self.client_certificate = ca.issue("client", f"client-of-{name}") if ca else None
        super().__init__(lab, "server", ["--region", self.region, "--zone", name], binary, name=name)
        self.advertised_grpc = address(network.expose(self.grpc_port, self.region))
        self.flags += ["--advertise-grpc", self.advertised_grpc]
        self.flags += ["--advertise-listen", address(network.expose(self.cluster_port, self.region))]
        if ca:
            self.flags += tls_flags(ca.issue("member", name))
        lab.nodes.append(self)

    def spawn(self, *flags: Any) -> Self:
        super().spawn(*flags)
        self.network.add_process(self.process.pid, self.region)
        return self

    def connect(self, **options: Any) -> redis.Redis:
        tls = self.client_certificate.redis() if self.client_certificate else {}
        return super().connect(**tls | options)

    def connect_http(self) -> HTTPConnection:
        if not self.client_certificate:
            return super().connect_http()
        return HTTPSConnection("127.0.0.1", self.metrics_port, timeout=30, context=self.client_certificate.context())

    def ctl(self, *words: Any) -> str:
        return super().ctl(*words, *tls_flags(self.client_certificate))

    def execute_locally(self, *commands: Sequence[Any]) -> list[Any]:
        """Executes commands on this node's own primaries and replicas. Errors such as MOVED are returned as exceptions."""
        with self.connect(port=self.cluster_port) as client:
            pipeline = client.pipeline(transaction=False).execute_command("READONLY")
            for command in commands:
                pipeline.execute_command(*command)
            return pipeline.execute(raise_on_error=False)[1:]

    def local_keys(self, count: int, prefix: str = "key", size: int = 100) -> set[str]:
        """Returns the keys of `fill` that this node itself serves with the right value."""
        keys = [f"{prefix}:{i}" for i in range(count)]
        values = self.execute_locally(*(("GET", key) for key in keys))
        return {key for key, value in zip(keys, values, strict=True) if value == value_of(key, size)}

    def writable_partitions(self) -> set[int]:
        """Returns the partitions for which this node itself acknowledges a write."""
        replies = self.execute_locally(*(("SET", key, 1) for key in partition_keys(PARTITIONS)))
        return {partition for partition, reply in enumerate(replies) if reply is True}


class Region(Cluster):
    """The nodes of one region. The inherited methods ask only these nodes, which matters while links are cut."""

    def names(self) -> str:
        """Returns the argument for `--lost`."""
        return ",".join(node.name for node in self)

    def writable_partitions(self) -> set[int]:
        return {partition for node in self if node.is_running() for partition in node.writable_partitions()}

    def serves(self) -> bool:
        return len(self.writable_partitions()) == PARTITIONS

    def wait_serving(self) -> None:
        wait_until(self.serves, f"{self.names()} serve all partitions")

    def wait_for_keys(self, count: int, prefix: str = "key", size: int = 100) -> None:
        """Waits until the region itself serves all keys of `fill`."""

        def has_all() -> bool:
            return len({key for node in self if node.is_running() for key in node.local_keys(count, prefix, size)}) == count

        wait_until(has_all, f"{self.names()} have {count} keys named {prefix}", interval=0.2)

    def wait_sees(self, other: "Region", status: str) -> None:
        """Waits until this region's metadata shows all nodes of another as `up` or as `down`."""
        wait_until(lambda: all(self.member(node)["status"] == status for node in other), f"{other.names()} are {status}")

    def voters(self) -> Counter[str]:
        """Counts the cluster's voters by region."""
        return Counter(member["region"] for member in self.status()["nodes"] if member["role"] in ("leader", "voter"))

    def leader_region(self) -> str | None:
        return next((member["region"] for member in self.status()["nodes"] if member["role"] == "leader"), None)

    def wait_leading(self, voters: Mapping[str, int]) -> None:
        """Waits until the voters are distributed like this, and the Raft leader is in this region."""
        wait_until(lambda: self.voters() == Counter(voters), f"the voters are {voters}")
        wait_until(lambda: self.leader_region() == self[0].region, f"the leader is in {self[0].region}")

    def recover(self, lost: "Region") -> None:
        """Resumes every partition from this region's replicas."""
        self.wait_sees(lost, "down")
        node = self.first_running()
        command = ["cluster", "recover", node.region, "--lost", lost.names()]
        wait_until(lambda: node.ctl_json(*command)["recovered"] == PARTITIONS, "recover finds every replica")
        result = node.ctl_json(*command, "--yes")
        assert (result["recovered"], result["without_copy"]) == (PARTITIONS, 0)
        self.wait_serving()


class Regions(dict[str, Region]):
    """A settled cluster by region, with one asynchronous replica of each partition in each remote region."""

    def __init__(
        self,
        lab: Lab,
        layout: Mapping[str, int],
        round_trip_ms: int = 40,
        tls: bool = False,
        binary: Path | None = None,
        flags: Sequence[Any] = (),
    ) -> None:
        self.network = Network(lab)
        ca = Authority(lab.binary, lab.directory / "certs") if tls else None
        for region, size in layout.items():
            self[region] = Region(RegionNode(lab, self.network, f"{region}-{i + 1}", ca, binary) for i in range(size))
        self.cluster = Cluster(node for region in self.values() for node in region)

        for node in self.cluster:
            node.flags += flags
        first, *others = self.cluster
        first.flags += ["--bootstrap", "--partitions", PARTITIONS, "--round-trip-ms", round_trip_ms]
        first.flags += ["--replication-factor", min(2, layout["eu"])]
        first.start()
        self.configure("home-region", "eu")
        for node in others:
            node.flags += ["--join", first.advertised_grpc]
            node.start()
        if "witness" in self:
            wait_until(lambda: first.ctl("cluster", "drain", "witness-1") is not None, "the witness is drained")
        self.configure("region-copies", 1)
        self.cluster.settle()
        if len(self) >= 3:
            wait_until(lambda: len(self["eu"].voters()) >= 3, "three regions vote")
        self["eu"].wait_serving()

        # The cluster forms faster without the delay.
        for ends in permutations(self, 2):
            self.network.links[ends].delay_s = round_trip_ms / 2000

    def configure(self, name: str, value: object) -> None:
        """Changes a cluster setting, and retries while the Raft leader moves."""
        wait_until(lambda: self.cluster.first_running().ctl("config", "set", name, value), f"{name} is set")
