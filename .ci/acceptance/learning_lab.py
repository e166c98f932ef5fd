"""What the parts of learning.py share: a cluster, commands, models and a load."""

import contextlib
import itertools
import json
import random
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import lab

VALUE = b"v" * 200
RATE = 4000
BATCH = 100


@dataclass
class Place:
    """Where one part works. Its processes end with `stack`."""

    predis: str
    base: int
    folder: Path
    checks: lab.Checks
    stack: contextlib.ExitStack
    nodes: list[lab.Server] = field(default_factory=list)

    def cluster(self, memory: str = "2mb") -> list[lab.Server]:
        """Starts three nodes, each with this budget for the default tenant."""
        self.nodes = lab.servers(self.predis, self.base, self.folder, proxy=True, founding=["--partitions", "16"])
        self.stack.enter_context(lab.running(self.nodes))
        for node in self.nodes:
            node.start()
        lab.await_cluster(self.predis, self.nodes, 60)
        self.ctl("tenants", "update", "default", "--memory", memory)
        self.ctl("cluster", "wait")
        return self.nodes

    def addr(self, node: int = 0) -> list[str]:
        """The option that names a node."""
        return ["--addr", f"127.0.0.1:{self.nodes[node].grpc}"]

    def run(self, *words: object) -> str:
        """What a command says, which has to succeed."""
        code, said = lab.refused(self.predis, *words)
        if code:
            raise lab.Failed(f"{words}: {code}, {said}")
        return said

    def ctl(self, *words: object, node: int = 0) -> Any:
        """The answer of `predis ctl`."""
        return json.loads(self.run("ctl", *self.addr(node), "--json", *words))

    def refuses(self, what: str, cause: str, *words: object) -> None:
        """Checks that a command fails and names the cause."""
        code, said = lab.refused(self.predis, *words)
        self.checks.that(code in (1, 2) and cause in said, f"{what}: status {code}, and {cause!r} is to be in {said!r}")

    def start(self, name: str, *words: object, env: dict[str, str] | None = None) -> lab.Process:
        """Starts a command that goes on running."""
        variables = [f"{key}={value}" for key, value in (env or {}).items()]
        process = lab.Process("env", [*variables, self.predis, *words], self.folder / f"{name}.log")
        self.stack.enter_context(lab.running([process]))
        process.start()
        return process

    def model(self, seed: int, *more: object) -> Path:
        """A model of a generated trace, another for each seed."""
        trace, out = self.folder / f"{seed}.csv", self.folder / f"{seed}.json"
        keys = itertools.islice(catalogue(seed), 30_000)
        trace.write_text("time,key,size\n" + "".join(f"{at},{key},200\n" for at, key in enumerate(keys)))
        self.run("train", trace, "--out", out, *more)
        return out

    def add(self, seed: int, *more: object) -> str:
        """Makes a candidate; its id."""
        return self.ctl("models", "add", self.model(seed), *more)["model"]

    def listed(self) -> dict[str, Any]:
        """The cluster's models by id."""
        return {model["id"]: model for model in self.ctl("models", "list")["models"]}

    def everywhere(self, tenant: str = "default", **wanted: object) -> None:
        """Waits until `models status` has these fields for all nodes."""

        def look() -> bool:
            rows = [row for row in self.ctl("models", "status")["nodes"] if row["tenant"] == tenant]
            if sum(wanted.items() <= row.items() for row in rows) != len(self.nodes):
                raise lab.Failed(str(rows))
            return True

        lab.until(f"all nodes show {wanted}", 15, look)


def catalogue(seed: int, objects: int = 75_000) -> Iterator[str]:
    """Keys by Zipf's law."""
    chance = random.Random(seed)
    weights = list(itertools.accumulate(rank**-0.9 for rank in range(1, objects + 1)))
    while True:
        yield from (f"object:{number}" for number in chance.choices(range(objects), cum_weights=weights, k=1000))


class Load(threading.Thread):
    """Reads through a proxy and stores what it misses. Half is a catalogue. The rest is tickets, each read twice;
    once `shifted`, searches, read once, and reports, which come back at long intervals."""

    def __init__(self, port: int) -> None:
        super().__init__(daemon=True)
        self.port, self.shifted, self.ending = port, False, threading.Event()
        self.reads, self.slowest_s = 0, 0.0
        self.errors: list[str] = []

    def __enter__(self) -> "Load":
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.ending.set()
        self.join()

    def keys(self) -> Iterator[str]:
        """What is read."""
        for at, key in enumerate(catalogue(0)):
            yield key
            if self.shifted:
                yield f"search:{at}" if at % 4 else f"report:{at // 4 % 1500}"
            else:
                yield f"ticket:{at // 2 + at % 2 * 1250}"

    def run(self) -> None:
        keys, due = self.keys(), time.monotonic()
        try:
            with lab.Resp(self.port, 20) as client:
                while not self.ending.wait(max(0.0, due - time.monotonic())):
                    batch, began = list(itertools.islice(keys, BATCH)), time.monotonic()
                    replies = client.pipeline([("GET", key) for key in batch])
                    replies += client.pipeline([("SET", key, VALUE) for key, got in zip(batch, replies) if got is None])
                    self.errors += [reply for reply in replies if isinstance(reply, lab.RespError)]
                    self.reads += BATCH
                    self.slowest_s = max(self.slowest_s, time.monotonic() - began)
                    due = max(due + BATCH / RATE, began)
        except OSError as error:
            self.errors.append(repr(error))
