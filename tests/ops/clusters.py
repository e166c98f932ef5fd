"""Clusters, models and traffic for the console to show."""

import itertools
import random
import threading
from contextlib import suppress

from harness.nodes import Process, address
from lab import Failed
from learning_lab import catalogue

MARKUP = "</table><img/src=x/onerror=alert(1)>{{7*7}}"
HOSTILE = MARKUP.encode() + b"\"'\r\n+OK\x1b[2J\xff" + b"w" * 60
SLOW_SCRIPT = "for i = 1, 2e7 do end"
START_ROLLOUT = ["rollouts", "start", "--from", "blue", "--to", "green", "--no-wait"]

# The drift tests need this many steady reads on three nodes to fill the caches and to establish their baseline.
STEADY_READS = 240_000


def small_cluster(lab, size=3, partitions=16):
    return lab.cluster(size=size, bootstrap_flags=["--partitions", partitions])


def learning_cluster(lab, memory="2mb"):
    cluster = small_cluster(lab)
    cluster[0].ctl("tenants", "update", "default", "--memory", memory)
    return cluster.settle()


def start_trainer(lab, node):
    return Process(lab, f"trainer-{node.name}", ["trainer", "--addr", address(node.grpc_port)]).spawn()


def add_model(node, seed):
    """Trains a model on a generated trace, and submits it as a candidate. Returns its id."""
    trace = node.log_path.with_name(f"trace-{seed}.csv")
    model = trace.with_suffix(".json")
    keys = itertools.islice(catalogue(seed), 30_000)
    trace.write_text("time,key,size\n" + "".join(f"{at},{key},200\n" for at, key in enumerate(keys)))
    node.run("train", trace, "--out", model).check_returncode()
    return node.ctl_json("models", "add", model)["model"]


def models(node):
    return {model["id"]: model for model in node.ctl_json("models", "list")["models"]}


def read_through(client, keys, value_bytes):
    """Reads the keys, and writes those that miss. Returns the number of misses."""
    values = client.pipeline([("GET", key) for key in keys])
    missed = [key for key, value in zip(keys, values, strict=True) if value is None]
    client.pipeline([("SET", key, "v" * value_bytes) for key in missed])
    return len(missed)


def start_traffic(cleanup, connect, hot_key="hot"):
    """Sends about a thousand reads a second, a tenth of them for `hot_key`. Returns a function that stops them."""
    done = threading.Event()
    chance = random.Random(1)

    def send():
        while not done.wait(0.1):
            with suppress(OSError, Failed), connect() as client:
                while not done.wait(0.04):
                    read_through(client, [hot_key] * 5 + [f"product:{int(50_000 ** chance.random())}" for _ in range(45)], 2000)

    def stop():
        done.set()
        thread.join()

    thread = threading.Thread(target=send)
    thread.start()
    cleanup.callback(stop)
    return stop
