"""Keys written by an earlier release survive the upgrade, for an async tenant and a quorum tenant.

usage: upgrade_keys.py PREDIS [CASE ...] --old OLD_PREDIS [--versions OLD NEW] [--base-port 14001]

rolling          the nodes are upgraded one at a time; the metadata keeps its version until the last one is
stopped_cluster  three nodes stop cleanly, and the new release starts on their data directories
stopped_node     the same with a single node
backup           a backup that the old release made is restored into a cluster of the new one

The metadata versions are taken from what the two releases report; --versions checks them too, as in `--versions 6 7`.
upgrade.py covers the rest of an upgrade: downgrades, Raft snapshots and failover times. Needs only the standard library.
"""

import argparse
import dataclasses
import pathlib

import lab
from loss_lab import Case, Cluster, Dataset, await_ready, check_no_panic, counting_failures, name_of, restart

QUORUM_TENANT = "durable"

# For each type other than string: the command that writes a key, and the one that reads it back with its reply.
COLLECTIONS: list[tuple[tuple[object, ...], tuple[object, ...], object]] = [
    (("RPUSH", "list", "a", "b"), ("LRANGE", "list", 0, -1), [b"a", b"b"]),
    (("HSET", "hash", "field", "value"), ("HGETALL", "hash"), [b"field", b"value"]),
    (("SADD", "set", "member"), ("SMEMBERS", "set"), [b"member"]),
    (("ZADD", "zset", 2, "b", 1, "a"), ("ZRANGE", "zset", 0, -1, "WITHSCORES"), [b"a", b"1", b"b", b"2"]),
    (("XADD", "stream", "1-0", "field", "value"), ("XRANGE", "stream", "-", "+"), [[b"1-0", [b"field", b"value"]]]),
]


def create_user(cluster: Cluster) -> tuple[str, ...]:
    """Creates a user of the quorum tenant, and returns its credentials."""
    token_file = cluster.folder / "app.token"
    cluster.ctl("users", "create", "app", "--tenant", QUORUM_TENANT, "--token-out", str(token_file))
    credentials = ("app", token_file.read_text(encoding="ascii").strip())
    cluster.client(credentials).retry("PING")
    return credentials


class Tenants:
    """The async tenant `default` and a quorum tenant, with a record of what was written to them."""

    def __init__(self, cluster: Cluster) -> None:
        if len(cluster.nodes) == 1:
            cluster.ctl("config", "set", "min-in-sync", "1")
        cluster.ctl("tenants", "create", QUORUM_TENANT, "--ack", "quorum")
        self.credentials = {"default": (), QUORUM_TENANT: create_user(cluster)}
        self.datasets: list[tuple[str, Dataset]] = []
        for credentials in self.credentials.values():
            for write, _, _ in COLLECTIONS:
                if isinstance(reply := cluster.client(credentials).call(*write), lab.RespError):
                    raise lab.Failed(f"{write[0]}: {reply}")
            cluster.client(credentials).retry("SET", "expiring", "value", "EX", 3600)
        self.write(cluster, "old", 50_000)

    def write(self, cluster: Cluster, prefix: str, count: int) -> None:
        """Adds this many keys to each tenant."""
        for tenant, credentials in self.credentials.items():
            self.datasets.append((tenant, cluster.fill(Dataset(count, prefix=f"{tenant}:{prefix}"), credentials)))

    def check(self, case: Case, cluster: Cluster, when: str) -> None:
        """Checks that each tenant has all its keys, and no others."""
        for tenant, credentials in self.credentials.items():
            client, what = cluster.client(credentials), f"{when}, tenant {tenant}"
            datasets = [dataset for owner, dataset in self.datasets if owner == tenant]
            for dataset in datasets:
                dataset.check(case.checks, client, what)
            for _, read, expected in COLLECTIONS:
                case.expect(f"{what}: {read[0]}", client.retry(*read), expected)
            ttl_s = client.retry("TTL", "expiring")
            case.checks.that(0 < ttl_s <= 3600, f"{what}: the TTL of 3600 s has become {ttl_s}")
            key_count = sum(dataset.count for dataset in datasets) + len(COLLECTIONS) + 1
            case.expect(f"{what}: DBSIZE", client.retry("DBSIZE"), key_count)
        status = cluster.status()
        acks = {tenant["name"]: tenant["ack"] for tenant in status["tenants"]}
        case.expect(f"{when}: tenants", acks, {"default": "async", QUORUM_TENANT: "quorum"})
        case.expect(f"{when}: partitions lost", status["partitions_lost"], 0)


@dataclasses.dataclass(frozen=True)
class Upgrade(Case):
    """A case whose `predis` is the new release."""

    old: str
    versions: list[int] | None

    def old_cluster(self, count: int, folder: pathlib.Path | None = None) -> Cluster:
        """A cluster of the old release."""
        return Cluster(self.old, self.first_port, folder or self.folder, count)

    def check_version(self, cluster: Cluster, when: str, expected: int) -> None:
        """Checks the version in which the metadata is written, on every node."""
        for node in cluster.nodes:
            status = lab.until("ctl cluster status", 30, lambda node=node: lab.status(node.predis, node.grpc), 0.1)
            self.expect(f"{when}: metadata version on {name_of(node)}", status["metadata_version"], expected)

    def check_upgraded(self, cluster: Cluster, old_version: int) -> None:
        """Checks that the metadata has the newest version that the new release supports."""
        new_version = max(member["metadata_version"] for member in cluster.status()["nodes"])
        self.check_version(cluster, "after the upgrade", new_version)
        if self.versions:
            self.expect("metadata versions", [old_version, new_version], self.versions)
        print(f"metadata version {old_version} became {new_version}", flush=True)


def rolling(case: Upgrade) -> None:
    """Upgrades one node at a time, and writes more keys to each mixed cluster."""
    with case.old_cluster(3) as cluster:
        tenants = Tenants(cluster)
        old_version = cluster.status()["metadata_version"]
        for node in reversed(cluster.nodes):
            when = f"after the upgrade of {name_of(node)}"
            case.check_version(cluster, f"before the upgrade of {name_of(node)}", old_version)
            node.predis = case.predis
            restart(case.checks, node)
            # /readyz is not enough here: a node of the old release may stop while it has the only replica in sync.
            cluster.settle()
            tenants.write(cluster, name_of(node), 5000)
            tenants.check(case, cluster, when)
        case.check_upgraded(cluster, old_version)


def check_saved_keys(case: Upgrade, node_count: int) -> None:
    """Opens the data directories of the old release, then restarts once more on what the new release has saved."""
    with case.old_cluster(node_count) as cluster:
        tenants = Tenants(cluster)
        old_version = cluster.status()["metadata_version"]
        for when in ("saved by the old release", "saved by the new release"):
            cluster.stop_all(case.checks)
            for node in cluster.nodes:
                node.predis = case.predis
                node.start()
            for node in cluster.nodes:
                await_ready(node)
            tenants.check(case, cluster, when)
        case.check_upgraded(cluster, old_version)


def stopped_cluster(case: Upgrade) -> None:
    """Upgrades three nodes after a clean stop of all."""
    check_saved_keys(case, 3)


def stopped_node(case: Upgrade) -> None:
    """Upgrades a single node."""
    check_saved_keys(case, 1)


def backup(case: Upgrade) -> None:
    """Restores a backup of the old release."""
    source_folder, backup_folder = case.folder / "source", str(case.folder / "backup")
    source_folder.mkdir()
    with case.old_cluster(3, source_folder) as source:
        tenants = Tenants(source)
        source.ctl("backup", "create", "--to", backup_folder)
    with case.cluster(3) as target:
        target.ctl("backup", "verify", backup_folder)
        target.ctl("backup", "restore", "--from", backup_folder, "--other-cluster")
        # Users are not part of a backup.
        tenants.credentials[QUORUM_TENANT] = create_user(target)
        tenants.check(case, target, "after the restore")


def main() -> None:
    """Runs the named cases, or all."""
    cases = {test.__name__: test for test in (rolling, stopped_cluster, stopped_node, backup)}
    parser = argparse.ArgumentParser()
    parser.add_argument("predis", type=lab.binary)
    parser.add_argument("cases", nargs="*", metavar="CASE", help=", ".join(cases))
    parser.add_argument("--old", type=lab.binary, required=True)
    parser.add_argument("--versions", type=int, nargs=2, metavar=("OLD", "NEW"))
    parser.add_argument("--base-port", type=int, default=14001)
    args = parser.parse_args()
    if unknown := set(args.cases) - set(cases):
        parser.error(f"there is no case {', '.join(sorted(unknown))}")
    checks = lab.Checks("upgrade_keys")
    with lab.workplace("upgrade-keys") as folder:
        for name in args.cases or cases:
            failed_before = len(checks.failed)
            (folder / name).mkdir()
            with counting_failures(checks):
                cases[name](Upgrade(args.predis, args.base_port, folder / name, checks, args.old, args.versions))
            print(f"  {name}: {len(checks.failed) - failed_before} failed", flush=True)
        check_no_panic(checks, folder)
        checks.finish()


if __name__ == "__main__":
    main()
