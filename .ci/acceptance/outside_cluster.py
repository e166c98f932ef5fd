"""Nodes that join, leave and come back, as clients and balancers see them. Part of outside.py."""

import re
import signal
import time

import grpc
import lab
import redis
from grpc_health.v1 import health_pb2, health_pb2_grpc
from redis.backoff import NoBackoff
from redis.retry import Retry


def cluster(place):
    """Three questions to clusters that change."""
    place.attempt(epochs)
    place.attempt(readiness)


def view(port):
    """(cluster_my_epoch, the slots that the node says it serves); None while it cannot say, or that changes."""
    with lab.Resp(port, 2) as client:
        before, ranges, after = client.pipeline([("CLUSTER", "INFO"), ("CLUSTER", "SLOTS"), ("CLUSTER", "INFO")])
    found = [re.search(rb"cluster_my_epoch:(\d+)", info if isinstance(info, bytes) else b"") for info in (before, after)]
    if not all(found) or found[0][1] != found[1][1] or isinstance(ranges, lab.RespError):
        return None
    slots = {slot for first, last, primary, *_ in ranges if primary[1] == port for slot in range(first, last + 1)}
    return int(found[0][1]), slots


def epochs(place):
    """Clients that compare epochs learn by them that a node has new slots."""
    nodes = place.servers("epochs", 2)
    last, stale, came = {}, {}, dict.fromkeys((node.number for node in nodes), 0)

    def watched(done):
        for node in nodes:
            try:
                now = view(node.resp)
            except OSError:
                continue
            if now and node.number in last and now[1] - last[node.number][1]:
                came[node.number] += 1
                if now[0] == last[node.number][0]:
                    stale.setdefault(node.number, []).append((now[0], len(now[1] - last[node.number][1])))
            last[node.number] = now or last.get(node.number, (None, set()))
        return done()

    def primaries():
        return [node["primaries"] for node in lab.status(place.predis, nodes[0].grpc)["nodes"]]

    with lab.running(nodes):
        nodes[0].start()
        place.ready(nodes[:1])
        nodes[1].start()
        lab.until("the second node has its half", 60, lambda: watched(lambda: primaries() == [128, 128]))
        lab.ctl(place.predis, nodes[0].grpc, "cluster", "drain", "node-2", "--no-wait", "--force")
        lab.until("the second node is drained", 60, lambda: watched(lambda: primaries() == [256, 0]))
        lab.ctl(place.predis, nodes[0].grpc, "cluster", "activate", "node-2")
        lab.until("the second node has its half again", 60, lambda: watched(lambda: primaries() == [128, 128]))
        watched(lambda: True)
    place.checks.that(came[1] >= 1 and came[2] >= 2, f"slots were seen to come in {came} times: too few to tell")
    for number, seen in stale.items():
        times = f"{len(seen)} times of {came[number]}: (epoch, slots) {seen[:4]}"
        place.checks.that(False, f"cluster_my_epoch of node {number} stays while slots come in, {times}")


def readiness(place):
    """Whoever says that it is ready takes writes: a balancer sends them there."""
    nodes = place.servers("readiness", 3, founding=["--ack", "quorum", "--copies", 2])
    keys, rounds, wrong = lab.partition_keys(256), {}, {}

    def look(node):
        for name, says in (("/readyz", node.ready), ("gRPC health", lambda: healthy(node.grpc))):
            try:
                if not says():
                    continue
            except OSError:
                continue
            with lab.Resp(node.proxy, 10) as client:
                replies = client.pipeline([("SET", key, "v") for key in keys])
            refused = [str(reply) for reply in replies if reply != "OK"]
            rounds[name, node.number] = rounds.get((name, node.number), 0) + 1
            if refused:
                wrong.setdefault((name, node.number), []).append((len(refused), refused[0]))

    def watch(seconds, done=lambda: False):
        end = time.monotonic() + seconds
        while time.monotonic() < end and not done():
            for node in nodes:
                if node.alive():
                    look(node)
            time.sleep(0.02)

    with lab.running(nodes):
        for node in nodes:
            node.start()
            # The first is alone for a moment, and may not be ready: writes need two copies.
            watch(2)
        watch(30, lambda: len(rounds) == 6 and settled(place, nodes))
        watch(1)
        place.checks.that(len(rounds) == 6, f"three nodes with two copies: only {sorted(rounds)} ever said that they are ready")
        for (name, number), seen in sorted(wrong.items()):
            said = f"{len(seen)} times of {rounds[name, number]}, and refuses up to {max(seen)[0]} of 256 SETs: {max(seen)[1]}"
            place.checks.that(False, f"{name} of node {number} says ready {said}")
        place.attempt(alone, nodes)


def healthy(port):
    """What gRPC's health service says of the node as a whole."""
    with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
        try:
            answer = health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest(service=""), timeout=2)
        except grpc.RpcError:
            return False
    return answer.status == health_pb2.HealthCheckResponse.SERVING


def settled(place, nodes):
    """Whether every partition is where it should be, with all its copies; the status."""
    now = lab.status(place.predis, nodes[0].grpc, timeout_s=60)
    up = [node for node in now["nodes"] if node["status"] == "up"]
    rest = now["partitions_in_place"] == now["partition_count"] and now["copies_due"] == 0 and now["slots_served"] == lab.SLOTS
    return now if rest and len(up) == len(nodes) and all(node["seats"] for node in up) else None


def alone(place, nodes):
    """A member that is up while the others are not: it may not serve, and is a member of a cluster all the same."""
    back, others = nodes[2], nodes[:2]
    for what in ("stopped", "killed"):
        back.kill()
        for node in others:
            if what == "stopped":
                node.child.send_signal(signal.SIGSTOP)
            else:
                node.kill()
        back.start()
        lab.until("the member that is back listens", 15, lambda: lab.Resp(back.resp, 2).close() is None)
        place.attempt(clustered, back, what)
        for question in ("SLOTS", "SHARDS", "NODES", "INFO"):
            seen = []

            def answered(question=question, seen=seen):
                with lab.Resp(back.resp, 3) as client:
                    seen.append(client.call("CLUSTER", question))
                # Whether it knows who has the slots is another matter; who it is itself it does know.
                return isinstance(seen[-1], list if question[0] == "S" else bytes) and (question != "NODES" or b"myself" in seen[-1])

            try:
                lab.until("an answer", 5, answered)
                place.checks.that(True, "it answers")
            except lab.Failed:
                place.checks.that(False, f"CLUSTER {question} at a member that is back while the others are {what}: {seen[-1:]}")
        place.attempt(clustered, back, what)


def clustered(place, node, what):
    """What redis-py makes of the answers."""
    few = {"retry": Retry(NoBackoff(), 0), "socket_timeout": 0.5, "socket_connect_timeout": 0.5}
    try:
        redis.RedisCluster(host="127.0.0.1", port=node.resp, **few).close()
    except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
        place.checks.that("not enabled" not in str(error), f"redis-py at a member that is back while the others are {what}: {error}")


def joins(place, keys=20_000, limit_s=240):
    """Two nodes join at once where there are as many partitions as slots."""
    nodes = place.servers("joins", 3, founding=["--partitions", lab.SLOTS])
    names = [[f"join:{n}" for n in range(first, first + 1000)] for first in range(0, keys, 1000)]
    with lab.running(nodes):
        nodes[0].start()
        place.ready(nodes[:1], 60)
        with lab.Resp(nodes[0].proxy, 60) as client:
            for some in names:
                client.pipeline([("SET", name, "v") for name in some])
        began = time.monotonic()
        for node in nodes[1:]:
            node.start()
        place.attempt(joined, nodes, limit_s)
        print(f"  joins: {time.monotonic() - began:.1f} s until all is in place")
        for node in nodes:
            dead = [line for line in node.log.read_text(encoding="utf-8").splitlines() if "declaring the node dead" in line]
            place.checks.that(not dead, f"two nodes join, and one is taken to be dead: {dead[:1]}")
        with lab.Resp(nodes[0].proxy, 60) as client:
            found = [client.call("EXISTS", *some) for some in names]
        refused = [reply for reply in found if not isinstance(reply, int)]
        place.checks.that(not refused and sum(found) == keys, f"two nodes joined: of {keys} keys there are {refused[:1] or sum(found)}")


def joined(place, nodes, limit_s):
    """Waits until all is in place."""
    now = lab.until("two nodes have joined 16384 partitions", limit_s, lambda: settled(place, nodes), 1)
    lives = {node["name"]: node["incarnation"] for node in now["nodes"]}
    place.checks.that(set(lives.values()) == {1}, f"two nodes joined, and one had to begin anew: {lives}")
    place.checks.that(not now["partitions_lost"], f"two nodes joined, and {now['partitions_lost']} partitions were lost")
