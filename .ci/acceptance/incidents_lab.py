"""What incidents.py injects its faults into: a cluster, its applications, `predis ops`, and a webhook."""

import collections
import contextlib
import http.server
import json
import random
import threading
import time

import lab
from rollouts import repeating

VALUE = b"v" * 200
TICK_S = 0.05
# The detectors only learn for their first 60 looks.
WARM_LOOKS = 70


class Application:
    """A cluster client that reads at a noisy rate and stores what it misses. One read in twenty is of a session, which is
    new and soon expires. Faults replace `rate` and `pick`."""

    def __init__(self, nodes, chance, rate, keys, auth=None):
        self.nodes, self.chance, self.rate, self.auth = nodes, chance, rate, auth
        self.keys = [f"item:{number}" for number in range(keys)]
        self.ports, self.connections, self.seen, self.due = {}, {}, collections.Counter(), 0.0
        self.for_all("SET", VALUE)

    def connect(self, port):
        """A connection in its tenant."""
        client = lab.Resp(port, 10)
        if self.auth:
            client.call("AUTH", *self.auth)
        return client

    def for_all(self, verb, argument):
        """One command for each of its keys."""
        with self.connect(self.nodes[0].proxy) as client:
            for first in range(0, len(self.keys), 500):
                client.pipeline([(verb, key, argument) for key in self.keys[first : first + 500]])

    def pick(self):
        """The next key; the first ones are read more often."""
        if self.chance.random() < 0.05:
            return f"session:{self.chance.getrandbits(48)}"
        return self.keys[int(len(self.keys) * self.chance.random() ** 1.5)]

    def learn_slots(self):
        """Asks any node."""
        with contextlib.suppress(OSError, ValueError):
            ranges = lab.slot_map(random.choice(self.nodes).resp)
            self.ports = {slot: port for first, last, port in ranges for slot in range(first, last + 1)}

    def send(self, commands):
        """Each command's key with its reply. Nothing is repeated."""
        by_port, answered = collections.defaultdict(list), []
        for words in commands:
            by_port[self.ports.get(lab.key_slot(words[1]), self.nodes[0].resp)].append(words)
        for port, batch in by_port.items():
            try:
                if port not in self.connections:
                    self.connections[port] = self.connect(port)
                replies = self.connections[port].pipeline(batch)
            except OSError:
                self.connections.pop(port, None)
                replies = [lab.RespError("GONE")] * len(batch)
            answered += [(words[1], reply) for words, reply in zip(batch, replies)]
        if any(isinstance(reply, lab.RespError) and reply.startswith(("MOVED", "GONE")) for _, reply in answered):
            self.learn_slots()
        return answered

    def step(self):
        """The reads of one tick; it catches up with a second at most."""
        time.sleep(max(0, self.due - time.monotonic()))
        began, count = time.monotonic(), round(self.rate * TICK_S * self.chance.uniform(0.5, 1.5))
        self.due = max(self.due + TICK_S, began - 1)
        answered = self.send([("GET", self.pick()) for _ in range(count)])
        missed = [key for key, reply in answered if reply is None]
        self.send([("SET", key, VALUE, "EX", 10 if key.startswith("session") else 3600) for key in missed])
        failed = sum(isinstance(reply, lab.RespError) for _, reply in answered)
        late = count * (time.monotonic() - began > 0.1)
        self.seen.update(reads=count, hits=count - failed - len(missed), failed=failed, late=late)

    def sample(self, seconds=3):
        """How the next seconds go: reads served a second, and the shares that hit, fail, and take over 100 ms."""
        before = self.seen.copy()
        time.sleep(seconds)
        seen = self.seen - before
        shares = {name: seen[name] / max(seen["reads"], 1) for name in ("hits", "failed", "late")}
        return {"served": (seen["reads"] - seen["failed"]) / seconds, **shares}


class Ops(lab.Process):
    """One `predis ops` that looks every second."""

    def __init__(self, site, number, config):
        self.port, stem = site.base + 6 + number, site.folder / f"ops-{number}"
        args = ["ops", "--addr", f"127.0.0.1:{site.nodes[number].grpc}", "--listen", f"127.0.0.1:{self.port}"]
        args += ["--every", "1s", "--state", stem.with_suffix(".json")]
        if config:
            stem.with_suffix(".toml").write_text(config)
            args += ["--config", stem.with_suffix(".toml")]
        super().__init__(site.predis, args, stem.with_suffix(".log"))

    def view(self, name):
        """The JSON behind a view."""
        if not self.alive():
            raise lab.Ended(f"predis ops has ended: {self.tail(3)}")
        return lab.until(f"/api/{name}", 20, lambda: json.loads(lab.http(self.port, f"/api/{name}")[1]), 0.5)

    def incidents(self, since=0):
        """Those that began since then, the oldest first."""
        return [one for one in reversed(self.view("cluster")["incidents"]) if one["began"] >= since]

    def said(self, start, since=0):
        """The lines of their stories that start so."""
        return [words for one in self.incidents(since) for _, words in one["story"] if words.startswith(start)]


class Site(contextlib.ExitStack):
    """Three nodes with the tenants `shop` and `default`, each under load. Its processes end with it."""

    def __init__(self, predis, base, folder, seed):
        super().__init__()
        self.predis, self.base, self.folder, self.chance = predis, base, folder, random.Random(seed)
        servers = self.enter_context(lab.running(lab.servers(predis, base, folder, 5, proxy=True, founding=["--partitions", "32"])))
        self.nodes, self.spare, self.asked = servers[:3], servers[3:], servers[0]
        self.shop = self.other = None

    def start(self):
        """Starts the nodes and the load."""
        self.folder.mkdir()
        for node in self.nodes:
            node.start()
        lab.await_cluster(self.predis, self.nodes, 90)
        self.ctl("tenants", "create", "shop", "--memory", "16mb")
        self.ctl("users", "create", "shop", "--tenant", "shop", "--role", "admin", "--token-out", self.folder / "token")
        self.ctl("cluster", "wait")
        auth = ("shop", (self.folder / "token").read_text().strip())
        self.shop = Application(self.nodes, random.Random(self.chance.random()), 800, 15_000, auth)
        self.other = Application(self.nodes, random.Random(self.chance.random()), 200, 2_000)
        for application in (self.shop, self.other):
            self.enter_context(repeating(application.step))

    def ctl(self, *words):
        """What `predis ctl` says."""
        return lab.ctl(self.predis, self.asked.grpc, *map(str, words))

    def ask(self, *words):
        """The same as JSON."""
        return json.loads(self.ctl("--json", *words))

    def named(self, kind, name):
        """One of the `nodes` or `tenants`, if it is there."""
        return next((one for one in self.ask("cluster", "status")[kind] if one["name"] == name), None)

    def audited(self, words):
        """How many lines of the audit have these words."""
        return sum(words in line for line in self.ctl("audit", "--limit", 1000).splitlines())

    def victim(self):
        """Any node, also the one that `predis ops` asks, and its name; `ctl` turns to another."""
        node, self.asked = self.chance.sample(self.nodes, 2)
        return node, f"node-{node.number}"

    def watch(self, *configs):
        """A `predis ops` for each configuration, once they know what is usual."""
        watchers = self.enter_context(lab.running([Ops(self, *numbered) for numbered in enumerate(configs)]))
        for ops in watchers:
            ops.start()
        for ops in watchers:
            lab.until("it has learned", 180, lambda ops=ops: len(ops.view("series")["calls"]["latest"]) >= WARM_LOOKS, 3)
        return watchers

    def webhook(self):
        """The line of configuration for a webhook, and the list of what it is sent."""
        events = []

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                events.append(json.loads(self.rfile.read(int(self.headers["content-length"]))))
                self.send_response_only(204)
                self.end_headers()

        server = self.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", self.base + 9), Handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.callback(server.shutdown)
        (self.folder / "webhook.url").write_text(f"http://127.0.0.1:{self.base + 9}/hook\n")
        return f'export = [{{ to = "webhook", url_file = "{self.folder / "webhook.url"}" }}]\n', events
