"""Small standalone servers: traffic whose misses differ in cost, the state of learning, and logins to the console."""

import itertools
import random
import threading
from pathlib import Path
from urllib.parse import urlencode

import redis

from harness import wait_until

# About 2,000 of the keys fit.
SMALL = ["--maxmemory", "1mb", "--save", ""]
LEARNED = [*SMALL, "--maxmemory-policy", "learned"]
KEYS = 20_000
VALUE = "v" * 450

BATCH_READS = 50
BATCH_PAUSE_S = 0.04

# A model needs 50 polls of the trainer, which are two seconds apart.
PROMOTION_TIMEOUT_S = 400


def catalog():
    """Yields the numbers of keys whose popularity follows Zipf's law, without end."""
    chance = random.Random(1)
    weights = list(itertools.accumulate(1 / rank**0.8 for rank in range(1, KEYS + 1)))
    while True:
        yield from chance.choices(range(KEYS), cum_weights=weights, k=1000)


def cost_ms(number):
    """One key in ten is expensive, whatever its popularity."""
    return 400 if number % 10 == 7 else 10


def read_through(client, numbers, has_costs):
    values = client.mget([f"item:{number}" for number in numbers])
    with client.pipeline(transaction=False) as writes:
        for number in {number for number, value in zip(numbers, values, strict=True) if value is None}:
            writes.set(f"item:{number}", VALUE, ex=3600)
            writes.execute_command("PREDIS.HINT", f"item:{number}", "COST", cost_ms(number) if has_costs else 10)
        writes.execute()


def start_traffic(lab, node, numbers=None, has_costs=True, **login):
    """Sends about a thousand reads a second to a node, also across failovers. Returns a function that stops them."""
    numbers = numbers or catalog()
    client = node.connect(socket_timeout=5, **login)
    done = threading.Event()

    def send():
        while not done.wait(BATCH_PAUSE_S):
            try:
                read_through(client, list(itertools.islice(numbers, BATCH_READS)), has_costs)
            except redis.RedisError:
                continue

    def stop():
        done.set()
        thread.join()

    thread = threading.Thread(target=send)
    thread.start()
    lab.cleanup.callback(stop)
    return stop


def learning(node):
    """Returns the section `learning` of INFO. Ids stay text, even if they have only digits."""
    connection = node.client.connection_pool.get_connection()
    try:
        connection.send_command("INFO", "learning")
        return dict(line.split(":") for line in connection.read_response().splitlines() if ":" in line)
    finally:
        node.client.connection_pool.release(connection)


def wait_for_model(node, status):
    """Waits until a model has this status, and returns its short id."""

    def model():
        return learning(node)[f"model_{status}"].replace("none", "")

    return wait_until(model, f"a model has the status {status}", PROMOTION_TIMEOUT_S, 0.5)


def threads(node, name):
    """Returns the directories in /proc of a node's threads that have this name."""
    tasks = Path(f"/proc/{node.process.pid}/task").iterdir()
    return [task for task in tasks if (task / "comm").read_text().strip() == name]


def wait_for_trainer(nodes, kind, on=None):
    """Waits until all nodes report this kind of trainer, and only the node `on` has the thread of a built-in one."""

    def is_settled():
        has_threads = all(bool(threads(node, "predis-trainer")) == (node is on) for node in nodes)
        return has_threads and all(learning(node)["trainer"] == kind for node in nodes)

    wait_until(is_settled, f"the trainer is {kind}")


def try_login(api, password, user=""):
    return api.request("POST", "/login", urlencode({"user": user, "password": password}))


def log_in(api, password, user=""):
    reply = try_login(api, password, user)
    assert reply.status == 303, reply.text
    viewer = api.with_headers({"Cookie": reply.headers["Set-Cookie"].split(";")[0]})
    wait_until(lambda: viewer.json("/api/summary")["at"], "the console has polled")
    return viewer
