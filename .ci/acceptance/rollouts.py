"""Rollouts between groups of local processes, and what nodes in containers need.

usage: rollouts.py PREDIS [PART ...] [--base-port 26501] [--rate 10000] [--longest-ms 250] [--back-s 30]

switch     three blue nodes to three green ones under load: no call fails or takes long, and the audit tells the steps
bad        green is slow, is killed, serves errors, has too little memory: it is back out soon, and has touched its share
steering   canary, pause, resume, back, one at a time, a lost leader, bad arguments
addresses  mapped ports, host names and IPv6, for cluster clients and the proxy endpoint
lives      `founder` after a lost disk, `drain_timeout`, `predis health`
"""

import argparse
import collections
import contextlib
import json
import os
import random
import select
import shutil
import signal
import socket
import socketserver
import sys
import threading
import time

import redis

import lab

KEYS = [b"key:%d" % number for number in range(10_000)]
START = ["rollouts", "start", "--from", "blue", "--to", "green"]
LIMITS = argparse.Namespace()


def load():
    """What stands beside a timing."""
    return f"load average {os.getloadavg()[0]:.1f}"


@contextlib.contextmanager
def repeating(step):
    """Calls `step` again and again in a thread while the block runs."""
    stop, raised = threading.Event(), []

    def loop():
        try:
            while not stop.is_set():
                step()
        except Exception as error:
            raised.append(error)

    thread = threading.Thread(target=loop, daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
    if raised:
        raise lab.Failed(f"in the background: {raised[0]!r}")


class Checker:
    """Reads what it wrote last and writes anew, by a client of redis-py."""

    def __init__(self, client):
        self.client, self.calls, self.written, self.faults, self.longest_s = client, 0, {}, [], 0.0

    def step(self):
        """One key."""
        key, value, began = f"checked:{random.randrange(300)}", b"%d" % self.calls, time.monotonic()
        self.calls += 2
        try:
            found = self.client.get(key)
            if (expected := self.written.pop(key, found)) != found:
                self.faults.append(f"{key} is {found}, not {expected}")
            self.client.set(key, value)
            self.written[key] = value
        except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
            self.faults.append(repr(error))
        self.longest_s = max(self.longest_s, time.monotonic() - began)
        time.sleep(0.01)


class Traffic:
    """Paced calls, timed from when they were due. Unlike `predis bench` it repeats after MOVED and TRYAGAIN."""

    TICK_S = 0.01

    def __init__(self, seed, rate, green=()):
        self.seed, self.batch, self.green = seed, round(rate * self.TICK_S), {node.resp for node in green}
        self.ports, self.connections, self.values, self.due = {}, {}, {}, None
        self.calls, self.touched, self.faults, self.longest_s = 0, 0, collections.Counter(), 0.0
        self.tried_again = 0
        self.sweep("SET")

    def sweep(self, verb):
        """Calls on every key, as a new client; how many went wrong."""
        self.ports, self.connections, self.faults = {}, {}, collections.Counter()
        for first in range(0, len(KEYS), 200):
            self.send([(verb, key) for key in KEYS[first : first + 200]])
        return self.faults.total()

    def step(self):
        """All calls that are due: nine reads to a write."""
        due = self.due or time.monotonic()
        time.sleep(max(0, due - time.monotonic()))
        ticks = min(1 + int((time.monotonic() - due) / self.TICK_S), len(KEYS) // self.batch)
        keys = random.sample(KEYS, ticks * self.batch)
        self.send([("GET" if number % 10 else "SET", key) for number, key in enumerate(keys)])
        self.due, self.longest_s = due + ticks * self.TICK_S, max(self.longest_s, time.monotonic() - due)

    def exchange(self, by_port):
        """Sends to all nodes, then yields each port with its replies."""
        for port, commands in by_port.items():
            with contextlib.suppress(OSError):
                if port not in self.connections:
                    self.connections[port] = lab.Resp(port)
                self.connections[port].send(b"".join(lab.encode(*words) for words in commands))
        for port, commands in by_port.items():
            try:
                yield port, [self.connections[port].reply() for _ in commands]
            except (OSError, KeyError):
                self.connections.pop(port, None)
                yield port, [lab.RespError("connection")] * len(commands)

    def send(self, calls):
        """A call is touched when green has answered it, or when it went wrong."""
        value = b"%0200d" % self.calls
        self.calls += len(calls)
        end = time.monotonic() + 5
        while time.monotonic() < end:
            by_port = collections.defaultdict(list)
            for verb, key in calls:
                by_port[self.ports.get(key, self.seed)].append((verb, key, value) if verb == "SET" else (verb, key))
            calls = []
            for port, replies in self.exchange(by_port):
                for (verb, key, *_), reply in zip(by_port[port], replies):
                    fault = reply.split()[0] if isinstance(reply, lab.RespError) else None
                    if fault == "MOVED":
                        self.ports[key] = int(reply.rsplit(":", 1)[1])
                    if fault in ("MOVED", "TRYAGAIN"):
                        self.tried_again += fault == "TRYAGAIN"
                        calls.append((verb, key))
                        continue
                    if fault:
                        self.ports.pop(key, None)
                    elif verb == "SET":
                        self.values[key] = value
                    elif reply != self.values.get(key):
                        fault = "missing" if reply is None else "stale"
                    if fault:
                        self.faults[fault] += 1
                    self.touched += bool(fault) or port in self.green
            if not calls:
                return
        self.faults["repeated for 5 s"] += len(calls)


class Cluster:
    """Three blue nodes and three green ones, not started."""

    def __init__(self, predis, base, folder):
        self.predis, self.folder = predis, folder
        self.nodes = lab.servers(predis, base, folder, 6, proxy=True)
        self.blue, self.green, self.asked = self.nodes[:3], self.nodes[3:], self.nodes[0]

    def ctl(self, *words, code=0):
        """What `predis ctl` says."""
        return lab.ctl(self.predis, self.asked.grpc, *words, code=code)

    def ask(self, *words):
        """The same as JSON."""
        return json.loads(self.ctl("--json", *words))

    def members(self, nodes):
        """What the cluster says of these; of several with one name, the latest."""
        known = {node["name"]: node for node in lab.status(self.predis, self.asked.grpc)["nodes"]}
        return [known[f"node-{node.number}"] for node in nodes]

    def count(self, nodes, what):
        """Their `seats` or `primaries`."""
        return sum(member[what] for member in self.members(nodes))

    def start(self, nodes, *more, together=False):
        """Starts these, and waits until all is in place."""
        for node in nodes:
            node.more += more
            node.start()
            if not together:
                lab.until(f"node {node.number} is ready", 30, node.ready)
        lab.until("they are ready", 30, lambda: all(node.ready() for node in nodes))
        lab.until("they are up", 30, lambda: all(one["status"] == "up" for one in self.members(nodes)), 0.1)
        self.ctl("cluster", "wait")

    def start_both(self, *green):
        """Starts both groups."""
        self.start(self.blue)
        self.start(self.green, "--group", "green", *green)

    def rollout(self, what, holds, limit_s=60):
        """The last rollout, once something holds of it."""

        def look():
            last = self.ask("rollouts", "status")["last"]
            if holds(last):
                return last
            raise (lab.Ended if last["phase"] in ("done", "returned") else lab.Failed)(f"{what}: {last}")

        return lab.until(what, limit_s, look, 0.2)


def switch(cluster, checks):
    """Blue to green under load."""
    cluster.start_both()
    traffic = Traffic(cluster.blue[0].resp, LIMITS.rate)
    checker = Checker(redis.RedisCluster("127.0.0.1", cluster.blue[0].resp))
    checks.that(cluster.count(cluster.green, "seats") == 0, "green holds something before a rollout")
    began, filled = time.monotonic(), traffic.calls
    with repeating(traffic.step), repeating(checker.step):
        cluster.ctl(*START, "--step", "25%", "--every", "3s", "--health", "0.99")
        cluster.ctl("cluster", "wait")
    took, calls, longest_ms = time.monotonic() - began, traffic.calls - filled, 1000 * traffic.longest_s
    print(f"    {calls} calls in {took:.1f} s, {traffic.faults.total()} failed, the longest {longest_ms:.0f} ms; {load()}")
    print(f"    {traffic.tried_again} answers were TRYAGAIN, which not every client repeats")
    checks.that(not traffic.faults, f"calls failed: {traffic.faults}")
    checks.that(checker.calls and not checker.faults, f"redis-py: {checker.faults[:3]}")
    checks.that(longest_ms <= LIMITS.longest_ms, f"a call took {longest_ms:.0f} ms")
    checks.that(cluster.ask("rollouts", "status")["serving_group"] == "green", "green does not serve")
    checks.that(cluster.count(cluster.blue, "seats") == 0, "blue still holds something")
    checks.that(traffic.sweep("GET") == 0, f"keys did not survive: {traffic.faults}")
    audit = cluster.ctl("audit", "--limit", "1000")
    for words in ["starts from blue to green", *(f"moves {share}%" for share in (25, 50, 75, 100)), "is done"]:
        checks.that(words in audit, f"the audit lacks {words!r}")


def goes_back(cluster, checks, name, harm, reason, may_lose=(), flags=()):
    """Green has its first step, and suffers while the context `harm` lasts."""
    traffic = Traffic(cluster.blue[0].resp, 2000, cluster.green)
    with repeating(traffic.step):
        cluster.ctl(*START, "--step", "10%", "--every", "8s", "--no-wait", *flags)
        cluster.rollout(f"{name}: the first step", lambda last: last["moved"] > 0)
        calls, touched = traffic.calls, traffic.touched
        with harm:
            last = cluster.rollout(f"{name}: it is back", lambda last: last["phase"] == "returned", 2 * LIMITS.back_s)
        calls, touched = traffic.calls - calls, traffic.touched - touched
    history = cluster.ask("rollouts", "status")["history"]
    steps = [event["at_ms"] for event in history if " moves " in event["what"]]
    took, share = (history[-1]["at_ms"] - steps[0]) / 1000, touched / calls
    print(f"    {name}: back after {took:.1f} s, {share:.1%} of {calls} calls touched, wrong: {dict(traffic.faults)}")
    print(f"      {last['reason']}; {load()}")
    checks.that(took <= LIMITS.back_s, f"{name}: back after {took:.1f} s")
    # 10% is 26 of 256 partitions, and keys are drawn at random.
    checks.that(len(steps) == 1 and share <= 26 / 256 + 1 / calls**0.5, f"{name}: {len(steps)} steps touched {share:.1%}")
    checks.that(reason in last["reason"], f"{name}: the reason is {last['reason']}")
    cluster.ctl("rollouts", "wait", code=1)
    cluster.ctl("cluster", "wait")
    checks.that(cluster.count(cluster.blue, "primaries") == 256, f"{name}: blue does not lead all")
    if traffic.sweep("GET"):
        print(f"      afterwards, of {len(KEYS)} keys: {dict(traffic.faults)}")
    checks.that(set(traffic.faults) <= set(may_lose), f"{name}: afterwards {traffic.faults}")


def slow(cluster, checks):
    """Green runs for a fifth of the time."""

    def stutter():
        for order, seconds in ((signal.SIGSTOP, 0.08), (signal.SIGCONT, 0.02)):
            for node in cluster.green:
                node.child.send_signal(order)
            time.sleep(seconds)

    cluster.start_both()
    goes_back(cluster, checks, "slow", repeating(stutter), "took over")


def killed(cluster, checks):
    """All of green dies at once. Copies are asynchronous, so its last writes may go with it."""

    @contextlib.contextmanager
    def kill():
        for node in cluster.green:
            node.kill()
        yield

    cluster.start_both()
    goes_back(cluster, checks, "killed", kill(), "went down", may_lose=["stale"])


def erring(cluster, checks):
    """Green rejects all clients once it has partitions. Any earlier, the leader's probes would keep it from getting any."""

    @contextlib.contextmanager
    def fill_up():
        with contextlib.ExitStack() as held:
            for node in cluster.green:
                client = held.enter_context(lab.Resp(node.resp))
                client.pipeline([("CONFIG", "SET", "maxclients", 1), ("CLIENT", "KILL", "TYPE", "normal")])
            yield

    cluster.start_both()
    goes_back(cluster, checks, "errors", fill_up(), "calls failed")


def small(cluster, checks):
    """Green evicts most of what it is given."""
    cluster.start_both("--memory", "64kb")
    cluster.ctl("config", "set", "evict-for-moves", "yes")
    goes_back(cluster, checks, "small", contextlib.nullcontext(), "reads missed", may_lose=["missing"])


def no_room(cluster, checks):
    """By default, partitions that do not fit stay where they are, and the rollout goes back after its patience."""
    cluster.start_both("--memory", "64kb")
    goes_back(cluster, checks, "no_room", contextlib.nullcontext(), "no progress", flags=["--patience", "5s"])


def steering(cluster, checks):
    """What an operator can say, and what is refused."""

    def refused(words, named):
        code, said = lab.refused(cluster.predis, "ctl", "--addr", f"127.0.0.1:{cluster.asked.grpc}", *words)
        checks.that(code in (1, 2) and named in said, f"{words}: {code}, {said}")

    cluster.start(cluster.blue)
    refused(START, "--group green")
    cluster.start(cluster.green, "--group", "green")
    for order in ("pause", "resume", "back"):
        refused(["rollouts", order], "no rollout")
    wrong = {"step": ["0%", "101%", "x"], "until": ["0%"], "every": ["0s", "9d", "soon"], "health": ["1", "-1", "nan"]}
    for name, values in wrong.items():
        for value in values:
            refused([*START, f"--{name}={value}"], name)
    for old, new, named in [("green", "blue", "from:"), *(("blue", group, "to:") for group in ("blue", "a b", "red"))]:
        refused(["rollouts", "start", "--from", old, "--to", new], named)
    checks.that(cluster.ask("rollouts", "status")["last"] is None, "what was refused has started a rollout")

    traffic = Traffic(cluster.blue[0].resp, 1000)
    with repeating(traffic.step):
        said = cluster.ctl(*START, "--step", "10%", "--until", "15%", "--every", "1s")
        checks.that("paused at 15%" in said and cluster.count(cluster.green, "primaries") == 39, f"the canary: {said}")
        refused(START, "only one rollout")
        cluster.ctl("rollouts", "resume")
        cluster.rollout("it goes beyond its bound", lambda last: last["share"] > 15)
        share = cluster.ask("rollouts", "pause")["last"]["share"]
        # The time of three steps.
        time.sleep(3)
        last = cluster.ask("rollouts", "status")["last"]
        checks.that((last["phase"], last["share"]) == ("paused", share), f"paused at {share}%: {last}")
        cluster.ctl("rollouts", "back")
        cluster.ctl("rollouts", "wait", code=1)
        cluster.ctl("cluster", "wait")
    checks.that(not traffic.faults, f"there and back, calls failed: {traffic.faults}")
    checks.that(cluster.count(cluster.green, "seats") == 0, "green holds something after going back")
    refused(["rollouts", "resume"], "returned")

    cluster.ctl(*START, "--until", "10%", "--every", "1s")
    leader = cluster.nodes[[member["role"] for member in cluster.members(cluster.nodes)].index("leader")]
    cluster.asked = next(node for node in cluster.blue if node is not leader)
    leader.kill()
    last = cluster.rollout("it is back without its leader", lambda last: last["phase"] == "returned", LIMITS.back_s)
    checks.that("leader" in last["reason"], f"the reason is {last['reason']}")
    cluster.ctl("cluster", "wait")
    traffic.seed = cluster.asked.resp
    checks.that(traffic.sweep("GET") == 0, f"keys went with the leader: {traffic.faults}")


def regrouped(cluster, checks):
    """The oldest node comes back in another group: that is no rollout."""
    cluster.start(cluster.blue)
    cluster.blue[0].terminate()
    cluster.start(cluster.blue[:1], "--group", "green")
    serving = cluster.ask("rollouts", "status")["serving_group"]
    checks.that(serving == "blue" and not cluster.count(cluster.blue[:1], "seats"), f"{serving} serves without a rollout")


class Forwarder(socketserver.ThreadingTCPServer):
    """A mapped port."""

    allow_reuse_address = daemon_threads = True

    def __init__(self, port, target):
        super().__init__(("127.0.0.1", port), None)
        self.target, self.used = target, 0
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def finish_request(self, request, client_address):
        self.used += 1
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.target)) as inner:
            other = {request: inner, inner: request}
            for end in other:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                for end in select.select(list(other), [], [])[0]:
                    if not (data := end.recv(65536)):
                        return
                    other[end].sendall(data)


def reached(checks, host, ports, proxy, move):
    """Clients are told this host and these ports, and get to every key, also after `move` has moved some."""
    keys, told = KEYS[:100], {(host, port) for port in ports}
    client, plain = redis.RedisCluster(host, ports[0]), redis.Redis(host, ports[0], protocol=2)
    slots = {(node[0].decode(), node[1]) for _, _, *nodes in plain.execute_command("CLUSTER", "SLOTS") for node in nodes}
    checks.that(slots == told, f"{host}: CLUSTER SLOTS has {slots}")
    checks.that(all(client.set(key, key) for key in keys), f"{host}: SET")
    moved = set()
    for key in keys:
        try:
            plain.get(key)
        except redis.exceptions.MovedError as error:
            moved.add((error.host, error.port))
    checks.that(moved == told - {(host, ports[0])}, f"{host}: MOVED names {moved}")
    checks.that(redis.Redis(host, proxy).mget(keys) == keys, f"{host}: the proxy endpoint")
    move()
    checks.that([client.get(key) for key in keys] == keys, f"{host}: redis-py after MOVED")


def mapped(cluster, checks):
    """Every door is behind another port, and has a host name."""
    with contextlib.ExitStack() as stack:
        doors = {}
        for node in cluster.blue:
            for door, port in (("listen", node.resp), ("grpc", node.grpc), ("metrics", node.metrics)):
                doors[port] = stack.enter_context(Forwarder(port + 6, port))
                node.more += [f"--advertise-{door}", f"localhost:{port + 6}"]
        cluster.start(cluster.blue)
        for node, member in zip(cluster.blue, cluster.members(cluster.blue)):
            for door in ("resp", "grpc", "metrics"):
                checks.that(member[f"{door}_addr"] == f"localhost:{getattr(node, door) + 6}", f"{door} of {member}")
            checks.that(doors[node.grpc].used, f"members do not use the mapped port of node {node.number}")
        ports = [node.resp + 6 for node in cluster.blue]
        reached(checks, "localhost", ports, cluster.blue[0].proxy, lambda: cluster.ctl("cluster", "drain", "node-3"))
    for value in ("localhost", "0.0.0.0:26501", "localhost:0", "::1:26501"):
        code, said = lab.refused(cluster.predis, "server", "--data-dir", cluster.green[0].data, "--advertise-listen", value)
        checks.that(code == 2 and "advertise" in said, f"--advertise-listen {value}: {code}, {said}")


def ipv6(cluster, checks):
    """All on ::1."""
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        print("    skipped: there is no IPv6")
        return
    first = cluster.blue[0]

    def succeeds(*words):
        code, said = lab.refused(cluster.predis, *words)
        if code:
            raise lab.Failed(f"{words}: {said}")
        return True

    for node in cluster.blue:
        doors = {"listen": node.resp, "proxy-listen": node.proxy, "grpc": node.grpc, "metrics": node.metrics}
        flags = [f"--{door}=[::1]:{port}" for door, port in doors.items()]
        node.args += ["server", *flags, f"--name=node-{node.number}", f"--data-dir={node.data}"]
        node.args += ["--founder=node-1", f"--join=[::1]:{first.grpc}"]
        lab.Process.start(node)
        lab.until("it is healthy on ::1", 30, lambda flags=flags: succeeds("health", *flags), 0.1)
    ctl = ["ctl", "--addr", f"[::1]:{first.grpc}", "cluster"]
    succeeds(*ctl, "wait")
    reached(checks, "::1", [node.resp for node in cluster.blue], first.proxy, lambda: succeeds(*ctl, "drain", "node-3"))


def lives(cluster, checks):
    """Nodes with the same settings, as containers have them."""
    first, _, third = cluster.blue
    for node in cluster.blue:
        node.start_with = ["--founder", "node-1", "--join", ",".join(f"127.0.0.1:{one.grpc}" for one in cluster.blue)]
    # The bootstrap node waits until all of its peers have replied.
    cluster.start(cluster.blue, "--drain-timeout", "20", together=True)
    traffic, name = Traffic(first.resp, 1000), cluster.ask("cluster", "status")["cluster"]
    health = ["health", "--metrics", f"127.0.0.1:{third.metrics}"]
    checks.that(lab.refused(cluster.predis, *health)[0] == 0, "a ready node is not healthy")
    code, took = third.terminate(30)
    member = cluster.members([third])[0]
    checks.that(code == 0 and took < 20, f"draining ended with {code} after {took:.1f} s")
    checks.that((member["mode"], member["seats"]) == ("draining", 0), f"it has not drained: {member}")
    checks.that(lab.refused(cluster.predis, *health)[0] == 1, "a node that has ended is healthy")
    cluster.start([third])
    lab.until("it is active again, and leads partitions", 30, lambda: cluster.count([third], "primaries"), 0.2)
    cluster.ctl("cluster", "wait")

    first.kill()
    shutil.rmtree(first.data)

    def restarted():
        # It is refused until its old self is missed; an engine starts it again.
        if not first.alive():
            first.start()
        return first.ready()

    lab.until("the founder is back without its disk", 30, restarted, 0.5)
    cluster.ctl("cluster", "wait")
    checks.that(cluster.ask("cluster", "status")["cluster"] == name, "the founder has founded a second cluster")
    checks.that(traffic.sweep("GET") == 0, f"keys went with the founder's disk: {traffic.faults}")

    cluster.ctl("cluster", "drain", "node-3")
    third.terminate(30)
    cluster.start([third])
    checks.that(cluster.members([third])[0]["mode"] == "draining", "a restart has ended an operator's drain")


PARTS = {
    "switch": [switch],
    "bad": [slow, killed, erring, small, no_room],
    "steering": [steering, regrouped],
    "addresses": [mapped, ipv6],
    "lives": [lives],
}


def run(cases, predis, base, folder, checks):
    """Each case has a cluster of its own."""
    for case in cases:
        (folder / case.__name__).mkdir()
        cluster = Cluster(predis, base, folder / case.__name__)
        with lab.running(cluster.nodes):
            try:
                case(cluster, checks)
            except Exception as failure:
                checks.that(False, f"{case.__name__}: {type(failure).__name__}: {failure}")


def main():
    """Takes the limits, and leaves the other arguments to `lab`."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rate", type=int, default=10_000, help="calls a second during the switch")
    parser.add_argument("--longest-ms", type=float, default=250)
    parser.add_argument("--back-s", type=float, default=30)
    _, sys.argv[1:] = parser.parse_known_args(namespace=LIMITS)
    lab.run_parts("rollouts", PARTS, 26501, run)


if __name__ == "__main__":
    main()
