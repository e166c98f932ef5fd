"""Two regions, and the one with the majority of the voters is gone: the other one goes on, by an operator's decision.

usage: majority.py PREDIS [--base-port 22751] [--round-trip-ms 100]

Three nodes are in eu, where data is at home, two in us, with asynchronous copies. In this order:

refused   as long as there is a majority, nobody can be given up
gone      eu is killed: us serves READONLY reads alone, `recover` needs a majority, and `recover-majority` says what it would
          do, and refuses what it must
goes on   us goes on with its processes and its copies: every key is there, and is written anew
returns   the nodes of eu are started again, a majority of the voters that they know of: they are refused, end by
          themselves, and nothing of us has changed
anew      one of them comes back as a new node, with an empty directory
"""

import argparse
import shutil
import time

import lab

REGIONS = {1: "eu", 2: "eu", 3: "eu", 4: "us", 5: "us"}
LOST = "node-1,node-2,node-3"
PARTITIONS = 16
KEYS = 300


class Cluster:
    """The nodes and what was written."""

    def __init__(self, args, folder):
        self.args, self.values = args, {}
        self.nodes = []
        for number, region in REGIONS.items():
            start = ["--bootstrap", "--partitions", str(PARTITIONS), "--ack", "quorum",
                     "--round-trip-ms", str(args.round_trip_ms)]
            if number > 1:
                start = ["--join", f"127.0.0.1:{args.base_port + 200}"]
            more = ["--region", region, "--zone", f"{region}-{number}"]
            self.nodes.append(lab.Server(args.predis, number, args.base_port, folder, start, more))

    def of(self, region):
        """The nodes of a region."""
        return [node for node in self.nodes if REGIONS[node.number] == region]

    def ctl(self, *words, node=None, code=0):
        """Asks through a node; what it says."""
        return lab.ctl(self.args.predis, (node or self.nodes[0]).grpc, *words, code=code)

    def write(self, nodes, value):
        """Writes every key, at the node that has it."""
        clients = [lab.Resp(node.resp) for node in nodes]
        for key in [f"key-{number}" for number in range(KEYS)]:
            said = [client.call("SET", key, value) for client in clients]
            if "OK" not in said:
                raise lab.Failed(f"SET {key}: {said}")
            self.values[key] = value.encode()
        for client in clients:
            client.close()
        return True

    def wrong(self, nodes, readonly=False):
        """How many keys nobody of these answers as they were last written."""
        clients = [lab.Resp(node.resp) for node in nodes]
        if readonly:
            for client in clients:
                client.call("READONLY")
        wrong = sum(value not in [client.call("GET", key) for client in clients] for key, value in self.values.items())
        for client in clients:
            client.close()
        return wrong


def at_home(cluster):
    """Whether all partitions are in sync in eu alone, and us has copies and no vote."""
    state = lab.status(cluster.args.predis, cluster.nodes[0].grpc)
    regions = {node["id"]: node["region"] for node in state["nodes"]}
    votes = [node["region"] for node in state["nodes"] if node["role"] in ("leader", "voter")]
    homes = [sorted(regions[node] for node in partition["in_sync"]) for partition in state["partitions"]]
    apart = [sum(regions[node] == "us" for node in partition["replicas"]) for partition in state["partitions"]]
    return set(sum(homes, [])) == {"eu"} and min(map(len, homes)) == 2 and min(apart) == 1 and sorted(votes) == ["eu", "eu", "eu"]


def is_up(cluster, node):
    """Whether a node that was just started is a member; it need not be ready before the others have copies."""
    state = lab.status(cluster.args.predis, cluster.nodes[0].grpc)
    return any(member["name"] == f"node-{node.number}" and member["status"] == "up" for member in state["nodes"])


def found(cluster, checks):
    """The cluster, its keys, and that it cannot be taken from its majority."""
    for node in cluster.nodes:
        # One after the other, so that their ids are their numbers.
        node.start()
        lab.until(f"node {node.number} is up", 60, lambda node=node: is_up(cluster, node), 0.1)
    for setting in [("home-region", "eu"), ("region-copies", "1")]:
        lab.until(f"{setting} is agreed on", 30, lambda setting=setting: cluster.ctl("config", "set", *setting), 0.2)
    lab.until("data is at home in eu, with copies in us", 120, lambda: at_home(cluster), 0.2)
    lab.until("all is written", 30, lambda: cluster.write(cluster.of("eu"), "before"), 0.2)
    us = cluster.of("us")
    lab.until("us shows all of it", 30, lambda: cluster.wrong(us, True) == 0, 0.1)
    said = cluster.ctl("cluster", "recover-majority", "--lost", LOST, "--yes", node=us[0], code=1)
    checks.that("a majority exists" in said, f"refused: {said}")


def gone(cluster, checks):
    """The majority is gone."""
    us = cluster.of("us")
    for node in cluster.of("eu"):
        node.kill()
    checks.that(cluster.wrong(us, True) == 0, "gone: READONLY reads are answered alone")
    said = cluster.ctl("cluster", "recover", "us", "--lost", LOST, "--yes", node=us[0], code=1)
    checks.that("stale" in said or "leader" in said, f"gone: recover without a majority: {said}")

    def says(*words, code):
        return cluster.ctl("cluster", "recover-majority", *words, node=us[0], code=code)

    said = lab.until("who is lost must be named", 20, lambda: says("--lost", "node-1", code=2), 0.2)
    checks.that("1 node-1, 2 node-2, 3 node-3" in said, f"gone: {said}")
    said = says("--lost", LOST, code=0)
    checks.that("would continue" in said and "must be permanently off" in said, f"gone: {said}")
    state = lab.status(cluster.args.predis, us[0].grpc, stale=True)
    up = [node["name"] for node in state["nodes"] if node["status"] == "up"]
    checks.that(len(up) == 5, f"gone: a question has changed something: {up}")


def goes_on(cluster, checks):
    """The other region is the cluster."""
    us, began = cluster.of("us"), time.monotonic()
    before = [node.child.pid for node in us]
    said = cluster.ctl("cluster", "recover-majority", "--lost", LOST, "--yes", node=us[0])
    led_s = time.monotonic() - began
    checks.that("the cluster continues" in said, f"goes on: {said}")
    state = lab.status(cluster.args.predis, us[1].grpc)
    down = [node["name"] for node in state["nodes"] if node["status"] != "up"]
    checks.that(down == LOST.split(","), f"goes on: down are {down}")
    said = cluster.ctl("cluster", "recover", "us", "--lost", LOST, "--yes", node=us[0])
    checks.that(said.startswith(f"{PARTITIONS} partitions resumed"), f"goes on: {said}")
    lab.until("us serves every key", 30, lambda: cluster.wrong(us) == 0, 0.1)
    served_s = time.monotonic() - began
    lab.until("us is written to", 60, lambda: cluster.write(us, "after"), 0.2)
    checks.that([node.child.pid for node in us] == before and all(node.alive() for node in us), "goes on: restarted")
    said = cluster.ctl("--json", "audit", node=us[1])
    checks.that("config generation" in said, "goes on: the audit does not say who decided it")
    print(f"goes on: a leader after {led_s:.1f} s, all keys served after {served_s:.1f} s", flush=True)


def returns(cluster, checks):
    """The lost are started again."""
    eu, us = cluster.of("eu"), cluster.of("us")
    for node in eu:
        node.start()
    lab.until("the lost have ended", 60, lambda: not any(node.alive() for node in eu), 0.2)
    for node in eu:
        said = node.tail(3)
        checks.that("a majority recovery excluded" in said and "from the cluster" in said, f"returns: node {node.number} says {said}")
        checks.that(node.child.returncode == 1, f"returns: node {node.number} ends with {node.child.returncode}")
    checks.that(cluster.wrong(us) == 0, "returns: us has what it had")
    lab.until("us is written to", 10, lambda: cluster.write(us, "later"), 0.2)
    checks.that(cluster.wrong(us) == 0, "returns: us goes on")


def anew(cluster, checks):
    """One of the lost is a new node."""
    node, us = cluster.nodes[0], cluster.of("us")
    shutil.rmtree(node.data)
    node.start_with = ["--join", f"127.0.0.1:{us[0].grpc}"]
    node.start()
    lab.until("it serves", 60, node.ready, 0.1)
    for lost in [1, 2, 3]:
        lab.until("the lost are forgotten", 30, lambda lost=lost: cluster.ctl("cluster", "forget", str(lost), node=us[0]), 0.2)
    state = lab.status(cluster.args.predis, us[0].grpc)
    names = {(entry["name"], entry["status"]) for entry in state["nodes"]}
    checks.that(names == {("node-1", "up"), ("node-4", "up"), ("node-5", "up")}, f"anew: {names}")
    node.kill()
    node.start()
    lab.until("it is known after a restart", 60, node.ready, 0.1)
    lab.until("nothing is lost", 30, lambda: cluster.wrong([*us, node]) == 0, 0.1)


def main():
    """Runs all of it."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("predis", type=lab.binary)
    parser.add_argument("--base-port", type=int, default=22751)
    parser.add_argument("--round-trip-ms", type=int, default=100, help="more makes a busy machine's nodes more patient")
    args = parser.parse_args()
    checks = lab.Checks("majority")
    with lab.workplace("majority") as folder:
        cluster = Cluster(args, folder)
        with lab.running(cluster.nodes):
            try:
                for step in [found, gone, goes_on, returns, anew]:
                    step(cluster, checks)
            except (lab.Failed, lab.Ended) as failure:
                checks.that(False, str(failure))
        checks.finish()


if __name__ == "__main__":
    main()
